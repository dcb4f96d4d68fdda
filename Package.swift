// swift-tools-version: 6.2
// p2pnfs: peer-to-peer NFS. docs/design/source-map.md describes the targets, and
// Tests/System/HouseTests/DependencyTests.swift lists the dependencies that are allowed between
// them.
import PackageDescription

let strict: [SwiftSetting] = [.treatAllWarnings(as: .error)]

/// For the targets that every request passes through. Cross-module optimization specializes their
/// generics for the daemons' types, which halves the time of a LOOKUP. Their state is held in
/// values, whose exclusivity the compiler checks statically; the remaining run-time checks are
/// inlined from NIO and cost 5% of an OPEN. `Tools/bench compare` measures both.
let hotPath: [SwiftSetting] = [
  .unsafeFlags(
    ["-cross-module-optimization", "-enforce-exclusivity=unchecked"],
    .when(configuration: .release))
]

/// Lets tests of an optimized build use `@testable import`, so that the released programs are the
/// ones that were tested.
let testable: [SwiftSetting] = [.unsafeFlags(["-enable-testing"], .when(configuration: .release))]

/// Links the Swift runtime statically, so that nodes need no Swift installation. Direct calls into
/// the runtime also save a sixth of a LOOKUP. A program with these settings must depend on
/// CStaticRuntime, which defines the wrapped functions.
let staticRuntime: [LinkerSetting] = {
  let libraries = [
    "Foundation", "FoundationInternationalization", "FoundationEssentials", "_FoundationICU",
    "_FoundationCShims", "_FoundationCollections", "CoreFoundation", "swift_Concurrency",
    "swiftSynchronization", "swift_StringProcessing", "swift_RegexParser", "swiftDispatch",
  ]
  let wrapped = ["hypot", "hypotf", "_ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE"]
  var options = ["--no-export-dynamic", "--build-id", "-znow"]
  options += libraries.map { "-l\($0)" }
  options += wrapped.map { "--wrap=\($0)" }
  let flags = ["-static-stdlib", "-use-ld=lld"] + options.flatMap { ["-Xlinker", $0] }
  return [.unsafeFlags(flags, .when(configuration: .release))]
}()

/// A group of targets. Its libraries and their tests are in folders of the same name.
enum Layer: String {
  case base = "Base"
  case wire = "Wire"
  case nfs = "NFS"
  case cluster = "Cluster"
  case daemon = "Daemon"
  case tools = "Tools"
  case developerTools = "Developer"
  /// Libraries that only tests use.
  case testSupport = "Support"
  /// Libraries that only the tools' tests use.
  case toolTestSupport = "Tools/Support"
  /// Tests of the programs and of the repository as a whole.
  case system = "System"

  var libraries: String {
    switch self {
    case .tools: "Tools/Operator"
    case .developerTools: "Tools/Developer"
    case .testSupport, .toolTestSupport: tests
    default: "Sources/" + rawValue
    }
  }

  var tests: String { "Tests/" + rawValue }
}

func library(
  _ layer: Layer, _ name: String, _ dependencies: [Target.Dependency],
  exclude: [String] = [], settings: [SwiftSetting] = testable
) -> Target {
  .target(
    name: name, dependencies: dependencies, path: "\(layer.libraries)/\(name)",
    exclude: exclude, swiftSettings: strict + settings)
}

func program(
  _ name: String, _ dependencies: [Target.Dependency], path: String, exclude: [String] = [],
  linked: [LinkerSetting] = []
) -> Target {
  .executableTarget(
    name: name, dependencies: dependencies, path: path, exclude: exclude, swiftSettings: strict,
    linkerSettings: linked)
}

/// Optimizing the tests would take longer than running them, and no target imports them, so they
/// need no separate pass to emit a module.
let unoptimized: [SwiftSetting] = [.unsafeFlags(["-Onone", "-no-emit-module-separately-wmo"])]

func tests(
  _ layer: Layer, _ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []
) -> Target {
  .testTarget(
    name: name, dependencies: dependencies, path: "\(layer.tests)/\(name)",
    exclude: exclude, swiftSettings: strict + unoptimized)
}

/// A library that test targets share. Like them, it may use `@testable import`.
func support(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
  library(.testSupport, name, dependencies, settings: testable + unoptimized)
}

