import NFSv4
import Support
import Synchronization

/// Asks far filers for all that a walk of some paths will need, one level of the tree at a time and
/// with many calls in flight. The walk then finds it in the caches, and reports any error itself.
package struct TreeSurvey: Sendable {
  /// An object to visit.
  private struct Step: Sendable {
    var path: String
    /// The entries that are wanted of a directory; nil for everything below it.
    var names: Set<[UInt8]>?
  }

  private struct Findings: Sendable {
    var listings: [NfsFh4: [[UInt8]]] = [:]
    var directories: [String: NfsFh4] = [:]
    /// The directories whose whole listing has begun.
    var seen: Set<NfsFh4> = []
    /// The number of entries that may still be listed.
    var budget: Int
  }

  /// The number of entries that may be listed for each wanted one. In a larger directory, a LOOKUP
  /// for each wanted name is faster than the listing.
  private static let entriesPerName = 16

  /// Resolves and walks paths with what the survey has found.
  package private(set) var paths: PathResolver
  /// The directories of far filers of which most entries are wanted, by their paths without links.
  package private(set) var directories: [String: NfsFh4] = [:]

  /// Surveys some paths, and then runs `body`. Until it returns, cached state that was fresh at the
  /// start does not expire for this thread, and its calls count as prefetches.
  /// - Parameters:
  ///   - within: see `PathResolver.walk`.
  ///   - limit: about the maximum number of entries to list.
  ///   - isCancelled: ends the survey early.
  /// - Throws: the error of `body`.
  package static func run<Value, Failure>(
    _ paths: [String], within: [String]?, limit: Int, in tree: ExportTree,
    isCancelled: @escaping @Sendable () -> Bool,
    _ body: (TreeSurvey) throws(Failure) -> Value
  ) throws(Failure) -> Value {
    try FilerMeter.$isPrefetching.withValue(true) {
      Freshness.$current.withValue(.since(MonotonicClock.now())) {
        let survey = TreeSurvey(
          paths, within: within, limit: limit, in: tree, isCancelled: isCancelled)
        return Result { () throws(Failure) in try body(survey) }
      }
    }.get()
  }

  private init(
    _ tops: [String], within: [String]?, limit: Int, in tree: ExportTree,
    isCancelled: @escaping @Sendable () -> Bool
  ) {
    paths = tree.paths
    let findings = TableLock(Findings(budget: limit))
    var steps = Self.firstSteps(to: tops, in: tree)
    while !steps.isEmpty {
      let next = TableLock<[Step]>([])
      concurrently(
        steps.map { step -> @Sendable () -> Void in
          { [self] in
            guard !isCancelled() else { return }
            let further = take(step, within: within, findings)
            next.withLock { $0 += further }
          }
        })
      steps = next.withLock { $0 }
    }
    paths.listings = findings.withLock { $0.listings }
    directories = findings.withLock { $0.directories }
  }

  /// Groups the paths in far exports by their directories, and adds the far exports below the rest.
  private static func firstSteps(to paths: [String], in tree: ExportTree) -> [Step] {
    let far = tree.exports.filter { tree.shared.isFar($0.id) }.map(\.definition.pseudo)
    var wanted: [String: Set<[UInt8]>] = [:]
    var roots: Set<String> = []
    for path in paths where !far.isEmpty && path.hasPrefix("/") {
      let names = path.split(separator: "/")
      let parent = "/" + names.dropLast().joined(separator: "/")
      if let name = names.last, far.contains(where: { PathResolver.isPath(parent, within: $0) }) {
        wanted[parent, default: []].insert(Array(name.utf8))
      } else {
        let top = "/" + names.joined(separator: "/")
        roots.formUnion(far.filter { PathResolver.isPath($0, within: top) })
      }
    }
    return roots.map { Step(path: $0) } + wanted.map { Step(path: $0, names: $1) }
  }

  /// Visits an object, and returns the steps to those of its entries that need further calls.
  private func take(_ step: Step, within: [String]?, _ findings: TableLock<Findings>) -> [Step] {
    guard let (object, path) = try? paths.follow(step.path),
      let backend = paths.tree.backends.storage(of: object) as? any RemoteCaching,
      step.names != nil
        || within?.contains(where: { PathResolver.isPath(path, within: $0) }) ?? true
    else { return [] }
    // This fetches the ACLs of the object and of the directories above it.
    _ = try? paths.tree.shared.names(of: object) { nil }
    guard object.type == .NF4DIR else { return [] }
    let limit = findings.withLock { findings in
      if let names = step.names { return names.count > 1 ? names.count * Self.entriesPerName : 0 }
      return findings.seen.insert(object.handle).inserted ? findings.budget : 0
    }
    var types: [[UInt8]: NfsFtype4?] = [:]
    if limit > 0,
      let listing = try? backend.survey(
        object, limit: limit, needs: { step.names?.contains($0) ?? true })
    {
      types = listing.types
      findings.withLock { findings in
        if step.names == nil { findings.budget -= listing.types.count }
        guard listing.isComplete, 2 * (step.names?.count ?? limit) >= listing.types.count else {
          return
        }
        findings.listings[object.handle] = Array(listing.types.keys)
        findings.directories[path] = object.handle
      }
    }
    return (step.names ?? Set(types.keys)).filter { types[$0] != .NF4REG }.map {
      Step(path: (path == "/" ? "" : path) + "/" + String(decoding: $0, as: UTF8.self))
    }
  }
}
