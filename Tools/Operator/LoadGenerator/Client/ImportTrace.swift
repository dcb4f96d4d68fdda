/// The operations of one client, by path, which `Tools/bench import --record` saves as JSON.
///
/// Paths are relative to the export, whose root is the empty path.
public struct ImportTrace: Codable, Sendable {
  /// One RPC.
  public struct Step: Codable, Sendable {
    public enum Operation: String, Codable, Sendable {
      case lookup, getattr, access, readdir, readlink, open, read, close
    }

    public var operation: Operation
    /// The path to operate on. For `lookup` and `open` it need not exist.
    public var path: String
    /// For `read`, the offset. For `readdir`, 0 starts a listing and 1 continues it.
    public var offset: UInt64?
    /// For `read` and `readdir`, the maximum number of bytes.
    public var count: UInt32?
    /// How long the client had no RPC outstanding before this one.
    public var thinkMicroseconds = 0

    public init(_ operation: Operation, _ path: String) {
      self.operation = operation
      self.path = path
    }
  }

  /// The directories, each after its parent.
  public var directories: [String] = []
  /// The sizes of the regular files.
  public var files: [String: Int] = [:]
  /// The targets of the symbolic links.
  public var links: [String: String] = [:]
  public var steps: [Step] = []

  public init() {}
}
