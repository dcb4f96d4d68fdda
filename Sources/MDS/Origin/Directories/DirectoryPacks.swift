import ClusterWire
import Coherence
import Exports
import NFSServer
import NFSv4
import NIOCore
import Support

/// Finds the packs and bundles of small files that the distributed directory objects list.
package struct DirectoryPacks: Sendable {
  private let operations: MetadataOperations<ExportTree>
  private let serveRules: ServeRules
  private let objects: DistributedDirectories

  init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules,
    objects: DistributedDirectories
  ) {
    self.operations = operations
    self.serveRules = serveRules
    self.objects = objects
  }

  /// Returns the pack of a bundle, with the snapshot that lists it.
  /// - Throws: `gone` unless the current object of its directory lists it.
  func pack(of name: ObjectName) throws(OriginFailure) -> (
    DirectorySnapshot.Pack, DirectorySnapshot
  ) {
    guard let snapshot = objects.snapshot(of: name.directory, part: name.part),
      let pack = snapshot.packs.first(where: { $0.id == name.pack })
    else { throw .gone }
    return (pack, snapshot)
  }

  /// Returns the files of a bundle. May block.
  func members(of name: ObjectName) throws(OriginFailure) -> [DirectoryScanner.Member] {
    let (pack, snapshot) = try pack(of: name)
    guard !name.files.isEmpty, name.files.upperBound <= pack.entries.count else { throw .refused }
    let members: [DirectoryScanner.Member]
    do throws(DirectoryScanner.Failure) {
      members =
        if let known = pack.members { Array(known[name.files]) } else {
          try DirectoryScanner(name.directory, operations: operations, serveRules: serveRules)
            .members(
              pack.entries[name.files], of: snapshot)
        }
    } catch {
      objects.suspect(name.directory, part: name.part)
      throw OriginFailure(error)
    }
    guard members.reduce(0, { $0 + $1.size }) <= DirectoryObject.Pack.bundleLimitBytes else {
      throw .refused
    }
    return members
  }

  /// Returns the bundles in which peers can have the current version of a file. May block.
  package func bundles(of file: [UInt8], in directory: NfsFh4) -> [ObjectName] {
    guard let head = objects.snapshot(of: directory),
      let scanner = try? DirectoryScanner(directory, operations: operations, serveRules: serveRules)
    else { return [] }
    for part in [0] + head.pages(listing: file) {
      guard let snapshot = objects.snapshot(of: directory, part: part),
        let entry = scanner.position(of: file, in: snapshot)
      else { continue }
      for pack in snapshot.packs {
        guard let position = pack.entries.firstIndex(of: UInt16(entry)).map({ UInt16($0) }) else {
          continue
        }
        return ([position..<position + 1] + pack.bundles.filter { $0.contains(position) }).map {
          ObjectName(files: $0, of: pack.id, directory: directory, part: part)
        }
      }
    }
    return []
  }

  /// Returns the value by which `hasPack` finds the files of a pack.
  static func locator(of pack: DirectorySnapshot.Pack, part: UInt32, in snapshot: DirectorySnapshot)
    -> [UInt8]
  {
    var bytes = ByteBuffer()
    let audience = pack.permissionClass.isPublic ? 0 : pack.permissionClass.id
    bytes.writeMultipleIntegers(part, snapshot.start ?? 0, pack.id.high, pack.id.low, audience)
    for tag in pack.tags { bytes.writeInteger(tag) }
    return Array(bytes.readableBytesView)
  }

  /// Whether a directory still has all files of a pack, for the same readers. May block.
  ///
  /// They may have changed. Peers then keep the old pack as they keep the old version of a large
  /// file, and take the unchanged contents from it.
  func hasPack(in directory: NfsFh4, at locator: [UInt8]) -> Bool {
    var bytes = ByteBuffer(bytes: locator)
    guard
      let (part, start, high, low, audience) = bytes.readMultipleIntegers(
        as: (UInt32, UInt64, UInt64, UInt32, UInt64).self)
    else { return false }
    let id = DirectoryObject.Pack(high: high, low: low)
    let known = objects.withTable { $0.distributed[PROXY_SYNC.key(of: directory) &+ UInt64(part)] }
    if let known, operations.directories.withLog({ known.isCurrent(in: $0) }) {
      // A client may have closed a directory above it, which invalidates no object here.
      let tree = operations.fileSystem
      let classes = try? serveRules.classes(of: tree.objectUnchecked(directory))
      if classes?.contains(known.snapshot.permissionClass) == false {
        objects.invalidate(known)
      } else if known.snapshot.packs.contains(where: { $0.id == id }) {
        return true
      }
    }
    do throws(DirectoryScanner.Failure) {
      var scanner = try DirectoryScanner(directory, operations: operations, serveRules: serveRules)
      let tags = Set(sequence(state: bytes) { $0.readInteger(as: UInt32.self) })
      return try scanner.hasFiles(tags, from: part == 0 ? nil : start, in: audience)
    } catch {
      // After an I/O error, the pack stays until the next pass.
      return OriginFailure(error) == .busy
    }
  }
}
