import NFSv4

/// Detects changes that bypass the server: by processes on its host, or by a filer's other clients.
public protocol LocalWriterDetection<Object, OpenFile>: FileSystemTypes {
  /// Whether a local process has the file open or mapped for writing. If so, its content can change
  /// without a new change attribute.
  /// - Parameter file: open for reading.
  func isBeingWritten(_ file: OpenFile) -> Bool

  /// Takes a read lease (see fcntl(2)) that backs a read delegation. Until the result is released,
  /// a local process that opens the file for writing blocks, and the server is notified. The result
  /// also keeps the object alive, like `keepAlive`.
  /// - Parameter file: a file that is open for reading.
  /// - Returns: nil if the file has a writer, or if writers cannot be blocked.
  func takeReadLease(on file: OpenFile) -> OpenFile?

  /// Like `open` for reading and `takeReadLease`, for files of one filer. The filer's own read
  /// delegations are the leases, and it is asked for them all at once.
  /// - Parameter onEnd: called on any thread with a file's handle when the filer wants its
  ///   delegation back, which it gets once the result is released, or when that is lost.
  /// - Returns: nil for files of a local disk. An element is nil if the file has no delegation.
  func takeFilerLeases(
    on objects: [Object], for caller: Caller,
    onEnd: @escaping @Sendable (NfsFh4, _ isLost: Bool) -> Void
  ) -> [OpenFile?]?

  /// Whether the lease under which clients have delegations on a file has kept all writers out
  /// until now, also across a restart of the MDS. If not, it reports their locks as lost.
  /// - Throws: NFS4ERR_DELAY if a filer does not say.
  func confirmLease(on file: OpenFile) throws(Nfsstat4) -> Bool

  /// Whether a file is on a filer that does not reply, or is in its grace period. Never blocks.
  func isFilerUnavailable(for file: NfsFh4) -> Bool

  /// Called when a client reads a file for which `takeReadLease` failed and on which no client
  /// holds locks. If a local process is writing to the file, the file system gives the file a new
  /// change attribute once that process has finished.
  func trackLocalWriter(of file: OpenFile)

  /// Returns for how long a check of an object may be trusted, if other machines can change it.
  /// Returns nil if its file system reports all changes to this host.
  func revalidateTime(of object: Object) -> Duration?

  /// Ensures that what is known of such an object is no older than `maxAge` when it is next used,
  /// or than the back end's own limit. For a directory, that includes its names. It does nothing
  /// for other objects.
  /// - Throws: NFS4ERR_STALE if the object no longer exists, or an I/O error.
  func revalidate(_ object: Object, maxAge: Duration) throws(Nfsstat4)

  /// Looks up a regular file and opens it for reading, if that costs a filer less in one step.
  /// - Returns: nil otherwise, and after any failure. The separate steps then report its cause.
  func openToRead(_ name: [UInt8], in directory: Object, for caller: Caller) -> (Object, OpenFile)?

  /// Announces that files are about to be revalidated and opened for reading, so that a filer is
  /// asked about all of them at once. Failures show in those steps.
  func prepareToOpen(_ files: [(handle: NfsFh4, caller: Caller)])
}

/// The defaults suit a file system that only the server can access.
extension LocalWriterDetection {
  public func isBeingWritten(_ file: OpenFile) -> Bool { false }

  public func takeReadLease(on file: OpenFile) -> OpenFile? { isBeingWritten(file) ? nil : file }

  public func takeFilerLeases(
    on objects: [Object], for caller: Caller,
    onEnd: @escaping @Sendable (NfsFh4, _ isLost: Bool) -> Void
  ) -> [OpenFile?]? { nil }

  public func confirmLease(on file: OpenFile) throws(Nfsstat4) -> Bool { true }

  public func isFilerUnavailable(for file: NfsFh4) -> Bool { false }

  public func trackLocalWriter(of file: OpenFile) {}

  public func revalidateTime(of object: Object) -> Duration? { nil }

  public func revalidate(_ object: Object, maxAge: Duration) {}

  public func openToRead(_ name: [UInt8], in directory: Object, for caller: Caller)
    -> (Object, OpenFile)?
  { nil }

  public func prepareToOpen(_ files: [(handle: NfsFh4, caller: Caller)]) {}
}
