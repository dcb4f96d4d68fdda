import ClusterRPC
import Settings

/// An NFSv4.1 or 4.2 mount, as the kernel describes it.
struct NFSMount: Hashable {
  /// `SERVER:/PATH on DIRECTORY`.
  var name: String
  var server: HostPort
  /// The path at the server.
  var path = "/"
  /// The layout type in use, such as `LAYOUT_NFSV4_1_FILES`; nil without pNFS.
  var layoutType: String?
  var usesKerberos = false

  /// Whether the server is a cluster's mount address, and therefore the peer on this host.
  var isAtMountAddress: Bool { server.host.hasPrefix("127.80.") }

  /// Reads /proc/self/mounts for the addresses and /proc/self/mountstats for the pNFS state.
  static func all(_ machine: Machine) -> [NFSMount] {
    var layoutTypes: [Substring: String] = [:]
    var directory: Substring = ""
    for line in (machine.read("/proc/self/mountstats") ?? "").split(separator: "\n") {
      let words = line.split(whereSeparator: \.isWhitespace)
      if words.count > 4, words[0] == "device" {
        directory = words[4]
      } else if words.first == "nfsv4:" {
        layoutTypes[directory] = option("pnfs", in: line).flatMap {
          $0 == "not configured" ? nil : $0
        }
      }
    }
    return machine.mounts.compactMap { line in
      let fields = line.split(separator: " ")
      guard fields.count >= 4, fields[2] == "nfs4" || fields[2] == "nfs",
        let version = option("vers", in: fields[3]), version.hasPrefix("4."), version != "4.0",
        let address = option("addr", in: fields[3])
      else { return nil }
      let port = option("port", in: fields[3]).flatMap { Int($0) } ?? 0
      return NFSMount(
        name: "\(fields[0]) on \(fields[1])",
        server: HostPort(host: address, port: port == 0 ? 2049 : port),
        path: "/" + fields[0].drop { $0 != "/" }.dropFirst(),
        layoutType: layoutTypes[fields[1]], usesKerberos: fields[3].contains("sec=krb5"))
    }
  }

  /// The NFSv4 servers that the kernel has a session with, including data servers.
  static func connectedServers(_ machine: Machine) -> [HostPort] {
    (machine.read("/proc/fs/nfsfs/servers") ?? "").split(separator: "\n").compactMap { line in
      // For example "v4 0a4d0002  801   1 10.77.0.2". The address and the port are hexadecimal.
      let fields = line.split(separator: " ")
      guard fields.count >= 3, fields[0] == "v4", let port = Int(fields[2], radix: 16) else {
        return nil
      }
      let digits = fields[1].compactMap(\.hexDigitValue)
      let bytes = stride(from: 1, to: digits.count, by: 2).map {
        UInt8(digits[$0 - 1] * 16 + digits[$0])
      }
      return IPAddress(bytes: bytes).map { HostPort(host: "\($0)", port: port) }
    }
  }

  private static func option(_ name: String, in list: Substring) -> String? {
    list.split(separator: ",").first { $0.hasPrefix(name + "=") }
      .map { String($0.dropFirst(name.count + 1)) }
  }
}
