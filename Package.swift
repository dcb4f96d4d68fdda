// swift-tools-version: 6.2
// p2pnfs: peer-to-peer NFS. docs/internals/source-map.md has the targets. Each is named after
// its folder, and lists only the dependencies that its others do not bring along.
// Tests/System/HouseTests/DependencyTests.swift lists the imports that are allowed.
import PackageDescription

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
    .systemLibrary(name: "CKerberos", path: "Sources/Base/CKerberos"),
    .systemLibrary(name: "CLZ4", path: "Sources/Base/CLZ4", pkgConfig: "liblz4"),
    .target(name: "CLinux", path: "Sources/Base/CLinux"),
    .target(
      name: "CStaticRuntime", path: "Sources/Base/CStaticRuntime",
      linkerSettings: [.linkedLibrary("m"), .linkedLibrary("stdc++")]),
    .systemLibrary(name: "CXXHash", path: "Sources/Base/CXXHash", pkgConfig: "libxxhash"),
    .library("Sources/Base/Support", ["CLinux", "CXXHash", .nioCore], .hotPath),
    .library("Sources/Base/Telemetry", ["Support", .logging]),
    .library("Sources/Base/Kerberos", ["CKerberos", "Telemetry"]),

    .library("Sources/Wire/XDR", [.nioCore], .hotPath),
    .library("Sources/Wire/ONCRPC", ["XDR"], .hotPath + .testable),
    .library("Sources/Wire/NFSv4", ["ONCRPC", "Support"], .hotPath),
    .library("Sources/Wire/ClusterWire", ["NFSv4"], .hotPath),

    .library("Sources/NFS/VFS", ["NFSv4", "Telemetry"], .hotPath + .testable),
    .library("Sources/NFS/Coherence", ["ClusterWire"], .hotPath + .testable),
    .library("Sources/NFS/NFSSessions", ["ClusterWire", "VFS", .deque], .hotPath + .testable),
    .library("Sources/NFS/NFSState", ["NFSSessions", "Placement"], .hotPath + .testable),
    .library(
      "Sources/NFS/RPC", ["Kerberos", "ONCRPC", .deque, .nioPosix, .nioSSL, .nioTLS],
      .eachCall + .testable),
    .library("Sources/NFS/NFSClient", ["NFSv4", "RPC"]),
    .library("Sources/NFS/NFSServer", ["Coherence", "NFSState"], .hotPath + .testable),

    .library("Sources/Storage/Linux", ["NFSv4", "Telemetry"]),
    .library("Sources/Storage/Accounts", ["Kerberos", "Linux", "VFS", .deque, .nioPosix]),
    .library("Sources/Storage/Exports", ["Linux", "VFS", .crypto]),
    .library("Sources/Storage/LocalDisk", ["Accounts", "Exports", .grdb]),
    .library("Sources/Storage/FilerClients", ["Accounts", "Exports", "NFSClient", .x509]),
    .library("Sources/Storage/Filer", ["FilerClients"]),

    .target(name: "CByteGrouping", path: "Sources/Cluster/CByteGrouping"),
    .library("Sources/Cluster/Availability", ["Support"]),
    .library("Sources/Cluster/Placement", ["Support"]),
    .library("Sources/Cluster/GossipCipher", ["Support", .crypto]),
    .library("Sources/Cluster/Membership", ["GossipCipher", .deque]),
    .library("Sources/Cluster/BlockCache", ["CByteGrouping", "CLZ4", "ONCRPC", "Support", .deque]),
    .library("Sources/Cluster/Swarm", ["Availability", "ClusterWire", "Membership", "Placement"]),
    .library("Sources/Cluster/BlockStore", ["BlockCache", .logging]),
    .library("Sources/Cluster/NodeIdentity", ["RPC", .asn1, .crypto, .x509]),
    .library("Sources/Cluster/ClusterRPC", ["ClusterWire", "GossipCipher", "NodeIdentity"]),
    .library("Sources/Cluster/ClusterNode", ["BlockCache", "ClusterRPC", "Swarm"]),

    .target(name: "CMemoryLock", path: "Sources/Daemon/CMemoryLock"),
    .target(name: "CSocketCloser", path: "Sources/Daemon/CSocketCloser"),
    .target(name: "CResources", path: "Sources/Daemon/CResources"),
    .library("Sources/Daemon/HTTPClient", [.nioCore, .nioHTTP1, .nioPosix, .nioSSL]),
    .library("Sources/Daemon/Settings", ["CResources", "Placement", .yams]),
    .library("Sources/Daemon/AdminAPI", ["HTTPClient", "Placement", "Telemetry"]),
    .library("Sources/Daemon/Supervision", ["CMemoryLock", "NFSv4", "RPC", "Settings"]),
    .library(
      "Sources/Daemon/AdminServer",
      [
        "AdminAPI", "Settings", "Swarm", .hummingbird, .hummingbirdCore, .lifecycle, .nioHTTPTypes,
        .nioTLS,
      ], exclude: ["Dashboard/dashboard.html", "Dashboard/openapi.json"]),
    .shippedProgram(
      "Sources/Daemon/p2pnfsd", ["CSocketCloser", "MetadataServer", "PeerServer", .arguments]),

    .library("Sources/MDS/Etcd", ["HTTPClient"]),
    .library(
      "Sources/MDS/Origin", ["AdminAPI", "BlockStore", "ClusterNode", "Exports", "NFSServer"]),
    .library(
      "Sources/MDS/StateStorage", ["AdminServer", "Etcd", "Exports", "NFSServer", .grdb, .sqlite]),
    .library("Sources/MDS/ClusterControl", ["Accounts", "AdminServer", "Origin"]),
    .library(
      "Sources/MDS/MetadataServer", ["ClusterControl", "Filer", "LocalDisk", "StateStorage"],
      .eachCall + .testable),

    .library("Sources/Peer/PeerDirectories", ["Coherence", "VFS"], .hotPath + .testable),
    .library(
      "Sources/Peer/PeerCache", ["AdminServer", "BlockStore", "ClusterNode", "PeerDirectories"],
      .eachCall + .testable),
    .library(
      "Sources/Peer/PeerNFS", ["NFSClient", "NFSSessions", "PeerCache", "Supervision"],
      .eachCall + .testable),
    .library("Sources/Peer/PeerServer", ["PeerNFS"]),

    .systemLibrary(name: "CMount", path: "Tools/Operator/CMount"),
    .library("Tools/Operator/Terminal", ["Support"]),
    .library("Tools/Operator/Reports", ["AdminAPI", "Terminal"]),
    .library("Tools/Operator/LoadGenerator", ["NFSClient", "Terminal", .histogram]),
    .library("Tools/Operator/Commands", ["AdminAPI", "LoadGenerator", "Settings", .arguments]),
    .library(
      "Tools/Operator/Doctor", ["ClusterRPC", "Etcd", "FilerClients", "Settings", .subprocess]),
    .library(
      "Tools/Operator/Setup",
      ["AdminAPI", "CMount", "ClusterRPC", "FilerClients", "Settings", "Terminal", .subprocess]),
    .library(
      "Tools/Operator/Simulation",
      ["BlockCache", "Coherence", "LoadGenerator", "Settings", "Swarm", .heap]),
    .library(
      "Tools/Operator/Assessment",
      [
        "BlockCache", "ClusterWire", "Linux", "PeerDirectories", "Settings", "Swarm", "Terminal",
        .subprocess,
      ]),
    .library("Tools/Operator/Benchmarks", ["Simulation"]),
    .shippedProgram("Tools/Operator/p2pnfs", ["Commands", "Doctor", "Reports", "Setup"]),
    .shippedProgram(
      "Tools/Operator/p2pnfs-tune", ["Assessment", "Benchmarks", "Commands", "Reports"]),

    .library("Tests/Lab", ["AdminAPI", "RPC", .subprocess, .yams]),
    .program("Tools/Developer/p2pnfs-exercise", ["CLinux", .arguments]),
    .program("Tools/Developer/p2pnfs-demo", ["Commands", "Lab"]),
    .program(
      "Tools/Developer/p2pnfs-bench",
      [
        "Assessment", "Benchmarks", "BlockStore", "ClusterRPC", "Commands", "Lab", "RawNFS",
        "Reports",
      ]),
    .program(
      "Tools/Developer/p2pnfs-fuzz", ["MetadataServer", "PeerServer", "RawNFS"], exclude: ["Corpus"]
    ),

    .library(
      "Tests/Tools/Support/CoherenceSimulation",
      ["NFSServer", "PeerDirectories", "Simulation", "TestMemoryTree"]),
    .library("Tests/Support/TestMemoryTree", ["TestSupport", "VFS"]),
    .library("Tests/Support/TestSupport", [.logging], .testable + .unoptimized),
    .library("Tests/Support/TestHistory", ["Support"], .testable + .unoptimized),
    .library("Tests/Support/TestWire", ["NFSv4"], .testable + .unoptimized),
    .library("Tests/Support/TestBlocks", ["BlockStore"], .testable + .unoptimized),
    .library("Tests/Support/TestReports", ["AdminAPI"], .testable + .unoptimized),
    .library("Tests/Support/RawNFS", ["ClusterWire", "NFSClient"]),
    .library("Tests/Support/TestTree", ["LocalDisk", "TestSupport"], .testable + .unoptimized),
    .library(
      "Tests/Support/ScriptedFilers", ["FilerClients", "TestMemoryTree"], .testable + .unoptimized),
    .library(
      "Tests/Support/TestBackends", ["Filer", "ScriptedFilers", "TestTree"],
      .testable + .unoptimized),
    .library("Tests/Support/TestPKI", ["NodeIdentity"]),
    .library("Tests/Support/TestSessions", ["NFSClient", "NFSSessions"], .testable + .unoptimized),
    .library(
      "Tests/Support/TestMember", ["ClusterRPC", "TestPKI", "TestSupport"], .testable + .unoptimized
    ),
    .library(
      "Tests/Support/InProcessCluster", ["MetadataServer", "PeerServer", "TestSupport"],
      .testable + .unoptimized),
    .library(
      "Tests/Support/ScriptedNFS",
      ["AdminAPI", "ClusterNode", "ScriptedFilers", "TestPKI"], .testable + .unoptimized),
    .library("Tests/Tools/Support/LabTraits", ["Lab"]),
    .library("Tests/Tools/Support/ScriptedPNFS", ["LoadGenerator", "ScriptedNFS"]),

    .tests("Tests/Base/KerberosTests", ["Kerberos"]),
    .tests("Tests/Base/SupportTests", ["Support", .nioEmbedded]),
    .tests("Tests/Base/TelemetryTests", ["Telemetry"]),
    .tests("Tests/Wire/ClusterWireTests", ["ClusterWire", "TestWire"], exclude: ["Samples.txt"]),
    .tests("Tests/Wire/NFSv4Tests", ["NFSv4", "TestWire"]),
    .tests("Tests/Wire/ONCRPCTests", ["ONCRPC"]),
    .tests("Tests/Wire/XDRTests", ["XDR"]),
    .tests("Tests/NFS/CoherenceTests", ["Coherence", "TestSupport"]),
    .tests("Tests/NFS/NFSClientTests", ["NFSClient"]),
    .tests(
      "Tests/NFS/NFSServerTests",
      ["NFSServer", "TestMemoryTree", "TestSessions", "TestSupport"],
      exclude: ["Errors/README.md"]),
    .tests("Tests/NFS/NFSSessionsTests", ["NFSSessions", "TestSessions"]),
    .tests("Tests/NFS/NFSStateTests", ["NFSState", "TestSessions", "TestSupport"]),
    .tests("Tests/NFS/RPCTests", ["RPC", "TestPKI", "TestSupport", .nioEmbedded]),
    .tests("Tests/NFS/VFSTests", ["TestSupport", "VFS"]),
    .tests("Tests/Storage/AccountsTests", ["Accounts", "TestSupport"]),
    .tests("Tests/Storage/ExportsTests", ["Exports", "TestBackends"]),
    .tests("Tests/Storage/FilerClientsTests", ["ScriptedFilers", "TestPKI"]),
    .tests("Tests/Storage/FilerTests", ["TestBackends"]),
    .tests("Tests/Storage/LinuxTests", ["Linux"]),
    .tests("Tests/Storage/LocalDiskTests", ["LocalDisk", "TestTree"]),
    .tests("Tests/Cluster/AvailabilityTests", ["Availability"]),
    .tests("Tests/Cluster/BlockCacheTests", ["BlockCache", "TestSupport"]),
    .tests("Tests/Cluster/BlockStoreTests", ["BlockStore", "TestBlocks", "TestSupport"]),
    .tests("Tests/Cluster/ClusterNodeTests", ["ClusterNode", "TestSupport"]),
    .tests("Tests/Cluster/ClusterRPCTests", ["ClusterRPC", "TestMember"]),
    .tests("Tests/Cluster/GossipCipherTests", ["GossipCipher"]),
    .tests("Tests/Cluster/MembershipTests", ["Membership", "TestSupport"]),
    .tests("Tests/Cluster/NodeIdentityTests", ["NodeIdentity", "TestPKI", "TestSupport"]),
    .tests("Tests/Cluster/PlacementTests", ["Placement"]),
    .tests("Tests/Cluster/SwarmTests", ["Swarm", "TestSupport"]),
    .tests("Tests/Daemon/AdminAPITests", ["AdminAPI", "TestReports", .nioEmbedded]),
    .tests("Tests/Daemon/AdminServerTests", ["AdminServer", "ClusterControl", .nioEmbedded]),
    .tests("Tests/Daemon/HTTPClientTests", ["HTTPClient"]),
    .tests("Tests/Daemon/SettingsTests", ["Settings", "TestSupport"]),
    .tests("Tests/Daemon/SupervisionTests", ["Supervision", "TestSupport"]),
    .tests("Tests/MDS/ClusterControlTests", ["ClusterControl", "TestReports", "TestSupport"]),
    .tests("Tests/MDS/EtcdTests", ["Etcd"]),
    .tests("Tests/MDS/MetadataServerTests", ["MetadataServer", "TestTree"]),
    .tests("Tests/MDS/OriginTests", ["Origin", "PeerDirectories", "TestMember", "TestTree"]),
    .tests("Tests/MDS/StateStorageTests", ["MetadataServer", "StateStorage", "TestSupport"]),
    .tests("Tests/Peer/PeerCacheTests", ["PeerCache", "PeerNFS"]),
    .tests("Tests/Peer/PeerDirectoriesTests", ["PeerDirectories"]),
    .tests("Tests/Peer/PeerNFSTests", ["PeerNFS", "TestSupport"]),
    .tests(
      "Tests/Peer/PeerServerTests",
      [
        "InProcessCluster", "PeerServer", "RawNFS", "ScriptedFilers", "ScriptedNFS", "TestBlocks",
        "TestHistory", "TestMember",
      ]),
    .tests("Tests/Tools/AssessmentTests", ["Assessment"]),
    .tests("Tests/Tools/BenchmarksTests", ["Benchmarks", "ScriptedPNFS"]),
    .tests("Tests/Tools/DoctorTests", ["Doctor", "TestSupport"]),
    .tests("Tests/Tools/LabTests", ["Lab", "LabTraits"]),
    .tests("Tests/Tools/LoadGeneratorTests", ["LoadGenerator", "ScriptedPNFS"]),
    .tests("Tests/Tools/ReportsTests", ["ClusterControl", "Reports", "TestReports"]),
    .tests("Tests/Tools/SetupTests", ["Setup"], exclude: ["Samples"]),
    .tests(
      "Tests/Tools/SimulationTests", ["CoherenceSimulation", "TestHistory"],
      exclude: ["Scenarios"]),
    .tests("Tests/Tools/TerminalTests", ["Terminal"]),
    .tests("Tests/System/HouseTests", ["Support", "TestSupport", .yams]),
    .tests(
      "Tests/System/ProcessTests",
      [
        "ClusterControl", "LabTraits", "LoadGenerator", "LocalDisk", "RawNFS", "StateStorage",
        "TestPKI",
      ],
      exclude: ["Samples"]),
    .tests("Tests/System/SmokeTests", ["LabTraits", "LoadGenerator"]),
    .tests(
      "Tests/System/StockClientTests", ["LabTraits", "RawNFS", "TestHistory"],
      exclude: ["compare-exports.py", "export-histories.py"]),
  ],
  swiftLanguageModes: [.v6]
)

