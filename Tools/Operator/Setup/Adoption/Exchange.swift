import CMount
import Glibc
import Settings

/// Gives a group of mounts another route, without a moment in which a path is empty.
///
/// A group with a writable mount changes only while nothing uses it:
///
///     new mounts on the stage ─▶ gates ─▶ still idle? ─▶ point of consistency ─▶ new mounts
///
/// Any other group gets its new mounts on top of the busy ones, which their programs keep.
struct Exchange {
  /// Why an exchange has to wait.
  struct Postponed: Error, CustomStringConvertible {
    let description: String
    /// Whether finding that out was cheap.
    var isQuick = false
  }

  /// The places on the stage that have what a path may get.
  private typealias Parts = (gate: String, tree: String)

  /// The most layers at one path. The last ones are kept for the filer.
  private static let layerLimit = 16

  /// All mounts of the group.
  let group: [AdoptedMount]
  /// Those that change, each with its new route.
  let changes: [AdoptedMount]
  let policy: RoutePolicy
  /// Whether programs may go on using the old mounts although one is writable.
  var isForced = false

  private var needsIdleness: Bool { !isForced && group.contains(where: \.isWritable) }

  /// The changing mounts that lie below no other one. A bind mount follows the one that it is of,
  /// because what covers it is propagated there.
  private var roots: [AdoptedMount] {
    changes.filter { mount in
      !changes.contains { $0 != mount && mount.line.directory.isWithin($0.line.directory) }
    }.sorted { $0.path < $1.path }
  }

  /// The programs and containers that use the group. A container's mount can be at any path.
  func users() -> [String] {
    let directories = Set(group.map(\.line.directory))
    let found = MountUsers { mount in
      guard let server = mount.entry.server,
        !mount.entry.directory.isWithin(AdoptionFiles.directory)
      else { return false }
      let isOurs: Bool =
        policy.route(of: mount) == .peer || policy.hosts[server.host] == group[0].host
      let other = AdoptedMount(line: mount.entry, host: group[0].host, route: .filer)
      return isOurs
        && (directories.contains(mount.entry.directory) || group.contains(where: other.overlaps))
    }
    return Set(found.byDirectory.values.joined()).sorted()
  }

  /// - Throws: ``Postponed``, or ``SetupError`` if a mount fails. The paths are then as before.
  func run() async throws {
    let stacks: [String: MountStack] = MountStack.visible()
    try requireNoTriggers(stacks)
    try requireReach(stacks)
    if needsIdleness {
      try requireQuiet(group.compactMap { stacks[$0.line.directory] })
      try requireNoUsers()
    }
    let stage = try Stage()
    var parts: [String: Parts] = [:]
    for root in roots {
      // Programs take the last line of the mount table for the top, and it lists mounts by age.
      let gate: String = try stage.place()
      try Gate.make(at: gate)
      parts[root.line.directory] = (gate, try await build(root, stacks, on: stage))
    }
    if needsIdleness { try flush(stacks) }
    try requireReach(stacks)
    try await AdoptionFiles.exclusively {
      let table: AdoptedMount.Table = AdoptedMount.load()
      let present: [String: MountStack] = MountStack.visible()
      let members = table.values.filter { $0.endedAt == nil && group.contains(where: $0.overlaps) }
      guard members.allSatisfy({ member in group.contains { $0.line == member.line } }),
        group.allSatisfy({ present[$0.line.directory] == stacks[$0.line.directory] })
      else { throw Postponed(description: "its mounts are changing", isQuick: true) }
      try await replace(stacks, by: parts, on: stage)
      try AdoptedMount.save(table.updated(to: MountStack.visible(), policy))
    }
  }

