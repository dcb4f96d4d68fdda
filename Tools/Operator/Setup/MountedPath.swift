import AdminAPI
import ClusterRPC
import FoundationEssentials
import Glibc
import NIOPosix
import NodeIdentity
import Settings

/// A path of this host that is on an NFS mount.
public struct MountedPath {
  /// O_PATH, which Swift's Glibc lacks.
  private static let pathOnly: Int32 = 0o10_000_000

  private let server: Endpoint
  private let directory: String
  /// The path at the server.
  private let remote: String

  /// Whether the mount is served by a peer on this host.
  private var isAtPeer: Bool { server.host.hasPrefix("127.80.") }

  /// The path as `HOST:/PATH`.
  var source: String {
    (server.host.contains(":") ? "[\(server.host)]" : server.host) + ":" + remote
  }

  /// Finds the mount of an absolute or relative path; nil if it is not an NFS mount.
  public init?(_ path: String) {
    let start = path.hasPrefix("/") ? "" : FileManager.default.currentDirectoryPath
    let names = (start + "/" + path).split(separator: "/")
    // Root is usually squashed, so the server resolves the names that this process cannot open.
    for count in (0...names.count).reversed() {
      let known = "/" + names[..<count].joined(separator: "/")
      // Only O_DIRECTORY crosses a referral or an automount point at the end of the path.
      var file = open(known, Self.pathOnly | O_DIRECTORY)
      if file < 0 { file = open(known, Self.pathOnly) }
      guard file >= 0 else { continue }
      defer { close(file) }
      let facts = ((try? PrivateFile.read("/proc/self/fdinfo/\(file)")) ?? "").split(
        separator: "\n")
      guard
        let real = try? FileManager.default.destinationOfSymbolicLink(
          atPath: "/proc/self/fd/\(file)"),
        let mount = KernelMount.all(of: "self").first(where: {
          facts.contains("mnt_id:\t\($0.id)")
        }),
        let server = mount.entry.server
      else { return nil }
      self.server = server
      directory = mount.entry.directory
      // For NFS, the source of a bind mount includes the directory that was bound.
      var parts = mount.entry.export.split(separator: "/")
      parts += real.split(separator: "/").dropFirst(directory.split(separator: "/").count)
      parts += names[count...]
      remote = "/" + parts.dropFirst(parts.first == ".direct" ? 1 : 0).joined(separator: "/")
      return
    }
    return nil
  }

  /// Asks the MDS where this host reads the path, and why.
  /// - Parameters:
  ///   - ids: the user's uid, gid and further gids.
  ///   - mds: the server to ask; by default that of the mount, or of the peer that serves it.
  /// - Throws: `SetupError` if no MDS replies, or it refuses.
  public func explain(for ids: [UInt32], at mds: Endpoint?) async throws -> ChoiceDocument {
    var servers = isAtPeer ? [] : [server]
    if isAtPeer, case .peer(let peer)? = try? PeerSetup.settingsInUse() { servers = peer.mds }
    let question = ChoiceDocument.Question(path: remote, mountAddress: isAtPeer ? server.host : nil)
    var failure = "cannot read \(PeerSetup.configurationFile)"
    for server in mds.map({ [$0] }) ?? servers {
      let reply: ChoiceDocument.Reply
      do {
        reply = try await Prober(group: MultiThreadedEventLoopGroup.singleton)
          .explain(question, as: ids, at: HostPort(host: server.host, port: server.port))
      } catch {
        failure =
          await ServerKind(at: server) == .other
          ? "\(server) is not a p2pnfs metadata server, so no peer serves \(directory)"
          : "\(server) does not reply as an MDS that admits this host (\(error))"
        continue
      }
      switch reply {
      case .refused(let reason): throw SetupError("\(remote) at \(server): \(reason)")
      case .explained(var document):
        document.currentMount =
          "\(directory) is mounted from "
          + (isAtPeer ? "this node's peer" : "\(self.server), which gets all lookups and listings")
        return document
      }
    }
    throw SetupError("\(failure); name the server with --mds, or run 'p2pnfs doctor'")
  }
}