// SwiftPM compiles a target again only if one of its direct dependencies has changed.
for target in package.targets {
  let direct = target.dependencyNames
  target.dependencies += package.closure(of: direct).subtracting(direct).sorted().map {
    .byName(name: $0)
  }
}

// MARK: Kinds of build

// Tools/lib/build.sh describes the kinds of build. All of them use the release configuration.
switch Context.environment["P2PNFS_BUILD"] {
case "debug":
  for target in package.targets where target.swiftSettings != nil {
    target.swiftSettings = .strict + .testable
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
    target.swiftSettings = .unoptimized + [.unsafeFlags([sanitize]), .define("FUZZING")]
    // The gold linker of binutils 2.40 cannot link the instrumented program.
    target.linkerSettings = [.unsafeFlags([sanitize, "-use-ld=lld"])]
  }
}

// SwiftPM builds every target before it runs a test, and links all tests into one program.
// `Tools/test --target` sets P2PNFS_TARGETS to a comma-separated list of target names, which
// reduces the package to those targets and their dependencies.
if let selection = Context.environment["P2PNFS_TARGETS"] {
  let selected = package.closure(of: selection.split(separator: ",").map(String.init))
  package.targets.removeAll { !selected.contains($0.name) }
  package.products.removeAll { !selected.contains($0.name) }
}