  /// Leaves one direct mount at each path, for a node that leaves. Nothing may use them.
  func flatten() async throws {
    let stacks: [String: MountStack] = MountStack.visible()
    let stage = try Stage()
    for root in roots {
      guard let stack = stacks[root.line.directory] else { continue }
      let tree: String? = stack.isAutomounted ? nil : try await build(root, stacks, on: stage)
      for layer in stack.ownLayers.reversed() {
        // The copy makes the unmount quick, whether or not the server replies.
        if !layer.isGate { try Stage.copy(stack.directory, to: try stage.place()) }
        _ = cmount_unmount(stack.directory, Int32(CMOUNT_DETACH))
      }
      if let tree { try Stage.move(tree, to: stack.directory) }
    }
  }

  /// Mounts a root by its new route on the stage, with all that is mounted below it.
  private func build(_ root: AdoptedMount, _ stacks: [String: MountStack], on stage: Stage)
    async throws -> String
  {
    let place: String = try stage.place()
    var pending: [String] = [root.line.directory]
    while let directory = pending.popLast() {
      guard let stack = stacks[directory] else { continue }
      let target: String = place + directory.dropFirst(root.line.directory.count)
      if let mount = changes.first(where: { $0.line.directory == directory }) {
        let limit: Int = Self.layerLimit - (mount.route == .peer ? 4 : 0)
        guard stack.layers.count < limit else {
          throw Postponed(description: "too many of its earlier mounts were busy")
        }
        guard let line = mount.route == .peer ? policy.line(for: mount) : mount.line else {
          throw Postponed(description: "the peer does not offer it")
        }
        try await Stage.mount(line, on: target, by: mount.route)
        try Stage.refresh(target)
      } else if !stack.isAutomatic || group.contains(where: { $0.line.directory == directory }) {
        try Stage.copy(directory, to: target)
        continue
      }
      pending += stack.below
    }
    return place
  }

  private func replace(_ stacks: [String: MountStack], by parts: [String: Parts], on stage: Stage)
    async throws
  {
    var gates: [Gate] = []
    // A copy of what each path had.
    var copies: [String: String] = [:]
    var closed: [String] = []
    var isConfirmed = true
    var targets: [String] = []
    defer { for gate in gates { gate.open() } }
    do {
      try separateBindMounts(stacks)
      for stack in roots.compactMap({ stacks[$0.line.directory] }) {
        let directory: String = stack.directory
        let copy: String = try stage.place()
        try Stage.copy(directory, to: copy)
        copies[directory] = copy
        let layers: [KernelMount] = stack.ownLayers
        // The automounter is the gate, and the helper waits for this exchange.
        if stack.isAutomounted, layers.count == 1, cmount_unmount(directory, 0) == 0 { continue }
        targets.append(directory)
        if let below = layers.dropLast().last, below.isGate {
          let gate = try Gate(below)
          if cmount_unmount(directory, 0) == 0 {
            gates.append(gate)
            closed.append(directory)
            continue
          }
        }
        guard let place = parts[directory]?.gate,
          needsIdleness || stack.below.isEmpty && isIdle(directory) && !stack.isAutomounted
        else { continue }
        guard let made = KernelMount.all(of: "self").last(where: { $0.entry.directory == place })
        else { throw SetupError("the gate at \(place) is gone") }
        let gate = try Gate(made)
        if needsIdleness, try !requireQuiet([stack]) { isConfirmed = false }
        try Stage.move(place, to: directory)
        gates.append(gate)
        closed.append(directory)
      }
      if needsIdleness {
        // A call that has just passed the path shows in /proc only when it has opened something.
        try await Task.sleep(for: .milliseconds(50))
        try requireNoUsers()
        if !isConfirmed, policy.isPeerSilent, MountUsers.hasBlockedCall {
          throw Postponed(description: "it is in use")
        }
        try flush(stacks, at: copies)
      }
      if changes.contains(where: { $0.route == .peer }) { try await MDSLink.reachConsistency() }
    } catch {
      for (directory, copy) in copies where closed.contains(directory) {
        try Stage.move(copy, to: directory)
      }
      throw error
    }
    for directory in targets {
      if let tree = parts[directory]?.tree { try Stage.move(tree, to: directory) }
    }
  }

