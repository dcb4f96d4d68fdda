/// The rights that every user has to an object, as the bits of a mode. This is the one definition
/// of "world-readable", on which public files, signed grants and directory objects all rely.
package struct WorldRights: OptionSet, Sendable {
  package let rawValue: UInt32

  package static let read: WorldRights = WorldRights(rawValue: 4)
  /// The right to execute a file or to search a directory.
  package static let execute: WorldRights = WorldRights(rawValue: 1)
  package static let all: WorldRights = [.read, .execute]

  package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// Returns the rights that a mode gives to the owner, the group and others alike.
  package init(mode: UInt32) { rawValue = mode >> 6 & mode >> 3 & mode & Self.all.rawValue }
}
