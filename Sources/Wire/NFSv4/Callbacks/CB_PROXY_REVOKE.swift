import XDR

/// Revokes grants made by PROXY_OPEN. The MDS sends it to a data server, after CB_SEQUENCE.
///
/// The data server drops the grants and replies. It serves no READ that arrives later under those
/// grants, but replies that are in progress may still be delivered. It also replies `NFS4_OK` if it
/// holds no such grant.
///
/// The MDS handles the reply as follows:
/// - `NFS4_OK`: the data server is fenced. The MDS continues the operation that needed the
///   revocation.
/// - `NFS4ERR_DELAY`, or a CB_SEQUENCE error: the MDS retries.
/// - Any other status, such as `NFS4ERR_BADXDR`, or no reply for a whole lease: the data server is
///   dead, partitioned or cannot be notified. The MDS expires its client ID, and the data server
///   must stop serving when its own lease timer runs out.
public enum CB_PROXY_REVOKE: NfsCbOperation {
  public typealias Arguments = CB_PROXY_REVOKE4args
  public typealias Resok = Void4
  public static let opnum = NfsCbOpnum4.OP_CB_PROXY_REVOKE
}

///     struct CB_PROXY_REVOKE4args {
///         clientid4 cpra_clientid;    /* the client, as in por_clientid */
///         bool      cpra_all;         /* TRUE: all grants of that client */
///         stateid4  cpra_stateids<>;  /* otherwise: these por_proxy_stateids */
///     };
///     struct CB_PROXY_REVOKE4res { nfsstat4 cprr_status; };
public struct CB_PROXY_REVOKE4args: XDRCodable, Hashable, Sendable {
  /// The maximum number of grants in one callback.
  public static let stateidLimit = 4096

  public var clientid: Clientid4
  public var all: Bool
  public var stateids: [Stateid4]

  public init(clientid: Clientid4, all: Bool, stateids: [Stateid4]) {
    self.clientid = clientid
    self.all = all
    self.stateids = stateids
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    clientid = try decoder.uint64()
    all = try decoder.bool()
    stateids = try decoder.array(limit: Self.stateidLimit, elementBytes: 16, Stateid4.init(from:))
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(clientid)
    encoder.bool(all)
    encoder.array(stateids) { $0.encode(to: &$1) }
  }
}
