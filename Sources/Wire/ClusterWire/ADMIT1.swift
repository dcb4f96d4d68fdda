import NFSv4
import XDR

/// Asks the MDS for a user's rights to a permission class, by naming one object of it. A peer sends
/// it on a relay's connection, with the user's credential.
///
/// If the user may read the object and search all directories above it, the MDS also *admits* the
/// peer to the class: it may then fetch the class's objects, from the MDS and from other peers.
///
///     struct ADMIT1args {
///         nfs_fh4  object;
///         nfs_fh4  directory;  /* the one that lists it; the object itself if it is a directory */
///         uint64_t class;      /* the class that the peer expects, or 0 */
///     };
public struct ADMIT1args: XDRCodable, Hashable, Sendable {
  /// How long a peer uses the result. A shorter time applies a change of a user's groups sooner,
  /// and costs the MDS more calls.
  public static let lifetime = Duration.seconds(30)

  public var object: NfsFh4
  public var directory: NfsFh4
  public var permissionClass: UInt64

  public init(object: NfsFh4, directory: NfsFh4, permissionClass: UInt64) {
    self.object = object
    self.directory = directory
    self.permissionClass = permissionClass
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    object = try NfsFh4(from: &decoder)
    directory = try NfsFh4(from: &decoder)
    permissionClass = try decoder.uint64()
  }

  public func encode(to encoder: inout XDREncoder) {
    object.encode(to: &encoder)
    directory.encode(to: &encoder)
    encoder.uint64(permissionClass)
  }
}

/// The result of ADMIT.
///
///     enum admission1 {
///         ADMISSION1_UNDECIDED = 0,  /* the object is gone or cannot be examined now */
///         ADMISSION1_DENIED = 1,     /* the user may not read it, or not reach it */
///         ADMISSION1_PRIVATE = 2,    /* the export lacks serve.private */
///         ADMISSION1_GRANTED = 3
///     };
///     struct ADMIT1res { admission1 admission; uint64_t class; uint32_t access; };
public struct ADMIT1res: XDRCodable, Hashable, Sendable {
  /// Whether the peer may fetch the objects of the class.
  public enum Admission: UInt32, Sendable {
    case undecided, denied, `private`, granted
  }

  public var admission: Admission
  /// The object's current class; 0 if undecided.
  public var permissionClass: UInt64
  /// What ACCESS would grant.
  public var access: Access4

  public init(_ admission: Admission, permissionClass: UInt64 = 0, access: Access4 = []) {
    self.admission = admission
    self.permissionClass = permissionClass
    self.access = access
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    let value = try decoder.uint32()
    guard let known = Admission(rawValue: value) else {
      throw .badEnumeration(type: "admission1", value: value)
    }
    admission = known
    permissionClass = try decoder.uint64()
    access = Access4(rawValue: try decoder.uint32())
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.uint32(admission.rawValue)
    encoder.uint64(permissionClass)
    encoder.uint32(access.rawValue)
  }
}
