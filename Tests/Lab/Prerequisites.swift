import Foundation

/// What this machine cannot run, as found by `Tools/test` and `Tools/demo`.
public enum Prerequisites {
  /// Why network namespaces are unusable (LAB_NO_NAMESPACES); nil if they are usable.
  public static var whyNoNamespaces: String? { reason("LAB_NO_NAMESPACES") }

  /// Why guests are unusable (LAB_NO_GUESTS); nil if they are usable. Guests need namespaces.
  public static var whyNoGuests: String? { whyNoNamespaces ?? reason("LAB_NO_GUESTS") }

  private static func reason(_ variable: String) -> String? {
    ProcessInfo.processInfo.environment[variable].flatMap { $0.isEmpty ? nil : $0 }
  }

  /// False in a user namespace with a single user, where files cannot have other owners.
  public static let hasOtherUsers =
    (try? String(contentsOfFile: "/proc/self/uid_map", encoding: .utf8))?.contains("4294967295")
    == true
}
