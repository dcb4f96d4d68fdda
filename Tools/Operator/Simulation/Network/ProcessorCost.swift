/// The CPU time that a node spends on communication.
///
/// All of a node's connections share its cores, in both directions, as they would share a link. A
/// received message is also delayed by the time that one core needs for it, because a block is
/// verified only when it is complete. Local reads cost nothing.
///
/// Data also passes through serial stages, which further cores do not speed up.
public struct ProcessorCost: Hashable, Sendable {
  /// A thread or lock of the daemon, as measured by `Tools/bench compare --only paths`. Of several
  /// threads that share a job, it is the busiest.
  public enum Stage: String, CaseIterable, Sendable {
    case clientLoop = "client_loop"
    case downloadLoop = "download_loop"
    case diskWriter = "disk_writer"
    case uploadLoop = "upload_loop"
    case exchangeLock = "exchange_lock"
    case controlLoop = "control_loop"

    var side: Side {
      switch self {
      case .clientLoop, .downloadLoop, .diskWriter: .receiving
      case .uploadLoop: .sending
      case .exchangeLock, .controlLoop: .both
      }
    }
  }

  /// The data that passes through a stage.
  enum Side: Int, CaseIterable {
    case receiving, sending, both
  }

  /// The number of cores, at least 1.
  public var cores: Int
  /// The time of one core for each GiB sent, including packet headers.
  public var sendPerGiB: Duration = .zero
  /// The time of one core for each GiB received, including packet headers.
  public var receivePerGiB: Duration = .zero
  /// The additional time of one core for each message or datagram sent or received.
  public var perMessage: Duration = .zero
  /// The time of one core for the TLS handshake of a connection, at each end.
  public var perHandshake: Duration = .zero
  /// The time of each stage for each GiB that passes through it.
  public var serialPerGiB: [Stage: Duration] = [:]

  /// Returns the slowest stage of a side, or nil if all are free. The stages of a side form a
  /// pipeline, so the others do not limit its rate.
  func slowestStage(of side: Side) -> (stage: Stage, bytesPerSecond: Int)? {
    Stage.allCases.compactMap { stage -> (Stage, Int)? in
      guard stage.side == side, let time = serialPerGiB[stage]?.wholeNanoseconds, time > 0 else {
        return nil
      }
      return (stage, (1_000_000_000 << 30) / Int(time))
    }.min { $0.1 < $1.1 }
  }

  /// Returns the time that one core needs.
  func nanoseconds(bytes: Int, messages: Int, isReceiving: Bool) -> Int64 {
    let perGiB = (isReceiving ? receivePerGiB : sendPerGiB).wholeNanoseconds
    return Int64(Double(bytes) * Double(perGiB) / 0x1p30)
      + Int64(messages) * perMessage.wholeNanoseconds
  }

  /// Returns the throughput of all cores for messages of one size, or nil if they are free.
  func bytesPerSecond(messageBytes: Int, isReceiving: Bool) -> Double? {
    let each = nanoseconds(bytes: messageBytes, messages: 1, isReceiving: isReceiving)
    return each > 0 ? 1e9 * Double(cores * messageBytes) / Double(each) : nil
  }
}
