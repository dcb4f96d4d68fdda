import Crypto
import Linux
import NFSv4
import NIOCore
import Support

/// The rule for public files. A back end finds the paths and reads the permissions. It passes them
/// as closures, because each can cost a system call or a round trip.
///
/// An object is *public* if every user of the export may read it and search all directories from
/// the export's root to one of its names. All other objects are *private*, and so is everything in
/// an export that requires Kerberos.
///
/// A directory that not every user may search *guards* the objects below it. An object's
/// ``PermissionClass`` consists of its own permissions and those of its guards.
package enum Visibility {
  /// Returns those of some rights that every user of an export has to an object.
  /// - Parameters:
  ///   - hasHiddenRules: whether the storage must also grant the rights to the anonymous users,
  ///     because it may apply rules that it does not show.
  ///   - shown: returns the rights that the object's mode and ACLs leave to every user.
  ///   - granted: returns the rights that the storage grants to one user.
  /// - Throws: the errors of the closures.
  package static func worldRights(
    among wanted: WorldRights, in export: ExportDefinition, hasHiddenRules: Bool,
    shown: () throws(Nfsstat4) -> WorldRights,
    granted: (CallerIdentity) throws(Nfsstat4) -> WorldRights
  ) throws(Nfsstat4) -> WorldRights {
    var rights: WorldRights = wanted
    if !export.squashesAll { rights.formIntersection(try shown()) }
    guard export.squashesAll || hasHiddenRules else { return rights }
    for user in export.anonymousUsers where !rights.isEmpty {
      rights.formIntersection(try granted(user))
    }
    return rights
  }

  /// Whether an object is public at a path with these guards.
  /// - Parameter worldRights: returns at least those of some rights that every user has to it.
  /// - Throws: the errors of the closure.
  package static func isPublic<Failure>(
    isDirectory: Bool, below guards: [UInt64], in export: ExportDefinition,
    worldRights: (WorldRights) throws(Failure) -> WorldRights
  ) throws(Failure) -> Bool {
    guard guards.isEmpty, !export.requiresKerberos else { return false }
    let needed: WorldRights = isDirectory ? [.read, .execute] : .read
    return try worldRights(needed).isSuperset(of: needed)
  }

  /// Whether a directory guards the objects below it.
  /// - Parameter worldRights: see `isPublic`.
  /// - Throws: the errors of the closure.
  package static func isGuard<Failure>(worldRights: (WorldRights) throws(Failure) -> WorldRights)
    throws(Failure) -> Bool
  {
    try !worldRights(.execute).contains(.execute)
  }

  /// Returns the digests of a path's guards as they enter a class: distinct and sorted, because
  /// their order and number make no difference to any user.
  package static func guards(_ digests: [UInt64]) -> [UInt64] { Set(digests).sorted() }

  /// Returns the keyed digest of encoded permissions, which identifies a class or a guard. It is
  /// never 0.
  package static func digest(of permissions: ByteBuffer, with hmac: HMAC<SHA256>) -> UInt64 {
    var hmac: HMAC<SHA256> = hmac
    permissions.withUnsafeReadableBytes { hmac.update(data: $0) }
    return max(1, hmac.finalize().withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) })
  }

  /// Returns the distinct paths that still lead to an object, in the order of the candidates. A
  /// file with hard links can have a class for each.
  /// - Parameter resolve: returns what it has found on a path; nil if that leads elsewhere.
  /// - Throws: the errors of the closure.
  package static func names<Found>(
    among candidates: [[UInt8]?], resolve: ([UInt8]) throws(Nfsstat4) -> Found?
  ) throws(Nfsstat4) -> [(path: [UInt8], found: Found)] {
    var names: [(path: [UInt8], found: Found)] = []
    for case let path? in candidates where !names.contains(where: { $0.path == path }) {
      if let found = try resolve(path) { names.append((path, found)) }
    }
    return names
  }

  /// Whether one user's ACCESS bits allow reading an object. A client must read a file in order to
  /// execute it.
  package static func allowsReading(_ access: Access4, of type: NfsFtype4) -> Bool {
    type == .NF4DIR
      ? access.isSuperset(of: [.READ, .LOOKUP]) : !access.isDisjoint(with: [.READ, .EXECUTE])
  }
}

extension ExportDefinition {
  /// The users as whom the export's clients act once they are squashed.
  package var anonymousUsers: Set<CallerIdentity> { Set(clients.map { CallerIdentity(.none, $0) }) }

  /// Whether those are the export's only users, so that the mode does not matter.
  package var squashesAll: Bool { clients.allSatisfy { $0.squash == .all } }
}
