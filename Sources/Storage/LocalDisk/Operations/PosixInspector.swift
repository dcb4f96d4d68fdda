import Exports
import Glibc
import Linux
import NFSv4
import NIOCore
import Support
import VFS

/// Reads a mounted directory in order to describe it to peers. See `DirectoryInspector`.
///
/// An empty name stands for the directory itself.
package struct PosixInspector: BackendInspector {
  package let directory: PosixObject
  /// The directory's path below the export.
  package let path: [UInt8]
  /// The classes of the entries that have been inspected.
  package private(set) var classes: [EntryClass] = []
  private var indices: [Permissions: Int] = [:]
  private let tree: PosixTree
  private let file: PosixObject.File
  private let status: FileStatus

  /// - Throws: NFS4ERR_NOTDIR; NFS4ERR_ACCESS if the directory's path is not known; I/O errors.
  package init(_ directory: PosixObject, in tree: PosixTree) throws(Nfsstat4) {
    guard directory.type == .NF4DIR else { throw .NFS4ERR_NOTDIR }
    let file = directory.backing
    try tree.host.revalidate(file)
    status = try tree.host.liveStatus(of: directory, file)
    guard let path = file.export.relativePath(of: file.descriptor, tree.host.procFD) else {
      throw .NFS4ERR_ACCESS
    }
    self.directory = directory
    self.path = path
    self.tree = tree
    self.file = file
  }

  /// The file ID of the directory.
  package var fileid: UInt64 { file.mount.fileid(status) }

  /// The file ID of the parent directory; nil for an export's root.
  package var parentFileid: UInt64? {
    path.isEmpty ? nil : (try? status(of: Array("..".utf8))).map(file.mount.fileid)
  }

  /// Lists the directory from a READDIR cookie on. Calls `body` with each name and its cookie,
  /// until that returns false.
  /// - Throws: I/O errors.
  package func list(after cookie: UInt64, _ body: ([UInt8], UInt64) -> Bool) throws(Nfsstat4) {
    var stream = try tree.directoryReader.openStream(file, at: cookie, as: nil)
    while true {
      while let continues = stream.buffer.next({ record in
        (true, record.isHidden || body(record.nameBytes, record.cookie))
      }) {
        if !continues { return }
      }
      do throws(Errno) {
        if try !stream.buffer.refill(stream.descriptor) { return }
      } catch {
        throw Nfsstat4(error)
      }
    }
  }

  /// Observes the entry with a name.
  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func observe(_ name: [UInt8]) throws(Nfsstat4) -> EntryObservation {
    try observe { () throws(Nfsstat4) in
      guard !name.isEmpty else { return try tree.host.liveStatus(of: directory, file) }
      let status = try status(of: name)
      tree.changes.checkWriters(status, file.mount) {
        // The name may lead to a device by now, which must not be opened.
        let entry = try? tree.host.open(name, file, as: nil)
        return entry.flatMap { (try? Linux.status(of: $0))?.type == .NF4REG ? $0 : nil }
      }
      return status
    }
  }

  /// Whether the directory's file system is mounted so that a read can update an access time.
  package var recordsAccessTimes: Bool { file.mount.recordsAccessTimes }

  private func status(of name: [UInt8]) throws(Nfsstat4) -> FileStatus {
    do throws(Errno) {
      return try tree.host.asReader(of: file.descriptor) { () throws(Errno) in
        if file.mount.remote?.hasShortCache == false {
          try Linux.revalidate(file.descriptor, entry: name)
        }
        return try Linux.status(of: name, in: file.descriptor)
      }
    } catch {
      throw Nfsstat4(error)
    }
  }

  private func observe(_ read: () throws(Nfsstat4) -> FileStatus) throws(Nfsstat4)
    -> EntryObservation
  {
    let first = try read()
    var bytes = ByteBuffer()
    bytes.writeMultipleIntegers(first.mnt_id, first.device, first.ino)
    let version =
      first.mnt_id == status.mnt_id && first.device == status.device
        && !file.mount.isAutomount(first)
      ? try tree.changes.version(first, file.mount, nil, read) : nil
    return EntryObservation(
      fileid: file.mount.fileid(first), key: bytes, state: version?.change,
      isSettled: version?.isSettled == true)
  }

  /// Observes an object that was found in the directory.
  /// - Throws: I/O errors.
  package func observe(_ object: PosixObject) throws(Nfsstat4) -> EntryObservation {
    let entry = object.backing
    try tree.host.revalidate(entry)
    return try observe { () throws(Nfsstat4) in try tree.host.status(of: entry.descriptor) }
  }

  /// Gives the directory a new change attribute, so that clients look its names up again.
  package func advanceChange() {
    if file.export.isWritable {
      _ = try? tree.changes.changing(file.descriptor, file.mount) {}
    } else {
      file.mount.generation.directories?.update { $0.end(inode: status.ino, ctime: status.change) }
    }
    // A client's atomic change that overlaps this one would hide it.
    tree.changes.names.recordForeignChange(to: status)
  }

  /// Looks up a name.
  /// - Throws: NFS4ERR_NOENT; I/O errors.
  package func object(named name: [UInt8]) throws(Nfsstat4) -> PosixObject {
    guard !name.isEmpty else { return directory }
    let child = try tree.host.open(name, file, as: nil)
    let status = try tree.host.status(of: child)
    let mount = try tree.mountTracker.mount(of: status, file.export, near: file.mount)
    return try tree.resolver.object(
      child, status, file.export, mount,
      seenAs: PathIndex.Location(parent: file.identity, name: name))
  }

  /// A listing of a disk has no attributes.
  package func listedAttributes(of object: PosixObject, mask: Bitmap4) -> FileAttributes? { nil }

  /// The details of an entry on a disk are always exact.
  package func confirmPublic(_ objects: [PosixObject]) {}

  /// Reads what peers need to know about an object. Observe it before and afterwards.
  /// - Throws: NFS4ERR_ACCESS if its permissions cannot be read; I/O errors.
  package mutating func details(of object: PosixObject) throws(Nfsstat4) -> EntryDetails? {
    let entry = object.backing
    let status = try tree.host.status(of: entry.descriptor)
    let attributes = try tree.host.securityAttributes(of: entry.descriptor)
    let permissions = Permissions(
      of: entry.descriptor, status, attributes, entry.export, entry.mount)
    let index: Int
    if object !== directory, let known = indices[permissions] {
      index = known
    } else {
      index = classes.count
      classes.append(try makeClass(permissions, of: object, entry, status))
      // The directory's class can differ from that of an entry with the same permissions.
      if object !== directory { indices[permissions] = index }
    }
    var target: [UInt8] = []
    var isBeingWritten = false
    if object.type == .NF4LNK {
      do throws(Errno) {
        target = try Linux.linkText(of: entry.descriptor)
      } catch {
        throw Nfsstat4(error)
      }
    } else if object.type == .NF4REG, entry.mount.showsWriters, !entry.mount.traits.hasOtherServer {
      let flags = O_RDONLY | O_NONBLOCK | O_CLOEXEC
      let reading = try tree.host.reopen(entry.descriptor, flags: flags, as: nil)
      isBeingWritten = WriterWatch.isBeingWritten(reading)
    }
    let age = entry.mount.traits.isLocal ? tree.options.now().seconds &- status.ctime.seconds : 0
    var details = EntryDetails(
      classIndex: index, target: target,
      hasNoExtendedAttributes: entry.mount.hasExtendedAttributes
        && attributes.lacksUserAttributes,
      age: .seconds(age))
    details.isBeingWritten = isBeingWritten
    return details
  }

  private func makeClass(
    _ permissions: Permissions, of object: PosixObject, _ entry: PosixObject.File,
    _ status: FileStatus
  ) throws(Nfsstat4) -> EntryClass {
    let name = object === directory ? path : DiskVisibility.path(ofEntryIn: path)
    guard let value = try tree.visibility.classify(permissions, entry, status, at: name)
    else { throw .NFS4ERR_ACCESS }
    let mask = Bitmap4(attributes: [FATTR4.ACL])
    // A remote server would be asked in every directory, whereas a peer asks once for the class.
    let isUniform = value.isPublic && !permissions.isIndividual && !object.isRemote
    return EntryClass(
      value: value, commonAccess: isUniform ? try tree.permissions.commonAccess(to: object) : 0,
      acl: Fattr4(try tree.attributes(of: object, mask: mask), mask: mask))
  }
}
