import ClusterWire
import Crypto
import NFSServer
import NFSv4
import NIOCore
import PosixVFS
import Support
import VFS

/// What the MDS remembers of a directory object, to read its bundles and to notice changes.
struct DirectorySnapshot: Sendable {
  /// The attributes that reveal whether an object was changed, replaced or mounted over.
  struct Mark: Hashable, Sendable {
    var fileid: UInt64
    var change: Changeid4
    var fsid: Fsid4

    static let mask = Bitmap4(attributes: [FATTR4.FILEID, FATTR4.CHANGE, FATTR4.FSID])

    init?(_ attributes: FileAttributes) {
      guard let fileid = attributes.fileid, let change = attributes.change,
        let fsid = attributes.fsid
      else { return nil }
      (self.fileid, self.change, self.fsid) = (fileid, change, fsid)
    }
  }

  struct Entry: Sendable {
    var mark: Mark
    /// The upper half of the `FileID` of its filehandle.
    var handleHash: UInt64
    var isStable: Bool
  }

  /// A file in a bundle.
  struct Member: Sendable {
    var handle: NfsFh4
    var change: Changeid4
    var size: UInt64
  }

  var directoryMark: Mark
  /// The entries in the order of READDIR.
  var entries: [Entry] = []
  var bundles: [DirectoryObject.Bundle] = []
  /// The files of each bundle, in order.
  var members: [[Member]] = []
  /// The watches on the directory and its subdirectories, whose attributes it includes.
  var watches: [DirectoryWatch.Watch] = []

  /// The files that peers may open without asking.
  let offer: KeptFiles<PosixTree>.Offer

  /// The file IDs of the objects whose attributes peers rely on.
  var described: Set<UInt64> {
    Set(entries.filter(\.isStable).map(\.mark.fileid) + [directoryMark.fileid])
  }

  /// Whether an entry lacks the `stable` flag but may qualify for it once its changes end.
  var hasUnstableEntries: Bool {
    entries.contains { !$0.isStable && $0.mark.fsid == directoryMark.fsid }
  }
}

/// Reads a directory to build its object, or to compare it with that object. May block.
struct DirectoryScanner {
  /// The reason why a directory has no object.
  enum Failure: Error {
    /// The directory is being changed.
    case changing
    /// The directory is too large or private, or does not look the same to all users.
    case unsuitable
    case status(Nfsstat4)
  }

  let operations: MetadataOperations<PosixTree>
  /// The peer that asked for the object, without a user's credentials.
  let caller: Caller
  private var tree: PosixTree { operations.fileSystem }

  private static let entryMask = DirectoryObject.entryAttributes.union(
    Bitmap4(attributes: [FATTR4.FILEHANDLE]))
  private static let directoryMask = DirectoryObject.entryAttributes.union(
    Bitmap4(attributes: [FATTR4.XATTR_SUPPORT]))

  private func attempt<Value>(_ body: () throws(Nfsstat4) -> Value) throws(Failure) -> Value {
    do throws(Nfsstat4) {
      return try body()
    } catch {
      throw .status(error)
    }
  }

  // MARK: Building

