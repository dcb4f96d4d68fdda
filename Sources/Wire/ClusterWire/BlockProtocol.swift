import XDR

/// The RPC program that peers use to fetch blocks from each other and from the MDS.
///
/// It runs over TCP on the same port as NFS, and its number is in the range for local use (RFC 5531
/// §8.4). Both ends of a connection first prove that they hold the cluster key, without sending it:
///
///     caller                                    callee
///     CHALLENGE(nonce A, session)  ─────────▶
///                                  ◀─────────   nonce B, proof that the callee holds the key
///     PROVE(proof that the caller holds it) ─▶
///                                  ◀─────────   PROVE1_OK: the connection is authenticated
///                                               PROVE1_REFUSED: all further calls are refused
///
/// After that, every call and reply is a `message1`, which carries a MAC that only the two ends of
/// this connection can compute. On an unauthenticated connection, the procedures from LOCATE to
/// PROBE fail with AUTH_TOOWEAK.
///
///     program P2P_BLOCK_PROGRAM {
///         version P2P_BLOCK_V2 {
///             void          NULL(void) = 0;
///             CHALLENGE1res CHALLENGE(CHALLENGE1args) = 1;
///             PROVE1res     PROVE(PROVE1args) = 2;
///             message1      LOCATE(message1) = 3;          /* LOCATE1args, LOCATE1res */
///             message1      FETCH(message1) = 4;           /* FETCH1args, FETCH1res */
///             message1      CANCEL(message1) = 5;          /* CANCEL1args, void */
///             message1      STATUS(message1) = 6;          /* void, STATUS1res */
///             message1      SYNC(message1) = 7;            /* SYNC1args, SYNC1res */
///             message1      REPORT_CORRUPT(message1) = 8;  /* REPORT_CORRUPT1args, void: MDS */
///             message1      PRIORITIZE(message1) = 9;      /* CANCEL1args, void */
///             message1      DEADLOCK_PROBE(message1) = 10; /* DEADLOCK_PROBE1args, void */
///             message1      REPORT(message1) = 11;         /* REPORT1args, REPORT1reply: MDS */
///             message1      KEEP(message1) = 12;           /* KEEP1args, KEEP1res: MDS */
///             message1      GOSSIP(message1) = 13;         /* GOSSIP1args, void */
///             message1      MEMBERS(message1) = 14;        /* void, REPORT1res */
///             message1      PROBE(message1) = 15;          /* REPORT1args, REPORT1res */
///             REPORT1res    CLIENT_STATUS(void) = 16;      /* MDS; unauthenticated */
///             IDENTIFY1res  IDENTIFY(void) = 17;           /* unauthenticated */
///         } = 2;
///     } = 0x20503250;
///
/// Only the MDS serves the procedures marked "MDS".
public enum BlockProtocol {
  public static let program: UInt32 = 0x2050_3250
  public static let version: UInt32 = 2

  /// The program's procedures.
  public enum Procedure: UInt32, Sendable {
    case NULL = 0
    case CHALLENGE = 1
    case PROVE = 2
    case LOCATE = 3
    case FETCH = 4
    case CANCEL = 5
    case STATUS = 6
    case SYNC = 7
    case REPORT_CORRUPT = 8
    case PRIORITIZE = 9
    case DEADLOCK_PROBE = 10
    case REPORT = 11
    case KEEP = 12
    case GOSSIP = 13
    case MEMBERS = 14
    case PROBE = 15
    case CLIENT_STATUS = 16
    case IDENTIFY = 17
  }

  /// The length of a nonce, in bytes.
  public static let nonceBytes = 32
  /// The length of a proof, in bytes.
  public static let proofBytes = 32
  /// The maximum number of members that one request can exclude.
  public static let excludedLimit = 16
  /// The maximum stored size of a block, in bytes: 1 MiB plus the overhead of an encoding.
  public static let blockLimitBytes = 1024 * 1024 + 64 * 1024
  /// The maximum uncompressed size of a block, in bytes.
  public static let plainLimitBytes: UInt32 = 1024 * 1024

  /// Decodes a variable-length opaque that must be exactly `byteCount` bytes long.
  static func exactly(
    _ byteCount: Int, from decoder: inout XDRDecoder
  ) throws(XDRError) -> [UInt8] {
    let bytes = try decoder.bytes(limit: byteCount)
    guard bytes.count == byteCount else { throw .badValue("opaque that is too short") }
    return bytes
  }
}