extension Package {
  /// Returns the names of these targets and of all that they depend on.
  func closure(of names: [String]) -> Set<String> {
    var found = Set<String>()
    var pending = names
    while let name = pending.popLast() {
      guard found.insert(name).inserted else { continue }
      pending += targets.first { $0.name == name }?.dependencyNames ?? []
    }
    return found
  }
}

// MARK: Kinds of target

extension Target {
  var dependencyNames: [String] {
    dependencies.compactMap { if case .byNameItem(let name, _) = $0 { name } else { nil } }
  }

  static func library(
    _ path: String, _ dependencies: [Dependency], _ settings: [SwiftSetting] = .testable,
    exclude: [String] = []
  ) -> Target {
    target(
      name: name(path), dependencies: dependencies, path: path, exclude: exclude,
      swiftSettings: .strict + settings)
  }

  static func program(_ path: String, _ dependencies: [Dependency], exclude: [String] = [])
    -> Target
  {
    executableTarget(
      name: name(path), dependencies: dependencies, path: path, exclude: exclude,
      swiftSettings: .strict)
  }

  static func shippedProgram(_ path: String, _ dependencies: [Dependency]) -> Target {
    let target = program(path, dependencies + ["CStaticRuntime"])
    target.linkerSettings = .staticRuntime
    return target
  }

