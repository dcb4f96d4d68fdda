import NFSv4
import PeerDirectories
import Support

/// What a capture has revealed about files and directories.
struct FileTable {
  struct File {
    var name: String?
    var parent: Call.FileKey?
    var inode: UInt64?
    var size: UInt64?
    var isDirectory = false
    /// Whether Kerberos or its mode keeps some users from reading it, or from passing a directory.
    var isPrivate = false
    /// Whether its mode keeps some users from listing a directory.
    var hidesNames: Bool = false
    /// The number of changes that were seen, and the time of the last one.
    var version: UInt32 = 0
    var changedAt = -Double.infinity
    /// NFSv3's ctime cannot be compared with NFSv4's change attribute.
    fileprivate var change: (value: UInt64, isVersion3: Bool)?
    /// Whether a node has locked it, and whether one has opened it for writing.
    var isLocked: Bool = false
    var isOpenForWriting: Bool = false
    /// Whether peers have fetched any of its data, or a directory's object.
    var isFetched: Bool = false
    /// What a write delegation of it may have hidden.
    var writer: DelegatedWriter = DelegatedWriter()
    /// The bytes that a first reader may have read directly from the MDS, and no node has read
    /// again.
    var directBytes: Double = 0
    /// The number of a directory's entries that listings have named.
    fileprivate var listedCount: Int = 0
    fileprivate var isListed: Bool = false
    /// The first calls on its metadata, and their time.
    var firstUse: FirstUse?
    var firstUsedAt = 0.0
    /// The load of the calls on it.
    var withoutPeers = Load()
    var withPeers = Load()
  }

  /// A file or a tree, and the load of the calls on it.
  struct Tree {
    var path: String
    var withoutPeers: Load
    var withPeers: Load
    /// Whether parts of it are listed on their own, and are not included.
    var isRemainder = false
  }

  /// The most parents to follow, because renames and reused handles can create a cycle.
  private static let depthLimit = 64

  /// The files with calls that were evicted. An entry takes up to 500 bytes.
  private(set) var forgottenCount = 0
  private var files: BoundedCache<Call.FileKey, File>

  init(capacity: Int) { files = BoundedCache(capacity: capacity) }

  subscript(key: Call.FileKey?) -> File { key.flatMap { files[$0] } ?? File() }

  func contains(_ key: Call.FileKey) -> Bool { files[key] != nil }

  mutating func update(_ key: Call.FileKey?, _ body: (inout File) -> Void) {
    guard let key else { return }
    var file = self[key]
    body(&file)
    if let evicted = files.insert(file, forKey: key), evicted.value.withoutPeers != .zero {
      forgottenCount += 1
    }
  }

  /// Records the names, attributes and changes in a call. A write lock counts as a change, because
  /// peers then stop serving the file.
  mutating func learn(from call: Call) {
    guard call.hasSucceeded else { return }
    let isChange =
      call.kind == .write || call.kind == .changeName || call.kind == .lock && call.isForWriting
    update(call.file) {
      $0.learn(call.attributes, from: call, isChange: isChange)
      if call.kind == .mount, $0.name == nil { $0.name = "" }
    }
    update(call.otherDirectory) { $0.learn(Call.Attributes(), from: call, isChange: true) }
    for entry in call.entries {
      var isNewlyListed: Bool = false
      update(entry.file) {
        $0.learn(entry.attributes, from: call, isChange: isChange)
        if call.kind == .mount { $0.name = $0.name ?? "" }
        guard let name = entry.name, name != ".", name != "..", entry.file != call.file else {
          return
        }
        $0.name = name
        $0.parent = call.file
        if call.kind == .list { isNewlyListed = !exchange(&$0.isListed, with: true) }
      }
      if isNewlyListed { update(call.file) { $0.listedCount += 1 } }
    }
  }

  /// The sum of what peers save on files that not every user may read or reach.
  var privateSavings: Load { savings(where: isPrivate) }

  /// Whether the mode of a file, or of a directory above it, keeps some users out.
  func isPrivate(_ key: Call.FileKey) -> Bool {
    lineage(of: key).contains { self[$0].isPrivate }
  }

  /// The estimated entries of the directories that peers load although no node has listed them.
  var unlistedEntryCount: Int {
    files.reduce(0) { sum, entry in
      let file: File = entry.value
      return file.isDirectory && file.isFetched && file.listedCount == 0
        ? sum + file.entryCount : sum
    }
  }

  /// The sum of what peers save on HDF5, netCDF and database files, whose libraries take locks.
  var savingsOnLockedFormats: Load { savings { self[$0].mayHideLocks } }

