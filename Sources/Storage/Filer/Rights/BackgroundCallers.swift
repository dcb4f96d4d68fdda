import Exports
import NFSv4
import ONCRPC

/// The callers as whom the MDS works in the background. It tries an object's `KnownReaders` first,
/// the anonymous user next, and root last.
struct BackgroundCallers: Sendable {
  private typealias Key = KnownReaders<AuthsysParms>.Key

  static let root = AuthsysParms(uid: 0, gid: 0)
  let known: KnownReaders<AuthsysParms> = KnownReaders(keyLimit: 65_536, userLimit: 4)
  let anonymous: AuthsysParms

  /// Records that a user may read or search an object.
  func record(_ user: AuthsysParms, for object: FilerObject) {
    known.record(user, under: Self.keys(of: object))
  }

  func likeliest(for object: FilerObject?) -> AuthsysParms { candidates(for: object)[0] }

  /// Runs `body` as one user after another, while the filer refuses them.
  /// - Parameter object: nil if nothing is known of it yet.
  func attempt<Value>(on object: FilerObject?, _ body: (AuthsysParms) throws(Nfsstat4) -> Value)
    throws(Nfsstat4) -> Value
  {
    for user in candidates(for: object) {
      do throws(Nfsstat4) {
        let value = try body(user)
        // Objects that look alike are then spared the refusals.
        if user == Self.root, let object {
          known.record(user, under: Self.keys(of: object).dropLast())
        }
        return value
      } catch {
        guard error == .NFS4ERR_ACCESS || error == .NFS4ERR_PERM else { throw error }
      }
    }
    throw .NFS4ERR_ACCESS
  }

  private func candidates(for object: FilerObject?) -> [AuthsysParms] {
    let keys = object.map(Self.keys) ?? [Key()]
    var seen = Set<AuthsysParms>()
    return (known.users(under: keys) + [anonymous, Self.root])
      .filter { seen.insert($0).inserted }
  }

  /// Returns the keys from the most to the least specific.
  private static func keys(of object: FilerObject) -> [Key] {
    let status = object.lastSeen.status
    return [status.fileid, 0].map {
      Key(owner: status.owner, group: status.group, mode: status.mode, fileid: $0)
    } + [Key()]
  }
}