  static func tests(_ path: String, _ dependencies: [Dependency], exclude: [String] = []) -> Target
  {
    testTarget(
      name: name(path), dependencies: dependencies, path: path, exclude: exclude,
      swiftSettings: .strict + .unoptimized)
  }

  private static func name(_ path: String) -> String {
    String(path.split(separator: "/").last ?? "")
  }
}

extension [SwiftSetting] {
  static let strict: Self = [.treatAllWarnings(as: .error)]

  /// For the targets that every request passes through. Run-time checks of exclusive access take a
  /// tenth of a call, so only the debug build has them. Tools/lib/frontend does the same for NIO.
  static let eachCall: Self = [
    .unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))
  ]

  /// For those of them that others build on. Cross-module optimization specializes their generics
  /// for the daemons' types, which halves the time of a LOOKUP. `Tools/bench compare` measures it.
  static let hotPath: Self =
    eachCall + [.unsafeFlags(["-cross-module-optimization"], .when(configuration: .release))]

  /// Lets tests of an optimized build use `@testable import`, so that the released programs differ
  /// from the tested ones only by their assertions. Tools/lib/unoptimized-modules applies to both.
  static let testable: Self = [.unsafeFlags(["-enable-testing"], .when(configuration: .release))]

  /// Optimizing the tests would take longer than running them, and no target imports them, so they
  /// need no separate pass to emit a module.
  static let unoptimized: Self = [.unsafeFlags(["-Onone", "-no-emit-module-separately-wmo"])]
}

