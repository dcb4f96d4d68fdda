import Crypto
import Linux
import NFSv4
import NIOCore

/// The decoded contents of a filehandle.
///
///     byte 0      version (2)
///     byte 1      kind: 0 pseudo directory, 1 kernel handle, 2 indexed, 3 export root or a filer's
///                 handle. Peers take any other kind for a layout's handle: see `ObjectName`
///     4 bytes     export id (0 for the pseudo file system); peers read it: see `FileID`
///     4 bytes     mount id: 0, or which mount below the export
///     4 bytes     incarnation
///     n bytes     kind 0: fileid; 1: handle type (4), handle; 2: inode, birth time (20), or the
///                 digest of a filer's handle (16); 3: none for the root, or the filer's handle
///     16 bytes    truncated HMAC-SHA256 of the above and of the export's generation
///
/// A filehandle is at most 120 bytes long, stable across restarts and unique per object. It cannot
/// be forged or altered without the key.
package struct Filehandle: Hashable {
  package enum Body: Hashable {
    case pseudo(fileid: UInt64)
    case kernel(type: Int32, bytes: [UInt8])
    case indexed(FileIdentity)
    /// The directory that the export serves now, on whichever file system.
    case exportRoot
    /// A filer's own handle, of at most `filerLimitBytes`.
    case filer(NfsFh4)
    /// The digest under which a longer one is stored.
    case filerDigest(high: UInt64, low: UInt64)
  }

  /// The maximum size of an embedded kernel handle. Objects with longer ones use the index.
  package static let kernelLimitBytes = 120 - headerBytes - 4 - macBytes
  /// The same for a filer's handle. Peers serve directories whose handles have up to 116 bytes.
  package static let filerLimitBytes = 116 - headerBytes - macBytes
  private static let headerBytes = 14
  private static let macBytes = 16
  private static let version: UInt8 = 2

  package var exportID: UInt32
  package var mountID: UInt32
  package var body: Body
  /// Distinguishes the object from one with the same body on a rebuilt or restored file system. See
  /// `FileSystemMount.incarnation(of:_:)`.
  package var incarnation: UInt32 = 0
  /// The export's generation. It is covered by the HMAC but not stored in the handle.
  package var generation: UInt32 = 0

  /// The object's key in the path index; nil if the handle does not use the index.
  package var indexed: FileIdentity? {
    if case .indexed(let identity) = body { identity } else { nil }
  }

  /// Encodes the handle and appends its HMAC.
  package func encoded(with hmac: HMAC<SHA256>) -> NfsFh4 {
    var buffer = ByteBuffer()
    buffer.reserveCapacity(64)
    let kind: UInt8 =
      switch body {
      case .pseudo: 0
      case .kernel: 1
      case .indexed, .filerDigest: 2
      case .exportRoot, .filer: 3
      }
    buffer.writeMultipleIntegers(Self.version, kind, exportID, mountID, incarnation)
    switch body {
    case .exportRoot: break
    case .filer(let handle): buffer.writeImmutableBuffer(handle.bytes)
    case .filerDigest(let high, let low): buffer.writeMultipleIntegers(high, low)
    case .pseudo(let fileid): buffer.writeInteger(fileid)
    case .kernel(let type, let bytes):
      buffer.writeInteger(type)
      buffer.writeBytes(bytes)
    case .indexed(let identity):
      buffer.writeMultipleIntegers(
        identity.inode, identity.birthSeconds, identity.birthNanoseconds)
    }
    buffer.writeBytes(Self.mac(of: buffer, hmac, generation))
    return NfsFh4(buffer)
  }

  /// Decodes a filehandle that a client sent.
  /// - Throws: NFS4ERR_STALE unless it was encoded with the same key and generation, because Linux
  ///   has no errno for NFS4ERR_BADHANDLE. That remains for a handle that is malformed.
  package init(_ handle: NfsFh4, hmac: HMAC<SHA256>, generation: UInt32) throws(Nfsstat4) {
    var buffer = handle.bytes
    let bodyBytes = buffer.readableBytes - Self.headerBytes - Self.macBytes
    guard bodyBytes >= 0,
      let signed = buffer.getSlice(
        at: buffer.readerIndex, length: Self.headerBytes + bodyBytes)
    else { throw .NFS4ERR_BADHANDLE }
    let proof = buffer.readableBytesView.suffix(Self.macBytes)
    var difference: UInt8 = 0
    for (ours, theirs) in zip(Self.mac(of: signed, hmac, generation), proof) {
      difference |= ours ^ theirs
    }
    guard difference == 0 else { throw .NFS4ERR_STALE }
    guard
      let (version, kind, exportID, mountID, incarnation) = buffer.readMultipleIntegers(
        as: (UInt8, UInt8, UInt32, UInt32, UInt32).self),
      version == Self.version
    else { throw .NFS4ERR_BADHANDLE }
    self.exportID = exportID
    self.mountID = mountID
    self.incarnation = incarnation
    self.generation = generation
    switch (kind, bodyBytes) {
    case (0, 8):
      body = .pseudo(fileid: buffer.readInteger() ?? 0)
    case (1, 5...):
      guard let type = buffer.readInteger(as: Int32.self),
        let bytes = buffer.readBytes(length: bodyBytes - 4)
      else { throw .NFS4ERR_BADHANDLE }
      body = .kernel(type: type, bytes: bytes)
    case (2, 20):
      guard
        let (inode, seconds, nanoseconds) = buffer.readMultipleIntegers(
          as: (UInt64, Int64, UInt32).self)
      else { throw .NFS4ERR_BADHANDLE }
      body = .indexed(
        FileIdentity(
          mountID: mountID, inode: inode, birthSeconds: seconds, birthNanoseconds: nanoseconds))
    case (3, 0):
      body = .exportRoot
    case (3, 1...):
      body = .filer(NfsFh4(ByteBuffer(bytes: buffer.readableBytesView.prefix(bodyBytes))))
    case (2, 16):
      body = .filerDigest(high: buffer.readInteger() ?? 0, low: buffer.readInteger() ?? 0)
    default:
      throw .NFS4ERR_BADHANDLE
    }
  }

  /// Returns the export ID in a handle without verifying the handle.
  package static func exportID(claimedBy handle: NfsFh4) -> UInt32? {
    handle.bytes.getInteger(at: handle.bytes.readerIndex + 2)
  }

  private static func mac(
    of bytes: ByteBuffer, _ hmac: HMAC<SHA256>, _ generation: UInt32
  ) -> some Sequence<UInt8> {
    var hmac = hmac
    if generation > 0 {
      withUnsafeBytes(of: generation.bigEndian) { hmac.update(data: $0) }
    }
    bytes.withUnsafeReadableBytes { hmac.update(data: $0) }
    return hmac.finalize().prefix(macBytes)
  }

  package init(exportID: UInt32, generation: UInt32 = 0, mountID: UInt32, body: Body) {
    self.exportID = exportID
    self.generation = generation
    self.mountID = mountID
    self.body = body
  }
}

/// Identifies an object within its export, even if its inode number is reused later.
package struct FileIdentity: Hashable, Sendable {
  package var mountID: UInt32
  package var inode: UInt64
  /// The birth time. It is 0 on file systems that do not record it, where a reused inode number
  /// goes unnoticed. On overlayfs, a digest of the object's origin replaces it.
  package var birthSeconds: Int64
  package var birthNanoseconds: UInt32

  package init(mountID: UInt32, inode: UInt64, birthSeconds: Int64, birthNanoseconds: UInt32) {
    self.mountID = mountID
    self.inode = inode
    self.birthSeconds = birthSeconds
    self.birthNanoseconds = birthNanoseconds
  }
}

extension FileIdentity {
  package init(_ status: FileStatus, mountID: UInt32) {
    self.init(
      mountID: mountID, inode: status.ino, birthSeconds: status.btime.seconds,
      birthNanoseconds: status.btime.nanoseconds)
  }
}
