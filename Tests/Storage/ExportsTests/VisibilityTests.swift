import NFSv4
import Support
import Testing

@testable import Exports

@Suite struct VisibilityTests {
  private func export(squashing squash: ClientOptions.Squash) -> ExportDefinition {
    var rule: ClientOptions = ClientOptions()
    rule.squash = squash
    return ExportDefinition(path: "/srv", pseudo: "/", clients: [rule])
  }

  @Test(
    "the storage is asked as the anonymous users if all users are squashed or rules are hidden",
    arguments: [
      (.root, false, .read), (.root, true, []), (.all, false, .execute), (.all, true, .execute),
    ] as [(ClientOptions.Squash, Bool, WorldRights)])
  func worldRights(squash: ClientOptions.Squash, hasHiddenRules: Bool, expected: WorldRights) throws
  {
    let rights: WorldRights = try Visibility.worldRights(
      among: .all, in: export(squashing: squash), hasHiddenRules: hasHiddenRules,
      shown: { .read }, granted: { _ in .execute })
    #expect(rights == expected)
  }

  @Test(
    "an object is public only without guards, and a directory only if it is also searchable",
    arguments: [
      (false, [], .read, true), (false, [], .execute, false), (false, [7], .all, false),
      (true, [], .read, false), (true, [], .all, true),
    ] as [(Bool, [UInt64], WorldRights, Bool)])
  func isPublic(isDirectory: Bool, guards: [UInt64], rights: WorldRights, expected: Bool) {
    let isPublic: Bool = Visibility.isPublic(
      isDirectory: isDirectory, below: guards, in: export(squashing: .root),
      worldRights: { _ in rights })
    #expect(isPublic == expected)
  }
}