extension [LinkerSetting] {
  /// Links the Swift runtime statically, so that nodes need no Swift installation. Direct calls
  /// into the runtime also save a sixth of a LOOKUP. CStaticRuntime defines the wrapped functions.
  static let staticRuntime: Self = {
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
}

extension Target.Dependency {
  static let nioCore = product(name: "NIOCore", package: "swift-nio")
  static let nioEmbedded = product(name: "NIOEmbedded", package: "swift-nio")
  static let nioHTTP1 = product(name: "NIOHTTP1", package: "swift-nio")
  static let nioHTTPTypes = product(name: "NIOHTTPTypes", package: "swift-nio-extras")
  static let nioPosix = product(name: "NIOPosix", package: "swift-nio")
  static let nioSSL = product(name: "NIOSSL", package: "swift-nio-ssl")
  static let nioTLS = product(name: "NIOTLS", package: "swift-nio")
  static let x509 = product(name: "X509", package: "swift-certificates")
  static let asn1 = product(name: "SwiftASN1", package: "swift-asn1")
  static let crypto = product(name: "Crypto", package: "swift-crypto")
  static let logging = product(name: "Logging", package: "swift-log")
  static let arguments = product(name: "ArgumentParser", package: "swift-argument-parser")
  static let lifecycle = product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
  static let hummingbird = product(name: "Hummingbird", package: "hummingbird")
  static let hummingbirdCore = product(name: "HummingbirdCore", package: "hummingbird")
  static let grdb = product(name: "GRDB", package: "GRDB.swift")
  static let sqlite = product(name: "GRDBSQLite", package: "GRDB.swift")
  static let yams = product(name: "Yams", package: "Yams")
  static let histogram = product(name: "Histogram", package: "hdrhistogram-swift")
  static let subprocess = product(name: "Subprocess", package: "swift-subprocess")
  static let deque = product(name: "DequeModule", package: "swift-collections")
  static let heap = product(name: "HeapModule", package: "swift-collections")
}
