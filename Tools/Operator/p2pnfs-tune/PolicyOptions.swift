import ArgumentParser
import Commands
import Placement
import Settings
import Support

/// Block exchange settings to vary in an experiment. Omitted ones keep the daemons' defaults.
struct PolicyOptions: ParsableArguments {
  @Option(help: "The uncompressed block size, such as 64KiB. (default: from the scenario)")
  var blockBytes: String?

  @Option(help: "The maximum number of concurrent block uploads per peer.")
  var slots: Int?

  @Option(help: "The maximum number of concurrent uploads from a peer to one other peer.")
  var slotsPerMember: Int?

  @Option(help: "The maximum number of concurrent block uploads from the metadata server.")
  var originSlots: Int?

  @Option(help: "The maximum number of concurrent uploads from the metadata server to one peer.")
  var originSlotsPerMember: Int?

  @Option(
    help: """
      The penalty per existing downloader when choosing a source, in block transfer times. High \
      values produce chains.
      """)
  var fanoutCost: Double?

  func validate() throws {
    try check("slots", slots, 1...1024)
    try check("slots-per-member", slotsPerMember, 1...1024)
    try check("origin-slots", originSlots, 1...1024)
    try check("origin-slots-per-member", originSlotsPerMember, 1...1024)
    try check("fanout-cost", fanoutCost, 0...1_000_000)
    _ = try uncompressedBlockBytes()
  }

  /// Returns the uncompressed block size, or nil if the option was omitted.
  func uncompressedBlockBytes() throws -> Int? {
    guard let blockBytes else { return nil }
    guard let bytes = ByteSize(blockBytes)?.bytes, (64 << 10...1 << 20).contains(bytes),
      bytes & (bytes - 1) == 0
    else {
      throw ValidationError(
        "--block-bytes: invalid value \(blockBytes), expected a power of two from 64KiB to 1MiB")
    }
    return bytes
  }

  /// The policy that the options describe.
  var policy: Policy {
    var policy = Policy()
    policy.uploadSlots = slots
    policy.uploadSlotsPerMember = slotsPerMember
    policy.originSlots = originSlots
    policy.originSlotsPerMember = originSlotsPerMember
    policy.fanoutCost = fanoutCost
    return policy
  }

  /// Returns the options as the equivalent policy file.
  func settings() throws -> PolicyFile {
    PolicyFile(policy: policy, blockBytes: try uncompressedBlockBytes())
  }
}
