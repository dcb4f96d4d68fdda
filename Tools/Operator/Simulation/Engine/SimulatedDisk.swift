import Support

/// The kind of a disk operation.
public enum DiskOperation: UInt8, Hashable, Sendable {
  /// Reads previously written data.
  case read
  /// Writes data, which uses disk space.
  case write
}

/// The result of ``NodeContext/readDisk(bytes:token:)`` or ``NodeContext/writeDisk(bytes:token:)``.
public struct DiskCompletion: Hashable, Sendable {
  /// The operation that completed.
  public var operation: DiskOperation
  /// The token that was passed with the request.
  public var token: UInt64
  /// False if a write failed because the disk was full.
  public var succeeded: Bool
}

/// The speed and capacity of a disk.
public struct DiskSpeed: Hashable, Sendable {
  /// The read throughput, or nil if it is unlimited.
  public var readBytesPerSecond: Int?
  /// The write throughput, or nil if it is unlimited.
  public var writeBytesPerSecond: Int?
  /// The fixed latency that is added to every operation.
  public var operationLatency: Duration = .zero
  /// The capacity, or nil if it is unlimited.
  public var capacityBytes: Int?
}

/// A disk that executes operations one at a time, in submission order.
struct SimulatedDisk {
  var speed: DiskSpeed
  private(set) var usedBytes = 0
  private(set) var readBytes = 0
  private(set) var writtenBytes = 0
  private var freeAtNanoseconds: Int64 = 0

  init(_ speed: DiskSpeed) {
    self.speed = speed
  }

  /// Queues an operation. Returns its completion time and whether it succeeds.
  mutating func submit(
    _ operation: DiskOperation, bytes: Int, nowNanoseconds: Int64
  ) -> (doneAtNanoseconds: Int64, succeeded: Bool) {
    let bytes = max(0, bytes)
    var nanoseconds = speed.operationLatency.wholeNanoseconds
    var succeeded = true
    switch operation {
    case .read:
      readBytes += bytes
      nanoseconds += transferNanoseconds(bytes, bytesPerSecond: speed.readBytesPerSecond)
    case .write:
      succeeded = speed.capacityBytes.map { bytes <= $0 - usedBytes } ?? true
      if succeeded {
        usedBytes += bytes
        writtenBytes += bytes
        nanoseconds += transferNanoseconds(bytes, bytesPerSecond: speed.writeBytesPerSecond)
      }
    }
    freeAtNanoseconds = max(freeAtNanoseconds, nowNanoseconds) + nanoseconds
    return (freeAtNanoseconds, succeeded)
  }

  mutating func free(bytes: Int) {
    usedBytes -= min(usedBytes, max(0, bytes))
  }
}

/// Returns the time to transfer `bytes`, rounded up, or 0 if the rate is unlimited. `bytes` must
/// not exceed 2^33, so that the result fits in Int64 even at one byte per second.
func transferNanoseconds(_ bytes: Int, bytesPerSecond: Int?) -> Int64 {
  guard let bytesPerSecond, bytesPerSecond > 0 else { return 0 }
  precondition(bytes <= 1 << 33, "\(bytes) bytes in one piece")
  return Int64((bytes * 1_000_000_000 + bytesPerSecond - 1) / bytesPerSecond)
}
