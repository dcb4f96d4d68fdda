/// An operation that an operator can run on peers as a job.
public enum JobAction: String, Codable, CaseIterable, Hashable, Sendable {
  /// Fetch files into the cache.
  case warm
  /// Verify every cached block of the files against the MDS's signatures.
  case verify
  /// Remove files from the cache.
  case evict
  /// Protect the files' blocks from eviction, including blocks that are cached later.
  case pin
  /// Undo `pin`.
  case unpin
  /// Redirect clients and other peers to other nodes until `undrain` or a restart.
  case drain
  /// Like `drain`, but lasts across restarts.
  case drainPersistent = "drain-persistent"
  /// Undo either kind of drain.
  case undrain

  /// Whether the action operates on a list of files.
  public var takesFiles: Bool {
    switch self {
    case .warm, .verify, .evict, .pin, .unpin: true
    case .drain, .drainPersistent, .undrain: false
    }
  }
}

/// One version of a file in a job.
public struct JobFile: Codable, Hashable, Sendable {
  /// The MDS filehandle in base64.
  public var handle: String
  /// The change attribute.
  public var change: UInt64
  /// The file size in bytes. A size of 0 marks a directory, whose object `warm` loads. For `evict`
  /// and `verify`, it marks one pack of a directory, and `change` is the upper half of its ID.
  public var size: UInt64
  /// If `warm` should load the file in a bundle, the filehandle of its directory in base64.
  public var directory: String?

  /// Creates a file entry.
  public init(handle: String, change: UInt64, size: UInt64) {
    self.handle = handle
    self.change = change
    self.size = size
  }
}

/// The part of a job that the MDS sends to a peer in one reply: a batch of files and the job's
/// totals.
public struct JobPart: Codable, Hashable, Sendable {
  /// The job ID, unique in the cluster.
  public var id: String
  public var action: JobAction
  /// The index of this batch's first file within the job.
  public var firstFile: Int
  public var files: [JobFile]
  /// The number of files in the whole job.
  public var fileCount: Int
  public var totalBytes: Int
  /// The fetch rate limit per peer, or nil for no limit.
  public var bytesPerSecond: Int?
  /// See ``JobRequest/copies``.
  public var copies: Int?
  /// Whether the job was cancelled and the remaining files are to be skipped.
  public var isCancelled: Bool

  /// Creates a part of a job.
  public init(
    id: String, action: JobAction, firstFile: Int = 0, files: [JobFile] = [],
    fileCount: Int = 0, totalBytes: Int = 0, bytesPerSecond: Int? = nil, copies: Int? = nil,
    isCancelled: Bool = false
  ) {
    self.copies = copies
    self.id = id
    self.action = action
    self.firstFile = firstFile
    self.files = files
    self.fileCount = fileCount
    self.totalBytes = totalBytes
    self.bytesPerSecond = bytesPerSecond
    self.isCancelled = isCancelled
  }
}

/// A peer's progress on a job.
public struct JobProgress: Codable, Hashable, Sendable {
  /// A job starts as `running` and ends in one of the other states.
  public enum State: String, Codable, Hashable, Sendable {
    case running, done, failed, cancelled
  }

  public var id: String
  public var state: State
  /// The number of files that the peer has received from the MDS.
  public var filesKnown: Int
  /// The number of files processed, including those that failed.
  public var filesDone: Int
  /// The bytes of file data processed.
  public var bytesDone: Int
  /// The number of files for which the action failed.
  public var filesFailed: Int
  /// The number of blocks that were found to be corrupt and were evicted.
  public var blocksCorrupt: Int
  /// The reason for the first failure.
  public var reason: String?

  /// Whether the job has completed, failed or been cancelled on this peer.
  public var hasEnded: Bool { state != .running }

  /// Creates the progress of a job that has just started.
  public init(id: String) {
    self.id = id
    state = .running
    filesKnown = 0
    filesDone = 0
    bytesDone = 0
    filesFailed = 0
    blocksCorrupt = 0
  }
}
