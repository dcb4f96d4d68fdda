import Support
import Synchronization

/// The traffic of an export on an NFS mount since it started: at the filer, and from clients.
public final class FilerTraffic: Sendable {
  /// What this host has sent to a filer through one mount, for any process.
  public struct Counts: Hashable, Sendable {
    public var requests = 0
    public var readBytes = 0
    public var writtenBytes = 0
  }

  /// The mount's source, as `HOST:/PATH`.
  public let source: String
  private let mountPoint: [UInt8]
  private let initial: Counts
  private let calls = Atomic<Int>(0)
  private let readBytes = Atomic<Int>(0)

  init?(_ mount: FileSystemMount) {
    guard mount.traits.isFiler, let info = mount.info else { return nil }
    source = info.source
    mountPoint = info.point
    initial = Self.mountCounts()[info.point] ?? Counts()
  }

  /// Counts calls of clients that the MDS or a peer has answered.
  public func recordServed(calls: Int, readBytes: Int) {
    self.calls.wrappingAdd(calls, ordering: .relaxed)
    self.readBytes.wrappingAdd(readBytes, ordering: .relaxed)
  }

  /// The sums of `recordServed`. They wrap to zero, because peers' counts are not trusted.
  public var served: (calls: Int, readBytes: Int) {
    (calls.load(ordering: .relaxed) & .max, readBytes.load(ordering: .relaxed) & .max)
  }

  /// Returns the traffic at the filer, given `mountCounts()`; nil if it is no longer mounted.
  public func atFiler(in mounts: [[UInt8]: Counts]) -> Counts? {
    mounts[mountPoint].map {
      Counts(
        requests: max(0, $0.requests - initial.requests),
        readBytes: max(0, $0.readBytes - initial.readBytes),
        writtenBytes: max(0, $0.writtenBytes - initial.writtenBytes))
    }
  }

  /// Returns the kernel's counters by mount point. It sends nothing to a filer.
  public static func mountCounts() -> [[UInt8]: Counts] {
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
