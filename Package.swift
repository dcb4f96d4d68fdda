// swift-tools-version: 6.2
// p2pnfs: peer-to-peer NFS. Arrows between targets point down only: C, wire, state machines,
// shells, roles, programs, in this order.
import PackageDescription

let strict: [SwiftSetting] = [.treatAllWarnings(as: .error)]
/// Of what every request runs through: its generics are compiled for the types that roles use them
/// with. Without it a LOOKUP takes twice as long. They are values, whose exclusive access the
/// compiler sees to; what it would check at run time, a twentieth of an OPEN, is inlined from NIO.
let inlined: [SwiftSetting] =
  strict + [
    .unsafeFlags(
      ["-cross-module-optimization", "-enforce-exclusivity=unchecked"],
      .when(configuration: .release))
  ]
/// Tests see what is internal, also in an optimised build. What the packages below us keep to
/// themselves stays so: their code is smaller and sooner built.
let testable: [SwiftSetting] = [
  .unsafeFlags(["-enable-testing"], .when(configuration: .release))
]

func swiftTarget(
  _ name: String, _ dependencies: [Target.Dependency], path: String? = nil,
  resources: [Resource]? = nil, settings: [SwiftSetting] = strict + testable
) -> Target {
  .target(
    name: name, dependencies: dependencies, path: path, resources: resources,
    swiftSettings: settings)
}

/// What is installed on nodes brings Swift's own libraries along: they need not be there, and calls
/// into them cost less, which is a sixth of what a LOOKUP takes. They need each other in circles.
let standalone: [LinkerSetting] = [
  .unsafeFlags(
    ["-static-stdlib", "-Xlinker", "--start-group"]
      + [
        "Foundation", "FoundationInternationalization", "FoundationEssentials", "_FoundationICU",
        "_FoundationCShims", "_FoundationCollections", "CoreFoundation", "swift_Concurrency",
        "swiftSynchronization", "swift_StringProcessing", "swift_RegexParser", "swiftDispatch",
        "swiftCore", "dispatch", "BlocksRuntime",
      ].flatMap { ["-Xlinker", "-l" + $0] } + ["-Xlinker", "--end-group"],
    .when(configuration: .release))
]

func program(
  _ name: String, _ dependencies: [Target.Dependency], path: String? = nil, exclude: [String] = [],
  linked: [LinkerSetting] = []
) -> Target {
  .executableTarget(
    name: name, dependencies: dependencies, path: path, exclude: exclude, swiftSettings: strict,
    linkerSettings: linked)
}

func tests(
  _ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []
) -> Target {
  // The code under test is optimised; optimising the tests would take longer than running them.
  // Nobody imports them, so nobody waits for their interfaces.
  .testTarget(
    name: name, dependencies: dependencies, exclude: exclude,
    swiftSettings: strict + [.unsafeFlags(["-Onone", "-no-emit-module-separately-wmo"])])
}

let nioCore = Target.Dependency.product(name: "NIOCore", package: "swift-nio")
let nioEmbedded = Target.Dependency.product(name: "NIOEmbedded", package: "swift-nio")
let nioHTTP1 = Target.Dependency.product(name: "NIOHTTP1", package: "swift-nio")
let nioHTTPTypes = Target.Dependency.product(name: "NIOHTTPTypes", package: "swift-nio-extras")
let nioPosix = Target.Dependency.product(name: "NIOPosix", package: "swift-nio")
let crypto = Target.Dependency.product(name: "Crypto", package: "swift-crypto")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let arguments = Target.Dependency.product(
  name: "ArgumentParser", package: "swift-argument-parser")
let lifecycle = Target.Dependency.product(
  name: "ServiceLifecycle", package: "swift-service-lifecycle")
let hummingbird = Target.Dependency.product(name: "Hummingbird", package: "hummingbird")
let grdb = Target.Dependency.product(name: "GRDB", package: "GRDB.swift")
let yams = Target.Dependency.product(name: "Yams", package: "Yams")
let histogram = Target.Dependency.product(name: "Histogram", package: "hdrhistogram-swift")
let deque = Target.Dependency.product(name: "DequeModule", package: "swift-collections")

