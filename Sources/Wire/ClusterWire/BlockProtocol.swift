import Glibc
import XDR

/// The RPC program that peers use to fetch blocks from each other and from the MDS.
///
/// It runs over TCP on the same port as NFS, and its number is in the range for local use (RFC 5531
/// §8.4). Members start TLS 1.3 with the first byte of a connection, and both ends present their
/// certificates. For any other caller, procedures fail with AUTH_TOOWEAK unless they are marked
/// "unauthenticated".
///
///     program P2P_BLOCK_PROGRAM {
///         version P2P_BLOCK_V8 {
///             void          NULL(void) = 0;
///             CLUSTER_INFO1res CLUSTER_INFO(key_codes1) = 1; /* MDS; unauthenticated */
///             JOIN1res      JOIN(JOIN1args) = 2;          /* MDS; unauthenticated, over TLS */
///             LOCATE1res    LOCATE(LOCATE1args) = 3;
///             FETCH1res     FETCH(FETCH1args) = 4;
///             void          CANCEL(CANCEL1args) = 5;
///             STATUS1res    STATUS(void) = 6;
///             SYNC1res      SYNC(SYNC1args) = 7;
///             void          REPORT_CORRUPT(REPORT_CORRUPT1args) = 8; /* MDS */
///             REPORT1reply  REPORT(REPORT1args) = 11;     /* MDS */
///             KEEP1res      KEEP(KEEP1args) = 12;         /* MDS */
///             void          GOSSIP(GOSSIP1args) = 13;
///             REPORT1res    MEMBERS(void) = 14;
///             REPORT1res    PROBE(REPORT1args) = 15;
///             REPORT1res    CLIENT_STATUS(void) = 16;      /* MDS; unauthenticated */
///             IDENTIFY1res  IDENTIFY(void) = 17;           /* unauthenticated */
///             JOIN1res      RENEW(JOIN1args) = 18;         /* MDS */
///             TRUST1res     TRUST(TRUST1args) = 19;        /* MDS */
///             PERMIT1reply  PERMIT(PERMIT1args) = 22;        /* MDS */
///             WITHDRAWN1res WITHDRAWN(WITHDRAWN1args) = 23;  /* MDS */
///             HANDOFF1res   HANDOFF(HANDOFF1args) = 24;
///             nfsstat4      RELAY(RELAY1args) = 25;          /* MDS */
///             ADMIT1res     ADMIT(ADMIT1args) = 26;          /* MDS; after RELAY */
///             BORROW1res    BORROW(BORROW1args) = 27;
///             REVALIDATE1res REVALIDATE(REVALIDATE1args) = 28; /* MDS */
///             REPORT1res    EXPLAIN(REPORT1args) = 29;       /* MDS; unauthenticated, AUTH_SYS */
///         } = 9;
///     } = 0x20503250;
///
/// Only the MDS serves the procedures marked "MDS".
public enum BlockProtocol {
  public static let program: UInt32 = 0x2050_3250
  /// The versions that this build speaks. They stand for all messages between members, including
  /// gossip. The variable P2PNFS_PROTOCOL_VERSIONS, such as `9-10`, makes a process claim others,
  /// in order to rehearse an upgrade.
  public static let versions: ClosedRange<UInt32> = {
    let text = getenv("P2PNFS_PROTOCOL_VERSIONS").map { String(cString: $0) } ?? ""
    let bounds = text.split(separator: "-").compactMap { UInt32($0) }
    return bounds.count == 2 && bounds[0] <= bounds[1] ? bounds[0]...bounds[1] : 9...9
  }()
  /// The version with which the base procedures are called.
  public static let baseVersion: UInt32 = 4

  /// The program's procedures.
  public enum Procedure: UInt32, Sendable {
    case NULL = 0
    case CLUSTER_INFO = 1
    case JOIN = 2
    case LOCATE = 3
    case FETCH = 4
    case CANCEL = 5
    case STATUS = 6
    case SYNC = 7
    case REPORT_CORRUPT = 8
    case REPORT = 11
    case KEEP = 12
    case GOSSIP = 13
    case MEMBERS = 14
    case PROBE = 15
    case CLIENT_STATUS = 16
    case IDENTIFY = 17
    case RENEW = 18
    case TRUST = 19
    case PERMIT = 22
    case WITHDRAWN = 23
    case HANDOFF = 24
    case RELAY = 25
    case ADMIT = 26
    case BORROW = 27
    case REVALIDATE = 28
    case EXPLAIN = 29
    case FILER_RIGHTS = 30

    /// Whether the procedure never changes, so that a peer of any version can join, report and
    /// relay.
    public var isBase: Bool {
      switch self {
      case .NULL, .CLUSTER_INFO, .JOIN, .RENEW, .TRUST, .IDENTIFY, .CLIENT_STATUS, .REPORT, .RELAY,
        .ADMIT, .REVALIDATE, .FILER_RIGHTS:
        true
      default: false
      }
    }
  }

  /// The maximum number of members that one request can exclude.
  public static let excludedLimit = 16
  /// The maximum stored size of a block, in bytes: 1 MiB plus the overhead of an encoding.
  public static let blockLimitBytes = 1024 * 1024 + 64 * 1024
  /// The maximum uncompressed size of a block, in bytes.
  public static let uncompressedLimitBytes: UInt32 = 1024 * 1024

  /// Decodes a variable-length opaque that must be exactly `byteCount` bytes long.
  static func exactly(
    _ byteCount: Int, from decoder: inout XDRDecoder
  ) throws(XDRError) -> [UInt8] {
    let bytes = try decoder.bytes(limit: byteCount)
    guard bytes.count == byteCount else { throw .badValue("opaque that is too short") }
    return bytes
  }
}
