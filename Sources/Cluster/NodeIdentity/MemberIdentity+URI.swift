import Crypto
import Support

/// A certificate confers membership through a subject alternative name of the form
/// `p2pnfs://ROLE/NAME` or `p2pnfs://ROLE/NAME?id=HEX`.
extension MemberIdentity {
  static let uriPrefix = "p2pnfs://"

  /// Returns the ID of a member whose certificate names none: the first 8 bytes of the SHA-256
  /// digest of its name, in big-endian order.
  public static func derivedID(name: String) -> MemberID {
    let bytes = Array(SHA256.hash(data: Array(name.utf8))).prefix(8)
    return MemberID(rawValue: bytes.reduce(UInt64(0)) { $0 << 8 | UInt64($1) })
  }

  /// The prefix of an NFS client's name among the revoked identities. No member's name has it.
  public static let clientPrefix = "client:"

  /// Returns the name under which the NFS client certificates with a name are revoked.
  public static func clientName(_ name: String) -> String {
    clientPrefix + String(name.lowercased().prefix(253).map { isValidName("\($0)") ? $0 : "-" })
  }

  init?(uri: String) {
    guard uri.hasPrefix(Self.uriPrefix) else { return nil }
    let parts = uri.dropFirst(Self.uriPrefix.count)
      .split(omittingEmptySubsequences: false) { $0 == "/" }
    guard parts.count == 2, let role = Role(rawValue: String(parts[0])) else { return nil }
    let name = String(parts[1].prefix { $0 != "?" })
    guard Self.isValidName(name) else { return nil }
    var id = Self.derivedID(name: name)
    let query = parts[1].dropFirst(name.count)
    if !query.isEmpty {
      guard query.hasPrefix("?id="), let number = UInt64(query.dropFirst(4), radix: 16) else {
        return nil
      }
      id = MemberID(rawValue: number)
    }
    self.init(role: role, name: name, id: id)
  }

  var uri: String { "\(Self.uriPrefix)\(role.rawValue)/\(name)?id=\(id)" }
}
