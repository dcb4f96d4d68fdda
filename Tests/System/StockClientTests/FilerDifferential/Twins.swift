import Foundation
import Lab
import Testing

/// The differences from a direct mount that are allowed, by their keys in the manual.
enum FilerDifference: String, CaseIterable {
  case lateChange = "late-change"
  case prefetchAtime = "prefetch-atime"
  case silentNode = "silent-node"
  case changedMode = "changed-mode"
  case refusal
  case sharedLock = "shared-lock"
  case delegatedLock = "delegated-lock"
  case nodeVersion = "node-version"
  case deviceNumbers = "device-numbers"

  /// How long ``lateChange`` lasts: the default of `revalidate_seconds`, and one second.
  static let lateness = Duration.seconds(4)

  /// Whether this difference explains two words of a result. ``lateChange`` explains none, because
  /// a test waits for ``lateness`` instead. No test meets the others that explain none.
  func explains(control: Substring, tested: Substring) -> Bool {
    switch self {
    case .lateChange, .changedMode, .refusal, .sharedLock, .delegatedLock: false
    case .nodeVersion: control == "ENOLCK" && tested == "done"
    case .prefetchAtime: control.hasPrefix("atime=") && tested == "atime=recent"
    case .silentNode: control == "done" && tested == "EIO"
    case .deviceNumbers: control.hasPrefix("st_dev=") && tested.hasPrefix("st_dev=")
    }
  }
}

/// What one step gave on each side.
struct TwinResults: CustomStringConvertible {
  var control: String
  var tested: String

  func agree(allowing difference: FilerDifference?) -> Bool {
    let (left, right) = (control.split(separator: " "), tested.split(separator: " "))
    return left.count == right.count
      && zip(left, right).allSatisfy {
        $0 == $1 || difference?.explains(control: $0, tested: $1) == true
      }
  }

  var description: String { "p2pnfs gave \"\(tested)\", and the direct mount \"\(control)\"" }
}

/// Two directories of a ``TwinSite`` that go through the same steps.
struct Twins: Sendable {
  /// A process in each of the two directories.
  struct Program: Sendable {
    let label: String
    let control: GuestProcess
    let tested: GuestProcess

    subscript(side: TwinSite.Side) -> GuestProcess { side == .control ? control : tested }

    /// Runs Python code on both sides at the same time. See ``GuestProcess``.
    func results(of code: String, withinSeconds limit: Int32 = 150) async throws -> TwinResults {
      async let direct = control.evaluate(code, withinSeconds: limit)
      async let other = tested.evaluate(code, withinSeconds: limit)
      return try await TwinResults(control: direct, tested: other)
    }

    /// Runs code on both sides, and expects the same result.
    /// - Parameter expected: the control's result, so that a step cannot fail unnoticed on both
    ///   sides; nil if it depends on the filer.
    func run(
      _ code: String, gives expected: String? = "done", allowing difference: FilerDifference? = nil,
      withinSeconds limit: Int32 = 150, at location: SourceLocation = #_sourceLocation
    ) async throws {
      let results = try await results(of: code, withinSeconds: limit)
      let step = "\(label): \(code.split(separator: "\n").last ?? "")"
      if let expected, results.control != expected {
        Issue.record(
          "\(step): the control did not give \"\(expected)\": \(results)", sourceLocation: location)
      } else if !results.agree(allowing: difference) {
        Issue.record("\(step): \(results)", sourceLocation: location)
      }
    }
  }

  /// The owner of the files, who runs the programs unless a test says otherwise.
  static let owner = Guest.User(uid: 4201, gid: 4201)
  static let colleague = Guest.User(uid: 4202, gid: 4202)

  let site: TwinSite
  /// Root on the filer.
  let filer: Program
  private let volume: String
  private let directory = "twin\(UInt32.random(in: 0...(.max)))"
  private let cachesAttributes: Bool

  /// Creates the directories. Each is a subvolume if the volume has btrfs.
  /// - Parameters:
  ///   - files: code that the filer runs in them. Its files then belong to ``owner``.
  ///   - finish: code that the filer runs after that.
  init(
    _ site: TwinSite, volume: String = "ext4", cachesAttributes: Bool = true,
    files: String = "pass", finish: String = "pass"
  ) async throws {
    self.site = site
    self.volume = volume
    self.cachesAttributes = cachesAttributes
    var processes: [GuestProcess] = []
    for side in TwinSite.Side.allCases {
      processes.append(
        try await site.start(on: .filer, side, volume: volume, directory: ".", as: nil))
    }
    filer = Program(
      label: "\(site.variant.rawValue), filer", control: processes[0], tested: processes[1])
    let create = volume == "btrfs" ? "btrfs subvolume create" : "mkdir"
    try await filer.run("sh('\(create) \(directory)') or os.chdir('\(directory)')")
    try await filer.run(files)
    try await filer.run("sh('chown -R \(Self.owner.uid):\(Self.owner.gid) .')")
    try await filer.run(finish)
    try await allowLateChange()
  }

  /// Starts a program on a host.
  func program(on host: TwinSite.Host, as user: Guest.User = owner, _ name: String = "")
    async throws -> Program
  {
    func start(_ side: TwinSite.Side) async throws -> GuestProcess {
      try await site.start(
        on: host, side, volume: volume, directory: directory, as: user,
        cachesAttributes: cachesAttributes)
    }
    let place = if case .node(let number) = host { "node \(number)" } else { "\(host)" }
    return Program(
      label: "\(site.variant.rawValue), \(place)\(name.isEmpty ? "" : ", " + name)",
      control: try await start(.control), tested: try await start(.tested))
  }

  /// Waits until the nodes must see what other clients of the filer have changed.
  func allowLateChange() async throws { try await Task.sleep(for: FilerDifference.lateness) }

  /// Expects that the filer has the same tree on both sides, with the same explicit times, and the
  /// same times advanced. It waits for work that follows a close, such as removing a `.nfs` name.
  func compareTrees(at location: SourceLocation = #_sourceLocation) async throws {
    var differences: [String] = []
    let deadline = ContinuousClock.now + .seconds(20)
    repeat {
      if !differences.isEmpty { try await Task.sleep(for: .milliseconds(500)) }
      let trees = try await filer.results(of: #"'\n'.join(sorted(tree()))"#)
      let (control, tested) = (Self.entries(of: trees.control), Self.entries(of: trees.tested))
      differences = Set(control.keys).union(tested.keys).sorted().compactMap { path in
        let pair = TwinResults(
          control: control[path] ?? "nothing", tested: tested[path] ?? "nothing")
        return pair.agree(allowing: .prefetchAtime) ? nil : "\(path): \(pair)"
      }
      if control["."] == nil { differences = ["the control is unreadable: \(trees.control)"] }
    } while !differences.isEmpty && .now < deadline
    guard !differences.isEmpty else { return }
    let text = differences.prefix(6).joined(separator: "\n")
    Issue.record(
      "\(site.variant.rawValue): the trees differ in \(differences.count) places:\n\(text)",
      sourceLocation: location)
  }

  /// Returns the attributes by path. The `.nfs` names of a directory share one path.
  private static func entries(of tree: String) -> [Substring: String] {
    let pairs = tree.split(separator: "\n").map { line in
      (line.prefix { $0 != " " }, String(line.drop { $0 != " " }.dropFirst()))
    }
    return Dictionary(pairs) { $0.count > 500 ? $0 : $0 + " and " + $1 }
  }
}
