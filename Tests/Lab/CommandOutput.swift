/// The exit status and output of a command.
public struct CommandOutput: Sendable {
  /// The exit status, or 128 plus the signal number.
  public var status: Int32
  public var outputBytes: [UInt8]
  public var errorBytes: [UInt8]

  /// Standard output as text.
  public var output: String { String(decoding: outputBytes, as: UTF8.self) }

  /// Standard error as text.
  public var error: String { String(decoding: errorBytes, as: UTF8.self) }
}
