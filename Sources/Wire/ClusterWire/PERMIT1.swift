import Support
import XDR

/// Asks the MDS whether the calling peer may upload blocks to a member. A peer asks only if the
/// rules in ``KEEP1res`` are not sufficient to decide.
///
///     struct PERMIT1args {
///         member1  member;       /* the requester, as its certificate names it */
///         opaque   address<16>;  /* its source address, used if it is not registered */
///         uint32_t export;
///         file1    *file;        /* present if the export is in private_exports */
///         uint64_t class;        /* instead of the file, its permission class; or else 0 */
///     };
public struct PERMIT1args: XDRCodable, Hashable, Sendable {
  public var member: MemberID
  public var address: HostAddress
  public var export: UInt32
  public var file: BlockFile1?
  public var permissionClass: UInt64 = 0

  public init(member: MemberID, address: HostAddress, export: UInt32, file: BlockFile1?) {
    self.member = member
    self.address = address
    self.export = export
    self.file = file
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    member = MemberID(try decoder.uint64())
    address = HostAddress(try decoder.bytes(limit: 16))
    export = try decoder.uint32()
    if try decoder.bool() { file = try BlockFile1(from: &decoder) }
    permissionClass = try decoder.uint64()
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint64(member.rawValue)
    encoder.opaque(address.bytes)
    encoder.uint32(export)
    encoder.bool(file != nil)
    file?.encode(to: &encoder)
    encoder.uint64(permissionClass)
  }
}

/// The result of PERMIT.
///
///     struct PERMIT1reply { PERMIT1res result; uint64_t class; };
public struct PERMIT1reply: XDRCodable, Hashable, Sendable {
  public var result: PERMIT1res
  /// The permission class under which peers have a private file, or 0. A member that may have the
  /// class may have the file.
  public var permissionClass: UInt64

  public init(_ result: PERMIT1res, permissionClass: UInt64 = 0) {
    self.result = result
    self.permissionClass = permissionClass
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    result = try PERMIT1res(from: &decoder)
    permissionClass = try decoder.uint64()
  }

  public func encode(to encoder: inout XDREncoder) {
    result.encode(to: &encoder)
    encoder.uint64(permissionClass)
  }
}

/// The MDS's decision about an upload.
///
///     enum PERMIT1res {
///         PERMIT1_REFUSED = 0,    /* the requester has no right to the blocks */
///         PERMIT1_UNDECIDED = 1,  /* not now, or not through the caller */
///         PERMIT1_MEMBER = 2,     /* this requester may have them */
///         PERMIT1_PUBLIC = 3      /* so may every other member that the export admits */
///     };
public enum PERMIT1res: UInt32, XDREnumeration, Sendable {
  case PERMIT1_REFUSED = 0
  case PERMIT1_UNDECIDED = 1
  case PERMIT1_MEMBER = 2
  case PERMIT1_PUBLIC = 3

  /// Whether the caller may upload the blocks.
  public var isGranted: Bool { self == .PERMIT1_MEMBER || self == .PERMIT1_PUBLIC }

  public static var xdrName: StaticString { "PERMIT1res" }
}
