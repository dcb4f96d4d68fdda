import AdminAPI
import AdminServer
import ClusterWire
import Exports
import FoundationEssentials
import NFSv4
import Origin
import VFS

/// The files at or below some paths to which a job applies, and those that it has to skip.
///
/// Symbolic links are followed within their export, and each file is listed once. With
/// `serve.metadata`, the list includes the directories for `warm`, and their packs of small files
/// for `evict` and `verify`.
struct FileSelection: Sendable {
  private(set) var files: [JobFile] = []
  private(set) var skipped = JobDocument.Skipped()
  /// Whether a file has just been written, so that peers cannot fetch it yet.
  private(set) var hasUnsettled = false
  /// For how long a file's version may still end, because it may be mapped on its filer.
  private(set) var timeUntilLasting = Duration.zero
  private var young: [ExportedObject] = []
  private var handles: Set<NfsFh4> = []
  /// The directories whose packs belong to the job.
  private var directories: Set<[UInt8]> = []
  /// The directories whose small files travel in bundles, by their paths.
  private var bundled: [String: NfsFh4] = [:]

  static let cancelled = AdminRefusal.conflict("the job was cancelled")

  /// Lists the files. May block on disk I/O.
  /// - Parameter isCancelled: ends the listing with an error.
  init(
    _ request: JobRequest, under serveRules: ServeRules, isCancelled: @escaping @Sendable () -> Bool
  ) throws(AdminRefusal) {
    let tree = serveRules.tree
    let allowed = request.within?.compactMap { try? tree.paths.follow($0).path }
    self = try TreeSurvey.run(
      request.allPaths, within: allowed, limit: JobTable.fileLimit, in: tree,
      isCancelled: isCancelled
    ) { survey throws(AdminRefusal) in
      try FileSelection(
        request, within: allowed, after: survey, under: serveRules, isCancelled: isCancelled)
    }
  }

  private init(
    _ request: JobRequest, within allowed: [String]?, after survey: TreeSurvey,
    under serveRules: ServeRules, isCancelled: () -> Bool
  ) throws(AdminRefusal) {
    let tree = serveRules.tree
    let action = request.action
    let required = request.paths ?? []
    let paths = request.allPaths
    // Readers of spread files would get a whole bundle from another peer for each of them.
    if action == .warm, request.copies == nil { bundled = survey.directories }
    var seen: Set<NfsFh4> = []
    for (index, path) in paths.enumerated() {
      guard !isCancelled() else { throw Self.cancelled }
      let start =
        try index < required.count ? Self.object(at: path, in: tree) : follow(path, in: tree)
      guard let (top, real) = start else { continue }
      let isWhole = survey.paths.walk(top, path: real, within: allowed, seen: &seen) {
        found, path in
        do throws(Nfsstat4) {
          try add(found.get(), at: path, for: action, under: serveRules)
        } catch {
          skipped.add(path, reason: Self.reason(error))
        }
        return files.count <= JobTable.fileLimit && !isCancelled()
      }
      guard isWhole else { throw isCancelled() ? Self.cancelled : JobIssuer.tooManyFiles }
      // A small file is also cached in a bundle of its directory.
      if [.evict, .verify].contains(action), top.type == .NF4REG, top.isMetadataServedByPeers,
        let size = try? tree.version(of: top).size, size <= DirectoryObject.Pack.fileLimitBytes
      {
        let parent = try Self.object(at: real + "/..", in: tree).object
        directories.insert(Array(parent.handle.bytes.readableBytesView))
      }
    }
    files += serveRules.distributed.packs(of: directories).map {
      JobFile(handle: Data($0.directory).base64EncodedString(), change: $0.id, size: 0)
    }
    guard files.count <= JobTable.fileLimit else { throw JobIssuer.tooManyFiles }
    timeUntilLasting = tree.shared.timeUntilLasting(of: exchange(&young, with: []))
    guard files.isEmpty, !paths.isEmpty else { return }
    let example = skipped.examples.first.map { "\($0.path): \($0.reason)" }
    throw .absent("no cacheable files found: \(example ?? "all are empty")")
  }

  /// Like `object(at:in:)`, but skips a path that leads nowhere.
  private mutating func follow(_ path: String, in tree: ExportTree)
    -> (object: ExportedObject, path: String)?
  {
    guard path.hasPrefix("/") else {
      skipped.add(path, reason: "its path is not absolute, as clients see it (starting with /)")
      return nil
    }
    do throws(Nfsstat4) {
      return try tree.paths.follow(path)
    } catch {
      let absent = "it does not exist (a path starts with the export's name)"
      let isAbsent = error == .NFS4ERR_NOENT || error == .NFS4ERR_NOTDIR
      skipped.add(path, reason: isAbsent ? absent : Self.reason(error))
      return nil
    }
  }

