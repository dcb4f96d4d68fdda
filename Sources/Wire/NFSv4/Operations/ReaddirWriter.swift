import XDR

/// Encodes a `READDIR4resok` one entry at a time, within the request's limits (RFC 8881 §18.23.3).
///
/// `maxcount` limits the size of the whole `READDIR4resok`. `dircount` limits the encoded size of
/// the names and cookies. It is only a hint, so the first entry may exceed it, and zero means no
/// limit.
///
/// Do not call `opaqueSlices` on the encoder while the writer is in use.
public struct ReaddirWriter {
  /// The number of entries written so far.
  public private(set) var entryCount = 0

  private let start: Int
  private let startByteCount: Int
  private let maxcount: Int
  private let dircount: Int
  private var directoryBytes = 0
  private var isFull = false

  /// The size of the end-of-list marker and `eof`.
  private static let tailBytes = 8

  /// Starts the result by encoding the cookie verifier. `replyLimitBytes` is the space that the
  /// session's reply size limit leaves for the `READDIR4resok`.
  public init(
    cookieverf: Verifier4, dircount: UInt32, maxcount: UInt32, replyLimitBytes: Int = .max,
    to encoder: inout XDREncoder
  ) {
    start = encoder.mark
    startByteCount = encoder.byteCount
    self.maxcount = min(Int(maxcount), replyLimitBytes)
    self.dircount = dircount == 0 ? .max : Int(dircount)
    encoder.uint64(cookieverf)
    isFull = 8 + Self.tailBytes > self.maxcount
  }

  /// Encodes one entry, with the attributes that are both set and selected by `mask`.
  /// - Returns: false if the entry does not fit. It is then dropped, as are all later entries.
  public mutating func append(
    cookie: UInt64, name: some Collection<UInt8>, attributes: FileAttributes, mask: Bitmap4,
    to encoder: inout XDREncoder
  ) -> Bool {
    append(cookie: cookie, name: name, to: &encoder) { attributes.encode(mask: mask, to: &$0) }
  }

  /// Encodes one entry, whose `fattr4` is written by `attributes`.
  /// - Returns: false if the entry does not fit. It is then dropped, as are all later entries.
  public mutating func append(
    cookie: UInt64, name: some Collection<UInt8>, to encoder: inout XDREncoder,
    attributes: (inout XDREncoder) -> Void
  ) -> Bool {
    guard !isFull else { return false }
    let mark = encoder.mark
    encoder.bool(true)
    let before = encoder.byteCount
    encoder.uint64(cookie)
    encoder.opaque(name)
    let nameBytes = encoder.byteCount - before
    if entryCount == 0 || nameBytes <= dircount - directoryBytes {
      attributes(&encoder)
      if encoder.byteCount - startByteCount + Self.tailBytes <= maxcount {
        directoryBytes += min(nameBytes, dircount - directoryBytes)
        entryCount += 1
        return true
      }
    }
    encoder.truncate(to: mark)
    isFull = true
    return false
  }

  /// Ends the list.
  /// - Parameter eof: whether the end of the directory was reached. Ignored if an entry was
  ///   dropped.
  /// - Throws: NFS4ERR_TOOSMALL if not even the first entry fits. The partial result is then
  ///   removed from the encoder.
  public mutating func finish(eof: Bool, to encoder: inout XDREncoder) throws(Nfsstat4) {
    guard entryCount > 0 || !isFull else {
      encoder.truncate(to: start)
      throw .NFS4ERR_TOOSMALL
    }
    encoder.bool(false)
    encoder.bool(eof && !isFull)
  }
}