let nioCore = Target.Dependency.product(name: "NIOCore", package: "swift-nio")
let nioEmbedded = Target.Dependency.product(name: "NIOEmbedded", package: "swift-nio")
let nioHTTP1 = Target.Dependency.product(name: "NIOHTTP1", package: "swift-nio")
let nioHTTPTypes = Target.Dependency.product(name: "NIOHTTPTypes", package: "swift-nio-extras")
let nioPosix = Target.Dependency.product(name: "NIOPosix", package: "swift-nio")
let nioSSL = Target.Dependency.product(name: "NIOSSL", package: "swift-nio-ssl")
let nioTLS = Target.Dependency.product(name: "NIOTLS", package: "swift-nio")
let x509 = Target.Dependency.product(name: "X509", package: "swift-certificates")
let asn1 = Target.Dependency.product(name: "SwiftASN1", package: "swift-asn1")
let crypto = Target.Dependency.product(name: "Crypto", package: "swift-crypto")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let arguments = Target.Dependency.product(
  name: "ArgumentParser", package: "swift-argument-parser")
let lifecycle = Target.Dependency.product(
  name: "ServiceLifecycle", package: "swift-service-lifecycle")
let hummingbird = Target.Dependency.product(name: "Hummingbird", package: "hummingbird")
let hummingbirdCore = Target.Dependency.product(name: "HummingbirdCore", package: "hummingbird")
let grdb = Target.Dependency.product(name: "GRDB", package: "GRDB.swift")
let sqlite = Target.Dependency.product(name: "GRDBSQLite", package: "GRDB.swift")
let yams = Target.Dependency.product(name: "Yams", package: "Yams")
let histogram = Target.Dependency.product(name: "Histogram", package: "hdrhistogram-swift")
let subprocess = Target.Dependency.product(name: "Subprocess", package: "swift-subprocess")
let deque = Target.Dependency.product(name: "DequeModule", package: "swift-collections")

