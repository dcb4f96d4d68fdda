import Foundation
import Testing

/// `docs/peer-protocol.md` has a table of error conditions for each operation. This suite maps
/// every row to the tests that cover it.
@Suite struct PeerOperationTableTests {
  private struct Claim {
    /// A prefix of the row's first cell.
    let line: String
    /// The path of the test file, relative to `Tests` and without the suffix `Tests.swift`.
    let file: String
    let function: String

    init(_ line: String, _ file: String, _ function: String) {
      (self.line, self.file, self.function) = (line, file, function)
    }
  }

  private static let register = "NFSServerTests/Operations/REGISTER_DS"
  private static let unregister = "NFSServerTests/Operations/UNREGISTER_DS"
  private static let proxyOpen = "NFSServerTests/Operations/PROXY_OPEN"
  private static let proxyAs = "NFSServerTests/Operations/PROXY_AS"
  private static let proxySync = "NFSServerTests/Operations/PROXY_SYNC"
  private static let log = "NFSServerTests/Metadata/DirectoryLog"
  private static let peer = "PeerServerTests/Role/PeerRole"
  private static let broker = "PeerServerTests/Grants/GrantBroker"
  private static let callbacks = "MetadataServerTests/CallbackSender"
  private static let outcome = "NFSServerTests/Metadata/CallbackOutcome"
  private static let revocations = "PeerServerTests/MetadataClient/CallbackService"

  private static let serving = "SwarmTests/ExchangeServing"
  private static let fetching = "SwarmTests/ExchangeFetching"
  private static let liars = "SwarmTests/ExchangeHostilePeer"
  private static let exchange = "PeerServerTests/Exchange/BlockExchange"
  private static let origin = "MetadataServerTests/BlockOrigin"
  private static let callee = "PeerServerTests/ClusterRPC/BlockCalls"
  private static let links = "PeerServerTests/ClusterRPC/BlockLinks"
  private static let rights = "NFSServerTests/Metadata/MemberRights"
  private static let client = "PeerServerTests/MetadataClient/MetadataClient"
  private static let rules = "PeerServerTests/Blocks/CacheRules"

