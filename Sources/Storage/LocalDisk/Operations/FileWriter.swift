import CLinux
import Glibc
import Linux
import NFSv4
import Synchronization
import VFS

/// Changes the contents of files: WRITE, COMMIT, ALLOCATE, DEALLOCATE, COPY and CLONE. SETATTR is
/// in an extension.
struct FileWriter: FileWriting, SpaceManagement, ServerSideCopy {
  let host: HostFiles
  let permissions: AccessControl
  let changes: ChangeTracker
  let storage: StableStorage
  let opener: FileOpener

  typealias Object = PosixObject
  typealias OpenFile = PosixFile

  /// The size of one slice of a copy, comparable to a large WRITE.
  private static let copySliceBytes = 4 * 1024 * 1024

  /// The buffer size for copying when the kernel cannot do it.
  private static let copyBufferBytes = 256 * 1024

  func isReadOnly(_ object: PosixObject, for caller: Caller) -> Bool {
    !object.backing.isWritable(for: caller)
  }

  func isOwner(_ caller: Caller, of object: PosixObject) throws(Nfsstat4) -> Bool {
    let file = object.backing
    let identity = try permissions.identity(of: caller, on: file)
    let owner = try host.liveStatus(of: object, file).uid
    return identity.uid == 0 || identity.uid == owner
  }

  private func checkWritable(_ file: PosixObject.File) throws(Nfsstat4) {
    guard file.export.isWritable else { throw .NFS4ERR_ROFS }
  }

  func upgrade(
    _ file: PosixFile, adding access: FileAccess, for caller: Caller
  ) throws(Nfsstat4) -> PosixFile {
    let opened = try opener.checkAndOpen(
      file.object, access, ownerOverride: false, caller, extending: file)
    // The file may still have this access from before a downgrade. Current permissions were checked
    // anyway.
    return access.isSubset(of: file.access) ? file : opened
  }

  func canWriteLater(_ object: PosixObject) -> Bool {
    let file = object.backing
    guard file.mount.showsWriters else { return true }
    return (try? host.status(of: file.descriptor)).map(opener.mayOpenLater) == true
  }

  func prepareWriting(_ file: PosixFile) throws(Nfsstat4) -> PosixFile {
    try opener.prepareWriting(file)
  }

  func write(
    _ file: PosixFile, at offset: UInt64, _ data: UnsafeRawBufferPointer, stability: StableHow4
  ) throws(Nfsstat4) -> (count: Int, committed: StableHow4) {
    guard let writing = file.writing else { throw .NFS4ERR_OPENMODE }
    let start = try Self.start(offset, UInt64(data.count))
    let count =
      data.isEmpty
      ? 0
      : try changingContent(of: file) { () throws(Errno) in
        try Linux.write(writing, at: start, data)
      }
    if stability == .UNSTABLE4 {
      file.isUncommitted.store(true, ordering: .releasing)
      return (count, .UNSTABLE4)
    }
    // Use a separate fsync instead of `RWF_SYNC`, whose error would not distinguish this write
    // running out of space from the loss of an earlier one. It also flushes the times, which make
    // up the change attribute.
    try storage.synchronize(writing)
    return (count, .FILE_SYNC4)
  }

  /// Modifies a file's content with the identity of the user who opened it.
  private func changingContent<R>(
    of file: PosixFile, _ body: () throws(Errno) -> R
  ) throws(Nfsstat4) -> R {
    // The export may have become read-only since the file was opened.
    try checkWritable(file.backing)
    return try changes.changing(file.descriptor, file.backing.mount) { () throws(Nfsstat4) in
      try host.callers.dropPrivilegedBits(of: file.descriptor, writer: file.writer)
      do throws(Errno) {
        return try host.callers.attemptContent(of: file.descriptor, as: file.writer, body)
      } catch {
        // On a remote mount, a write can report the writeback error of an earlier write.
        if !file.traits.isLocal, [EIO, ENOSPC, EDQUOT].contains(error.code) {
          storage.recordLoss()
        }
        throw Nfsstat4(error)
      }
    }.result
  }

  /// - Throws: NFS4ERR_FBIG for a range that does not end below 2^63 bytes.
  private static func start(_ offset: UInt64, _ count: UInt64) throws(Nfsstat4) -> Int64 {
    guard let start = Int64(exactly: offset), count <= UInt64(Int64.max - start) else {
      throw .NFS4ERR_FBIG
    }
    return start
  }

  func commit(_ file: PosixFile) throws(Nfsstat4) {
    file.isUncommitted.store(false, ordering: .releasing)
    try storage.synchronize(file.writing ?? file.descriptor)
  }

  func isAsync(_ object: PosixObject, for caller: Caller) -> Bool {
    object.backing.isAsync(for: caller)
  }

  func skipCommit(_ file: PosixFile) { file.isUncommitted.store(false, ordering: .releasing) }

  func isUncommitted(_ file: PosixFile) -> Bool {
    file.isUncommitted.load(ordering: .acquiring)
  }

  var dataLossCount: UInt32 { storage.lossCount }

  func allocate(_ file: PosixFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    guard let writing = file.writing else { throw .NFS4ERR_OPENMODE }
    guard count > 0 else { throw .NFS4ERR_INVAL }
    let start = try Self.start(offset, count)
    try checkCapacity(for: count, in: writing, isSuperuser: file.writer.map { $0.uid == 0 } ?? true)
    try changingContent(of: file) { () throws(Errno) in
      try Linux.allocate(writing, at: start, count: Int64(count))
    }
  }

