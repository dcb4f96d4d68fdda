import Glibc
import Settings
import Terminal

/// Exchanges the mounts that are not on the route that the `RoutePolicy` wants.
struct MountKeeper {
  /// The pause after an attempt that had to look at all processes, or to wait for a server.
  private static let retrySeconds = 3
  /// How often the mounts are looked at while nothing changes.
  private static let reviewSeconds = 5

  /// Returns the policy; nil until the service has settled on one.
  let current: @Sendable () -> RoutePolicy?

  func run() async throws {
    // The last failure of each group, by its first mount point.
    var failures: [String: (text: String, route: Route, retryAt: Int)] = [:]
    var lastFault: String?
    var last: (policy: RoutePolicy, at: Int)?
    let mountTable = MountTableWatch()
    while true {
      try await Task.sleep(for: .milliseconds(500))
      var fault: String?
      do { try await MountHelper.install() } catch { fault = "\(error)" }
      if let fault, fault != lastFault { LocalHost.report(fault) }
      lastFault = fault
      let isForced: Bool = LocalHost.exists(AdoptionFiles.haste)
      // The policy must first follow the bypass that is to be forced.
      if isForced { try await Task.sleep(for: .seconds(3)) }
      guard var policy = current() else { continue }
      policy.absence = policy.absence ?? fault
      if !mountTable.hasChanged(), failures.isEmpty, !isForced, let last, last.policy == policy,
        AdoptionFiles.now - last.at < Self.reviewSeconds
      {
        continue
      }
      last = (policy, AdoptionFiles.now)
      var groups: [[AdoptedMount]] = AdoptedMount.groups(of: try await present(policy))
      // All jobs need the fixed mounts, so those must not wait for hundreds of homes.
      let stacks: [String: MountStack] = MountStack.visible()
      _ = groups.partition { $0.allSatisfy { stacks[$0.line.directory]?.isAutomounted == true } }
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
            group: group, changes: changes, policy: policy, isForced: isForced
          ).run()
          failures[key] = nil
          for mount in changes {
            LocalHost.report(
              TextTable.printable("\(mount.line.directory) now uses \(mount.route.name)."))
          }
        } catch {
          let postponed = error as? Exchange.Postponed
          if postponed == nil, failures[key]?.text != "\(error)" {
            LocalHost.report(TextTable.printable("\(key): \(error)"))
          }
          let pause: Int = postponed?.isQuick == true ? 0 : Self.retrySeconds
          failures[key] = ("\(error)", route, AdoptionFiles.now + pause)
        }
        // The other groups must not follow a policy that this attempt has outlasted.
        if current()?.absence != policy.absence, fault == nil { break }
      }
      try AdoptionStatus(policy, AdoptedMount.load(), failures: failures.mapValues(\.text)).save()
      if isForced { unlink(AdoptionFiles.haste) }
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