  /// Returns the object to which an operator's path leads, and a path to it without links.
  static func object(at path: String, in tree: ExportTree) throws(AdminRefusal)
    -> (object: ExportedObject, path: String)
  {
    guard path.hasPrefix("/") else {
      throw .invalid("path must be absolute, as clients see it (starting with /)")
    }
    do throws(Nfsstat4) {
      return try tree.paths.follow(path)
    } catch {
      let top = "/" + path.split(separator: "/").prefix(1).joined()
      let absent =
        (try? tree.paths.object(atPath: top)) != nil
        ? "no such file"
        : "no such file; start the path with the export's name, as in 'mount SERVER:/NAME'"
      throw .absent("\(path): \(error == .NFS4ERR_NOENT ? absent : reason(error))")
    }
  }

  /// Returns why the export's settings keep a file from peers; nil if they do not.
  static func exclusion(of file: ExportedObject, under serveRules: ServeRules) -> String? {
    if !serveRules.isSelected(file) { return "the export's 'serve' rules exclude it" }
    guard !serveRules.mayBeServedByPeers(file) else { return nil }
    if file.requiresKerberos {
      return
        "it is private, like every file of an export that requires Kerberos; set 'serve.private'"
    }
    return "it is private (its mode, its ACL or a parent directory keeps some user from reading"
      + " it), and the export does not set 'serve.private'; set that, or make the file readable"
      + " and its directories searchable for all users (chmod a+rX)"
  }

  static func reason(_ status: Nfsstat4) -> String {
    switch status {
    case .NFS4ERR_XDEV: "it is a symbolic link that leads out of the export"
    case .NFS4ERR_NOENT, .NFS4ERR_NOTDIR, .NFS4ERR_STALE:
      "it is a dangling symbolic link, or has just been removed"
    case .NFS4ERR_PERM: "it is outside the directories of --within"
    case .NFS4ERR_SYMLINK: "its symbolic links form a loop"
    case .NFS4ERR_DELAY: "its file system or filer is busy or does not reply; see 'p2pnfs status'"
    case .NFS4ERR_ACCESS:
      "the server cannot read it; if a filer or a remote file system squashes root, let a user who "
        + "may read it do so on a node first"
    default: "the server cannot read it (\(status))"
    }
  }

  private mutating func add(
    _ object: ExportedObject, at path: String, for action: JobAction, under serveRules: ServeRules
  ) throws(Nfsstat4) {
    let version = try serveRules.tree.version(of: object)
    guard handles.insert(object.handle).inserted else { return }
    let handle = Array(object.handle.bytes.readableBytesView)
    if object.type == .NF4DIR {
      guard object.isMetadataServedByPeers else { return }
      if [.evict, .verify].contains(action) { directories.insert(handle) }
      guard action == .warm, serveRules.isPublic(object), !serveRules.isExcluded(directory: object)
      else { return }
    } else {
      guard version.size > 0 else { return }
      // A file that has just become private may still be cached or pinned.
      let isRemoval = [.evict, .unpin].contains(action) && serveRules.isSelected(object)
      if !isRemoval, let reason = Self.exclusion(of: object, under: serveRules) {
        return skipped.add(path, reason: reason)
      }
      if action == .warm, object.requiresKerberos {
        return skipped.add(
          path, reason: "its export requires Kerberos; read it as a user on each node instead")
      }
    }
    if [.warm, .pin].contains(action),
      let lifetime = serveRules.tree.shared.versionLifetime(of: object), lifetime < .seconds(60)
    {
      guard object.type != .NF4DIR else { return }
      return skipped.add(
        path,
        reason: "programs may be able to set its ctime, so cached data lasts only for "
          + "'revalidate_seconds'; raise that to at least 60")
    }
    hasUnsettled = hasUnsettled || !version.isSettled
    if action == .warm, object.isYoung { young.append(object) }
    var file = JobFile(
      handle: Data(handle).base64EncodedString(), change: version.change,
      size: object.type == .NF4DIR ? 0 : version.size)
    if !bundled.isEmpty, object.isMetadataServedByPeers, file.size > 0,
      file.size <= DirectoryObject.Pack.fileLimitBytes,
      let parent = bundled["/" + path.split(separator: "/").dropLast().joined(separator: "/")]
    {
      file.directory = Data(parent.bytes.readableBytesView).base64EncodedString()
    }
    files.append(file)
  }
}

extension JobRequest {
  /// `paths`, followed by `listedPaths`.
  var allPaths: [String] { (paths ?? []) + (listedPaths ?? []) }
}
