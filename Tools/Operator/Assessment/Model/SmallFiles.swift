import ClusterWire
import PeerDirectories
import Support

/// Applies the peers' `BundleDemand` to the small files that the cluster fetches.
///
/// A bundle has a file's neighbours by name, which a capture rarely shows. Files that are read in
/// the order of their names are assumed to be neighbours, and others to be spread evenly.
struct SmallFiles {
  /// What fetching a small file takes.
  struct Fetch {
    /// Whether it needs a request, because no earlier bundle had the file.
    var isRequested: Bool
    /// By how much the bytes grow that bundles have brought and no node has read. It is negative if
    /// the file was among those.
    var unreadBytes: Double = 0
  }

  private var demand: BundleDemand = BundleDemand()
  /// The unread bytes of each bundle that has been fetched.
  private var bundles: BoundedCache<[Int], Double> = BoundedCache(capacity: 65_536)

  mutating func fetch(_ key: Call.FileKey, bytes: Double, in files: inout FileTable) -> Fetch {
    let file: FileTable.File = files[key]
    guard let parent = file.parent else { return Fetch(isRequested: true) }
    var fetched: FileTable.Fetches = files[parent].fetched
    fetched.order += files[fetched.latest].name ?? "" < file.name ?? "" ? 1 : -3
    fetched.latest = key
    let limit: Double = Double(DirectoryObject.Pack.bundleLimitBytes)
    let packBytes: Double = max(1, Double(files[parent].entryCount) * bytes)
    let offset: Double =
      fetched.order > 0 ? fetched.bytes : Double(key & 0xffff) / 0x10000 * packBytes
    fetched.bytes += bytes
    files.update(parent) { $0.fetched = fetched }

    let index: UInt16 = UInt16(min(offset / limit, 60_000))
    let pack = DirectoryObject.Pack(high: UInt64(truncatingIfNeeded: parent), low: 0)
    demand.recordOpen(byteCount: Int(bytes), in: pack)
    if let unread = bundles[[parent, Int(index)]] {
      bundles[[parent, Int(index)]] = max(0, unread - bytes)
      return Fetch(isRequested: false, unreadBytes: -min(unread, bytes))
    }
    let bundleBytes: Double = min(limit, max(bytes, packBytes - Double(index) * limit))
    let member = DirectoryObject.Member(
      position: index, files: index..<index + 1, offset: 0, byteCount: UInt32(bundleBytes))
    guard demand.wantsBundle(of: member, byteCount: Int(bytes), in: pack) else {
      return Fetch(isRequested: true)
    }
    bundles[[parent, Int(index)]] = bundleBytes - bytes
    return Fetch(isRequested: true, unreadBytes: bundleBytes - bytes)
  }
}
