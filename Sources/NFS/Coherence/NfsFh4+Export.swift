import NFSv4
import Support

extension NfsFh4 {
  /// The export that a filehandle of the MDS belongs to; 0 for the pseudo file system.
  package var exportID: UInt32 { FileID.export(in: bytes) }
}
