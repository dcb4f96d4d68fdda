/// Checks the Linux capabilities that the MDS uses.
enum Capabilities {
  private static let wanted: [(bit: Int, name: String, loss: String)] = [
    (
      2, "CAP_DAC_READ_SEARCH",
      "files are looked up in an index instead of by kernel file handle, which is slower"
    ),
    (7, "CAP_SETUID", "permissions are checked by modes and POSIX ACLs alone"),
    (6, "CAP_SETGID", "permissions are checked by modes and POSIX ACLs alone"),
  ]

  static func findings(_ machine: Machine) -> [Finding] {
    let line = (machine.read("/proc/self/status") ?? "").split(separator: "\n")
      .first { $0.hasPrefix("CapEff:") }
    guard let text = line?.split(whereSeparator: \.isWhitespace).last,
      let bits = UInt64(text, radix: 16)
    else { return [] }
    let missing = wanted.filter { bits >> UInt64($0.bit) & 1 == 0 }
    guard !missing.isEmpty else {
      return [Finding(.good, "all capabilities that a metadata server needs are present")]
    }
    return missing.map { capability in
      Finding(
        .advice, "\(capability.name) is missing, so \(capability.loss)",
        remedy: "run this check as the server's user (root), and check CapabilityBoundingSet")
    }
  }
}
