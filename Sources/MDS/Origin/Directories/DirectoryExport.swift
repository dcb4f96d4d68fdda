import ClusterNode
import ClusterWire
import Coherence
import Dispatch
import Exports
import Linux
import NFSServer
import NFSv4
import NIOCore
import Support
import Telemetry

/// Serves directory objects to peers, and assembles the types that build them and keep them valid.
/// If a local process changes a directory, its object is invalidated by an entry in the directory
/// log. This class and its parts are thread-safe.
///
/// An `ObjectName` always identifies the same bytes. An object is rebuilt only after its directory
/// has a new log entry, and that entry gives the new object a different name.
package final class DirectoryExport: Sendable {
  /// Runs work on a thread of an export, and tells it whether it may use that export.
  package typealias Schedule =
    @Sendable (_ export: UInt32, @escaping @Sendable (Bool) -> Void) -> Void

  package let objects: DistributedDirectories
  package let packs: DirectoryPacks
  package let watcher: DirectoryWatcher
  package let remoteChecks: RemoteChecks
  let builder: DirectoryBuilder
  let sweeper: DirectorySweeper

  /// - Parameter directoryLimit: the maximum number of distributed objects.
  package init(
    operations: MetadataOperations<ExportTree>, serveRules: ServeRules, metrics: MetricRegistry,
    problems: ProblemTracker, directoryLimit: Int = 262_144, contentLimitBytes: Int = 64 << 20,
    watchLimit: @escaping @Sendable () -> Int = { InodeWatch.share },
    schedule: @escaping Schedule
  ) {
    objects = DistributedDirectories(operations: operations)
    packs = DirectoryPacks(operations: operations, serveRules: serveRules, objects: objects)
    let validator: DirectoryValidator = DirectoryValidator(
      operations: operations, serveRules: serveRules, objects: objects, schedule: schedule)
    watcher = DirectoryWatcher(
      operations: operations, objects: objects, validator: validator, problems: problems,
      schedule: schedule, watchLimit: watchLimit)
    remoteChecks = RemoteChecks(
      operations: operations, serveRules: serveRules, objects: objects, validator: validator,
      schedule: schedule)
    builder = DirectoryBuilder(
      operations: operations, serveRules: serveRules, objects: objects, watcher: watcher,
      remoteChecks: remoteChecks, directoryLimit: directoryLimit,
      contentLimitBytes: contentLimitBytes, metrics: metrics)
    sweeper = DirectorySweeper(
      operations: operations, serveRules: serveRules, objects: objects, validator: validator,
      watcher: watcher, remoteChecks: remoteChecks)
  }

  /// Returns a framed directory object, and builds it on the first request. May block.
  /// - Parameter isPatient: false to throw `busy` if another thread's build takes long.
  /// - Returns: also the permission class that the object states for its directory.
  func object(_ name: ObjectName, isPatient: Bool = true) throws(OriginFailure) -> (
    ByteBuffer, PermissionClass
  ) {
    let key = name.key
    let head = objects.current(name.directory)
    if let head, head.name.high == name.high, head.name.low == name.low,
      let object = head.snapshot.indexObject(part: name.part)
    {
      return (FramedObject.framing(object.xdr), head.snapshot.permissionClass)
    }
    let group = DispatchGroup()
    group.enter()
    defer { group.leave() }
    while true {
      if let known = try contents(of: name) { return known }
      let other = objects.withTable { $0.beginBuild(of: key, in: group) }
      guard let other else { break }
      let deadline: DispatchTime = isPatient ? .distantFuture : .now() + .milliseconds(50)
      guard other.wait(timeout: deadline) == .success else { throw .busy }
    }
    defer {
      objects.withTable { $0.endBuild(of: key) }
      watcher.checkReported()
    }
    if let known = try contents(of: name) { return known }
    return try builder.build(name, head: head?.snapshot)
  }

  /// Like `object`, but returns only the class, which needs no bytes that may have been dropped.
  func permissionClass(of name: ObjectName, isPatient: Bool) throws(OriginFailure)
    -> PermissionClass
  {
    if let known = objects.current(name.directory, part: name.part), known.name == name {
      return known.snapshot.permissionClass
    }
    return try object(name, isPatient: isPatient).1
  }

  private func contents(of name: ObjectName) throws(OriginFailure) -> (ByteBuffer, PermissionClass)?
  {
    guard let known = objects.current(name.directory, part: name.part), known.name == name else {
      return nil
    }
    let indexed = known.snapshot.indexObject(part: 0).map { FramedObject.framing($0.xdr) }
    let kept = objects.withTable { $0.useContents(of: known) }
    guard let bytes = indexed ?? kept else {
      objects.invalidate(known)
      throw .gone
    }
    return (bytes, known.snapshot.permissionClass)
  }

  var tableSizes: [TableSize] {
    let count = objects.withTable { $0.distributed.count }
    let notes = objects.withTable { $0.noteCount }
    return [
      TableSize("directory_objects", count),
      TableSize("directory_notes", notes + remoteChecks.count),
      TableSize("directory_watches", watcher.watchCount),
    ]
  }
}
