import Support
import Synchronization
import Telemetry

/// Makes the kernel's NFS client ask a filer again for a user's rights.
///
/// Linux keeps the result of an ACCESS until it sees the object change. It therefore never notices
/// a change of the filer's groups or export options, nor a new ACL of a file that this host has
/// open for writing. Its cache is keyed by all of a user's groups, but AUTH_SYS carries only the
/// lowest 16. Further groups with random IDs thus start a new entry, and the filer never sees them.
package enum CredentialSalt {
  /// How long the kernel's results are used. Each renewal costs one ACCESS for each user and object
  /// in use.
  package static let lifetime = Duration.seconds(60)
  /// The first of 3 × 65,536 group IDs that no account may have.
  private static let firstGroup: UInt32 = 0xfff0_0000
  private static let current = Mutex<(value: Int, end: Instant)?>(nil)

  /// Whether this process's user namespace has the groups. If not, no thread can act as a user.
  package static let isMapped = isMapped(
    by: Linux.line(at: "/proc/self/gid_map") ?? "0 0 4294967295")

  /// - Parameter map: in the format of user_namespaces(7).
  package static func isMapped(by map: String) -> Bool {
    map.split(separator: "\n").contains { line in
      let fields = line.split(separator: " ").compactMap { Int($0) }
      let first = Int(firstGroup)
      return fields.count == 3 && fields[0] <= first && fields[0] + fields[2] >= first + (3 << 16)
    }
  }

  /// Ends the use of all results that the kernel has cached.
  package static func renew() { current.withLock { $0 = nil } }

  /// Returns a group that a filer would see without the salt, but does not see with it.
  package static func displacedGroup(of user: CallerIdentity) -> UInt32? {
    guard user.salt != nil, user.groups.count > 13,
      user.groups.contains(where: { $0 >= firstGroup })
    else { return nil }
    let sorted = user.groups.sorted()
    return sorted[13...].prefix(3).first {
      $0 >= firstGroup && $0 != user.gid && !sorted.prefix(13).contains($0)
    }
  }

  /// Returns the supplementary groups that a thread needs to act as a user.
  package static func groups(of user: CallerIdentity, now: @autoclosure () -> Instant) -> [UInt32] {
    guard let version = user.salt else { return user.groups }
    let now = now()
    let salt = current.withLock { current in
      if let current, now < current.end { return current.value ^ version }
      let value = Int.random(in: 0...Int.max)
      current = (value, now + lifetime)
      return value ^ version
    }
    var groups = user.groups
    // The kernel sorts the list, so padding would displace a higher ID, such as -2 for "nogroup".
    if groups.allSatisfy({ $0 < firstGroup }) {
      groups += repeatElement(groups.first ?? user.gid, count: max(0, 16 - groups.count))
    }
    for part in 0..<3 {
      let bits = UInt16(truncatingIfNeeded: salt >> (16 * part))
      groups.append(firstGroup + UInt32(part << 16) + UInt32(bits))
    }
    return groups
  }
}

extension Problem.Kind {
  package static let groupNotSent = Problem.Kind(
    "group_not_sent",
    summary: "a filer is not told of a group of a user who has more than 13",
    remedy: "remove the user from that group, or give the group an ID below 4293918720")
  package static let groupsNotMapped = Problem.Kind(
    "groups_not_mapped",
    summary: "the MDS's user namespace lacks the groups that it needs to act as a user at a filer",
    remedy: "map the group IDs 4293918720 to 4294115327, or run the MDS outside the namespace")
}
