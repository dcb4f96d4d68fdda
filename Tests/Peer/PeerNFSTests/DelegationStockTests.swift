import ClusterWire
import Coherence
import NFSSessions
import NFSv4
import NIOCore
import PeerDirectories
import Support
import Testing
import XDR

@testable import PeerNFS

@Suite struct DelegationStockTests {
  private static let handle = NfsFh4(ByteBuffer(string: "file"))
  private let stateid = Stateid4(seqid: 1, other: StateidOther(high: 5, low: 9))
  private let call: CallID
  private var file: ListedFile
  private var stock = DelegationStock()

  init() throws {
    call = try CallID(xdr: ByteBuffer(repeating: 0, count: 24))
    file = try Self.file()
  }

  private static func file(version: UInt64 = 0, isPublic: Bool = true) throws -> ListedFile {
    var permissions = DirectoryObject.Class(id: 1)
    permissions.access = isPublic ? Access4.READ.rawValue : 0
    let entry = DirectoryObject.Entry(name: [1], cookie: 3, handle: handle, attributes: Fattr4())
    let source = ObjectName(.directory, directory: handle, high: 1, low: version)
    return try #require(ListedFile(entry, .init(permissions), in: source))
  }

  private mutating func obtain() {
    let serial = stock.request([file], now: .zero)
    stock.record(stateid, for: file.id, serial: serial, now: .zero)
  }

  private mutating func grant(at seconds: Int = 0, hasReply: Bool = true) -> Bool {
    stock.grant(file, in: call, now: .seconds(seconds)) { _ in hasReply } == stateid
  }

  @discardableResult
  private mutating func recall() -> CallID? {
    stock.recordRecall(.init(stateid: stateid, truncate: false, fh: Self.handle), now: .zero)
  }

  private mutating func endings(mayRecall: Bool = true) -> String {
    guard let endings = stock.takeEndings(of: 1, mayRecall: mayRecall) else { return "" }
    return "\(endings.returned.count) returned, \(endings.recalled.count) recalled"
  }

  @Test("a returned delegation is granted again only when the client is done with it")
  mutating func reuse() throws {
    obtain()
    let first = [grant(), grant()]
    stock.takeBack(try #require(stock.held(stateid, of: Self.handle)), in: call, now: .zero)
    let later = [grant(), grant(at: 5, hasReply: false), grant(at: 5)]
    let told = endings()
    #expect(first == [true, false] && later == [false, false, true] && told.isEmpty)
  }

  @Test("a recalled spare goes back to the MDS, also if the recall overtakes it", arguments: 0...2)
  mutating func recalledSpare(order: Int) {
    let serial = stock.request([file], now: .zero)
    if order > 0 { recall() }
    if order > 1 { _ = stock.request([file], now: .zero) }
    stock.record(stateid, for: file.id, serial: serial, now: .zero)
    if order == 0 { recall() }
    let (isGranted, told) = (grant(), endings())
    #expect(!isGranted && told == "1 returned, 0 recalled")
  }

  @Test("the DELEGRETURN of a recalled delegation is left to the MDS, and locks wait for it")
  mutating func recalledHeld() {
    obtain()
    _ = grant()
    let (open, told) = (recall(), endings())
    #expect(open == call && told.isEmpty && stock.held(stateid, of: Self.handle) == nil)
    #expect(stock.awaitsReturns(now: .seconds(1)) && !stock.awaitsReturns(now: .seconds(3)))
    stock.forget(stateid.other)
    #expect(!stock.awaitsReturns(now: .zero) && stock.heldCount == 0 && stock.count == 0)
  }

  @Test("a delegation is not granted from a later directory object")
  mutating func successor() throws {
    obtain()
    file = try Self.file(version: 1)
    let isGranted = grant()
    #expect(!isGranted)
  }

  @Test("a private file's delegation is recalled in time, once the client can be called back")
  mutating func privateFile() throws {
    for isPublic in [true, false] {
      (stock, file) = (DelegationStock(), try Self.file(isPublic: isPublic))
      obtain()
      _ = grant()
      stock.expire(now: .zero + ADMIT1args.lifetime)
      let told = [endings(mayRecall: false), endings()]
      #expect(told == ["", isPublic ? "" : "0 returned, 1 recalled"])
    }
  }

  @Test("an unused delegation is returned, and again after a failure")
  mutating func unused() throws {
    obtain()
    stock.expire(now: .seconds(15))
    let failed = stock.takeEndings(of: 1, mayRecall: false)
    stock.putBack(try #require(failed))
    let told = endings()
    #expect(told == "1 returned, 0 recalled" && !stock.isInUse)
  }
}
