import Foundation
import Testing

/// The dependencies that are allowed between the project's targets.
@Suite struct DependencyTests {
  /// Libraries that every target above them may import.
  private static let foundations: Set = [
    "CLZ4", "CXXHash", "CLinux", "Kerberos", "Support", "Telemetry", "XDR", "ONCRPC", "NFSv4",
  ]

  /// The allowed imports of each library in Sources. A library outside Base and Wire may also
  /// import the foundations.
  private static let allowed: [String: Set<String>] = [
    // Base
    "Support": ["CLinux", "CXXHash"],
    "Telemetry": ["Support"],
    "Kerberos": ["CKerberos", "Support", "Telemetry"],
    // Wire
    "XDR": [],
    "ONCRPC": ["XDR"],
    "NFSv4": ["Support", "XDR", "ONCRPC"],
    "ClusterWire": ["Support", "XDR", "NFSv4"],
    // NFS
    "RPC": [],
    "NFSClient": ["RPC"],
    "VFS": [],
    "NFSSessions": ["ClusterWire", "VFS"],
    "Coherence": ["ClusterWire"],
    "NFSState": ["NFSSessions", "Placement", "VFS"],
    "NFSServer": ["ClusterWire", "Coherence", "NFSSessions", "NFSState", "Placement", "VFS"],
    // Storage
    "Linux": [],
    "Accounts": ["Linux", "VFS"],
    "Exports": ["Linux", "VFS"],
    "LocalDisk": ["Accounts", "Exports", "Linux", "VFS"],
    "FilerClients": ["Accounts", "Exports", "NFSClient", "RPC", "VFS"],
    "Filer": ["Accounts", "Exports", "FilerClients", "Linux", "VFS"],
    // Cluster
    "NodeIdentity": ["RPC"],
    "GossipCipher": [],
    "Membership": ["GossipCipher"],
    "BlockCache": ["CByteGrouping"],
    "BlockStore": ["BlockCache", "RPC"],
    "Availability": [],
    "Placement": [],
    "Swarm": ["Availability", "ClusterWire", "GossipCipher", "Membership", "Placement"],
    "ClusterRPC": ["ClusterWire", "GossipCipher", "NodeIdentity", "RPC"],
    "ClusterNode": [
      "Availability", "BlockCache", "ClusterRPC", "ClusterWire", "GossipCipher",
      "Membership", "RPC",
      "Swarm",
    ],
    // Daemon
    "Settings": ["CResources", "Placement"],
    "HTTPClient": [],
    "AdminAPI": ["HTTPClient", "Placement"],
    "AdminServer": ["AdminAPI", "CResources", "Placement", "Settings", "Swarm"],
    "Supervision": ["CMemoryLock", "RPC", "Settings"],
    "p2pnfsd": [
      "AdminServer", "CMemoryLock", "CSocketCloser", "CStaticRuntime", "MetadataServer",
      "NodeIdentity", "PeerCache", "PeerServer",
      "Settings", "StateStorage", "Supervision",
    ],
    // MDS
    "Etcd": ["HTTPClient"],
    "Origin": [
      "AdminAPI", "Availability", "BlockCache", "BlockStore", "ClusterNode",
      "ClusterRPC", "ClusterWire",
      "Coherence", "Exports", "Linux", "NFSServer", "NFSState", "Placement", "RPC",
      "Swarm", "VFS",
    ],
    "StateStorage": [
      "AdminAPI", "AdminServer", "Etcd", "Exports", "NFSServer", "NFSSessions",
      "NFSState", "Settings",
    ],
    "ClusterControl": [
      "Accounts", "AdminAPI", "AdminServer", "Availability", "ClusterRPC",
      "ClusterWire",
      "Coherence", "Exports", "Linux", "NFSServer", "NFSSessions", "NFSState",
      "NodeIdentity", "Origin", "Placement", "RPC", "Settings", "Swarm", "VFS",
    ],
    // Peer
    "PeerDirectories": ["ClusterWire", "Coherence", "VFS"],
    "PeerCache": [
      "AdminAPI", "AdminServer", "Availability", "BlockCache", "BlockStore", "ClusterNode",
      "ClusterRPC", "ClusterWire", "Coherence", "Membership", "PeerDirectories", "Placement", "RPC",
      "Swarm",
    ],
    "PeerNFS": [
      "ClusterNode", "ClusterRPC", "ClusterWire", "Coherence", "NFSClient", "NFSSessions",
      "NodeIdentity", "PeerCache", "PeerDirectories", "RPC", "Settings", "Supervision", "VFS",
    ],
  ]