let package = Package(
  name: "p2pnfs",
  products: [
    .executable(name: "p2pnfsd", targets: ["p2pnfsd"]),
    .executable(name: "p2pnfs", targets: ["p2pnfs"]),
    .executable(name: "p2pnfs-demo", targets: ["p2pnfs-demo"]),
    .executable(name: "p2pnfs-bench", targets: ["p2pnfs-bench"]),
    .executable(name: "p2pnfs-tune", targets: ["p2pnfs-tune"]),
    .executable(name: "p2pnfs-exercise", targets: ["p2pnfs-exercise"]),
    .executable(name: "p2pnfs-fuzz", targets: ["p2pnfs-fuzz"]),
  ],
  dependencies: [
    .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
    .package(url: "https://github.com/apple/swift-nio-extras", exact: "1.35.2"),
    .package(url: "https://github.com/apple/swift-nio-ssl", exact: "2.37.6"),
    .package(url: "https://github.com/apple/swift-certificates", exact: "1.21.1"),
    .package(url: "https://github.com/apple/swift-asn1", exact: "1.7.4"),
    .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
    .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
    .package(url: "https://github.com/apple/swift-crypto", exact: "4.5.2"),
    .package(url: "https://github.com/apple/swift-collections", exact: "1.6.0"),
    .package(
      url: "https://github.com/swift-server/swift-service-lifecycle", exact: "2.13.0"),
    .package(
      url: "https://github.com/hummingbird-project/hummingbird", exact: "2.28.1", traits: []),
    .package(url: "https://github.com/groue/GRDB.swift", exact: "7.10.0"),
    .package(url: "https://github.com/swiftlang/swift-subprocess", exact: "1.0.2"),
    .package(url: "https://github.com/jpsim/Yams", exact: "6.2.2"),
    .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", exact: "0.2.0"),
  ],
  targets: [
    .systemLibrary(
      name: "CLZ4", path: "Sources/Base/CLZ4", pkgConfig: "liblz4",
      providers: [.apt(["liblz4-dev"])]),
    .systemLibrary(
      name: "CXXHash", path: "Sources/Base/CXXHash", pkgConfig: "libxxhash",
      providers: [.apt(["libxxhash-dev"])]),
    .systemLibrary(
      name: "CKerberos", path: "Sources/Base/CKerberos",
      providers: [.apt(["libkrb5-dev", "libnfsidmap-dev"])]),
    .target(name: "CLinux", path: "Sources/Base/CLinux"),
    .target(
      name: "CStaticRuntime", path: "Sources/Base/CStaticRuntime",
      linkerSettings: [.linkedLibrary("m"), .linkedLibrary("stdc++")]),
    library(.base, "Support", ["CLinux", "CXXHash", nioCore], settings: hotPath),
    library(.base, "Telemetry", ["Support", logging]),
    library(.base, "Kerberos", ["CKerberos", "Support", "Telemetry", nioCore]),

    library(.wire, "XDR", [nioCore], settings: hotPath),
    library(.wire, "ONCRPC", ["XDR", nioCore], settings: hotPath + testable),
    library(.wire, "NFSv4", ["ONCRPC", "Support", "XDR", nioCore], settings: hotPath),
    library(.wire, "ClusterWire", ["NFSv4", "Support", "XDR", nioCore], settings: hotPath),

    library(
      .nfs, "RPC",
      [
        "CLinux", "Kerberos", "ONCRPC", "Support", "Telemetry", "XDR", deque, logging, nioCore,
        nioPosix, nioSSL, nioTLS,
      ]),
    library(.nfs, "NFSClient", ["NFSv4", "ONCRPC", "RPC", "XDR", deque, nioCore]),
    library(
      .nfs, "VFS", ["NFSv4", "ONCRPC", "Support", "Telemetry", logging, nioCore],
      settings: hotPath + testable),
    library(
      .nfs, "PosixVFS",
      [
        "CLinux", "Kerberos", "NFSv4", "ONCRPC", "Support", "Telemetry", "VFS", "XDR", crypto,
        deque, grdb, logging, nioCore, nioPosix,
      ]),
    library(
      .nfs, "NFSSessions",
      ["ClusterWire", "NFSv4", "ONCRPC", "Support", "Telemetry", "VFS", "XDR", deque, nioCore],
      settings: hotPath + testable),
    library(
      .nfs, "NFSState",
      [
        "ClusterWire", "NFSSessions", "NFSv4", "ONCRPC", "Placement", "Support", "VFS", "XDR",
        deque, nioCore,
      ],
      settings: hotPath + testable),
    library(
      .nfs, "NFSServer",
      [
        "ClusterWire", "NFSSessions", "NFSState", "NFSv4", "ONCRPC", "Placement", "Support", "VFS",
        "XDR", nioCore,
      ],
      settings: hotPath + testable),

    library(
      .cluster, "NodeIdentity",
      ["RPC", "Support", "Telemetry", asn1, crypto, logging, nioCore, nioSSL, x509]),
    library(.cluster, "GossipCipher", ["Support", crypto]),
    library(.cluster, "Membership", ["GossipCipher", "Support", deque]),
    .target(name: "CByteGrouping", path: "Sources/Cluster/CByteGrouping"),
    library(
      .cluster, "BlockCache", ["CByteGrouping", "CLZ4", "ONCRPC", "Support", deque, nioCore]),
    library(
      .cluster, "BlockStore",
      ["BlockCache", "CLinux", "ONCRPC", "Support", logging, nioCore]),
    library(.cluster, "Availability", ["CXXHash", "Support"]),
    library(.cluster, "Placement", ["Support"]),
    library(
      .cluster, "Swarm", ["Availability", "Membership", "Placement", "Support", deque]),
    library(
      .cluster, "ClusterRPC",
      [
        "ClusterWire", "GossipCipher", "NFSv4", "NodeIdentity", "ONCRPC", "RPC", "Support",
        "Telemetry", "XDR", crypto, logging, nioCore, nioPosix,
      ]),
    library(
      .cluster, "ClusterNode",
      [
        "Availability", "BlockCache", "ClusterRPC", "ClusterWire", "GossipCipher",
        "Membership",
        "NFSv4", "RPC", "Support", "Swarm", "Telemetry", crypto, logging, nioCore, nioPosix,
      ]),

    .target(name: "CResources", path: "Sources/Daemon/CResources"),
    library(.daemon, "Settings", ["CResources", "Placement", "Support", yams]),
    library(.daemon, "HTTPClient", [nioCore, nioHTTP1, nioPosix, nioSSL]),
    library(.daemon, "Etcd", ["HTTPClient", nioCore, nioPosix, nioSSL]),
    library(
      .daemon, "AdminAPI",
      ["HTTPClient", "Placement", "Support", "Telemetry", nioCore, nioHTTP1, nioPosix, nioSSL]),
    library(
      .daemon, "AdminServer",
      [
        "AdminAPI", "CResources", "Placement", "Settings", "Swarm", "Telemetry", hummingbird,
        hummingbirdCore, lifecycle, logging, nioCore, nioHTTPTypes, nioPosix, nioSSL, nioTLS,
      ], exclude: ["Dashboard/dashboard.html", "Dashboard/openapi.json"]),
    library(
      .daemon, "MetadataServer",
      [
        "AdminAPI", "AdminServer", "Availability", "BlockCache", "BlockStore", "CLinux",
        "ClusterNode", "ClusterRPC", "ClusterWire", "Etcd", "GossipCipher", "Kerberos",
        "Membership", "NFSServer", "NFSSessions",
        "NFSState", "NFSv4", "NodeIdentity", "ONCRPC", "Placement", "PosixVFS", "RPC", "Settings",
        "Support", "Swarm", "Telemetry", "VFS", "XDR", crypto, deque, grdb, lifecycle, logging,
        nioCore, nioPosix,
      ]),
    library(
      .daemon, "PeerServer",
      [
        "AdminAPI", "AdminServer", "Availability", "BlockCache", "BlockStore", "CLinux",
        "ClusterNode", "ClusterRPC", "ClusterWire", "GossipCipher", "Membership", "NFSClient",
        "NFSSessions", "NFSState", "NFSv4", "NodeIdentity", "ONCRPC", "Placement",
        "RPC", "Settings", "Support", "Swarm", "Telemetry", "VFS", "XDR", crypto, lifecycle,
        logging, nioCore, nioPosix,
      ]),
    program(
      "p2pnfsd",
      [
        "AdminServer", "CLinux", "CStaticRuntime", "MetadataServer", "NodeIdentity", "ONCRPC",
        "PeerServer", "Settings", "Support", "Telemetry", arguments, lifecycle, logging,
      ], path: "Sources/Daemon/p2pnfsd", linked: staticRuntime),

    library(.tools, "Terminal", ["Support"]),
    library(.tools, "Reports", ["AdminAPI", "Telemetry", "Terminal"]),
    library(
      .tools, "LoadGenerator",
      [
        "CLinux", "NFSClient", "NFSv4", "ONCRPC", "RPC", "Support", "Terminal", "XDR", histogram,
        logging, nioCore,
      ]),
    library(
      .tools, "Commands",
      ["AdminAPI", "LoadGenerator", "NFSClient", "Settings", "Terminal", arguments]),
    library(
      .tools, "Doctor",
      [
        "CLinux", "ClusterRPC", "ClusterWire", "Etcd", "Kerberos", "NodeIdentity", "RPC",
        "Settings", "Support", "Telemetry", logging, nioCore, nioPosix, subprocess,
      ]),
    library(
      .tools, "Setup",
      [
        "AdminAPI", "ClusterRPC", "ClusterWire", "NodeIdentity", "Settings", "Support", nioCore,
        nioPosix, subprocess,
      ]),
    library(
      .tools, "Simulation",
      [
        "Availability", "BlockCache", "ClusterWire", "GossipCipher", "LoadGenerator", "Membership",
        "NFSClient", "NFSServer", "NFSSessions", "NFSState", "NFSv4", "ONCRPC", "Placement",
        "Settings", "Support", "Swarm", "Terminal", "VFS", nioCore,
      ]),
    library(
      .tools, "Benchmarks",
      [
        "BlockCache", "CLinux", "LoadGenerator", "NFSClient", "ONCRPC", "Simulation", "Support",
        "Terminal", histogram, logging, nioCore, nioPosix,
      ]),
    library(
      .developerTools, "Lab",
      ["AdminAPI", "HTTPClient", "RPC", "Support", nioCore, nioPosix, subprocess, yams]),
    library(
      .developerTools, "ImportBenchmark",
      ["ClusterWire", "Lab", "NFSv4", "ONCRPC", "Terminal", "XDR", nioCore]),
    program(
      "p2pnfs",
      [
        "AdminAPI", "CStaticRuntime", "Commands", "Doctor", "NodeIdentity", "Reports", "Settings",
        "Setup", "Support", "Telemetry", arguments,
      ],
      path: "Tools/Operator/p2pnfs", linked: staticRuntime),
    program(
      "p2pnfs-tune",
      [
        "AdminAPI", "Benchmarks", "CStaticRuntime", "Commands", "LoadGenerator", "Membership",
        "Placement", "Reports", "Settings", "Simulation", "Support", "Swarm", "Terminal", arguments,
      ], path: "Tools/Operator/p2pnfs-tune", linked: staticRuntime),
    program(
      "p2pnfs-bench",
      [
        "AdminAPI", "Benchmarks", "BlockStore", "ClusterRPC", "ClusterWire", "Commands",
        "ImportBenchmark", "Lab", "LoadGenerator", "NFSClient", "NFSv4", "NodeIdentity", "ONCRPC",
        "RPC", "Support", "Terminal", arguments, logging, nioCore, nioPosix,
      ], path: "Tools/Developer/p2pnfs-bench"),
    program(
      "p2pnfs-demo",
      [
        "AdminAPI", "Commands", "Lab", "LoadGenerator", "Terminal", arguments, logging, nioCore,
        nioPosix,
      ], path: "Tools/Developer/p2pnfs-demo"),
    program("p2pnfs-exercise", ["CLinux", arguments], path: "Tools/Developer/p2pnfs-exercise"),
    program(
      "p2pnfs-fuzz",
      [
        "Availability", "BlockCache", "ClusterRPC", "ClusterWire", "GossipCipher", "Membership",
        "MetadataServer", "NFSClient", "NFSState", "NFSv4", "NodeIdentity", "ONCRPC", "PeerServer",
        "RPC", "RawNFS", "Settings", "Support", "XDR", logging, nioCore, nioPosix,
      ], path: "Tools/Developer/p2pnfs-fuzz", exclude: ["Corpus"]),

    library(
      .testSupport, "RawNFS",
      ["ClusterWire", "NFSClient", "NFSv4", "ONCRPC", "RPC", "XDR", nioCore, nioPosix, nioSSL]),
    library(
      .toolTestSupport, "ScriptedPNFS",
      [
        "LoadGenerator", "NFSServer", "NFSSessions", "NFSv4", "ONCRPC", "RPC", "Support", "VFS",
        "XDR", logging, nioCore, nioPosix,
      ]),
    library(.toolTestSupport, "LabTraits", ["Lab"]),
    library(.testSupport, "TestPKI", ["NodeIdentity", "Support"]),
    support(
      "InProcessCluster",
      [
        "AdminAPI", "MetadataServer", "PeerServer", "Settings", "TestSupport", lifecycle, logging,
        nioCore, nioPosix,
      ]),
    support("TestBlocks", ["BlockCache", "BlockStore", "Support", nioCore]),
    support("TestHistory", ["CLinux", "Support"]),
    support(
      "TestMember",
      [
        "ClusterRPC", "ClusterWire", "NodeIdentity", "ONCRPC", "RPC", "Support", "TestPKI",
        "TestSupport", logging, nioCore, nioPosix,
      ]),
    support("TestReports", ["AdminAPI", "Telemetry"]),
    support("TestSessions", ["NFSClient", "NFSSessions", "NFSv4", "ONCRPC", "Support", "VFS"]),
    support("TestSupport", [logging]),
    support(
      "TestTree",
      ["NFSv4", "ONCRPC", "PosixVFS", "Support", "TestSupport", "VFS", logging, nioCore]),
    support("TestWire", ["NFSv4", "XDR", nioCore]),
    tests(.daemon, "AdminAPITests", ["AdminAPI", "Telemetry", "TestReports"]),
    tests(
      .daemon, "AdminServerTests",
      [
        "AdminAPI", "AdminServer", "MetadataServer", "Settings", "Telemetry", lifecycle, logging,
        nioCore, nioEmbedded, nioHTTPTypes, nioPosix,
      ]),
    tests(
      .tools, "BenchmarksTests",
      [
        "Benchmarks", "LoadGenerator", "NFSv4", "ScriptedPNFS", "Simulation", "Support",
        "Terminal", nioCore,
      ]),
    tests(
      .tools, "LoadGeneratorTests",
      ["LoadGenerator", "NFSClient", "NFSv4", "ScriptedPNFS", nioCore]),
    tests(.cluster, "BlockCacheTests", ["BlockCache", "Support", "TestSupport", nioCore]),
    tests(
      .cluster, "BlockStoreTests",
      ["BlockCache", "BlockStore", "Support", "TestBlocks", "TestSupport", logging, nioCore]),
    tests(
      .cluster, "ClusterNodeTests",
      [
        "BlockCache", "ClusterNode", "ClusterWire", "GossipCipher", "Membership", "Support",
        "TestSupport", logging, nioCore, nioPosix,
      ]),
    tests(
      .cluster, "ClusterRPCTests",
      [
        "ClusterRPC", "ClusterWire", "GossipCipher", "NFSv4", "NodeIdentity", "ONCRPC", "RPC",
        "Support", "TestMember", "TestPKI", "TestSupport", nioCore, nioPosix,
      ]),
    tests(.cluster, "AvailabilityTests", ["Availability", "Support"]),
    tests(
      .wire, "ClusterWireTests", ["ClusterWire", "NFSv4", "Support", "TestWire", "XDR", nioCore],
      exclude: ["Samples.txt"]),
    tests(.tools, "DoctorTests", ["ClusterRPC", "Doctor", "TestSupport"]),
    tests(.daemon, "EtcdTests", ["Etcd"]),
    tests(.cluster, "GossipCipherTests", ["GossipCipher", "Support"]),
    tests(.system, "HouseTests", ["Support", "TestSupport", yams]),
    tests(.daemon, "HTTPClientTests", ["HTTPClient", nioCore]),
    tests(.base, "KerberosTests", ["Kerberos", "Telemetry", nioCore]),
    tests(.tools, "LabTests", ["Lab", "LabTraits"]),
    tests(.cluster, "MembershipTests", ["GossipCipher", "Membership", "Support", "TestSupport"]),
    tests(
      .daemon, "MetadataServerTests",
      [
        "AdminAPI", "Availability", "BlockCache", "ClusterNode", "ClusterRPC", "ClusterWire",
        "MetadataServer", "NFSServer", "NFSSessions", "NFSState", "NFSv4", "NodeIdentity", "ONCRPC",
        "Placement", "PosixVFS", "RPC", "Settings", "Support", "Swarm", "Telemetry", "TestMember",
        "TestPKI", "TestReports", "TestSupport", "TestTree", "VFS", "XDR", crypto, grdb, logging,
        nioCore, nioPosix,
      ]),
    tests(.nfs, "NFSClientTests", ["NFSClient", "NFSv4", nioCore]),
    tests(
      .nfs, "NFSServerTests",
      [
        "ClusterWire", "NFSClient", "NFSServer", "NFSSessions", "NFSState", "NFSv4", "ONCRPC",
        "Placement", "RawNFS", "Support", "Telemetry", "TestSessions", "TestSupport", "VFS", "XDR",
        nioCore,
      ],
      exclude: ["Errors/README.md"]),
    tests(.nfs, "NFSSessionsTests", ["NFSSessions", "NFSv4", "ONCRPC", "TestSessions"]),
    tests(
      .nfs, "NFSStateTests",
      [
        "ClusterWire", "NFSSessions", "NFSState", "NFSv4", "Support", "TestSessions", "TestSupport",
        nioCore, nioPosix,
      ]),
    tests(.wire, "NFSv4Tests", ["NFSv4", "ONCRPC", "Support", "TestWire", "XDR", nioCore]),
    tests(
      .cluster, "NodeIdentityTests",
      ["NodeIdentity", "RPC", "Support", "TestPKI", "TestSupport", nioSSL]),
    tests(.wire, "ONCRPCTests", ["ONCRPC", "XDR", nioCore]),
    tests(
      .daemon, "PeerServerTests",
      [
        "AdminAPI", "Availability", "BlockCache", "BlockStore", "ClusterNode", "ClusterRPC",
        "ClusterWire", "InProcessCluster", "NFSClient", "NFSServer", "NFSSessions", "NFSState",
        "NFSv4", "NodeIdentity", "ONCRPC", "PeerServer", "Placement", "RPC", "RawNFS", "Settings",
        "Support", "Swarm", "TestBlocks", "TestHistory", "TestMember", "TestPKI", "TestSupport",
        "VFS", "XDR", crypto, lifecycle, logging, nioCore, nioPosix,
      ]),
    tests(.cluster, "PlacementTests", ["Placement", "Support"]),
    tests(
      .nfs, "PosixVFSTests",
      [
        "Kerberos", "NFSv4", "PosixVFS", "Support", "Telemetry", "TestSupport", "TestTree", "VFS",
        logging, nioCore, nioPosix,
      ]),
    tests(
      .system, "ProcessTests",
      [
        "AdminAPI", "BlockCache", "ClusterNode", "ClusterRPC", "ClusterWire", "Etcd",
        "GossipCipher", "Lab", "LabTraits",
        "MetadataServer", "NFSClient", "NFSServer", "NFSSessions", "NFSState", "NFSv4",
        "NodeIdentity", "ONCRPC",
        "Placement", "PosixVFS", "RPC", "RawNFS", "Simulation", "Support", "Telemetry", "TestPKI",
        "XDR", logging, nioCore, nioPosix, nioSSL,
      ], exclude: ["Samples"]),
    tests(
      .nfs, "RPCTests",
      [
        "CLinux", "NodeIdentity", "ONCRPC", "RPC", "Support", "TestPKI", "TestSupport", logging,
        nioCore, nioEmbedded, nioPosix,
      ]),
    tests(
      .tools, "ReportsTests", ["AdminAPI", "MetadataServer", "Reports", "Telemetry", "TestReports"]),
    tests(.daemon, "SettingsTests", ["Placement", "Settings", "Support", "TestSupport"]),
    tests(.tools, "SetupTests", ["ClusterRPC", "Settings", "Setup", "Support"]),
    tests(
      .tools, "SimulationTests",
      ["LoadGenerator", "Placement", "Settings", "Simulation", "Support"],
      exclude: ["Scenarios"]),
    tests(
      .system, "SmokeTests", ["Lab", "LabTraits", "LoadGenerator", logging, nioCore, nioPosix]),
    tests(
      .system, "StockClientTests",
      [
        "AdminAPI", "Lab", "LabTraits", "NFSClient", "NFSv4", "ONCRPC", "RawNFS", "TestHistory",
        "XDR", nioCore,
      ]),
    tests(.base, "SupportTests", ["Support", nioCore, nioEmbedded]),
    tests(
      .cluster, "SwarmTests", ["Availability", "Placement", "Support", "Swarm", "TestSupport"]),
    tests(.base, "TelemetryTests", ["Telemetry", logging]),
    tests(.tools, "TerminalTests", ["Terminal"]),
    tests(
      .nfs, "VFSTests", ["NFSv4", "ONCRPC", "Support", "Telemetry", "TestSupport", "VFS", nioCore]),
    tests(.wire, "XDRTests", ["XDR", nioCore]),
  ],
  swiftLanguageModes: [.v6]
)

