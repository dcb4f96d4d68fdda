import Placement
import Support

/// The placement and cache settings that the tuning tools read from a file. The file is either a
/// complete node configuration or contains only the `placement` and `cache` sections.
public struct PolicyFile: Hashable, Sendable {
  /// The policy from the `placement` section.
  public var policy: Policy
  /// The `placement` and `cache` keys in the file that a node reads only when it starts. Of a
  /// complete configuration, only those that change a default are listed.
  public var startupKeys: [String] = []
  /// The uncompressed block size in bytes, if set.
  public var blockBytes: Int?
  /// The disk cache quota of a peer in bytes, if set.
  public var cacheBytes: Int?

  /// Creates a policy file with optional cache settings.
  public init(policy: Policy, blockBytes: Int? = nil, cacheBytes: Int? = nil) {
    self.policy = policy
    self.blockBytes = blockBytes
    self.cacheBytes = cacheBytes
  }

  /// Loads a file of at most 1 MiB.
  /// - Throws: all problems in the file, as ``NodeSettings/load(file:)`` does.
  public static func load(file: String) throws(ConfigurationError) -> PolicyFile {
    try read(FileContents.configuration(file, limit: YAMLDocument.byteLimit), file: file)
  }

  /// Parses the contents of a file. `file` is the name used in error messages.
  /// - Throws: every problem that was found, such as invalid YAML, an unknown key or a value out of
  ///   range.
  public static func read(
    _ bytes: [UInt8], file: String
  ) throws(ConfigurationError) -> PolicyFile {
    guard let document = try? YAMLDocument(bytes),
      case .mapping(let entries) = document.root?.content,
      !entries.contains(where: { $0.key == "role" }), document.problems.isEmpty
    else { return PolicyFile(try NodeSettings.read(bytes, file: file)) }
    let log = ProblemLog(file: file)
    let root = Section(entries, line: 1, path: "", keys: ["placement", "cache"], log: log)
    if !root.has("placement"), !root.has("cache") {
      root.missing("placement", "a mapping such as 'placement: {upload_slots: 4}'")
    }
    let cache = root.section("cache", keys: ["block_bytes", "bytes"])
    let placement = PlacementSettings(in: root)
    var policy = PolicyFile(
      policy: placement.policy,
      blockBytes: cache.optional("block_bytes", PeerSettings.Cache.blockSize),
      cacheBytes: cache.optional("bytes", PeerSettings.Cache.quota))
    policy.startupKeys = ["block_bytes", "bytes"].filter(cache.has).map { "cache.\($0)" }
    if placement.configuredDistance != nil { policy.startupKeys.append("placement.max_distance") }
    guard log.problems.isEmpty else { throw ConfigurationError(problems: log.problems) }
    return policy
  }
}

extension PolicyFile {
  private init(_ settings: NodeSettings) {
    policy = settings.placement.policy
    if settings.placement.maxDistance != .node { startupKeys.append("placement.max_distance") }
    guard case .peer(let peer) = settings else { return }
    blockBytes = peer.cache.blockBytes
    cacheBytes = peer.cache.bytes
    if blockBytes != PeerSettings.Cache.defaultBlockBytes {
      startupKeys.append("cache.block_bytes")
    }
  }
}
