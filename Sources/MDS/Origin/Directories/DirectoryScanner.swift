import ClusterWire
import Coherence
import Crypto
import Exports
import Linux
import NFSServer
import NFSv4
import NIOCore
import Support
import VFS

/// What the MDS remembers of a directory object, to read its bundles and to notice changes. It
/// takes about 28 bytes for each entry, because it has no names unless it is incomplete.
package struct DirectorySnapshot: Sendable {
  /// The files of a `DirectoryObject.Pack`.
  struct Pack: Sendable {
    let id: DirectoryObject.Pack
    let permissionClass: PermissionClass
    /// The positions of its files in `marks`.
    let entries: [UInt16]
    /// A hash of each file's handle, which identifies it across versions.
    let tags: [UInt32]
    /// The ranges of `entries` that peers fetch together.
    let bundles: [Range<UInt16>]
    /// Its files, if they are remote. Finding them again would cost requests.
    let members: [DirectoryScanner.Member]?
  }

  /// The state of the directory itself.
  let mark: UInt64
  let fileid: UInt64
  let permissionClass: PermissionClass
  let region: PROXY_SYNC.Region
  let builtAt: Instant
  /// If the object is incomplete, its entries.
  package var listed: [(name: [UInt8], fileid: UInt64)]?
  /// For a page, the cookie after which it starts.
  var start: UInt64?
  /// For each entry, its `EntryObservation.version` if it is stable, and else its `identity`.
  var marks: [UInt64] = []
  /// Whether an entry was still being changed during the scan, so that it must be checked often.
  var hasUnstableEntries = false
  var packs: [Pack] = []
  /// For the head of a large directory, the object with the whole index.
  var paged: DirectoryObject?
  /// The watches on the directory and its subdirectories, whose attributes it includes.
  var watches: [InodeWatch.Watch] = []
  /// The `DirectoryObject.fingerprint` of each stable entry.
  var stableNames: [UInt32] = []
  /// If the directory is remote, its path as clients see it and the files that the object
  /// describes.
  var remote: (path: String, fileids: [UInt64])?

  /// Whether events with these names, from `InodeWatch.takeChanged`, can outdate the object.
  func isAffected(by names: Set<[UInt8]>) -> Bool {
    names.isEmpty
      || names.contains { $0.isEmpty || stableNames.contains(DirectoryObject.fingerprint(of: $0)) }
  }

  /// Returns the files of an incomplete object that may have lost their names in those events.
  func unlinked(by names: Set<[UInt8]>) -> [UInt64] {
    guard let listed, names.isEmpty || names.contains([]) else { return [] }
    return listed.filter { names.isEmpty || names.contains($0.name) }.map(\.fileid)
  }

  /// Returns the parts of a large directory that may list a name.
  func pages(listing name: [UInt8]) -> [UInt32] {
    DirectoryObject.pages(of: DirectoryObject.fingerprint(of: name), in: paged?.index ?? [])
  }

  /// Returns the head of a large directory, or one of its shards; nil for any other part.
  func indexObject(part: UInt32) -> DirectoryObject? {
    guard var object = paged else { return nil }
    let index = object.index
    let pageCount = object.pages.count
    let lastPart = pageCount + DirectoryObject.shardCount(pageCount: pageCount)
    guard part == 0 || part > pageCount && part <= lastPart else { return nil }
    func start(ofShard part: UInt32) -> Int {
      index.partitionPoint {
        DirectoryObject.shard(of: UInt32($0 >> 32), pageCount: pageCount) >= part
      }
    }
    object.index = Array(index[start(ofShard: part)..<start(ofShard: part + 1)])
    if part != 0 {
      object.pages = []
      // A shard is current for as long as its head is.
      object.revalidateSeconds = nil
    }
    return object
  }
}

