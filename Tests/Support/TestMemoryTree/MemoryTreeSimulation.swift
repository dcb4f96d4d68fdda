import NFSv4
import VFS

/// The clock, the scheduler and the observer of a `MemoryTree` in a simulated history.
package protocol MemoryTreeSimulation: AnyObject, Sendable {
  /// Called outside the tree's locks, wherever another thread could run. No other method may use
  /// the tree.
  func interleave()
  /// Returns the change attribute of an object that the server is changing.
  func change(after previous: Changeid4) -> Changeid4
  /// Returns a file's version as it appears at this time.
  func version(change: Changeid4, size: UInt64) -> ContentVersion
  /// Returns the bytes that the next write stores in place of the client's data.
  func nextBlock() -> [UInt8]
  func contentChanged(of file: UInt64, from old: [UInt8], to new: [UInt8])
  var descriptorQuotaPerHost: Int? { get }
}
