import Settings

/// The mounts at one path, of which the last one is visible.
struct MountStack: Equatable {
  /// From the bottom to the top.
  var layers: [KernelMount]
  /// The mount that contains the path.
  var parent: KernelMount?
  /// The mount points directly below the top.
  var below: [String] = []

  var top: KernelMount { layers[layers.count - 1] }
  var directory: String { top.entry.directory }

  /// The topmost layers that are gates or mounts of the same directory, by either route.
  var ownLayers: [KernelMount] {
    let path: String = layers.last { $0.entry.server != nil }?.entry.export ?? "/"
    return layers.reversed().prefix { layer in
      let other: String = layer.entry.export
      return layer.isGate
        || layer.entry.server != nil && (other.hasSuffix(path) || path.hasSuffix(other))
    }.reversed()
  }

  /// Whether an automounter makes the mount again at its next use.
  var isAutomounted: Bool {
    top.entry.server != nil
      && (layers.dropLast(ownLayers.count).last ?? parent)?.entry.type == "autofs"
  }

  /// Whether the kernel makes the mount by itself, on crossing into another file system of its
  /// server. With NFSv3, that depends on the server's options.
  var isAutomatic: Bool {
    guard let outer = parent?.entry, outer.type == "nfs4", layers.count == 1,
      parent?.device != top.device
    else { return false }
    let rest: Substring = directory.dropFirst(outer.directory.count)
    return (outer.export + "/" + rest).normalizedPath == top.entry.export
      && outer.options(without: "rsize", "wsize") == top.entry.options(without: "rsize", "wsize")
      && (try? MountEntry.all())?.contains { $0.directory == directory } != true
  }

  /// Returns the stacks that no other mount hides, by mount point.
  static func visible(in table: [KernelMount] = KernelMount.all(of: "self")) -> [String: MountStack]
  {
    let ids = Set(table.map(\.id))
    let children = Dictionary(grouping: table.filter { $0.id != $0.parent }, by: \.parent)
    var stacks: [String: MountStack] = [:]
    var pending: [(KernelMount, KernelMount?)] =
      table.filter { $0.id == $0.parent || !ids.contains($0.parent) }.map { ($0, nil) }
    while let (bottom, parent) = pending.popLast() {
      var stack = MountStack(layers: [bottom], parent: parent)
      while let next = children[stack.top.id]?.last(where: { $0.entry.directory == stack.directory }
      ) {
        stack.layers.append(next)
      }
      let inner: [KernelMount] = children[stack.top.id] ?? []
      let points = Set(inner.map(\.entry.directory))
      let shown: [KernelMount] = inner.filter { mount in
        !sequence(first: mount.entry.directory.parentPath) { $0 == "/" ? nil : $0.parentPath }
          .contains(where: points.contains)
      }
      stack.below = shown.map(\.entry.directory).sorted()
      stacks[stack.directory] = stack
      pending += shown.map { ($0, stack.top) }
    }
    return stacks.filter { !$0.key.isWithin(AdoptionFiles.directory) }
  }
}
