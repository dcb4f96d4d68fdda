import NFSv4
import XDR

/// Asks the MDS whether the object of a remote directory is still current. The MDS compares it with
/// the file system, unless its last check is recent enough.
///
///     struct REVALIDATE1args {
///         nfs_fh4  directory;
///         uint32_t part;
///         uint64_t epoch;
///         uint64_t version;
///         uint32_t max_age;
///     };
public struct REVALIDATE1args: XDRCodable, Hashable, Sendable {
  /// A check can miss the changes of this last period, because it uses the kernel's caches.
  public static let cacheTime = Duration.seconds(1)
  /// The most entries of a remote directory that is distributed although it is checked often. In a
  /// larger one, each use of a page would cost the filer far more than the call that it saves.
  public static let entryLimit: Int = 1024

  public var directory: NfsFh4
  public var part: UInt32
  public var epoch: UInt64
  public var version: UInt64
  /// How long before the call's arrival the check may have begun.
  public var maxAgeMilliseconds: UInt32

  public init(_ name: ObjectName, maxAge: Duration) {
    directory = name.directory
    part = name.part
    epoch = name.high
    version = name.low
    maxAgeMilliseconds = UInt32(clamping: Int64(maxAge / .milliseconds(1)))
  }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    directory = try NfsFh4(from: &decoder)
    part = try decoder.uint32()
    epoch = try decoder.uint64()
    version = try decoder.uint64()
    maxAgeMilliseconds = try decoder.uint32()
  }

  public func encode(to encoder: inout XDREncoder) {
    directory.encode(to: &encoder)
    encoder.uint32(part)
    encoder.uint64(epoch)
    encoder.uint64(version)
    encoder.uint32(maxAgeMilliseconds)
  }
}

/// The result of REVALIDATE.
///
///     struct REVALIDATE1res { uint32_t *age; };
public struct REVALIDATE1res: XDRCodable, Hashable, Sendable {
  /// The object has ended, or cannot be checked now.
  public static let outdated = REVALIDATE1res(ageMilliseconds: nil)

  /// How long before the call's arrival the check began; 0 if it began later.
  public var ageMilliseconds: UInt32?

  public init(ageMilliseconds: UInt32?) { self.ageMilliseconds = ageMilliseconds }

  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    ageMilliseconds = try decoder.optional { d throws(XDRError) in try d.uint32() }
  }

  public func encode(to encoder: inout XDREncoder) {
    encoder.optional(ageMilliseconds) { $1.uint32($0) }
  }
}
