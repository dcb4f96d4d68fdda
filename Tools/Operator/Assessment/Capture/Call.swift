import Settings

/// What one NFS request and its reply did, in terms that NFSv3 and NFSv4 share.
struct Call {
  /// A digest of a filehandle.
  typealias FileKey = Int

  /// The kinds of call. A COMPOUND has the first kind that one of its operations has.
  enum Kind: CaseIterable {
    case close
    /// Linux may set timestamps in the same COMPOUND.
    case delegationReturn
    /// Creates, removes or renames an entry of a directory.
    case changeName
    /// Changes a file's data or attributes.
    case write
    case lock
    case open
    case read
    case list
    case lookup
    /// The call with which a client begins to use an export.
    case mount
    /// Reads attributes, permissions or a symbolic link.
    case attributes
    /// Concerns the session, a layout or the file system as a whole.
    case other
  }

  /// The attributes that a reply has for one object.
  struct Attributes {
    var size: UInt64?
    var isDirectory: Bool?
    var mode: UInt64?
    var inode: UInt64?
    /// The change attribute, or in NFSv3 the ctime.
    var change: UInt64?
  }

  /// An object that a reply names.
  struct Entry {
    var file: FileKey
    var name: String?
    var attributes = Attributes()
  }

  var client: IPAddress
  var server: IPAddress
  /// When the call was captured, in seconds since 1970.
  var seconds: Double
  var isOnEarlierConnection = false
  /// The size of the call and the reply together.
  var byteCount: Int
  /// The share of the reply that remains after compression.
  var compressedShare = 1.0

  var kind: Kind
  var isVersion3 = false
  var usesKerberos = false
  var hasSucceeded = true
  /// The object or directory that the call addresses.
  var file: FileKey?
  /// The attributes of `file` after the call.
  var attributes = Attributes()
  /// What a lookup, an open or a creation has found in `file`, or the entries of a listing.
  var entries: [Entry] = []
  /// The directory to which a rename or a link adds a name.
  var otherDirectory: FileKey?
  /// The bytes that a READ has returned.
  var range: Range<UInt64> = 0..<0
  /// Whether an open or a lock allows writing.
  var isForWriting = false
  /// Whether it takes a lock, or creates a name in one of the ways with which programs lock.
  var mayLock: Bool = false
  /// Whether the client has got a delegation of the file that it has opened.
  var hasDelegation: Bool = false
  /// Whether it changes a file's attributes instead of its data.
  var setsAttributes: Bool = false
  /// Whether the server copies the data from another file.
  var copies: Bool = false
  /// Whether the client has got a pNFS layout.
  var hasLayout = false

  /// Whether it begins a transaction of SQLite, whose locks a capture may lack.
  var createsJournal: Bool {
    kind == .changeName && entries.first?.name?.hasSuffix("-journal") == true
  }

  /// Whether the client can from now on open the file for reading without a call.
  var hasReadDelegation: Bool { hasDelegation && !isForWriting }

  /// What the call has cost the server.
  var load: Load { Load(bytes: byteCount, requests: 1) }
}
