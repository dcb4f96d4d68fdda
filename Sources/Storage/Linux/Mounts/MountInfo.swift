import Support

/// One line of `/proc/self/mountinfo`.
package struct MountInfo: Hashable {
  package var kernelID: UInt64
  /// The `kernelID` of the mount that this one is mounted on.
  package var parentID: UInt64?
  /// The device number of the file system, such as "8:1".
  package var device: [UInt8]
  /// The directory of the file system that is mounted.
  package var root: [UInt8]
  package var point: [UInt8]
  /// Options of this mount, such as `noatime`.
  package var options: [String] = []
  /// The type's name, such as `ext4` or `fuse.squashfuse`.
  package var type = ""
  package var source = ""
  /// Options of the file system, such as `workdir=/work`.
  package var superblockOptions: [String] = []

  /// The value of a file system option of the form `name=value`.
  package func superblockOption(_ name: String) -> String? {
    superblockOptions.last { $0.hasPrefix(name + "=") }.map { String($0.dropFirst(name.count + 1)) }
  }

  /// This mount, or the one that contains it if a sandbox has only bound a directory to itself, as
  /// systemd does for `ReadWritePaths=`.
  package var effective: MountInfo { effective(among: Self.all()) }

  /// - Parameter host: the mounts outside the sandbox, where a bind mount is the administrator's.
  package func effective(
    among all: [MountInfo], host: @autoclosure () -> [MountInfo] = Self.all(of: "1")
  )
    -> MountInfo
  {
    func names(_ path: [UInt8]) -> [ArraySlice<UInt8>] { path.split(separator: UInt8(ascii: "/")) }
    var inner = self
    while let outer = all.first(where: { $0.kernelID == inner.parentID }),
      outer.kernelID != inner.kernelID, outer.device == inner.device,
      names(inner.root) == names(outer.root)
        + names(inner.point).dropFirst(names(outer.point).count),
      // This process may have another root directory.
      !host().contains(where: {
        $0.device == inner.device && $0.root == inner.root
          && $0.point.reversed().starts(with: inner.point.reversed())
      })
    {
      inner = outer
    }
    return inner
  }

  /// Returns all mounts that a process sees, in the order in which they were mounted.
  /// - Parameter detailed: the ID of the one mount whose type and options are needed.
  package static func all(of process: String = "self", detailed: UInt64? = nil) -> [MountInfo] {
    let text = (try? WholeFile.read("/proc/\(process)/mountinfo")) ?? []
    return text.split(separator: UInt8(ascii: "\n")).compactMap {
      MountInfo(line: $0, detailed: detailed)
    }
  }

  /// `36 35 98:0 /root /mount\040point options …`
  package init?(line: some Collection<UInt8>, detailed: UInt64? = nil) {
    let fields = line.split(separator: UInt8(ascii: " "), maxSplits: 5)
    guard fields.count > 4, let id = UInt64(String(decoding: fields[0], as: UTF8.self)) else {
      return nil
    }
    kernelID = id
    parentID = UInt64(String(decoding: fields[1], as: UTF8.self))
    device = Array(fields[2])
    root = fields[3].octalUnescaped
    point = fields[4].octalUnescaped
    guard id == detailed, fields.count > 5 else { return }
    // `rw,noatime master:1 - ext4 /dev/root rw,errors=continue`; the source may be empty.
    let rest = Array(fields[5]).split(
      separator: UInt8(ascii: " "), omittingEmptySubsequences: false)
    guard rest.count >= 5 else { return }
    func text(_ field: ArraySlice<UInt8>) -> String {
      String(decoding: field.octalUnescaped, as: UTF8.self)
    }
    options = rest[0].split(separator: UInt8(ascii: ",")).map(text)
    type = text(rest[rest.count - 3])
    source = text(rest[rest.count - 2])
    superblockOptions = rest[rest.count - 1].split(separator: UInt8(ascii: ",")).map(text)
  }
}
