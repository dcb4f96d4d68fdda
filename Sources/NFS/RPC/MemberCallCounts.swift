import ONCRPC
import Support
import Synchronization

/// Counts the calls that this process exchanges with cluster members. They are encrypted, so a
/// packet capture cannot count them.
public enum MemberCallCounts {
  /// A procedure and the direction of its calls.
  public struct Key: FastHashable, Sendable {
    public var isSent: Bool
    public var program: UInt32
    public var procedure: UInt32

    public var hashedWords: (UInt64, UInt64) { (UInt64(program), UInt64(procedure)) }
  }

  /// The maximum number of keys, which is needed because remote callers choose the program and
  /// procedure numbers. Calls with further keys count as procedure 0 of program 0.
  private static let keyLimit = 256
  private static let counts = Mutex<[Key: Int]>([:])

  /// The number of calls since the process started.
  public static var current: [Key: Int] { counts.withLock { $0 } }

  static func add(_ call: RPCCall, isSent: Bool) {
    var key = Key(isSent: isSent, program: call.prog, procedure: call.proc)
    counts.withLock {
      if $0.count >= keyLimit, $0[key] == nil {
        key.program = 0
        key.procedure = 0
      }
      $0[key, default: 0] += 1
    }
  }
}
