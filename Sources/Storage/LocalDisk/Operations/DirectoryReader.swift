import Exports
import Glibc
import Linux
import NFSv4
import VFS

/// Directory listings for READDIR.
///
/// A cookie is the kernel's offset of the next entry plus 3, so it is never 0, 1 or 2. The file
/// system keeps it valid when entries are added or removed (ext4, xfs, btrfs; tmpfs since Linux
/// 6.6). `ExportTree` lists the nested exports first, with cookies above that range.
final class DirectoryReader: Sendable {
  private let host: HostFiles
  private let cache: DescriptorCache
  private let index: PathIndex
  private let registry: DiskExports
  private let resolver: ObjectResolver
  private let permissions: AccessControl
  private let changes: ChangeTracker
  private let attributeReader: AttributeReader

  init(
    host: HostFiles, cache: DescriptorCache, index: PathIndex, registry: DiskExports,
    resolver: ObjectResolver, permissions: AccessControl, changes: ChangeTracker,
    attributeReader: AttributeReader
  ) {
    self.host = host
    self.cache = cache
    self.index = index
    self.registry = registry
    self.resolver = resolver
    self.permissions = permissions
    self.changes = changes
    self.attributeReader = attributeReader
  }

  fileprivate static let cookieOffset: UInt64 = 3

  /// - Parameter hidden: the names that nested exports cover.
  func readDirectory(
    _ directory: PosixObject, except hidden: [[UInt8]], after cookie: UInt64, mask: Bitmap4,
    for caller: Caller, _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    let file = directory.backing
    guard file.admits(caller) else {
      // The caller may see only the nested exports, which have been listed.
      if registry.node(of: directory)?.isVisible(to: caller) == true { return true }
      throw .NFS4ERR_ACCESS
    }
    guard cookie == 0 || cookie >= Self.cookieOffset else { throw .NFS4ERR_BAD_COOKIE }
    let identity = try permissions.identity(of: caller, on: file)
    let status = try host.liveStatus(of: directory, file)
    try host.checkInExport(directory, file)
    let key = DirectoryStreams.Key(
      handle: directory.handle, identity: identity, cookie: cookie, change: status.change)
    var stream: DirectoryStream
    if cookie != 0, let waiting = cache.streams.withLock({ $0.take(key) }) {
      stream = waiting
    } else {
      guard host.callers.permits(R_OK, of: file.descriptor, status, to: identity) else {
        throw .NFS4ERR_ACCESS
      }
      stream = try openStream(file, at: cookie, as: identity)
    }
    var listing = Listing(
      reader: self, file: file, caller: caller, mask: mask, hidden: hidden,
      isSearchable: try permissions.isGranted(X_OK, to: identity, directory, file), cookie: cookie)
    let isEnd = try listing.run(&stream, body)
    // Do not cache the stream of a recently changed directory, where another change could go
    // unnoticed.
    if !isEnd, listing.cookie != 0, changes.isSettled(status, file.mount) {
      let next = DirectoryStreams.Key(
        handle: directory.handle.detached(), identity: identity, cookie: listing.cookie,
        change: status.change)
      let displaced = cache.streams.withLock { [stream] in $0.put(stream, next) }
      withExtendedLifetime(displaced) {}
    }
    return isEnd
  }

  /// - Parameter identity: nil for the server's own.
  func openStream(
    _ file: PosixObject.File, at cookie: UInt64, as identity: CallerIdentity?
  ) throws(Nfsstat4) -> DirectoryStream {
    let descriptor = try host.openListing(of: file.descriptor, as: identity)
    if cookie != 0 {
      do throws(Errno) {
        try Linux.seek(descriptor, to: Int64(bitPattern: cookie &- Self.cookieOffset))
      } catch {
        throw error.code == EINVAL ? .NFS4ERR_BAD_COOKIE : Nfsstat4(error)
      }
    }
    return DirectoryStream(descriptor: descriptor)
  }

  /// The state of one READDIR's scan of a directory's records.
  private struct Listing {
    let reader: DirectoryReader
    let file: PosixObject.File
    let caller: Caller
    let mask: Bitmap4
    /// The names that nested exports cover.
    let hidden: [[UInt8]]
    /// Whether the caller may search the directory and therefore read the entries' attributes.
    let isSearchable: Bool
    /// The cookie of the last entry that was accepted.
    var cookie: UInt64

    /// - Returns: whether the end was reached.
    mutating func run(
      _ stream: inout DirectoryStream, _ body: (DirectoryEntry) -> Bool
    ) throws(Nfsstat4) -> Bool {
      var seen: [PathIndex.Entry] = []
      defer { if !seen.isEmpty { reader.index.record(seen, exportID: file.export.id) } }
      while true {
        var last = cookie
        while let continues = stream.buffer.next({ record -> (isConsumed: Bool, result: Bool) in
          let next = record.cookie
          // A skipped entry does not advance the cookie, because the client never saw its cookie.
          guard let entry = entry(record, next, &seen) else { return (true, true) }
          guard body(entry) else { return (false, false) }
          last = next
          return (true, true)
        }) {
          cookie = last
          if !continues { return false }
        }
        do throws(Errno) {
          if try !stream.buffer.refill(stream.descriptor) { return true }
        } catch {
          throw Nfsstat4(error)
        }
      }
    }

    /// - Returns: nil for an entry that is not listed.
    private func entry(
      _ record: DirectoryRecord, _ cookie: UInt64, _ seen: inout [PathIndex.Entry]
    ) -> DirectoryEntry? {
      if record.isHidden { return nil }
      let name = record.nameBytes
      if !hidden.isEmpty, hidden.contains(name) { return nil }
      var attributes: FileAttributes
      do throws(Nfsstat4) {
        guard isSearchable else { throw .NFS4ERR_ACCESS }
        attributes = try reader.attributeReader.attributes(
          of: record, name, in: file, mask: mask, seen: &seen
        ) { status throws(Nfsstat4) in
          // A nested export has been listed under the spelling in its pseudo path.
          if status.isDirectory,
            reader.registry.table.node(at: status, in: file.export)?.yields(
              to: file.export, for: caller) == false
          {
            throw .NFS4ERR_NOENT
          }
          return reader.resolver.placeholder(for: name, status, in: file).map {
            reader.resolver.pseudo.attributes(of: $0, mask: mask)
          }
        }
      } catch {
        // The entry was removed after the directory was read.
        if error == .NFS4ERR_NOENT { return nil }
        attributes = .refused(error)
      }
      return DirectoryEntry(name: name, cookie: cookie, attributes: attributes)
    }
  }
}

extension DirectoryRecord {
  /// The READDIR cookie that continues after this entry.
  var cookie: UInt64 { UInt64(bitPattern: nextOffset) &+ DirectoryReader.cookieOffset }
}