  private func savings(where isIncluded: (Call.FileKey) -> Bool) -> Load {
    files.reduce(Load()) { sum, entry in
      isIncluded(entry.key) ? sum + entry.value.withoutPeers - entry.value.withPeers : sum
    }
  }

  /// Returns the deepest files and trees whose weight reaches `least`, the heaviest first.
  func heaviest(least: Double, weight: (_ withoutPeers: Load, _ withPeers: Load) -> Double)
    -> [Tree]
  {
    var totals: [Call.FileKey: Tree] = [:]
    var found: [Tree] = []
    let deepestFirst = files.map { (depth: lineage(of: $0.key).count, key: $0.key) }.sorted(by: >)
    for (_, key) in deepestFirst {
      let file = self[key]
      var tree = totals.removeValue(forKey: key) ?? .empty
      tree.withoutPeers += file.withoutPeers
      tree.withPeers += file.withPeers
      if weight(tree.withoutPeers, tree.withPeers) >= least {
        tree.path = path(of: key)
        found.append(tree)
        tree = .empty
        tree.isRemainder = true
      }
      guard let parent = file.parent else { continue }
      var total = totals[parent] ?? .empty
      total.withoutPeers += tree.withoutPeers
      total.withPeers += tree.withPeers
      total.isRemainder = total.isRemainder || tree.isRemainder
      totals[parent] = total
    }
    return found.sorted {
      (weight($0.withoutPeers, $0.withPeers), $1.path)
        > (weight($1.withoutPeers, $1.withPeers), $0.path)
    }
  }

  /// Returns a file and the directories above it.
  private func lineage(of key: Call.FileKey) -> [Call.FileKey] {
    Array(sequence(first: key) { files[$0]?.parent }.prefix(Self.depthLimit))
  }

  /// Returns the path from the mount, or from the first object whose name was not captured.
  private func path(of key: Call.FileKey) -> String {
    let names = lineage(of: key).reversed().map { key in
      let file = self[key]
      return file.name ?? file.inode.map { "(inode \($0))" } ?? "(unknown)"
    }
    return names.joined(separator: "/") + (self[key].isDirectory || names == [""] ? "/" : "")
  }
}

extension FileTable.Tree {
  fileprivate static let empty = Self(path: "", withoutPeers: .zero, withPeers: .zero)
}

extension FileTable.File {
  private static let lockedSuffixes: [String] = [
    ".h5", ".hdf5", ".nc", ".nc4", ".db", ".duckdb", ".sqlite", ".sqlite3",
  ]
  /// The estimate for a directory of one block, whose size says little.
  private static let usualEntryCount: Int = 48

  /// Whether the usual library for its format takes locks, although the capture shows none.
  var mayHideLocks: Bool {
    !isLocked && Self.lockedSuffixes.contains { name?.hasSuffix($0) == true }
  }

  /// Whether a peer opens it without the MDS, and loads it whole.
  var isSmall: Bool { size ?? 0 <= PROXY_REOPEN.fileLimitBytes }

  /// Whether a READ is of a short part of a large file, as a database's are.
  func isRecord(_ range: Range<UInt64>) -> Bool { !isSmall && (1...64 << 10).contains(range.count) }

  /// The number of a directory's entries, which is an estimate unless it has been listed.
  var entryCount: Int {
    guard listedCount == 0 else { return listedCount }
    guard let size else { return Self.usualEntryCount }
    guard size > 4096 else { return min(Int(size), Self.usualEntryCount) }
    return Int(min(size / ListingDemand.usualEntryBytes, 1 << 24))
  }

  fileprivate mutating func learn(_ attributes: Call.Attributes, from call: Call, isChange: Bool) {
    size = attributes.size ?? size
    isLocked = isLocked || call.kind == .lock
    isOpenForWriting = isOpenForWriting || call.kind == .open && call.isForWriting
    inode = attributes.inode ?? inode
    isDirectory = attributes.isDirectory ?? isDirectory
    if let mode = attributes.mode {
      isPrivate = ~mode & (isDirectory ? 0o111 : 0o444) != 0
      hidesNames = isDirectory && ~mode & 0o444 != 0
    }
    isPrivate = isPrivate || call.usesKerberos
    if isChange {
      version &+= 1
      changedAt = call.seconds
      change = nil
    } else if let value = attributes.change {
      // A host that the capture does not show has changed the file.
      if let change, change.isVersion3 == call.isVersion3, change.value != value {
        version &+= 1
        changedAt = call.seconds
      }
      change = (value, call.isVersion3)
    }
  }
}