  /// Checks free space in advance, because some file systems allocate all of it before they fail.
  private func checkCapacity(
    for count: UInt64, in file: Descriptor, isSuperuser: Bool
  ) throws(Nfsstat4) {
    let has = try host.status(of: file).blocks.multipliedReportingOverflow(by: 512).partialValue
    do throws(Errno) {
      let system = try Linux.fileSystemStatus(of: file)
      let blocks = isSuperuser ? system.blocks_free : system.blocks_available
      let free = blocks.multipliedReportingOverflow(by: system.block_bytes)
      // Some in-memory file systems report no size.
      guard system.blocks == 0 || free.overflow || count <= has || count - has <= free.partialValue
      else { throw Errno(ENOSPC) }
    } catch {
      throw Nfsstat4(error)
    }
  }

  func deallocate(_ file: PosixFile, at offset: UInt64, count: UInt64) throws(Nfsstat4) {
    guard let writing = file.writing else { throw .NFS4ERR_OPENMODE }
    guard count > 0 else { throw .NFS4ERR_INVAL }
    // A range may extend beyond the end of the file, where there is nothing to deallocate.
    let size = try host.status(of: writing).size
    guard offset < size, let start = Int64(exactly: offset) else { return }
    let bytes = min(count, size - offset)
    try changingContent(of: file) { () throws(Errno) in
      try Linux.deallocate(writing, at: start, count: Int64(clamping: bytes))
    }
  }

  func copy(
    from source: PosixFile, at sourceOffset: UInt64, to target: PosixFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) -> UInt64 {
    guard let reading = source.reading, let writing = target.writing else {
      throw .NFS4ERR_OPENMODE
    }
    try Self.checkNoOverlap(source, sourceOffset, target, targetOffset, count)
    let slice = Int(min(count, UInt64(Self.copySliceBytes)))
    let from = try Self.start(sourceOffset, UInt64(slice))
    let to = try Self.start(targetOffset, UInt64(slice))
    if slice == 0 { return 0 }
    let size = try host.status(of: source.descriptor).size
    if sourceOffset >= size { return 0 }
    let copied = try changingContent(of: target) { () throws(Errno) in
      do throws(Errno) {
        let copied = try Linux.copy(from: reading, at: from, to: writing, at: to, count: slice)
        if copied > 0 { return copied }
      } catch {
        // The kernel cannot copy between these file systems or on this one.
        let others = [EXDEV, EOPNOTSUPP, ENOSYS, EINVAL]
        guard others.contains(error.code) else { throw error }
      }
      return try Self.copyThroughBuffer(from: reading, at: from, to: writing, at: to, count: slice)
    }
    target.isUncommitted.store(true, ordering: .releasing)
    return UInt64(copied)
  }

  private static func copyThroughBuffer(
    from source: Descriptor, at sourceOffset: Int64, to target: Descriptor,
    at targetOffset: Int64, count: Int
  ) throws(Errno) -> Int {
    let buffer = UnsafeMutableRawBufferPointer.allocate(
      byteCount: min(count, copyBufferBytes), alignment: 16)
    defer { buffer.deallocate() }
    var done = 0
    while done < count {
      let part = UnsafeMutableRawBufferPointer(rebasing: buffer[..<min(buffer.count, count - done)])
      do throws(Errno) {
        let read = try Linux.read(source, at: sourceOffset + Int64(done), into: part)
        if read == 0 { break }
        let written = try Linux.write(
          target, at: targetOffset + Int64(done),
          UnsafeRawBufferPointer(rebasing: part[..<read]))
        done += written
        if written < part.count { break }
      } catch {
        if done > 0 { break }
        throw error
      }
    }
    return done
  }

  func clone(
    from source: PosixFile, at sourceOffset: UInt64, to target: PosixFile,
    at targetOffset: UInt64, count: UInt64
  ) throws(Nfsstat4) {
    guard let reading = source.reading, let writing = target.writing else {
      throw .NFS4ERR_OPENMODE
    }
    let size = try host.status(of: source.descriptor).size
    let length = count == 0 ? size - min(size, sourceOffset) : count
    try Self.checkNoOverlap(source, sourceOffset, target, targetOffset, length)
    guard sourceOffset <= size, length <= size - sourceOffset else { throw .NFS4ERR_INVAL }
    _ = try Self.start(targetOffset, length)
    try checkWritable(target.backing)
    try changes.changing(target.descriptor, target.backing.mount) { () throws(Nfsstat4) in
      try host.callers.dropPrivilegedBits(of: writing, writer: target.writer)
      do throws(Errno) {
        try host.callers.attemptContent(of: writing, as: target.writer) { () throws(Errno) in
          try Linux.clone(
            from: reading, at: sourceOffset, to: writing, at: targetOffset, count: count)
        }
      } catch {
        throw error.code == ENOTTY ? .NFS4ERR_NOTSUPP : Nfsstat4(error)
      }
    }.result
  }

  /// - Throws: NFS4ERR_INVAL for two ranges of one file that overlap.
  private static func checkNoOverlap(
    _ source: PosixFile, _ sourceOffset: UInt64, _ target: PosixFile, _ targetOffset: UInt64,
    _ count: UInt64
  ) throws(Nfsstat4) {
    guard source.object.handle == target.object.handle, count > 0 else { return }
    let distance =
      sourceOffset > targetOffset ? sourceOffset - targetOffset : targetOffset - sourceOffset
    guard distance >= count else { throw .NFS4ERR_INVAL }
  }
}
