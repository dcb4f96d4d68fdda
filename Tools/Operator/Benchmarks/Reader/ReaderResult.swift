import LoadGenerator

/// The results of one reader, which it prints as one line of JSON.
public struct ReaderResult: Codable, Equatable, Sendable {
  public var name: String
  /// The number of bytes read and verified.
  public var bytes: Int
  public var files: Int
  /// The time from the start to the last byte.
  public var seconds: Double
  /// When each file was closed, in seconds from the start, in the order of the manifest.
  public var fileSeconds: [Double]
  /// The READ latency, from the first request for a piece to its last byte.
  public var latency: LatencyHistogram
  /// The longest time without any reply while READs were in flight.
  public var longestSilenceSeconds: Double
  /// The reader's CPU time from the start to the last byte.
  public var cpuSeconds: Double
  public var counters: PnfsClient.Counters

  enum CodingKeys: String, CodingKey {
    case name, bytes, files, seconds, latency, counters
    case fileSeconds = "file_seconds"
    case longestSilenceSeconds = "longest_silence_seconds"
    case cpuSeconds = "cpu_seconds"
  }
}

extension ReaderResult {
  /// Creates the results of a node that has received the files without NFS.
  public init(name: String, bytes: Int, files: Int, seconds: Double) {
    self.init(
      name: name, bytes: bytes, files: files, seconds: seconds, fileSeconds: [],
      latency: LatencyHistogram(), longestSilenceSeconds: 0, cpuSeconds: 0,
      counters: PnfsClient.Counters())
  }
}