  /// The two roles may import all other libraries, but not each other.
  private static let roles: Set = ["MetadataServer", "PeerServer"]

  private let libraries: [String: String]

  init() throws { libraries = try Repository.libraries() }

  private func imports(in folder: String) throws -> Set<String> {
    let lines = try Repository.files(folder).flatMap(\.lines)
      .filter { $0.hasPrefix("import ") || $0.hasPrefix("@testable import ") }
    return Set(
      lines.compactMap { $0.split(separator: " ").last?.prefix { $0 != "." } }.map(String.init))
  }

  /// The project's libraries that the code in a folder imports, directly or through others.
  private func closure(of folder: String) throws -> Set<String> {
    var found = Set<String>()
    var pending = [folder]
    while let next = pending.popLast() {
      for name in try imports(in: next) {
        if let folder = libraries[name], found.insert(name).inserted { pending.append(folder) }
      }
    }
    return found
  }

  @Test("each library in Sources imports only what the list allows")
  func allowList() throws {
    let sources = libraries.filter { $0.value.hasPrefix("Sources/") }
    for (name, folder) in sources {
      var allowed = Self.allowed[name] ?? []
      if Self.roles.contains(name) {
        allowed = Set(sources.keys).subtracting(Self.roles)
      } else if !folder.hasPrefix("Sources/Base/") && !folder.hasPrefix("Sources/Wire/") {
        allowed.formUnion(Self.foundations)
      }
      let forbidden = try imports(in: folder).intersection(libraries.keys).subtracting(allowed)
      #expect(forbidden.isEmpty, "\(name) imports \(forbidden.sorted())")
    }
  }

  @Test("the cluster layer shares only RPC and Placement with the NFS and storage layers")
  func layers() {
    func layer(_ name: String) -> Substring? { libraries[name]?.split(separator: "/")[1] }
    for (name, allowed) in Self.allowed {
      let crossing = allowed.subtracting(["RPC", "Placement"])
        .filter {
          [["NFS", "Cluster"], ["Storage", "Cluster"]].contains(Set([layer(name), layer($0)]))
        }
      #expect(crossing.isEmpty, "\(name) may import \(crossing.sorted())")
    }
  }

  @Test("each Swift library in Sources has a test target in the same layer")
  func testTargets() throws {
    let manifest = try Repository.text("Package.swift")
    for (name, folder) in libraries where folder.hasPrefix("Sources/") && name != "p2pnfsd" {
      guard try !Repository.files(folder).isEmpty else { continue }
      let layer = folder.split(separator: "/")[1]
      let isDeclared = manifest.contains("\"Tests/\(layer)/\(name)Tests\"")
      #expect(isDeclared, "Package.swift has no target Tests/\(layer)/\(name)Tests")
    }
  }

  @Test(
    "the tests of a layer of Sources need no library of Tools, and no lab",
    arguments: ["Base", "Wire", "NFS", "Storage", "Cluster", "Daemon", "MDS", "Peer", "Support"])
  func testsWithoutTools(layer: String) throws {
    let tools = try imports(in: "Tests/" + layer)
      .filter { libraries[$0]?.hasPrefix("Sources/") == false }
    #expect(tools.isEmpty, "\(tools.sorted())")
  }

  @Test("only AdminServer imports Hummingbird")
  func hummingbird() throws {
    let users = try libraries.filter { try imports(in: $0.value).contains("Hummingbird") }
    #expect(Array(users.keys) == ["AdminServer"])
  }

  @Test("the operator's command line contains no server, block exchange or simulator")
  func commandLine() throws {
    let heavy = try closure(of: "Tools/Operator/p2pnfs")
      .intersection(["AdminServer", "BlockCache", "Membership", "NFSServer", "Simulation", "Swarm"])
    #expect(heavy.isEmpty, "\(heavy.sorted())")
  }
}