let package = Package(
  name: "p2pnfs",
  products: [
    .executable(name: "p2pnfsd", targets: ["p2pnfsd"]),
    .executable(name: "p2pnfs", targets: ["p2pnfs"]),
    .executable(name: "p2pnfs-demo", targets: ["p2pnfs-demo"]),
    .executable(name: "p2pnfs-bench", targets: ["p2pnfs-bench"]),
    .executable(name: "p2pnfs-reference", targets: ["p2pnfs-reference"]),
    .executable(name: "p2pnfs-tune", targets: ["p2pnfs-tune"]),
    .executable(name: "p2pnfs-exercise", targets: ["p2pnfs-exercise"]),
  ],
  dependencies: [
    .package(url: "https://github.com/apple/swift-nio", exact: "2.101.2"),
    .package(url: "https://github.com/apple/swift-nio-extras", exact: "1.35.2"),
    .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
    .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
    .package(url: "https://github.com/apple/swift-crypto", exact: "4.5.2"),
    .package(url: "https://github.com/apple/swift-collections", exact: "1.6.0"),
    .package(
      url: "https://github.com/swift-server/swift-service-lifecycle", exact: "2.13.0"),
    .package(
      url: "https://github.com/hummingbird-project/hummingbird", exact: "2.28.1", traits: []),
    .package(url: "https://github.com/groue/GRDB.swift", exact: "7.10.0"),
    .package(url: "https://github.com/jpsim/Yams", exact: "6.2.2"),
    .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", exact: "0.2.0"),
  ],
  targets: [
    // C
    .systemLibrary(
      name: "CLZ4", pkgConfig: "liblz4", providers: [.apt(["liblz4-dev"])]),
    .systemLibrary(
      name: "CXXHash", pkgConfig: "libxxhash", providers: [.apt(["libxxhash-dev"])]),
    .target(name: "CLinux"),

    swiftTarget("QuickHash", [], settings: strict),
    swiftTarget("Support", [], settings: strict),
    swiftTarget("Telemetry", ["Support", logging], settings: strict),

    // Wire
    swiftTarget("XDR", [nioCore], settings: inlined),
    swiftTarget("ONCRPC", ["XDR", nioCore], settings: inlined + testable),
    swiftTarget("NFSv4", ["QuickHash", "XDR", "ONCRPC", nioCore], settings: inlined),

    // State machines
    swiftTarget("Membership", ["Support", "QuickHash", crypto]),
    swiftTarget("BlockCache", ["Support", "CLZ4", "CXXHash", "QuickHash", nioCore, deque]),
    swiftTarget("Contents", ["Support", "BlockCache", "CXXHash", "Membership"]),
    swiftTarget(
      "Placement", ["Support", "BlockCache", "Contents", "Membership", "QuickHash", deque]),
    swiftTarget(
      "NFSServer",
      [
        "Support", "Telemetry", "CLinux", "NFSv4", "ONCRPC", "XDR", "BlockCache", "Placement",
        "QuickHash", crypto, nioCore,
        deque,
      ],
      settings: inlined + testable),

    // Shells
    swiftTarget(
      "Transport",
      ["Support", "Telemetry", "CLinux", "ONCRPC", "XDR", "Membership", logging, nioCore, nioPosix]),
    swiftTarget(
      "Settings", ["BlockCache", "Membership", "Placement", yams],
      resources: [.embedInCode("Guide/mds.yml"), .embedInCode("Guide/peer.yml")]),
    swiftTarget(
      "Simulation",
      [
        "BlockCache", "Contents", "Membership", "NFSServer", "NFSv4", "ONCRPC", "Placement",
        "Settings", "XDR", nioCore, yams,
      ]),
    swiftTarget(
      "Admin",
      [
        "Support", "Telemetry", "Placement", hummingbird, logging, lifecycle, nioCore, nioPosix,
        nioHTTP1, nioHTTPTypes,
      ],
      resources: [
        .embedInCode("Dashboard/dashboard.html"), .embedInCode("Dashboard/openapi.json"),
      ]),

    swiftTarget(
      "ClusterTransport",
      [
        "Support", "Telemetry", "Admin", "BlockCache", "Contents", "Membership", "NFSServer",
        "NFSv4", "ONCRPC",
        "Placement", "Transport", "XDR", logging, nioCore, nioPosix,
      ]),
    swiftTarget(
      "Doctor",
      ["CLinux", "ClusterTransport", "Settings", "Telemetry", "Transport", nioCore, nioPosix]),

    // Roles
    swiftTarget(
      "MetadataServer",
      [
        "Support", "Telemetry", "CLinux", "ClusterTransport", "Contents", "Membership", "NFSServer",
        "NFSv4", "ONCRPC",
        "XDR", "Placement", "BlockCache", "QuickHash", "Transport", "Settings", "Admin", grdb,
        crypto, deque, logging, lifecycle, nioCore, nioPosix,
      ]),
    swiftTarget(
      "PeerServer",
      [
        "Support", "Telemetry", "CLinux", "ClusterTransport", "Contents", "Membership", "NFSServer",
        "NFSv4", "ONCRPC",
        "XDR", "Placement", "BlockCache", "QuickHash", "Transport", "Settings", "Admin", crypto,
        deque, logging, lifecycle, nioCore, nioPosix,
      ]),

    // Measuring
    swiftTarget(
      "Bench",
      [
        "Support", "CLinux", "NFSServer", "NFSv4", "ONCRPC", "Placement", "Simulation", "XDR",
        "BlockCache",
        "Transport", deque, histogram, logging, nioCore, nioPosix,
      ]),

    // What programs have in common that ask a node
    swiftTarget("Commands", ["Admin", "Bench", "Settings", arguments]),

    // Programs
    program(
      "p2pnfsd",
      [
        "CLinux", "MetadataServer", "PeerServer", "Settings", "Admin", arguments, lifecycle,
        logging,
      ], linked: standalone),
    program(
      "p2pnfs", ["Telemetry", "Admin", "Commands", "Doctor", "Settings", arguments],
      path: "Tools/p2pnfs",
      linked: standalone),
    program("p2pnfs-demo", ["Lab", arguments], path: "Tools/Demo"),
    program(
      "p2pnfs-bench",
      [
        "Admin", "Bench", "BlockCache", "Commands", "Lab", "NFSv4", "PeerServer", arguments,
        logging, nioCore, nioPosix,
      ],
      path: "Tools/Bench", exclude: ["Reference"]),
    .executableTarget(name: "p2pnfs-reference", path: "Tools/Bench/Reference"),
    program(
      "p2pnfs-tune",
      [
        "Admin", "Bench", "Commands", "Membership", "Placement", "Settings", "Simulation",
        arguments,
      ],
      path: "Tools/Tune", linked: standalone),
    program("p2pnfs-exercise", ["CLinux", arguments], path: "Tools/Exercise"),

    // Tests
    swiftTarget("Lab", ["Transport"], path: "Tests/TestSupport"),
    tests("SupportTests", ["Support"]),
    tests("TelemetryTests", ["Telemetry", logging]),
    tests("XDRTests", ["XDR", nioCore]),
    tests("ONCRPCTests", ["ONCRPC", "XDR", nioCore]),
    tests("NFSv4Tests", ["NFSv4", "ONCRPC", "XDR", nioCore]),
    tests("MembershipTests", ["Membership"]),
    tests("ContentsTests", ["Contents", "BlockCache", "Membership"]),
    tests("PlacementTests", ["Placement", "BlockCache", "Contents", "Membership"]),
    tests("BlockCacheTests", ["BlockCache", "QuickHash", nioCore]),
    tests(
      "NFSServerTests",
      ["NFSServer", "BlockCache", "NFSv4", "ONCRPC", "Placement", "XDR", nioCore],
      exclude: ["Errors/README.md"]),
    tests(
      "TransportTests",
      [
        "CLinux", "Transport", "Membership", "ONCRPC", "XDR", logging, nioCore, nioEmbedded,
        nioPosix,
      ]),
    tests("SettingsTests", ["Membership", "Placement", "Settings"]),
    tests("DoctorTests", ["ClusterTransport", "Doctor", "Settings"]),
    tests(
      "SimulationTests",
      ["Simulation", "BlockCache", "Contents", "Membership", "Placement", "Settings"],
      exclude: ["Scenarios"]),
    tests(
      "AdminTests",
      ["Telemetry", "Admin", logging, lifecycle, nioCore, nioEmbedded, nioHTTPTypes, nioPosix]),
    tests(
      "MetadataServerTests",
      [
        "Telemetry", "MetadataServer", "Admin", "BlockCache", "ClusterTransport", "Contents",
        "Membership",
        "NFSServer", "NFSv4", "ONCRPC", "Placement", "Settings", "Transport", "XDR", crypto, grdb,
        logging, nioCore, nioPosix,
      ]),
    tests(
      "PeerServerTests",
      [
        "Telemetry", "PeerServer", "BlockCache", "ClusterTransport", "Contents", "Membership",
        "NFSServer",
        "NFSv4", "ONCRPC", "Placement", "Settings", "Transport", "XDR", crypto, logging, lifecycle,
        nioCore, nioPosix,
      ]),
    tests(
      "BenchTests",
      [
        "Bench", "BlockCache", "NFSServer", "NFSv4", "ONCRPC", "Settings", "Simulation",
        "Transport", "XDR", logging, nioCore, nioPosix,
      ]),
    tests("HouseTests", [yams]),
    tests("LabTests", ["Lab"]),
    tests(
      "ProcessTests",
      ["Lab", "NFSServer", "NFSv4", "ONCRPC", "Placement", "Simulation", "XDR", nioCore]),
    tests("StockClientTests", ["Lab", "NFSv4", "ONCRPC", "XDR", nioCore]),
  ],
  swiftLanguageModes: [.v6]
)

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
