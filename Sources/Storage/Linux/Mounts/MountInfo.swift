import NFSv4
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

  /// The longest time for which the kernel trusts cached attributes of a network file system; nil
  /// if it is not known. Cluster file systems keep their caches coherent.
  package func attributeCacheSeconds(_ traits: FileSystemTraits) -> Int64? {
    guard traits.isFiler else { return traits.isSharedBetweenHosts ? 0 : nil }
    // mountinfo omits the options while they have their default.
    func seconds(_ name: String) -> Int64 { superblockOption(name).flatMap { Int64($0) } ?? 60 }
    return max(seconds("acregmax"), seconds("acdirmax"))
  }

  /// Whether an NFS mount uses Kerberos or TLS.
  package var isProtected: Bool {
    superblockOption("sec") != "sys" || superblockOption("xprtsec") ?? "none" != "none"
  }

  /// Whether the server of an NFS mount can delegate timestamps to it (RFC 9754 §5).
  /// - Parameter statistics: the contents of `/proc/self/mountstats`. If they lack the mount, any
  ///   server of NFSv4.2 is assumed to.
  package func getsDelegatedTimestamps(statistics: [UInt8]) -> Bool {
    guard superblockOption("vers") == "4.2" else { return false }
    var isThisMount = false
    var supported: UInt32?
    for line in statistics.split(separator: UInt8(ascii: "\n")) {
      if line.starts(with: "device ".utf8) {
        // `device filer:/data mounted on /srv/data with fstype nfs4 statvers=1.1`
        let fields = line.split(separator: UInt8(ascii: " "))
        isThisMount = fields.count > 4 && fields[4].octalUnescaped == point
      } else if isThisMount, line.starts(with: "\tnfsv4:".utf8) {
        // The third word of the server's `supported_attrs`.
        let fields = String(decoding: line, as: UTF8.self).split(separator: ",")
        let word = fields.first { $0.hasPrefix("bm2=0x") }
        supported = word.flatMap { UInt32($0.dropFirst("bm2=0x".count), radix: 16) }
      }
    }
    guard let supported else { return true }
    let bit: UInt32 = 1 << (FATTR4.TIME_DELEG_MODIFY - 64)
    return supported & bit != 0
  }

  /// The options of an NFS mount that are unsafe or costly under an export, with their effects.
  package func unsuitableNFSOptions(_ traits: FileSystemTraits) -> [String] {
    let seconds = attributeCacheSeconds(traits) ?? 0
    let caching = "attributes are cached for \(seconds) s, so changes are seen late"
    let setting = "/sys/module/nfsv4/parameters/directory_delegations"
    let delegates =
      traits.hasOpenState && (try? WholeFile.read(setting))?.first == UInt8(ascii: "Y")
    let delegating = "directory delegations can keep old names, so write N to \(setting)"
    return (seconds > 1 ? [caching] : []) + (delegates ? [delegating] : [])
      + superblockOptions.compactMap { option -> String? in
        switch option {
        case "nocto", "softreval": "\(option) can serve outdated files"
        case "soft", "softerr": "\(option) can lose writes"
        case "nolock", "local_lock=all", "local_lock=posix", "local_lock=flock":
          "\(option) hides locks from the filer"
        case "noac", "nordirplus", "lookupcache=none": "\(option) adds requests"
        default: nil
        }
      }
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
