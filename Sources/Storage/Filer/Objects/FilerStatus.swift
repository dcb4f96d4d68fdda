import Exports
import NFSv4
import NIOCore
import Support

/// The attributes of an object, as its filer has reported them.
struct FilerStatus: Sendable {
  var type: NfsFtype4
  var change: Changeid4
  var size: UInt64
  var fsid: Fsid4
  var fileid: UInt64
  var mode: UInt32
  var linkCount: UInt32
  var owner: OwnerName
  var group: OwnerName
  var device: Specdata4
  var usedBytes: UInt64
  var accessed: Nfstime4
  var changed: Nfstime4
  var modified: Nfstime4
  var created: Nfstime4?

  /// - Returns: nil for an entry of a directory whose attributes the filer has withheld.
  init?(_ found: FileAttributes) {
    guard let type = found.type, let change = found.change, let fsid = found.fsid,
      let fileid = found.fileid
    else { return nil }
    let never = Nfstime4(seconds: 0, nseconds: 0)
    self.type = type
    self.change = change
    self.fsid = fsid
    self.fileid = fileid
    size = found.size ?? 0
    mode = (found.mode ?? 0) & 0o7777
    linkCount = found.numlinks ?? 1
    owner = found.owner ?? .id(65534)
    group = found.ownerGroup ?? .id(65534)
    device = found.rawdev ?? Specdata4(specdata1: 0, specdata2: 0)
    usedBytes = found.spaceUsed ?? 0
    accessed = found.timeAccess ?? never
    changed = found.timeMetadata ?? never
    modified = found.timeModify ?? never
    created = found.timeCreate
  }

  /// A hash of all that reveals a change. A Linux 7.2 filer can keep the change attribute of a file
  /// that grows.
  var fingerprint: UInt64 {
    var bytes = ByteBuffer()
    bytes.writeMultipleIntegers(
      change, size, changed.seconds, changed.nseconds, modified.seconds, modified.nseconds, mode,
      linkCount, fileid, fsid.major, fsid.minor)
    return xxh3Hash64(bytes, seed: 0)
  }

  /// The ctime in the format of `ContentVersion.changedAt`.
  var packedChangeTime: UInt64 {
    UInt64(min(max(0, changed.seconds), 1 << 31 + 1 << 30)) << 30
      | UInt64(changed.nseconds & 0x3fff_ffff)
  }

  /// Whether it seems to follow another state of a file that is being written.
  func isNewer(than other: FilerStatus) -> Bool {
    (packedChangeTime, size, change) > (other.packedChangeTime, other.size, other.change)
  }

  /// Whether the filer's clock seems to count in whole seconds.
  var isCoarse: Bool { changed.nseconds == 0 }
}
