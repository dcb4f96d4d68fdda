import FilerClients
import NFSv4
import NIOCore
import Support
import Synchronization
import XDR

/// The paths of the files that clients have locked, in order to name a file whose lock is lost.
/// They are stored, because a client reclaims its locks by filehandle.
final class LockedNames: Sendable {
  private let journal: LockJournal
  /// By the filer's handle.
  private let paths = Mutex(BoundedCache<NfsFh4, String>(capacity: 16_384))

  init(_ journal: LockJournal) {
    self.journal = journal
    var decoder = XDRDecoder(ByteBuffer(bytes: (try? journal.read()) ?? []))
    while let file = try? NfsFh4(from: &decoder), let path = try? decoder.opaque(limit: 1 << 20) {
      paths.withLock { $0[file.detached()] = String(buffer: path) }
    }
  }

  var count: Int { paths.withLock { $0.count } }

  subscript(file: NfsFh4) -> String? { paths.withLock { $0[file] } }

  func record(_ path: String, of file: NfsFh4) {
    guard paths.withLock({ $0.use(file) }) != path else { return }
    paths.withLock { $0[file] = path }
    // After a failure, the next run names the file by its inode number.
    try? journal.write(Self.encoded(file, path)) {
      paths.withLock { $0.flatMap { Self.encoded($0.key, $0.value) } }
    }
  }

  private static func encoded(_ file: NfsFh4, _ path: String) -> [UInt8] {
    var encoder = XDREncoder()
    file.encode(to: &encoder)
    encoder.opaque(path.utf8)
    return Array(encoder.finishContiguous().readableBytesView)
  }
}
