import NFSClient
import NFSv4

/// A stock client's reaction to a data server's READ reply (`filelayout_async_handle_error` in
/// Linux 6.1 and 6.12).
enum ReadVerdict: Equatable, Sendable {
  /// The READ succeeded.
  case done
  /// Wait, then retry at the same data server.
  case pause
  /// Forget the layout without returning it. This READ goes to the MDS, and the next one requests a
  /// new layout.
  case dropLayout
  /// Return the layout and back off from the device. The file is read from the MDS meanwhile.
  case deviceFailed
  /// Send this READ to the MDS and keep the layout.
  case readElsewhere

  init(_ status: Nfsstat4) {
    switch status {
    case .NFS4_OK: self = .done
    case .NFS4ERR_DELAY, .NFS4ERR_GRACE: self = .pause
    case .NFS4ERR_ACCESS, .NFS4ERR_PNFS_NO_LAYOUT, .NFS4ERR_STALE, .NFS4ERR_BADHANDLE,
      .NFS4ERR_ISDIR, .NFS4ERR_FHEXPIRED, .NFS4ERR_WRONG_TYPE:
      self = .dropLayout
    case .NFS4ERR_IO: self = .deviceFailed
    default: self = .readElsewhere
    }
  }

  init(_ error: ClientError) {
    switch error {
    case .status(let status, operation: _): self.init(status)
    case .tooManyRequests: self = .readElsewhere
    default: self = .deviceFailed
    }
  }
}
