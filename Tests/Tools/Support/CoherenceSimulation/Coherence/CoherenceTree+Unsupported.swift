import NFSServer
import NFSv4
import VFS

/// Operations that simulated clients never use.
extension CoherenceTree {
  func parent(of directory: Object, for caller: Caller) throws(Nfsstat4) -> Object {
    throw .NFS4ERR_NOTSUPP
  }

  func readLink(_ object: Object, for caller: Caller) throws(Nfsstat4) -> [UInt8] {
    throw .NFS4ERR_NOTSUPP
  }

  func readDirectory(
    _ directory: Object, after cookie: UInt64, mask: Bitmap4, for caller: Caller,
    _ body: (DirectoryEntry) -> Bool
  ) throws(Nfsstat4) -> Bool { throw .NFS4ERR_NOTSUPP }

  func commit(_ file: OpenFile) throws(Nfsstat4) {}

  var dataLossCount: UInt32 { 0 }

  var currentTime: Nfstime4 { Nfstime4(seconds: 0, nseconds: 0) }
}
