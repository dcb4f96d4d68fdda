import Glibc
import Settings

/// Exchanges the mounts that are not on the route that the `RoutePolicy` wants.
struct MountKeeper {
  /// The pause after an attempt that had to look at all processes, or to wait for a server.
  private static let retrySeconds = 3

  func run() async throws {
    // The last failure of each group, by its first mount point.
    var failures: [String: (text: String, route: Route, retryAt: Int)] = [:]
    var lastFault: String?
    while true {
      var fault: String?
      do { try await MountHelper.install() } catch { fault = "\(error)" }
      if let fault, fault != lastFault { LocalHost.report(fault) }
      lastFault = fault
      guard var policy = RoutePolicy.load() else {
        try await Task.sleep(for: .milliseconds(100))
        continue
      }
      let isForced: Bool = LocalHost.exists(AdoptionFiles.haste)
      if isForced { try await Task.sleep(for: .seconds(3)) }
      policy = RoutePolicy.load() ?? policy
      policy.absence = policy.absence ?? fault
      let groups: [[AdoptedMount]] = AdoptedMount.groups(of: try await present(policy))
      let keys = Set(groups.map { $0[0].line.directory })
      failures = failures.filter { keys.contains($0.key) }
      for group in groups where !group.contains(where: \.isBeingMade) {
        let key: String = group[0].line.directory
        let reasons: [String: String] = policy.reasonsForFiler(in: group)
        let changes: [AdoptedMount] = group.compactMap { mount in
          var changed: AdoptedMount = mount
          changed.route = reasons[mount.line.directory] == nil ? .peer : .filer
          return changed == mount ? nil : changed
        }
        guard let route = changes.first?.route else {
          failures[key] = nil
          continue
        }
        if let last = failures[key], last.route == route, last.retryAt > AdoptionFiles.now,
          !isForced
        {
          continue
        }
        do {
          try await Exchange(
            group: group, changes: changes, policy: policy, isForced: isForced,
            reachConsistency: MDSLink.reachConsistency
          ).run()
          failures[key] = nil
          for mount in changes {
            LocalHost.report("\(mount.line.directory) now uses \(mount.route.name).".printable)
          }
        } catch {
          let postponed = error as? Exchange.Postponed
          if postponed == nil, failures[key]?.text != "\(error)" {
            LocalHost.report("\(key): \(error)".printable)
          }
          let pause: Int = postponed?.isQuick == true ? 0 : Self.retrySeconds
          failures[key] = ("\(error)", route, AdoptionFiles.now + pause)
        }
        // The other groups must not follow a policy that this attempt has outlasted.
        if RoutePolicy.load()?.absence != policy.absence, fault == nil { break }
      }
      try AdoptionStatus(policy, AdoptedMount.load(), failures: failures.mapValues(\.text)).save()
      if isForced { unlink(AdoptionFiles.haste) }
      try await Task.sleep(for: .milliseconds(500))
    }
  }

  /// Updates the table, and returns the mounts that exist.
  private func present(_ policy: RoutePolicy) async throws -> [AdoptedMount] {
    try await AdoptionFiles.exclusively {
      let stacks: [String: MountStack] = MountStack.visible()
      let known: AdoptedMount.Table = AdoptedMount.load()
      let table: AdoptedMount.Table = known.updated(to: stacks, policy)
      if table != known { try AdoptedMount.save(table) }
      // An exchange that was killed has left the path empty.
      for (directory, mount) in table where !mount.isBeingMade {
        guard let top = stacks[directory]?.top, top.isGate,
          let line = mount.route == .peer ? policy.line(for: mount) : mount.line
        else { continue }
        let gate = try Gate(top)
        defer { gate.open() }
        if (try? await Stage.mount(line, on: directory, by: mount.route)) == nil {
          try? await Stage.mount(mount.line, on: directory, by: .filer)
        }
      }
      return table.values.filter { $0.endedAt == nil }
    }
  }
}

extension Route {
  var name: String { self == .peer ? "p2pnfs" : "the filer" }
}
