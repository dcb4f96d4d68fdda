import ArgumentParser
import Lab

/// How clients access the files.
enum Mode: String, CaseIterable, Encodable, ExpressibleByArgument, Sendable {
  /// The ``KernelServer``, without p2pnfs.
  case kernel
  /// The same, with FS-Cache on the clients.
  case fscache
  /// The MDS alone, with `layouts: none`.
  case plain
  /// Peers serve READs.
  case layouts
  /// Peers serve metadata too.
  case metadata
  /// The files are in an image, which clients read through layouts.
  case squashfs, erofs

  /// Whether clients loop-mount an image.
  var isImage: Bool { self == .squashfs || self == .erofs }
  /// Whether p2pnfs serves the files.
  var hasMDS: Bool { self != .kernel && self != .fscache }
  /// Whether a node keeps anything between mounts.
  var hasCache: Bool { self != .kernel && self != .plain }
}

/// One way of serving a workload.
struct Server: Sendable {
  var mode: Mode
  /// The `p2pnfsd` of another build, or nil for this build's.
  var program: String?
  /// What runs on each node in the mode `plain`. Clients mount it, and it counts as their peer.
  var floor: Floor?
  /// Whether the mode `metadata` mounts the node's peer without a referral from the MDS.
  var isDirect: Bool = false
  /// If it is set, clients mount the kernel's server with this version of NFS and the default
  /// options, and the packets on the server's link are captured.
  var capturedVersion: Filer.Version?
  /// Whether the MDS exports the kernel's server instead of a local directory.
  var isInFrontOfFiler: Bool = false

  /// Whether the files are on the ``KernelServer``.
  var usesKernelServer: Bool { !mode.hasMDS || isInFrontOfFiler }

  /// The mode, after the word "other" if another build runs, or the kind of floor after "floor".
  var name: String {
    floor.map { "floor \($0)" } ?? (program == nil ? "" : "other ") + mode.rawValue
  }

  /// Whether clients mount the address of their own node.
  var isOnNode: Bool { floor != nil || isDirect && mode == .metadata }

  /// An image is read-only, and only root can mount it.
  func canServe(_ workload: Workload) -> Bool { !mode.isImage || workload.options.isEmpty }
}
