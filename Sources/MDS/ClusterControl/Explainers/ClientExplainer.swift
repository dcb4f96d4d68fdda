import AdminAPI
import AdminServer
import Exports
import NFSv4
import ONCRPC
import Settings
import VFS

/// Answers `p2pnfs why` on a client, which has no token.
///
/// The path is looked up with the caller's credentials, as for NFS, and only what the caller may
/// read is explained. The reply lists no other paths, and only the peers that this client can use.
package struct ClientExplainer: Sendable {
  private let question: ChoiceDocument.Question
  private let caller: Caller
  private let cluster: MetadataCluster
  /// The exports along the path that admit the caller's address, innermost last.
  package let exports: [UInt32]

  package init(_ question: ChoiceDocument.Question, from caller: Caller, cluster: MetadataCluster) {
    self.question = question
    self.caller = caller
    self.cluster = cluster
    let names = question.path.split(separator: "/")
    exports = cluster.service.operations.fileSystem.exports(for: caller.address)
      .filter { names.starts(with: $0.pseudo.split(separator: "/")) }
      .sorted { $0.pseudo < $1.pseudo }.map(\.exportID)
  }

  /// Returns the reply. May block on the file system of the last of `exports`.
  package func reply() -> ChoiceDocument.Reply {
    let operations = cluster.service.operations
    if let mounted = question.mountAddress,
      IPAddress(mounted)?.host != operations.referrer.mountAddress
    {
      return .refused(reason: "the mount belongs to another cluster; name its server with --mds")
    }
    guard let export = exports.last, let client = IPAddress(bytes: caller.address),
      case .sys(let uid, let gid, let gids) = caller.principal
    else { return .refused(reason: "it is not in an export that admits this host") }
    guard operations.fileSystem.pseudoPath(ofExport: export, admitting: caller) != nil else {
      return .refused(
        reason: caller.isPrivileged
          ? "the export requires Kerberos or TLS; ask on the server, with --client \(client)"
          : "the export accepts only root's connections; use sudo")
    }
    do {
      let (target, path) = try readableObject()
      var document = try cluster.choice(of: target, at: path, client: client)
      document.user = try cluster.rights(
        of: [uid, gid] + gids, to: target, at: path, client: client)
      document.candidates = document.candidates.filter {
        $0.address == document.choice || ["same address", "same node"].contains($0.distance)
      }
      document.unshared = cluster.service.sharing.paths(below: path).filter { $0.path == path }
      return .explained(document)
    } catch Nfsstat4.NFS4ERR_ACCESS {
      return .refused(reason: "uid \(uid) may not read it; name another with --user")
    } catch Nfsstat4.NFS4ERR_NOENT, Nfsstat4.NFS4ERR_NOTDIR {
      return .refused(reason: "no such file")
    } catch let status as Nfsstat4 {
      return .refused(reason: FileSelection.reason(status))
    } catch {
      return .refused(reason: "it is not a regular file or a directory, or has just been removed")
    }
  }

  private func readableObject() throws(Nfsstat4) -> (object: ExportedObject, path: String) {
    let tree = cluster.service.operations.fileSystem
    let found = try tree.paths.follow(question.path) { name, directory throws(Nfsstat4) in
      guard ([0] + exports).contains(directory.exportID) else { throw .NFS4ERR_XDEV }
      return try tree.lookup(name, in: directory, for: caller)
    }
    guard found.object.exportID == exports.last else { throw .NFS4ERR_XDEV }
    let wanted: Access4 = found.object.type == .NF4DIR ? .READ : [.READ, .EXECUTE]
    guard try tree.access(to: found.object, wanted: wanted.rawValue, for: caller) != 0 else {
      throw .NFS4ERR_ACCESS
    }
    return found
  }
}
