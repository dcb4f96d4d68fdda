import Exports
import FoundationEssentials
import NFSv4
import NIOCore
import Settings
import Support
import Synchronization
import Testing
import VFS

@testable import FilerClients
@testable import MetadataServer

@Suite struct FollowedFilersTests {
  private final class Clock: Sendable {
    let seconds = Mutex(0)
  }

  private let clock = Clock()
  private let grants: NodeGrants
  private let host: HostAddress = [10, 0, 0, 7]

  init() { grants = NodeGrants { [clock] in .seconds(clock.seconds.withLock { $0 }) } }

  private func report(_ rights: NodeRights, epoch: UInt32? = nil) {
    let questions: [Witness.Kind] = epoch == nil ? [] : [.userReads]
    let finding = RightsCall.Finding(rights: rights, epoch: epoch ?? 0, openQuestions: questions)
    #expect(grants.record(["/data": finding], of: host))
  }

  private var access: Resolution<[ClientOptions.Access]> {
    grants.options(of: host, in: "/data").then { .known($0.map(\.access)) }
  }

  @Test("a host waits without a valid finding, and a narrower one revokes")
  func lifetime() {
    #expect(access == .pending && !grants.record(nil, of: host))
    report(NodeRights(mayWrite: true))
    #expect(access == .known([.readWrite]) && grants.review().changed.isEmpty)
    report(NodeRights(mayWrite: false))
    #expect(access == .known([.readOnly]) && grants.review().changed == ["/data"])
    report(.refused)
    #expect(access == .known([]) && grants.review().changed == ["/data"])
    clock.seconds.withLock { $0 = 91 }
    #expect(grants.review().changed.isEmpty && access == .failed)
  }

  @Test("the stored rights hold until the nodes have had time to return")
  func storedRights() throws {
    let rights = """
      {"isAdmitted":true,"mayWrite":false,"exceedsMDS":false,"resemblesUser":false,
       "isMDSMapped":false}
      """
    let sample = #"[{"rights":{"/data":\#(rights)},"hosts":[[10,0,0,7]]}]"#
    let stored = try JSONDecoder().decode([NodeGrants.Stored].self, from: Data(sample.utf8))
    grants.restore(stored)
    #expect(
      access == .known([.readOnly]) && grants.stored == stored && !grants.record(nil, of: host))
    clock.seconds.withLock { $0 = 16 }
    _ = grants.review()
    #expect(access == .failed)
  }

  @Test("the first private object holds up a host that could not test its users")
  func gaps() {
    let epoch = grants.takeCandidates(in: "/data").epoch
    grants.setGaps([nil: [.userReads]], in: "/data")
    report(NodeRights(), epoch: epoch)
    var found = FileAttributes()
    (found.type, found.mode, found.owner) = (.NF4REG, 0o644, .id(7))
    grants.saw(RemoteSighting(NfsFh4(ByteBuffer(string: "public")), found), in: "/data")
    #expect(access == .known([.readWrite]))
    found.mode = 0o600
    for name in ["one", "two"] {
      grants.saw(RemoteSighting(NfsFh4(ByteBuffer(string: name)), found), in: "/data")
    }
    #expect(access == .pending)
    let next = grants.takeCandidates(in: "/data")
    #expect(next.candidates.map(\.handle) == [NfsFh4(ByteBuffer(string: "one"))])
    report(NodeRights(keepsUsers: true), epoch: next.epoch)
    #expect(access == .known([.readWrite]))
  }

  @Test("the stored list becomes exports, and an entry of the file keeps its path")
  func storedOffers() throws {
    let sample = #"{"\/":{"\/data":["10.0.0.0\/24"],"\/data\/a":[],"\/sw":[],"\/own":["*"]}}"#
    let offers = try JSONDecoder().decode(FollowedFilers.Offers.self, from: Data(sample.utf8))
    let text = """
      {role: mds, state_dir: /s, exports: [{filer: nas, filer_version: 4.2},
        {path: /own, clients: [10.0.0.1]}]}
      """
    guard case .mds(let server) = try NodeSettings.read(Array(text.utf8), file: "") else { return }
    let exports = FollowedFilers.expand(server.exports, with: offers)
    #expect(exports.map(\.path) == ["/own", "nas:/data", "nas:/sw"])
    #expect(exports.map(\.pseudo) == ["/own", "/data", "/sw"])
    let stranger: HostAddress = [10, 0, 1, 7]
    for node in [host, stranger] {
      _ = grants.record(["/data": RightsCall.Finding(rights: NodeRights())], of: node)
    }
    let data = ExportDefinition(exports[1], grants: grants)
    #expect(!data.options(at: host).isEmpty && data.options(at: stranger).isEmpty)
  }
}