  /// Keeps a new mount from being propagated to a bind mount of the same directory, which may have
  /// other options.
  private func separateBindMounts(_ stacks: [String: MountStack]) throws {
    var seen: Set<String> = []
    for stack in group.compactMap({ stacks[$0.line.directory] }) {
      guard let tag = stack.top.propagation.first(where: { $0.hasPrefix("shared:") }),
        !seen.insert(tag + stack.top.entry.export).inserted
      else { continue }
      for flag in [CMOUNT_PRIVATE, CMOUNT_SHARED] { try Stage.mount("", on: stack.directory, flag) }
    }
  }

  // MARK: Idleness

  /// Whether the kernel has no reference to the top mount. It knows that only without mounts below.
  private func isIdle(_ directory: String) -> Bool {
    // The first call with this flag only marks an idle mount, and each lookup clears the mark.
    var byte: CChar = 0
    readlink(directory, &byte, 1)
    return cmount_unmount(directory, Int32(CMOUNT_EXPIRE)) == -EAGAIN
  }

  /// Fails if a call is in progress on one of the mounts.
  /// - Returns: whether the kernel has confirmed that.
  @discardableResult
  private func requireQuiet(_ stacks: [MountStack]) throws -> Bool {
    let busy: [MountStack] = stacks.filter { !$0.below.isEmpty || !isIdle($0.directory) }
    guard !busy.isEmpty else { return true }
    // While the peer replies, a call that is in progress soon shows in /proc, or has ended.
    guard policy.isPeerSilent ? MountUsers.hasBlockedCall : busy.contains(where: \.below.isEmpty)
    else { return false }
    throw Postponed(description: "it is in use", isQuick: !policy.isPeerSilent)
  }

  /// Returns the stacks of some mounts, and those of all mounts below them.
  private func subtrees(of mounts: [AdoptedMount], in stacks: [String: MountStack]) -> [MountStack]
  {
    stacks.values.filter { stack in mounts.contains { stack.directory.isWithin($0.line.directory) }
    }
  }

  /// An automounter would not know a copy of its mount, so the path would stay empty.
  func requireNoTriggers(_ stacks: [String: MountStack]) throws {
    let own = Set(roots.map(\.line.directory))
    for stack in subtrees(of: changes, in: stacks)
    where !own.contains(stack.directory)
      && stack.layers.contains(where: { $0.entry.type == "autofs" && !$0.isGate })
    {
      throw Postponed(
        description: "the automount point \(stack.directory) below it cannot be moved",
        isQuick: true)
    }
  }

  private func requireReach(_ stacks: [String: MountStack]) throws {
    for stack in subtrees(of: group, in: stacks) where !Stage.isReachable(stack.directory) {
      throw Postponed(description: "the way to \(stack.directory) leads through a mount that hangs")
    }
  }

  private func requireNoUsers() throws {
    let users: [String] = users()
    if !users.isEmpty { throw Postponed(description: "it is " + MountUsers.describe(users)) }
  }

  /// Makes sure that the old mounts have no data that a closed memory mapping has left behind.
  /// - Parameter places: where the mounts of some roots are now.
  func flush(_ stacks: [String: MountStack], at places: [String: String] = [:]) throws {
    for stack in subtrees(of: changes, in: stacks)
    where stack.top.entry.server != nil && !stack.top.entry.isReadOnly {
      let moved = places.first { stack.directory.isWithin($0.key) }
      let path: String = moved.map { $1 + stack.directory.dropFirst($0.count) } ?? stack.directory
      let seconds: Int = policy.isPeerSilent ? 2 : Stage.patienceSeconds
      guard Stage.writeBack(path, of: stack.top, seconds: seconds) else {
        throw Postponed(description: "it has data that its server has not taken")
      }
    }
  }
}
