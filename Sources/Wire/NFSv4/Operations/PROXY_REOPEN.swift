import ONCRPC
import Support
import XDR

/// Turns opens for reading that a peer has answered into opens of its clients at the MDS, and
/// closes them again. A peer sends it in its own session, for the files of one export.
///
/// Each entry states whether a file is open, so repeating it changes nothing. It never advances a
/// seqid, and never waits for a change of the file.
public enum PROXY_REOPEN: NfsOperation {
  public typealias Arguments = PROXY_REOPEN4args
  public typealias Resok = PROXY_REOPEN4resok
  public static let opnum = NfsOpnum4.OP_PROXY_REOPEN

  /// The maximum number of entries in one request.
  public static let entryLimit = 256
  /// The size of the largest file that a peer opens by itself, in bytes. A higher value saves calls
  /// to the MDS, but makes an open wait for more data.
  public static let fileLimitBytes: UInt64 = 1 << 20
  /// The seqid of an open for which the MDS has seen no OPEN of the client. It is followed by 1.
  public static let seqid = UInt32.max
}

///     struct pinned4 { changeid4 change; uint32_t size; uint64_t xxh3; uint32_t age; };
///     struct reopen4 {
///         clientid4 clientid; opaque owner<NFS4_OPAQUE_LIMIT>; nfs_fh4 file;
///         opaque_auth *opener; pinned4 *pinned;
///     };
///     struct PROXY_REOPEN4args { reopen4 pra_entries<256>; nfs_fh4 pra_reads<256>; };
public struct PROXY_REOPEN4args: XDRCodable, Hashable, Sendable {
  /// Identifies the open of one file by one open-owner.
  public struct Key: XDRCodable, FastHashable, Sendable {
    public var clientid: Clientid4
    /// A hash of the owner and the filehandle, because an open is looked up many times.
    private let digest: UInt64
    public let owner: [UInt8]
    public let handle: NfsFh4

    /// A client chooses its owners, but a table of these keys has only the clients of one node.
    public var hashedWords: (UInt64, UInt64) { (digest, clientid) }

    public init(clientid: Clientid4, owner: [UInt8], handle: NfsFh4) {
      self.clientid = clientid
      self.owner = owner
      self.handle = handle
      digest = xxh3Hash64(owner) ^ handle.hashedWords.0
    }

    public init(from decoder: inout XDRDecoder) throws(XDRError) {
      try self.init(
        clientid: decoder.uint64(), owner: decoder.bytes(limit: NFS4.OPAQUE_LIMIT),
        handle: NfsFh4(from: &decoder).detached())
    }

    public func encode(to encoder: inout XDREncoder) {
      encoder.uint64(clientid)
      encoder.opaque(owner)
      handle.encode(to: &encoder)
    }
  }

  /// The version of a file that the peer has opened, with its size in bytes and their XXH3-64.
  public struct Version: Hashable, Sendable {
    public var change: Changeid4
    public var size: UInt32
    public var digest: UInt64
    /// The file has been open for at least this long.
    public var ageMilliseconds: UInt32

    public init(change: Changeid4, size: UInt32, digest: UInt64, ageMilliseconds: UInt32 = 0) {
      self.change = change
      self.size = size
      self.digest = digest
      self.ageMilliseconds = ageMilliseconds
    }
  }

  /// One file that is open or has been closed.
  public struct Entry: Hashable, Sendable {
    public var key: Key
    /// The credential of the OPEN; nil to close the file, unless the client has also opened it at
    /// the MDS.
    public var opener: OpaqueAuth?
    public var pinned: Version?

    public init(_ key: Key, opener: OpaqueAuth? = nil, pinned: Version? = nil) {
      self.key = key
      self.opener = opener
      self.pinned = pinned
    }
  }

  public var entries: [Entry]
  /// Files that the peer's mounts have read, for an export that records access times.
  public var reads: [NfsFh4]

  public init(entries: [Entry], reads: [NfsFh4] = []) {
    self.entries = entries
    self.reads = reads
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    entries = try decoder.array(limit: PROXY_REOPEN.entryLimit) { d throws(XDRError) in
      Entry(
        try Key(from: &d), opener: try d.optional(OpaqueAuth.init(from:)),
        pinned: try d.optional { d throws(XDRError) in
          try Version(
            change: d.uint64(), size: d.uint32(), digest: d.uint64(), ageMilliseconds: d.uint32())
        })
    }
    reads = try decoder.array(limit: PROXY_REOPEN.entryLimit) { d throws(XDRError) in
      try NfsFh4(from: &d).detached()
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.array(entries) { entry, encoder in
      entry.key.encode(to: &encoder)
      encoder.optional(entry.opener) { $0.encode(to: &$1) }
      encoder.optional(entry.pinned) { version, encoder in
        encoder.uint64(version.change)
        encoder.uint32(version.size)
        encoder.uint64(version.digest)
        encoder.uint32(version.ageMilliseconds)
      }
    }
    encoder.array(reads) { $0.encode(to: &$1) }
  }
}

///     struct reopened4 { uint32_t verdict; opaque other[12]; changeid4 change; nfstime4 *mtime; };
///     struct PROXY_REOPEN4resok { reopened4 prr_results<256>; };
public struct PROXY_REOPEN4resok: XDRCodable, Hashable, Sendable {
  /// What the MDS states about an entry.
  public enum ReopenStatus: UInt32, Sendable {
    /// The file is closed, or it is open and needs no pin.
    case done
    /// The file is open, but the pinned bytes were overwritten, perhaps before the peer opened it.
    case overwritten
    /// The file no longer exists.
    case gone
    /// The opener may no longer read the file.
    case refused
    /// The export no longer admits the client, or has failed.
    case excluded
    /// The MDS has no such client of this peer.
    case clientEnded
    /// The entry must be sent again, because of a limit or the grace period.
    case undecided
  }

  /// The result for one entry.
  public struct Result: Hashable, Sendable {
    public var verdict: ReopenStatus
    /// The stateid, if the file is open.
    public var other = StateidOther.zero
    /// The current change attribute of an overwritten file.
    public var change: Changeid4 = 0
    /// The current modification time of a refused file.
    public var modified: Nfstime4?

    public init(_ verdict: ReopenStatus) { self.verdict = verdict }
  }

  /// One result for each entry, in the same order.
  public var results: [Result]

  public init(results: [Result]) { self.results = results }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    results = try decoder.array(limit: PROXY_REOPEN.entryLimit) { d throws(XDRError) in
      guard let verdict = ReopenStatus(rawValue: try d.uint32()) else { throw .badValue("verdict") }
      var result = Result(verdict)
      result.other = try StateidOther(from: &d)
      result.change = try d.uint64()
      result.modified = try d.optional(Nfstime4.init(from:))
      return result
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.array(results) { result, encoder in
      encoder.uint32(result.verdict.rawValue)
      result.other.encode(to: &encoder)
      encoder.uint64(result.change)
      encoder.optional(result.modified) { $0.encode(to: &$1) }
    }
  }
}
