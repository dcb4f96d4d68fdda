import Exports
import Support

extension FilerTraffic {
  /// Counts what any process of this host sends through an NFS mount; nil for other mounts.
  convenience init?(_ mount: FileSystemMount) {
    guard mount.traits.isFiler, let info = mount.info else { return nil }
    let initial = Self.mountCounts()[info.point] ?? Counts()
    self.init(source: info.source) {
      Self.mountCounts()[info.point].map {
        Counts(
          requests: max(0, $0.requests - initial.requests),
          readBytes: max(0, $0.readBytes - initial.readBytes),
          writtenBytes: max(0, $0.writtenBytes - initial.writtenBytes))
      }
    }
  }

  /// Returns the kernel's counters by mount point. It sends nothing to a filer.
  private static func mountCounts() -> [[UInt8]: Counts] {
    let text = (try? WholeFile.read("/proc/self/mountstats")) ?? []
    var mounts: [[UInt8]: Counts] = [:]
    var point: [UInt8] = []
    var listsOperations = false
    for line in text.split(separator: UInt8(ascii: "\n")) {
      let words = line.split { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\t") }
      func number(_ index: Int) -> Int { Int(String(decoding: words[index], as: UTF8.self)) ?? 0 }
      switch String(decoding: words.first ?? [], as: UTF8.self) {
      case "device" where words.count > 4:
        point = words[4].octalUnescaped
        listsOperations = false
      case "bytes:" where words.count > 6:
        mounts[point] = Counts(readBytes: number(5), writtenBytes: number(6))
      case "per-op": listsOperations = true
      default: if listsOperations, words.count > 1 { mounts[point]?.requests += number(1) }
      }
    }
    return mounts
  }
}

extension PosixObject {
  /// See `Export.filerTraffic`.
  public var filerTraffic: FilerTraffic? {
    guard case .file(let file) = backing else { return nil }
    return file.export.filerTraffic
  }
}