// Tools/lib/build.sh describes the kinds of build. All of them use the release configuration.
switch Context.environment["P2PNFS_BUILD"] {
case "debug":
  for target in package.targets where target.swiftSettings != nil {
    target.swiftSettings = strict + testable
    if target.type == .executable { target.linkerSettings = [] }
  }
case "checked":
  for target in package.targets {
    target.swiftSettings?.append(.unsafeFlags(["-assert-config", "Debug"]))
  }
default: break
}

// Tools/fuzz instruments this package's own code, and keeps its assertions. Coverage of the
// dependencies would only distract the fuzzer.
if Context.environment["P2PNFS_BUILD"] == "fuzz" {
  let sanitize = "-sanitize=fuzzer,address"
  for target in package.targets where target.name == "CByteGrouping" {
    target.cSettings = [.unsafeFlags(["-fsanitize=fuzzer-no-link,address"])]
  }
  for target in package.targets where target.swiftSettings != nil {
    target.swiftSettings = unoptimized + [.unsafeFlags([sanitize]), .define("FUZZING")]
    // The gold linker of binutils 2.40 cannot link the instrumented program.
    target.linkerSettings = [.unsafeFlags([sanitize, "-use-ld=lld"])]
  }
}

// SwiftPM builds every target before it runs a test, and links all tests into one program.
// `Tools/test --target` sets P2PNFS_TARGETS to a comma-separated list of target names, which
// reduces the package to those targets and their dependencies.
if let selection = Context.environment["P2PNFS_TARGETS"] {
  var selected = Set<String>()
  var pending = selection.split(separator: ",").map(String.init)
  while let name = pending.popLast() {
    guard let target = package.targets.first(where: { $0.name == name }),
      selected.insert(name).inserted
    else { continue }
    for case .byNameItem(let dependency, _) in target.dependencies { pending.append(dependency) }
  }
  package.targets.removeAll { !selected.contains($0.name) }
  package.products.removeAll { !selected.contains($0.name) }
}
