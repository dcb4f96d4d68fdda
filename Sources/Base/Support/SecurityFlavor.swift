/// How an NFS call identifies its user, by the names of `sec=` in exports(5).
public enum SecurityFlavor: String, CaseIterable, Hashable, Codable, Sendable {
  /// The client states the user's IDs (AUTH_SYS), or names no user (AUTH_NONE).
  case sys
  /// Kerberos authenticates the user.
  case krb5
  /// Kerberos also protects arguments and results against changes.
  case krb5i
  /// Kerberos also encrypts arguments and results.
  case krb5p
}
