import ClusterWire
import NIOCore
import PeerDirectories
import Support

/// Applies the peers' `BundleDemand` to the small files that the cluster fetches.
///
/// A bundle has a file's neighbours by name, which a capture rarely shows. The files that are read
/// are therefore assumed to be spread evenly over the bundles of their directory.
struct SmallFiles {
  /// Files that bundles have brought, and that no node has read.
  struct Unread {
    var count: Double = 0
    /// The size of each, and the share of it that remains after compression.
    var fileBytes: Double = 0
    var compressedShare: Double = 1

    var bytes: Double { count * fileBytes }
  }

  /// The bundles of one pack. A larger directory counts as several packs.
  private static let packLimit: Int = 256

  private var demand: BundleDemand = BundleDemand()
  private var bundles: BoundedCache<[Int], Unread> = BoundedCache(capacity: 65_536)

  /// Records that the cluster needs a file for the first time.
  /// - Returns: whether that takes a request, and the files that become unread. Their count is
  ///   negative if a bundle has brought this file before.
  mutating func fetch(
    _ file: FileTable.File, bytes: Double, compressedShare: Double, in files: FileTable
  ) -> (isRequested: Bool, unread: Unread) {
    guard let parent = file.parent, let name = file.name, bytes > 0 else { return (true, Unread()) }
    let limit: Double = Double(DirectoryObject.Pack.bundleLimitBytes)
    let totalBytes: Double = Double(files[parent].entryCount) * bytes
    let bundleCount: Double = max(1, (totalBytes / limit).rounded(.up))
    let index: Int = Int(FileID(hashing: ByteBuffer(string: name)).high % UInt64(bundleCount))
    let (packIndex, position) = index.quotientAndRemainder(dividingBy: Self.packLimit)
    let pack: DirectoryObject.Pack = DirectoryObject.Pack(
      high: UInt64(truncatingIfNeeded: parent), low: UInt32(packIndex))
    demand.recordOpen(byteCount: Int(bytes), in: pack)
    if var unread = bundles[[parent, index]], unread.count >= 1 {
      bundles[[parent, index]]?.count -= 1
      unread.count = -1
      return (false, unread)
    }
    let bundleBytes: Double = max(bytes, totalBytes / bundleCount)
    let member: DirectoryObject.Member = DirectoryObject.Member(
      position: 0, files: UInt16(position)..<UInt16(position + 1), offset: 0,
      byteCount: UInt32(bundleBytes))
    guard demand.wantsBundle(of: member, byteCount: Int(bytes), in: pack) else {
      return (true, Unread())
    }
    let unread: Unread = Unread(
      count: (bundleBytes / bytes).rounded() - 1, fileBytes: bytes, compressedShare: compressedShare
    )
    bundles[[parent, index]] = unread
    return (true, unread)
  }
}