  /// - Parameter watch: starts to watch a directory for changes. It is called for the scanned
  ///   directory and for its subdirectories.
  func scan(
    _ handle: NfsFh4, watch: (PosixObject) -> DirectoryWatch.Watch?
  ) throws(Failure) -> (object: DirectoryObject, snapshot: DirectorySnapshot) {
    let directory = try attempt { () throws(Nfsstat4) in try tree.object(handle, for: caller) }
    guard directory.type == .NF4DIR, !tree.containsExports(directory),
      tree.serveRules.isPublic(directory)
    else { throw .unsuitable }
    let directoryWatch = watch(directory)
    let (attributes, version, access) = try attempt { () throws(Nfsstat4) in
      (
        try tree.attributes(of: directory, mask: Self.directoryMask),
        try tree.version(of: directory),
        try tree.commonAccess(to: directory, for: caller)
      )
    }
    guard access != nil, let directoryMark = DirectorySnapshot.Mark(attributes) else {
      throw .unsuitable
    }
    guard version.isSettled else { throw .changing }
    var snapshot = DirectorySnapshot(
      directoryMark: directoryMark, watches: directoryWatch.map { [$0] } ?? [],
      offer: KeptFiles.Offer(of: operations.keptFiles))
    var object = DirectoryObject(
      attributes: Fattr4(attributes, mask: DirectoryObject.entryAttributes), bundles: [],
      entries: [])
    var small: [(index: Int, member: DirectorySnapshot.Member)] = []
    for listed in try list(directory, mask: Self.entryMask) {
      guard let handle = listed.attributes.filehandle,
        let mark = DirectorySnapshot.Mark(listed.attributes)
      else { throw .status(listed.attributes.rdattrError ?? .NFS4ERR_ACCESS) }
      var entry = DirectoryObject.Entry(
        name: listed.name, cookie: listed.cookie, handle: handle,
        attributes: Fattr4(listed.attributes, mask: DirectoryObject.entryAttributes))
      if mark.fsid == directoryMark.fsid,
        let child = try? tree.lookup(listed.name, in: directory, for: caller),
        child.handle == handle
      {
        if child.type == .NF4DIR, let added = watch(child) { snapshot.watches.append(added) }
        entry = stable(entry, child, change: mark.change) ?? entry
        if attributes.xattrSupport != true { entry.flags.remove(.noExtendedAttributes) }
        if child.type == .NF4REG, entry.flags.isSuperset(of: [.worldReadable, .cacheable]),
          snapshot.offer.add(
            child, holds: listed.attributes.size ?? 0 > DirectoryObject.wholeFileBytes)
        {
          entry.flags.insert(.held)
        }
      }
      if entry.flags.isSuperset(of: [.worldReadable, .cacheable]),
        let size = listed.attributes.size, size > 0, size <= DirectoryObject.Bundle.fileLimitBytes
      {
        let member = DirectorySnapshot.Member(handle: handle, change: mark.change, size: size)
        small.append((object.entries.count, member))
      }
      object.entries.append(entry)
      snapshot.entries.append(
        DirectorySnapshot.Entry(
          mark: mark, handleHash: FileID(hashing: handle.bytes).high,
          isStable: entry.flags.contains(.stable)))
    }
    guard try mark(of: directory) == directoryMark else { throw .changing }
    guard !ignoresCase(directory, names: object.entries.map(\.name)) else { throw .unsuitable }
    snapshot.members = Self.pack(small, into: &object)
    snapshot.bundles = object.bundles
    return (object, snapshot)
  }

  /// Whether lookups in the directory are case-insensitive, as on ext4 with `casefold` and on SMB
  /// shares. A peer compares bytes, so it would report some valid names as missing.
  private func ignoresCase(_ directory: PosixObject, names: [[UInt8]]) -> Bool {
    let (known, letters) = (Set(names), UInt8(ascii: "a")...UInt8(ascii: "z"))
    let swapped = names.lazy.map { $0.map { letters.contains($0 | 0x20) ? $0 ^ 0x20 : $0 } }
    guard let other = swapped.first(where: { !known.contains($0) }) else { return false }
    return (try? tree.lookup(other, in: directory, for: caller)) != nil
  }

  private func list(_ directory: PosixObject, mask: Bitmap4) throws(Failure) -> [DirectoryEntry] {
    var entries: [DirectoryEntry] = []
    let isWhole = try attempt { () throws(Nfsstat4) in
      try tree.readDirectory(directory, after: 0, mask: mask, for: caller) {
        entries.append($0)
        return entries.count <= DirectoryObject.entryLimit
      }
    }
    guard isWhole else { throw .unsuitable }
    return entries
  }

  private func mark(of object: PosixObject) throws(Failure) -> DirectorySnapshot.Mark? {
    DirectorySnapshot.Mark(
      try attempt { () throws(Nfsstat4) in
        try tree.attributes(of: object, mask: DirectorySnapshot.Mark.mask)
      })
  }

  /// Returns an entry with its flags and target; nil if its attributes may change unnoticed.
  private func stable(
    _ listed: DirectoryObject.Entry, _ object: PosixObject, change: Changeid4
  ) -> DirectoryObject.Entry? {
    var entry = listed
    entry.flags = .stable
    do throws(Nfsstat4) {
      if object.type == .NF4LNK { entry.target = try tree.readLink(object, for: caller) }
      if let access = try tree.commonAccess(to: object, for: caller) {
        entry.flags.insert(.worldReadable)
        entry.access = access
      }
    } catch {
      return nil
    }
    if tree.mayBeServedByPeers(object) { entry.flags.insert(.cacheable) }
    let isEmpty = try? tree.capabilities.xattrReading()
      .listExtendedAttributes(of: object, after: 0, for: caller) { _, _ in false }
    if isEmpty == true { entry.flags.insert(.noExtendedAttributes) }
    // Check the version last, to prove that the file did not change during the reads above.
    return isStable(object, change: change) ? entry : nil
  }