/// Reads a directory to build its objects, or to compare it with them. May block.
package struct DirectoryScanner {
  /// The reason why a directory has no object.
  package enum Failure: Error {
    /// The directory is being changed.
    case changing
    /// The directory is too large or excluded, or does not look the same to all clients.
    case unsuitable
    case status(Nfsstat4)
  }

  /// A file in a bundle.
  struct Member: Sendable {
    var handle: NfsFh4
    var change: Changeid4
    var size: UInt64
  }

  /// An object with the file IDs whose attributes peers rely on.
  package typealias Result = (
    object: DirectoryObject, snapshot: DirectorySnapshot, described: Set<UInt64>
  )
  private typealias Name = (bytes: [UInt8], cookie: UInt64)

  /// The number of entries up to which a directory has no pages. A peer that needs one entry makes
  /// the MDS read all that are in the same part.
  static let headEntryLimit = 256
  /// The maximum number of entries in a directory, and in all distributed ones together.
  static let entryLimit = 16 << 20
  /// `REVALIDATE1args.entryLimit` applies to directories that are checked more often than this.
  private static let rareCheckInterval = Duration.seconds(300)
  /// The longest pause between the ctimes of files in one pack, in seconds. A shorter one splits
  /// the packs of a slow installation, and a longer one lets more new files rename an old pack.
  private static let packGapSeconds: Int64 = 3
  /// How long an incomplete object is used. A longer time relays the calls on new files for longer,
  /// and makes peers fetch fewer objects.
  private static let incompleteLifetime = Duration.seconds(60)

  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private var inspector: DirectoryInspector
  /// Starts to watch a directory for changes; nil if the result will not be distributed.
  private let watch: ((ExportedObject) -> InodeWatch.Watch?)?
  /// The number of entries of a large directory that have been listed for its index.
  private(set) var indexedCount = 0
  private var tree: ExportTree { operations.fileSystem }
  private var revalidateTime: Duration? { tree.revalidateTime(of: inspector.directory) }

  /// The directory's path as clients see it, if it is remote.
  var remotePath: String? {
    revalidateTime == nil ? nil : tree.paths.path(of: inspector.directory) ?? ""
  }

  package init(
    _ directory: NfsFh4, operations: MetadataOperations<ExportTree>, serveRules: ServeRules,
    watch: ((ExportedObject) -> InodeWatch.Watch?)? = nil
  ) throws(Failure) {
    let tree = operations.fileSystem
    inspector = try Self.attempt { () throws(Nfsstat4) in
      try DirectoryInspector(tree.objectUnchecked(directory), in: tree)
    }
    self.operations = operations
    self.watch = watch
    self.serveRules = serveRules
    guard !tree.shared.containsExports(inspector.directory) else { throw .unsuitable }
  }

  private static func attempt<Value>(_ body: () throws(Nfsstat4) -> Value) throws(Failure) -> Value
  {
    do throws(Nfsstat4) {
      return try body()
    } catch {
      throw error == .NFS4ERR_NOENT ? .changing : .status(error)
    }
  }

  private func observe(_ name: [UInt8] = []) throws(Failure) -> EntryObservation {
    try Self.attempt { () throws(Nfsstat4) in try inspector.observe(name) }
  }

  // MARK: Listing

  /// Whether a page ends with an entry. It depends on the name, so that a new or removed entry
  /// changes only its own page, and peers keep the bundles of the others.
  private static func endsPage(_ fingerprint: UInt32, count: Int) -> Bool {
    count >= 64 && fingerprint % 128 == 0 || count == DirectoryObject.entryLimit
  }

  /// Returns the names of a page, or those of a small directory if `start` is nil.
  private func names(from start: UInt64?) throws(Failure) -> [Name] {
    var names: [Name] = []
    try Self.attempt { () throws(Nfsstat4) in
      try inspector.list(after: start ?? 0) { name, cookie in
        names.append((name, cookie))
        return start == nil
          ? names.count <= Self.headEntryLimit
          : !Self.endsPage(DirectoryObject.fingerprint(of: name), count: names.count)
      }
    }
    return names
  }

  /// Returns the names that the index of an incomplete directory assigns to a page. New names must
  /// not move the page's end, and changes on the server reach a page only through that index.
  private func names(inPage part: UInt32, of head: DirectorySnapshot) throws(Failure) -> [Name] {
    let bounds = head.paged?.pages.dropFirst(Int(part) - 1).prefix(2) ?? []
    var names: [Name] = []
    var count = 0
    try Self.attempt { () throws(Nfsstat4) in
      try inspector.list(after: bounds.first ?? 0) { name, cookie in
        if head.pages(listing: name).contains(part) { names.append((name, cookie)) }
        count += 1
        return cookie != bounds.dropFirst().first && names.count < DirectoryObject.entryLimit
          && count < 8 * DirectoryObject.entryLimit
      }
    }
    return names
  }

  /// Returns the names of the entries in a snapshot, as far as they can still be told.
  private func names(in snapshot: DirectorySnapshot) throws(Failure) -> [[UInt8]] {
    if let listed = snapshot.listed { return listed.map(\.name) }
    return try names(from: snapshot.start).map(\.bytes)
  }

  /// Divides a large directory into pages, without reading the attributes of its entries.
  private mutating func addPages(to object: inout DirectoryObject) throws(Failure) {
    let isCostly = revalidateTime.map { $0 < Self.rareCheckInterval } == true
    let limit = isCostly ? REVALIDATE1args.entryLimit : Self.entryLimit
    var pages = [UInt64]()
    var index = [UInt64]()
    var count = 0
    var previous = UInt64(0)
    try Self.attempt { () throws(Nfsstat4) in
      try inspector.list(after: 0) { name, cookie in
        if count == 0 { pages.append(previous) }
        let fingerprint = DirectoryObject.fingerprint(of: name)
        index.append(UInt64(fingerprint) << 32 | UInt64(pages.count))
        count = Self.endsPage(fingerprint, count: count + 1) ? 0 : count + 1
        previous = cookie
        return index.count <= limit
      }
    }
    indexedCount = index.count
    guard !pages.isEmpty else { throw .changing }
    guard index.count <= limit else { throw .unsuitable }
    object.pages = pages
    object.index = index.sorted()
  }

  // MARK: Building

  /// Builds part 0 of the directory. It is incomplete if clients are changing its names.
  package mutating func scanHead() throws(Failure) -> Result {
    let directoryWatch = watch?(inspector.directory)
    var own = try describe(([], 0))
    guard !serveRules.isExcluded(directory: inspector.directory) else { throw .unsuitable }
    let before = try observe()
    let isComplete = own.entry.flags.contains(.stable) && before.version == own.seen.version
    if !isComplete {
      // Without inotify, only the directory's own attributes reveal a change of its names in time.
      let id = before.fileid
      let now = operations.currentTime
      guard directoryWatch != nil, operations.directories.withLog({ $0.isHot(id, now: now) }),
        !inspector.classes.isEmpty || (try? inspector.details(of: inspector.directory)) != nil
      else { throw .changing }
      own.entry.flags = []
    }
    var (object, snapshot) = makeHead(own.entry, before)
    snapshot.listed = isComplete ? nil : []
    snapshot.watches = directoryWatch.map { [$0] } ?? []
    let names = try names(from: nil)
    object.directory.cookie = names.first?.cookie ?? 0
    let described = isComplete ? before.fileid : DirectoryLog.permissions(of: before.fileid)
    var result: Result = (object, snapshot, [described])
    if names.count > Self.headEntryLimit {
      try addPages(to: &result.object)
      result.snapshot.paged = result.object
      result.object = result.snapshot.indexObject(part: 0) ?? result.object
    } else {
      try add(names, to: &result)
      guard isComplete || !result.object.entries.isEmpty else { throw .changing }
    }
    if isComplete, try observe().version != before.version { throw .changing }
    let known = Set(names.map(\.bytes))
    let letters = UInt8(ascii: "a")...UInt8(ascii: "z")
    let swapped = names.lazy.map { $0.bytes.map { letters.contains($0 | 0x20) ? $0 ^ 0x20 : $0 } }
    // A peer compares bytes, but lookups ignore case on ext4 with `casefold` and on SMB shares.
    let other = swapped.first { [result] in
      !known.contains($0) && result.snapshot.pages(listing: $0).isEmpty
    }
    if let other, (try? inspector.observe(other)) != nil { throw .unsuitable }
    return result
  }

  private func makeHead(_ entry: DirectoryObject.Entry, _ seen: EntryObservation)
    -> (DirectoryObject, DirectorySnapshot)
  {
    let snapshot = DirectorySnapshot(
      mark: seen.version ?? 0, fileid: seen.fileid, permissionClass: inspector.classes[0].value,
      region: region(of: seen.fileid), builtAt: operations.currentTime)
    var object = DirectoryObject(directory: entry, class: wire(inspector.classes[0]))
    object.region = snapshot.region.label
    object.revalidateSeconds = revalidateTime.map { UInt32(clamping: $0.components.seconds) }
    return (object, snapshot)
  }

  /// Builds a page of a large directory, from the snapshot of its head.
  mutating func scanPage(_ part: UInt32, of head: DirectorySnapshot) throws(Failure) -> Result {
    guard var object = head.paged, (1...object.pages.count).contains(Int(part)) else {
      throw .unsuitable
    }
    let snapshot = DirectorySnapshot(
      mark: head.mark, fileid: head.fileid, permissionClass: head.permissionClass,
      region: head.region, builtAt: head.builtAt, listed: head.listed,
      start: object.pages[Int(part) - 1])
    object.pages = []
    object.index = []
    var result: Result = (object, snapshot, [])
    guard head.listed == nil else {
      try add(names(inPage: part, of: head), to: &result)
      return result
    }
    try add(names(from: snapshot.start), to: &result)
    guard try observe().version == head.mark else { throw .changing }
    return result
  }

  /// Whether the export's `serve` rules let peers cache the data of an entry.
  private func isCacheable(_ object: ExportedObject, _ details: EntryDetails) -> Bool {
    (inspector.classes[details.classIndex].value.isPublic || object.servesPrivateFiles)
      && serveRules.isSelected(object)
  }

  /// Whether a page, or a small directory, still has the files of a pack for the same readers.
  /// - Parameter id: the permission class of the pack, or 0 if it is public.
  mutating func hasFiles(_ tags: Set<UInt32>, from start: UInt64?, in id: UInt64) throws(Failure)
    -> Bool
  {
    let objects = try names(from: start).compactMap { try? inspector.object(named: $0.bytes) }
      .filter { $0.type == .NF4REG && tags.contains(Self.tag(of: $0.handle)) }
    if id == 0 {
      try Self.attempt { [inspector] () throws(Nfsstat4) in try inspector.confirmPublic(objects) }
    }
    var classes: [UInt32: PermissionClass] = [:]
    for object in objects {
      guard let details = try? inspector.details(of: object), isCacheable(object, details) else {
        continue
      }
      classes[Self.tag(of: object.handle)] = inspector.classes[details.classIndex].value
    }
    let all = Array(classes.values)
    return classes.count == tags.count
      && (all.allSatisfy { $0.isPublic || $0.id == id } || PermissionClass(uniting: all).id == id)
  }

  private static func tag(of file: NfsFh4) -> UInt32 {
    UInt32(truncatingIfNeeded: xxh3Hash64(file.bytes, seed: 0))
  }

  /// Returns the region of the directory. The first two levels below an export's root usually
  /// separate projects, and within a project its software from its results.
  private func region(of fileid: UInt64) -> PROXY_SYNC.Region {
    let now = operations.currentTime
    let fileids = [fileid, inspector.parentFileid ?? fileid]
    let isHot = operations.directories.withLog { log in fileids.contains { log.isHot($0, now: now) }
    }
    let levels = inspector.path.split(separator: UInt8(ascii: "/")).prefix(isHot ? .max : 2)
    let hash = xxh3Hash64(ByteBuffer(bytes: levels.joined(separator: [0])), seed: 0)
    return PROXY_SYNC.Region(export: inspector.directory.exportID, hash: hash, isHot: isHot)
  }

  private func wire(_ known: EntryClass) -> DirectoryObject.Class {
    var value = DirectoryObject.Class(id: known.value.id)
    value.isPublic = known.value.isPublic
    value.isWritable = inspector.isWritable
    value.access = known.commonAccess
    value.acl = known.acl
    return value
  }

  private struct Described {
    /// Its `classIndex` refers to the inspector's classes.
    var entry: DirectoryObject.Entry
    let seen: EntryObservation
    let member: Member
    /// Its ctime, in seconds.
    let changedAt: Int64
    var watch: InodeWatch.Watch?
  }

  /// Reads one entry. It is stable unless its attributes may change unnoticed.
  private mutating func describe(_ name: Name) throws(Failure) -> Described {
    let inspector = inspector
    let tree = tree
    let watch = name.bytes.isEmpty ? nil : watch
    var added: InodeWatch.Watch?
    let (object, seen, attributes) = try Self.attempt { () throws(Nfsstat4) in
      let object = try inspector.object(named: name.bytes)
      if object.type == .NF4DIR { added = watch?(object) }
      let seen = try inspector.observe(object)
      return (
        object, seen, try inspector.attributes(of: object, mask: DirectoryObject.entryAttributes)
      )
    }
    var result = Described(
      entry: DirectoryObject.Entry(
        name: name.bytes, cookie: name.cookie, handle: object.handle,
        attributes: Fattr4(attributes, mask: DirectoryObject.entryAttributes)),
      seen: seen,
      member: Member(
        handle: object.handle, change: attributes.change ?? 0, size: attributes.size ?? 0),
      changedAt: attributes.timeMetadata?.seconds ?? 0, watch: added)
    guard seen.isSettled else { return result }
    let now = operations.currentTime
    let (isBusy, isDescribed, horizon) = operations.directories.withLog { [id = seen.fileid] in
      ($0.isBusy(id, in: inspector.fileid, now: now), $0.isDescribed(id), $0.horizon)
    }
    let handles = object.type == .NF4REG ? [object.handle] + tree.otherHandles(of: object) : []
    // Observe the file again last. That reveals a writer that has come after the other checks.
    guard !isBusy,
      !operations.withState({ handles.contains(where: $0.index.files.isClosedToPeers) }),
      let details = try? self.inspector.details(of: object), !details.isBeingWritten,
      (try? inspector.observe(object))?.version == seen.version
    else { return result }
    result.entry.flags = .stable
    result.entry.classIndex = UInt32(details.classIndex)
    result.entry.target = details.target
    if details.hasNoExtendedAttributes { result.entry.flags.insert(.noExtendedAttributes) }
    if isCacheable(object, details) { result.entry.flags.insert(.cacheable) }
    if inspector.updatesAccessTimes { result.entry.flags.insert(.reportsReads) }
    if details.age < horizon, isDescribed || object.type == .NF4DIR || attributes.numlinks != 1 {
      result.entry.flags.insert(.relisted)
    }
    return result
  }

  private mutating func add(_ names: [Name], to result: inout Result) throws(Failure) {
    var entries: [Described] = []
    for name in names {
      if result.snapshot.listed == nil {
        entries.append(try describe(name))
      } else if let described = try? describe(name), described.entry.flags.contains(.stable) {
        // Nothing would end an incomplete object when the name of an unstable entry is removed.
        entries.append(described)
        result.snapshot.listed?.append((name.bytes, described.seen.fileid))
      }
    }
    // An element of `classes` names one pack, so each further pack needs one of its own.
    var indices: [UInt64: UInt32] = [:]
    for (pack, members) in pack(entries) {
      let positions = pack.entries.map(Int.init)
      var value = wire(entryClass(of: entries[positions[0]]))
      value.id = pack.permissionClass.id
      value.pack = pack.id
      let index = UInt32(result.object.classes.count)
      indices[value.id] = indices[value.id] ?? index
      result.object.classes.append(value)
      result.snapshot.packs.append(pack)
      for (position, member) in zip(positions, members) {
        entries[position].entry.classIndex = index
        entries[position].entry.member = member
      }
    }
    for described in entries {
      var entry = described.entry
      let version = entry.flags.contains(.stable) ? described.seen.version : nil
      if version == nil, described.seen.version != nil { result.snapshot.hasUnstableEntries = true }
      if version != nil {
        if entry.member == nil {
          let known = entryClass(of: described)
          if indices[known.value.id] == nil {
            indices[known.value.id] = UInt32(result.object.classes.count)
            result.object.classes.append(wire(known))
          }
          entry.classIndex = indices[known.value.id] ?? 0
        }
        result.described.insert(described.seen.fileid)
        result.snapshot.stableNames.append(DirectoryObject.fingerprint(of: entry.name))
        if let watch = described.watch { result.snapshot.watches.append(watch) }
      }
      result.object.entries.append(entry)
      result.snapshot.marks.append(version ?? described.seen.identity)
    }
  }

  private func entryClass(of described: Described) -> EntryClass {
    inspector.classes[Int(described.entry.classIndex)]
  }

  /// Groups the small files that have like permissions and were written together. A file that comes
  /// later then renames no pack that peers have.
  /// - Returns: positions in `entries`.
  private func groups(of entries: [Described]) -> [[Int]] {
    func rank(_ index: Int) -> (UInt64, Int64) {
      (entryClass(of: entries[index]).likeness, entries[index].changedAt)
    }
    let small = entries.indices.filter {
      entries[$0].entry.flags.contains(.cacheable)
        && (1...UInt64(DirectoryObject.Pack.fileLimitBytes)).contains(entries[$0].member.size)
    }
    var groups: [[Int]] = []
    for index in small.sorted(by: { rank($0) < rank($1) }) {
      if let (previousClass, previousTime) = groups.last?.last.map(rank),
        previousClass == rank(index).0, rank(index).1 &- previousTime <= Self.packGapSeconds
      {
        groups[groups.count - 1].append(index)
      } else {
        groups.append([index])
      }
    }
    return groups
  }

  /// Packs each group in the order of its names, which keeps related files together.
  private func pack(_ entries: [Described])
    -> [(pack: DirectorySnapshot.Pack, members: [DirectoryObject.Member])]
  {
    groups(of: entries).map { group in
      let files = group.sorted {
        entries[$0].entry.name.lexicographicallyPrecedes(entries[$1].entry.name)
      }
      let permissionClass = PermissionClass(
        uniting: files.map { entryClass(of: entries[$0]).value })
      var text = ByteBuffer(integer: permissionClass.isPublic ? 0 : permissionClass.id)
      var bundles: [(start: UInt16, offsets: [UInt32], byteCount: UInt32)] = []
      for (position, file) in zip(UInt16(0)..., files.map { entries[$0].member }) {
        text.writeInteger(UInt8(clamping: file.handle.bytes.readableBytes))
        text.writeImmutableBuffer(file.handle.bytes)
        text.writeMultipleIntegers(file.change, file.size)
        let filled = bundles.last.map { UInt64($0.byteCount) + file.size } ?? .max
        if filled > DirectoryObject.Pack.bundleLimitBytes { bundles.append((position, [], 0)) }
        bundles[bundles.count - 1].offsets.append(bundles[bundles.count - 1].byteCount)
        bundles[bundles.count - 1].byteCount += UInt32(file.size)
      }
      var digest = ByteBuffer(bytes: text.withUnsafeReadableBytes { SHA256.hash(data: $0) })
      let id = DirectoryObject.Pack(high: digest.readInteger() ?? 0, low: digest.readInteger() ?? 0)
      let ranges = bundles.map { $0.start..<$0.start + UInt16($0.offsets.count) }
      let members = zip(bundles, ranges).flatMap { bundle, range in
        zip(range, bundle.offsets).map {
          DirectoryObject.Member(
            position: $0, files: range, offset: $1, byteCount: bundle.byteCount)
        }
      }
      let pack = DirectorySnapshot.Pack(
        id: id, permissionClass: permissionClass, entries: files.map { UInt16($0) },
        tags: files.map { Self.tag(of: entries[$0].member.handle) }, bundles: ranges,
        members: revalidateTime == nil ? nil : files.map { entries[$0].member })
      return (pack, members)
    }
  }

  // MARK: Using a snapshot

  /// Returns the files at these indices of a snapshot's listing.
  /// - Throws: `changing` if one has changed since the scan.
  func members(_ positions: ArraySlice<UInt16>, of snapshot: DirectorySnapshot) throws(Failure)
    -> [Member]
  {
    let names = try names(in: snapshot)
    guard names.count == snapshot.marks.count else { throw .changing }
    return try positions.map { position throws(Failure) in
      try Self.attempt { () throws(Nfsstat4) in
        let object = try inspector.object(named: names[Int(position)])
        let version = try tree.version(of: object)
        guard try inspector.observe(object).version == snapshot.marks[Int(position)] else {
          throw .NFS4ERR_NOENT
        }
        return Member(handle: object.handle, change: version.change, size: version.size)
      }
    }
  }

  /// See `DirectoryInspector.advanceChange`.
  func advanceChange() { inspector.advanceChange() }

  /// Returns the position of a file in a snapshot, if it is listed in its current version.
  func position(of name: [UInt8], in snapshot: DirectorySnapshot) -> Int? {
    (try? observe(name))?.version.flatMap(snapshot.marks.firstIndex)
  }

  /// Compares a directory with one of its objects.
  /// - Parameter entries: false to compare only the directory itself, which covers the names of a
  ///   complete object.
  /// - Returns: nil if the directory object is still valid. Otherwise the file IDs that have
  ///   changed. An empty list means that the object should be built again, although none of the
  ///   attributes that peers use has changed.
  mutating func differences(from snapshot: DirectorySnapshot, entries: Bool) throws(Failure)
    -> [UInt64]?
  {
    if snapshot.listed == nil, try observe().version != snapshot.mark { return [snapshot.fileid] }
    guard entries else { return nil }
    let classes = try Self.attempt { [inspector, serveRules] () throws(Nfsstat4) in
      try serveRules.classes(of: inspector.directory)
    }
    guard classes.contains(snapshot.permissionClass),
      !serveRules.isExcluded(directory: inspector.directory)
    else { return [snapshot.fileid] }
    if snapshot.listed != nil { return try differences(fromIncomplete: snapshot) }
    guard snapshot.paged == nil else { return nil }
    let names = try names(from: snapshot.start)
    guard names.count == snapshot.marks.count else { return [snapshot.fileid] }
    var changed: [UInt64] = []
    // A large directory stays in its region, because it is costly to distribute again.
    var isOutdated =
      snapshot.region.isHot && snapshot.start == nil && !region(of: snapshot.fileid).isHot
    for (name, mark) in zip(names, snapshot.marks) {
      let seen = try observe(name.bytes)
      if mark & 1 == 1 {
        if seen.version != mark { changed.append(seen.fileid) }
      } else if seen.identity != mark {
        isOutdated = true
      } else if !isOutdated, seen.isSettled {
        isOutdated = try describe(name).entry.flags.contains(.stable)
      }
    }
    return isOutdated || !changed.isEmpty ? changed : nil
  }

  /// Compares the entries of an incomplete object. It is replaced when the directory has settled,
  /// or in order to list the newer files.
  /// - Throws: `changing` if a name no longer leads to its file.
  private mutating func differences(fromIncomplete snapshot: DirectorySnapshot) throws(Failure)
    -> [UInt64]?
  {
    var changed: [UInt64] = []
    for (entry, mark) in zip(snapshot.listed ?? [], snapshot.marks) {
      let seen = try observe(entry.name)
      guard seen.fileid == entry.fileid else { throw .changing }
      if seen.version != mark { changed.append(seen.fileid) }
    }
    guard changed.isEmpty else { return changed }
    guard snapshot.start == nil else { return nil }
    let hasSettled = try describe(([], 0)).entry.flags.contains(.stable)
    let isOld = operations.currentTime - snapshot.builtAt > Self.incompleteLifetime
    return hasSettled || isOld ? [] : nil
  }
}
