import Linux
import NFSv4
import NIOCore
import Support
import Synchronization
import Telemetry

/// Reads the programs of an NFS mount that a user may execute but not read.
///
/// A filer allows that (RFC 8881 §18.22.4), but Linux opens such a file only for execve(2). Each
/// READ therefore goes to the filer directly, as that user, and nothing is cached.
final class ProgramReader: Sendable {
  private let info: MountInfo
  /// It is locked during a call.
  private let link = Mutex<(connection: FilerConnection, usedAt: Instant)?>(nil)
  private let lastFailure = Mutex<(reason: String, end: Instant)?>(nil)

  init(_ info: MountInfo) { self.info = info }

  /// Why a program was refused in the last five minutes.
  var failure: String? { lastFailure.withLock { $0?.reason } }

  /// Fills a buffer unless the file ends first, and returns the number of bytes.
  /// - Throws: NFS4ERR_DELAY while the filer is unavailable.
  func read(
    _ file: Descriptor, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer,
    as user: CallerIdentity
  ) throws(Nfsstat4) -> Int {
    guard let handle = try? FilerConnection.handle(of: file) else { throw .NFS4ERR_ACCESS }
    var done = 0
    do {
      while done < buffer.count {
        let wanted = min(buffer.count - done, 64 << 10)
        let bytes = try link.withLock { [done] link in
          var connection = try link.take()?.connection ?? FilerConnection(to: info)
          let result = try connection.read(handle, at: offset + UInt64(done), wanted, as: user)
          link = (connection, MonotonicClock.now())
          return try result.get()
        }
        if bytes.readableBytes == 0 { break }
        UnsafeMutableRawBufferPointer(rebasing: buffer[done...])
          .copyBytes(from: bytes.readableBytesView.prefix(wanted))
        done += min(wanted, bytes.readableBytes)
      }
    } catch {
      switch error as? Nfsstat4 {
      case nil, .NFS4ERR_DELAY, .NFS4ERR_GRACE: throw .NFS4ERR_DELAY
      case .NFS4ERR_ACCESS, .NFS4ERR_PERM: throw .NFS4ERR_ACCESS
      case .NFS4ERR_STALE: throw .NFS4ERR_STALE
      default: throw .NFS4ERR_IO
      }
    }
    return done
  }

  /// Whether the filer accepts a connection of the server's own.
  func connect() -> Bool {
    link.withLock { link in
      guard link == nil else { return true }
      do {
        link = (try FilerConnection(to: info), MonotonicClock.now())
        lastFailure.withLock { $0 = nil }
      } catch {
        lastFailure.withLock { $0 = ("\(error)", MonotonicClock.now() + .seconds(300)) }
      }
      return link != nil
    }
  }

  /// Closes an unused connection. Never blocks.
  func expire() {
    let now = MonotonicClock.now()
    lastFailure.withLock { if let end = $0?.end, end < now { $0 = nil } }
    let limit = now - .seconds(30)
    link.withLockIfAvailable { if let used = $0?.usedAt, used < limit { $0 = nil } }
  }
}

extension Problem.Kind {
  static let filerProgramsUnreadable = Problem.Kind(
    "filer_programs_unreadable",
    summary: "an execute-only program could not start, because the MDS cannot read it at the filer",
    remedy: "let its users read the program, or let the MDS connect to the filer with TCP and "
      + "sec=sys, without TLS, from a port below 1024")
}
