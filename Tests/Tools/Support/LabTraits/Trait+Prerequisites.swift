import Foundation
import Lab
import Testing

extension Trait where Self == ConditionTrait {
  /// Skips a test unless network namespaces can be created.
  public static var needsNamespaces: Self {
    let reason = Prerequisites.whyNoNamespaces
    return .enabled(if: reason == nil, "needs network namespaces: \(reason ?? "")")
  }

  /// Skips a test unless Linux guests can run.
  public static var needsGuests: Self {
    let reason = Prerequisites.whyNoGuests
    return .enabled(if: reason == nil, "needs a Linux guest: \(reason ?? "")")
  }

  /// Skips a test unless files can belong to users other than root.
  public static var needsOtherUsers: Self {
    .enabled(if: Prerequisites.hasOtherUsers, "needs real root")
  }

  /// Skips a test unless a program is installed.
  public static func needs(_ program: String) -> Self {
    let path = (ProcessInfo.processInfo.environment["PATH"] ?? "") + ":/usr/sbin:/sbin"
    let isInstalled = path.split(separator: ":").contains { access("\($0)/\(program)", X_OK) == 0 }
    return .enabled(if: isInstalled, "needs \(program)")
  }
}
