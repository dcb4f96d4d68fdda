import ClusterWire
import NFSv4
import PeerDirectories
import Support

/// Checks directory objects and the replies that peers make from them, and counts what happened.
final class DirectoryOracle {
  var outcome = DirectoryHistory.Outcome()
  private let world: CoherenceWorld
  private let tree: CoherenceTree
  private var contents: [ObjectName: DirectoryObject] = [:]

  init(_ world: CoherenceWorld, _ tree: CoherenceTree) {
    self.world = world
    self.tree = tree
  }

  func count(_ event: DirectoryHistory.Event) { outcome.counts[event, default: 0] += 1 }

  func fail(_ text: String) {
    if outcome.failure == nil {
      outcome.failure = "at \(world.now.sinceOrigin.inSeconds - 1000): \(text)"
    }
  }

  /// Checks that the MDS has sent no other object under this name.
  func sent(_ object: DirectoryObject, as name: ObjectName) {
    guard let previous = contents.updateValue(object, forKey: name), previous != object else {
      return
    }
    fail("version \(name.low) of a directory has two contents")
  }

  /// Checks that a peer has opened the current version of the file that has this name now.
  func opened(_ file: ListedFile, in directory: UInt64, on host: CoherenceHost) {
    count(.open)
    guard let id = tree.listing(of: directory)[file.name],
      CoherenceTree.Object(id: id).handle == file.handle,
      file.change == tree.changeAttribute(of: id)
    else { return fail("\(host.name) opens an outdated file in directory \(directory)") }
  }

  /// Checks that a reply describes the directory as it is now. That is stricter than clients need,
  /// because a change that has been made may not have been acknowledged yet.
  func replied(from directory: Directory, describing id: UInt64, on host: CoherenceHost) {
    count(.reply)
    let listing = tree.listing(of: id)
    let hasAllNames =
      directory.file.change == tree.changeAttribute(of: id)
      && directory.entries.count == listing.count
    if !hasAllNames, !directory.isComplete { count(.incompleteReply) }
    let isCurrent =
      (hasAllNames || !directory.isComplete)
      && directory.entries.allSatisfy { entry in
        guard let id = listing[entry.name], CoherenceTree.Object(id: id).handle == entry.handle
        else { return false }
        return !entry.flags.contains(.stable) || entry.change == tree.changeAttribute(of: id)
      }
    guard !isCurrent else { return }
    fail("\(host.name) replies from the outdated version \(directory.version) of directory \(id)")
  }
}
