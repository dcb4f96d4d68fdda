import ClusterWire
import NFSv4
import NIOCore
import PeerDirectories
import Support
import Testing

@Suite struct OpenPolicyTests {
  private var policy = OpenPolicy()

  private func file(_ type: NfsFtype4 = .NF4REG, size: UInt64 = 1) throws
    -> ListedFile
  {
    var attributes = FileAttributes()
    attributes.type = type
    attributes.size = size
    let handle = NfsFh4(ByteBuffer(string: "file"))
    let entry = DirectoryObject.Entry(
      name: [1], cookie: 3, handle: handle, attributes: Fattr4(attributes))
    let source = ObjectName(.directory, directory: handle, high: 1, low: 0)
    return try #require(ListedFile(entry, .init(.init(id: 1)), in: source))
  }

  @Test("the MDS answers an OPEN that writes or denies", arguments: 1...3, 0...3)
  func shares(access: Int, deny: Int) {
    let arguments = OPEN4args(
      seqid: 0, shareAccess: UInt32(access), shareDeny: UInt32(deny),
      owner: StateOwner4(clientid: 0, owner: [1]), openhow: .nocreate, claim: .fh)
    let onlyReads = access == 1 && deny == 0
    #expect(OpenPolicy.target(of: arguments) == (onlyReads ? .currentFile : nil))
  }

  @Test("a peer opens only regular files that it can pin")
  mutating func kinds() throws {
    let limit = PROXY_REOPEN.fileLimitBytes
    let files = try [file(size: limit), file(size: limit + 1), file(.NF4LNK)]
    let decisions = files.map { policy.decide(on: $0) }
    #expect(decisions == [.answer, .tooLarge, .notRegular])
  }

  @Test("the MDS opens a file that a client has written, until it is opened often")
  mutating func written() throws {
    let file = try file()
    policy.recordWrite(to: file.id)
    let decisions = (0..<6).map { _ in policy.decide(on: file) }
    #expect(decisions == [.written, .written, .written, .written, .answer, .answer])
  }

  @Test("the MDS opens a file that has been locked")
  mutating func locked() throws {
    let file = try file()
    policy.recordLock(on: file.id)
    let decision = policy.decide(on: file)
    #expect(decision == .wantsDelegation)
  }
}