  /// The rows of the block program, by section heading.
  private static let blockClaims: [String: [Claim]] = [
    "The block program": [
      Claim("unsupported program version", callee, "unknown"),
      Claim("unsupported program version", links, "unproven"),
      Claim("the server does not have", peer, "stockServer"),
      Claim("the server does not have", links, "unproven"),
      Claim("unknown procedure", callee, "unknown"),
      Claim("unknown procedure", links, "refused"),
      Claim("malformed arguments or an invalid", exchange, "undecodable"),
      Claim("malformed arguments or an invalid", origin, "undecodable"),
      Claim("the caller is not a member", callee, "unproven"),
      Claim("more than 4,096 calls are", links, "waitingLimit"),
      Claim("timeout: 30 s for FETCH", links, "timeout"),
    ],
    "Authentication": [
      Claim("the callee has no valid", links, "unproven"),
      Claim("the callee has no valid", client, "impostor"),
      Claim("the callee is not the expected", links, "wrongMember"),
      Claim("the callee is not the expected", client, "impostor"),
      Claim("the callee closes the connection", links, "broken"),
    ],
    "LOCATE (3)": [
      Claim("the tracker knows no suitable", "SwarmTests/Tracker", "noParent"),
      Claim("`index` is beyond", liars, "behindTheEnd"),
      Claim("invalid block size", exchange, "undecodable"),
      Claim("sent to the MDS", origin, "notAPeer"),
      Claim("the tracker is unresponsive", fetching, "silentTracker"),
      Claim("the parent is the requester", liars, "unusable"),
    ],
    "FETCH (4)": [
      Claim("it is stopping", serving, "draining"),
      Claim("it is stopping", fetching, "refused"),
      Claim("it has lost the block", exchange, "lost"),
      Claim("16,384 uploads are queued", serving, "limits"),
      Claim("16,384 uploads are queued", fetching, "refused"),
      Claim("its own fetch of the", fetching, "gone"),
      Claim("it lacks the block", serving, "ranks"),
      Claim("it is unresponsive", fetching, "timeouts"),
      Claim("wrong index, encoding", exchange, "wrongBlock"),
      Claim("wrong index, encoding", fetching, "skipped"),
      Claim("wrong index, encoding", "ClusterNodeTests/BlockVerifier", "misplaced"),
      Claim("six attempts have failed", fetching, "redirects"),
      Claim("six attempts have failed", fetching, "busyOrigin"),
      Claim("a member with a rank", "SwarmTests/OriginExchange", "once"),
      Claim("a member with a rank", fetching, "redirects"),
      Claim("32,768 requests are queued", "SwarmTests/OriginExchange", "limit"),
      Claim("32,768 requests are queued", fetching, "busyOrigin"),
      Claim("the file cannot be read", origin, "busy"),
      Claim("the file was removed", origin, "refusals"),
      Claim("the file was removed", peer, "versionGone"),
      Claim("not a regular file", origin, "refusals"),
      Claim("not a regular file", origin, "forbiddenAddress"),
      Claim("not a regular file", peer, "refusedBlock"),
      Claim("the block fails verification", peer, "wrongBytes"),
    ],
    "CANCEL (5)": [
      Claim("CANCEL of a block that", serving, "cancel"),
      Claim("CANCEL of a block that", fetching, "late"),
      Claim("CANCEL of a queued request", serving, "cancel"),
      Claim("no such request", exchange, "stray"),
      Claim("no such request", origin, "notAPeer"),
      Claim("CANCEL at the MDS of", "SwarmTests/OriginExchange", "cancel"),
      Claim("no reply", links, "timeout"),
    ],
    "STATUS (6)": [
      Claim("no data for two thirds", fetching, "timeouts"),
      Claim("no progress for three", fetching, "timeouts"),
      Claim("a reader has waited", fetching, "timeouts"),
    ],
    "SYNC (7)": [
      Claim("malformed request", exchange, "undecodable"),
      Claim("malformed request", "ContentsTests/AntiEntropy", "backoff"),
      Claim("no reply, or one that", "ContentsTests/AntiEntropy", "unasked"),
      Claim("the contents exceed `ContentsLimits`", "ContentsTests/AntiEntropy", "clipped"),
      Claim("the contents change faster than", "ContentsTests/AntiEntropy", "neverAgrees"),
      Claim("sent to the MDS", origin, "notAPeer"),
    ],
    "REPORT_CORRUPT (8)": [
      Claim("sent to a peer", exchange, "undecodable"),
      Claim("no reply", fetching, "skipped"),
    ],
    "REPORT (11)": [
      Claim("sent to a peer", exchange, "undecodable"),
      Claim("sent to a peer", origin, "reports"),
      Claim("more than 4,096 peers", "MetadataServerTests/Cluster/PeerReportTable", "limit"),
      Claim("no reply", "MetadataServerTests/Cluster/PeerReportTable", "silence"),
    ],
    "KEEP (12)": [
      Claim("the MDS is still scanning", "MetadataServerTests/ForbiddenFiles", "rules"),
      Claim("the MDS is still scanning", rules, "changing"),
      Claim("the rules change between two", rules, "changing"),
      Claim("sent to a peer", exchange, "undecodable"),
      Claim("no reply within five seconds", rules, "silence"),
    ],
  ]

