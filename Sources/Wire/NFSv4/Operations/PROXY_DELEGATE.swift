import ONCRPC
import XDR

/// Obtains read delegations for a client that a peer relays, so that the peer can grant them in the
/// OPENs that it answers, and ends them again. A peer sends it in its own session.
///
/// Such a *proxied* delegation belongs to the client from the start. The MDS recalls it on the
/// client's backchannel, which passes through the peer. The MDS never names a delegation that it
/// has granted before, so the peer knows which of them the client has.
public enum PROXY_DELEGATE: NfsOperation {
  public typealias Arguments = PROXY_DELEGATE4args
  public typealias Resok = PROXY_DELEGATE4resok
  public static let opnum = NfsOpnum4.OP_PROXY_DELEGATE

  /// The maximum number of files in one request.
  public static let fileLimit = 256
  /// The maximum number of stateids in each list of a request.
  public static let stateidLimit = 1024
}

///     struct wanted4 { nfs_fh4 file; changeid4 change; };
///     struct PROXY_DELEGATE4args {
///         clientid4 pda_clientid; bool pda_recall_all;
///         stateid_other pda_returned<1024>; stateid_other pda_recalled<1024>;
///         opaque_auth pda_reader; wanted4 pda_files<256>;
///     };
public struct PROXY_DELEGATE4args: XDRCodable, Hashable, Sendable {
  /// A version of a file that the client is likely to open.
  public struct File: Hashable, Sendable {
    public var handle: NfsFh4
    public var change: Changeid4

    public init(_ handle: NfsFh4, change: Changeid4) {
      self.handle = handle
      self.change = change
    }
  }

  public var clientid: Clientid4
  /// Whether to recall all proxied delegations of the client, because the peer has lost track of
  /// them.
  public var recallsAll = false
  /// The delegations that the client does not have, which end at once.
  public var returned: [StateidOther] = []
  /// The delegations that the client has, and is to return.
  public var recalled: [StateidOther] = []
  /// The credential of a user who may read `files`.
  public var reader = OpaqueAuth.none
  /// The files to delegate, which are in one export.
  public var files: [File] = []

  public init(clientid: Clientid4) { self.clientid = clientid }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    clientid = try decoder.uint64()
    recallsAll = try decoder.bool()
    returned = try decoder.array(limit: PROXY_DELEGATE.stateidLimit, StateidOther.init(from:))
    recalled = try decoder.array(limit: PROXY_DELEGATE.stateidLimit, StateidOther.init(from:))
    reader = try OpaqueAuth(from: &decoder)
    files = try decoder.array(limit: PROXY_DELEGATE.fileLimit) { d throws(XDRError) in
      try File(NfsFh4(from: &d).detached(), change: d.uint64())
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(clientid)
    encoder.bool(recallsAll)
    encoder.array(returned) { $0.encode(to: &$1) }
    encoder.array(recalled) { $0.encode(to: &$1) }
    reader.encode(to: &encoder)
    encoder.array(files) { file, encoder in
      file.handle.encode(to: &encoder)
      encoder.uint64(file.change)
    }
  }
}

///     struct PROXY_DELEGATE4resok {
///         stateid4 *pdr_stateids<256>; uint64_t pdr_epoch; uint64_t pdr_position;
///     };
public struct PROXY_DELEGATE4resok: XDRCodable, Hashable, Sendable {
  /// The delegation of each file, in the same order; nil if it was declined.
  public var stateids: [Stateid4?]
  /// The end of the directory log. The client takes read locks by itself under a delegation, so the
  /// peer must reach this point first, as it does for a lock.
  public var epoch: UInt64 = 0
  public var position: UInt64 = 0

  public init(stateids: [Stateid4?] = []) { self.stateids = stateids }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    stateids = try decoder.array(limit: PROXY_DELEGATE.fileLimit) { d throws(XDRError) in
      try d.optional(Stateid4.init(from:))
    }
    epoch = try decoder.uint64()
    position = try decoder.uint64()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.array(stateids) { $1.optional($0) { $0.encode(to: &$1) } }
    encoder.uint64(epoch)
    encoder.uint64(position)
  }
}