  private func isStable(_ object: PosixObject, change: Changeid4) -> Bool {
    if object.type == .NF4REG {
      let handles = [object.handle] + tree.otherHandles(of: object)
      // Check for writers before reading the version. A later writer changes the version.
      guard
        !operations.withState({ handles.contains(where: $0.index.files.isClosedToReaders) }),
        let file = try? tree.openUnchecked(object), !tree.isBeingWritten(file)
      else { return false }
    }
    guard let version = try? tree.version(of: object) else { return false }
    return version.isSettled && version.change == change
  }

  /// Packs small files into bundles in the order of their names, which keeps related files
  /// together.
  /// - Returns: the members of each bundle.
  private static func pack(
    _ files: [(index: Int, member: DirectorySnapshot.Member)], into object: inout DirectoryObject
  ) -> [[DirectorySnapshot.Member]] {
    let names = object.entries.map(\.name)
    var bundles: [[DirectorySnapshot.Member]] = []
    var filled: UInt64 = 0
    for file in files.sorted(by: { names[$0.index].lexicographicallyPrecedes(names[$1.index]) }) {
      if bundles.isEmpty || filled + file.member.size > DirectoryObject.Bundle.limitBytes {
        bundles.append([])
        filled = 0
      }
      object.entries[file.index].bundle = UInt32(bundles.count - 1)
      object.entries[file.index].offset = UInt32(filled)
      bundles[bundles.count - 1].append(file.member)
      filled += file.member.size
    }
    object.bundles = bundles.map { members in
      var text = ByteBuffer()
      for member in members {
        text.writeInteger(UInt8(clamping: member.handle.bytes.readableBytes))
        text.writeImmutableBuffer(member.handle.bytes)
        text.writeMultipleIntegers(member.change, member.size)
      }
      let digest = Array(text.withUnsafeReadableBytes { SHA256.hash(data: $0) })
      let words = [digest[0..<8], digest[8..<16]].map { bytes in
        bytes.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
      }
      let byteCount = members.reduce(UInt64(0)) { $0 + $1.size }
      return DirectoryObject.Bundle(high: words[0], low: words[1], byteCount: UInt32(byteCount))
    }
    return bundles
  }

  // MARK: Validating

  /// Compares a directory with its object.
  /// - Parameter entries: false to compare only the directory itself, which covers its names.
  /// - Returns: nil if the directory object is still valid. Otherwise the file IDs that have
  ///   changed; the list is empty if only entries without the `stable` flag differ.
  func differences(
    of handle: NfsFh4, from snapshot: DirectorySnapshot, entries: Bool
  ) throws(Failure) -> [UInt64]? {
    let directory = try attempt { () throws(Nfsstat4) in try tree.object(handle, for: caller) }
    guard try mark(of: directory) == snapshot.directoryMark, tree.serveRules.isPublic(directory)
    else {
      return [snapshot.directoryMark.fileid]
    }
    guard entries else { return nil }
    let listed = try list(directory, mask: DirectorySnapshot.Mark.mask)
    guard listed.count == snapshot.entries.count else { return [snapshot.directoryMark.fileid] }
    var changed: [UInt64] = []
    var isOutdated = false
    for (current, previous) in zip(listed, snapshot.entries) {
      let mark = DirectorySnapshot.Mark(current.attributes)
      if previous.isStable {
        if mark != previous.mark { changed.append(previous.mark.fileid) }
      } else if mark?.fileid != previous.mark.fileid || mark?.fsid != previous.mark.fsid {
        isOutdated = true
      } else if !isOutdated, let mark, mark.fsid == snapshot.directoryMark.fsid,
        let child = try? tree.lookup(current.name, in: directory, for: caller)
      {
        isOutdated = isStable(child, change: mark.change)
      }
    }
    return isOutdated || !changed.isEmpty ? changed : nil
  }
}