  private static let claims: [String: [Claim]] = [
    "REGISTER_DS": [
      Claim("success", register, "place"),
      Claim("success", peer, "reads"),
      Claim("the server lacks these operations", peer, "stockServer"),
      Claim("the connection is not authenticated", register, "unproven"),
      Claim("the connection is not authenticated", peer, "refusedForNow"),
      Claim("the connection is not authenticated", rights, "identity"),
      Claim("an address is outside", rights, "ranges"),
      Claim("the member has four other", rights, "copies"),
      Claim("no export admits the peer's", register, "forbiddenAddress"),
      Claim("a server of another version", register, "otherVersion"),
      Claim("`layouts: none`", register, "noLayouts"),
      Claim("`layouts: none`", peer, "refusedForGood"),
      Claim("an unknown flag", register, "flags"),
      Claim("an unknown flag", register, "badAddresses"),
      Claim("an unknown flag", register, "loopback"),
      Claim("the peer does not support", register, "minorVersions"),
      Claim("no backchannel for recalls", register, "noBackchannel"),
      Claim("no backchannel for recalls", peer, "refusedForNow"),
      Claim("16,384 data servers are registered", register, "limit"),
      Claim("another data server has one", register, "takeover"),
      Claim("the same client registers again", register, "again"),
      Claim("another host has the same", "NFSServerTests/Metadata/Changes", "duplicateID"),
      Claim("any other error", peer, "refusedForNow"),
      Claim("the registration was lost without", peer, "registrationLost"),
    ],
    "UNREGISTER_DS": [
      Claim("success", unregister, "gone"),
      Claim("success", peer, "stops"),
      Claim("the stateid is not this", unregister, "badStateids"),
      Claim("the stateid is not this", peer, "stops"),
      Claim("no connection, or no reply", "ProcessTests/Lifecycle", "terminateAlone"),
    ],
    "PROXY_OPEN": [
      Claim("success", proxyOpen, "granted"),
      Claim("the DS is not registered", proxyOpen, "notADataServer"),
      Claim("the DS is not registered", peer, "registrationLost"),
      Claim("the principal may not read", proxyOpen, "otherUser"),
      Claim("the principal may not read", peer, "separateGrants"),
      Claim("the export is `secure`", "ProcessTests/SecureExport", "unprivilegedPort"),
      Claim(
        "the principal's groups are still", "MetadataServerTests/FileSystem/GroupCache", "hang"),
      Claim("the principal's groups are still", broker, "replies"),
      Claim("the routing cookie is from", peer, "cookies"),
      Claim("the DS has not yet", proxyOpen, "handles"),
      Claim("the DS has not yet", broker, "replies"),
      Claim("the filehandle was not issued", proxyOpen, "handles"),
      Claim("the client owner or stateid is", proxyOpen, "badStateids"),
      Claim("the client owner or stateid is", proxyOpen, "oldStateid"),
      Claim("the client owner or stateid is", proxyOpen, "revokedDelegation"),
      Claim("the client owner or stateid is", broker, "replies"),
      Claim("the open does not allow", proxyOpen, "openMode"),
      Claim("the client has no layout", proxyOpen, "noLayout"),
      Claim("peers may not serve the", proxyOpen, "notNow"),
      Claim("the file changed less than", proxyOpen, "changed"),
      Claim("the DS has 1,000,000 grants", proxyOpen, "limit"),
      Claim("not a regular file", proxyOpen, "handles"),
      Claim("access other than reading", proxyOpen, "malformed"),
      Claim("the MDS has restarted and", proxyOpen, "grace"),
      Claim("the MDS has restarted and", broker, "replies"),
      Claim("no reply, the lease of", peer, "slowGrant"),
      Claim("no reply, the lease of", broker, "noGrant"),
    ],
    "PROXY_AS": [
      Claim("success", proxyAs, "address"),
      Claim("success", proxyAs, "filehandles"),
      Claim("the connection is not that of a member", proxyAs, "unproven"),
      Claim("the address is not on", proxyAs, "otherNode"),
      Claim("the address does not have", proxyAs, "malformed"),
      Claim("one of the operations", proxyAs, "peerOperations"),
    ],
    "PROXY_SYNC": [
      Claim("success", proxySync, "granted"),
      Claim("the connection is not that of a member", proxySync, "unproven"),
      Claim("no export lets this peer", proxySync, "noExports"),
      Claim("more entries follow", log, "pages"),
      Claim("the request does not acknowledge", log, "noAcknowledgement"),
      Claim("the recovery record cannot", proxySync, "unrecorded"),
    ],
    "CB_PROXY_REVOKE": [
      Claim("no such grant", revocations, "strayRevocations"),
      Claim("malformed arguments", revocations, "strayRevocations"),
      Claim("malformed arguments", outcome, "deafDataServer"),
      Claim("NFS4ERR_DELAY (never sent by p2pnfs)", callbacks, "delay"),
      Claim("CB_SEQUENCE fails", callbacks, "sequenceRefused"),
      Claim("no reply for 10 seconds", callbacks, "uncertain"),
      Claim("no reply for a whole", callbacks, "abandoned"),
      Claim("no reply for a whole", outcome, "deafDataServer"),
    ],
  ]

  private static let root = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
    .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

  /// Returns the first cell of each row in the tables under a heading.
  private static func lines(of operation: String) throws -> [String] {
    let text = try String(
      contentsOf: root.appendingPathComponent("docs/peer-protocol.md"), encoding: .utf8)
    let section = text.components(separatedBy: "# \(operation)\n").dropFirst().first ?? ""
    let own = section.components(separatedBy: "\n#").first ?? ""
    return own.split(separator: "\n")
      .filter { $0.hasPrefix("| ") && !$0.hasPrefix("| condition") }
      .map { String($0.dropFirst(2).prefix { $0 != "|" }).trimmingCharacters(in: .whitespaces) }
  }

  @Test(
    "every documented error condition has a test",
    arguments: (Array(claims.keys) + blockClaims.keys).sorted())
  func complete(operation: String) throws {
    let claims = Self.claims[operation] ?? Self.blockClaims[operation] ?? []
    let lines = try Self.lines(of: operation)
    #expect(!lines.isEmpty)
    for line in lines {
      #expect(claims.contains { line.hasPrefix($0.line) }, "\(operation): no test for: \(line)")
    }
    for claim in claims {
      #expect(lines.contains { $0.hasPrefix(claim.line) }, "\(operation): no line: \(claim.line)")
      let path = "Tests/\(claim.file)Tests.swift"
      let text = try String(contentsOf: Self.root.appendingPathComponent(path), encoding: .utf8)
      #expect(text.contains("func \(claim.function)("), "\(path) has no \(claim.function)")
    }
  }
}
