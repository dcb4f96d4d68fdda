import Coherence
import NFSServer
import NFSv4
import NIOCore
import ONCRPC
import Support
import Testing

@Suite struct SignedGrantTests {
  private let store = GrantStore(lease: LeaseClock())
  private let routing = RoutingCookie(instance: 7, epoch: 1)
  private let registration = StateidOther(high: 1, low: 7)
  private let file = NfsFh4(ByteBuffer(bytes: [2, 1, 5, 6]))
  private let client: HostAddress = [10, 0, 0, 1]

  init() {
    store.begin(cookie: routing.value, registration: registration)
    store.lease.setLease(seconds: 30)
    store.lease.renewed(sentAt: .zero)
  }

  private static func code(for message: [UInt8]) -> [UInt8] {
    var hasher = Hasher()
    hasher.combine(message)
    let hash = hasher.finalize()
    return withUnsafeBytes(of: (hash, hash)) { Array($0) }
  }

  private func stateid(_ number: UInt64) -> Stateid4 {
    Stateid4(seqid: 1, other: StateidOther(high: number, low: 7))
  }

  private func handle(_ number: UInt64, needsReservedPort: Bool = true) throws -> NfsFh4 {
    let grant = SignedGrant(
      file: file, proxyStateid: stateid(number).other, clientid: 9, change: 3, size: 100,
      needsReservedPort: needsReservedPort)
    let handle = grant.handle(
      cookie: routing.value, registration: registration, client: client, sign: Self.code)
    return try #require(handle)
  }

  private func present(
    _ handle: NfsFh4, from address: HostAddress? = nil, isPrivileged: Bool = true,
    at now: Instant = .zero
  ) -> Grant? {
    let key = GrantKey(
      client: 1, stateid: stateid(1).other, handle: handle, principal: .none,
      isPrivileged: isPrivileged)
    return store.insertSigned(
      key, from: address ?? client, geometry: .init(baseBytes: 65_536), now: now
    ) {
      $0 == Self.code(for: $1)
    }
  }

  private func revoke(_ numbers: some Sequence<UInt64>, all: Bool = false) {
    store.revoke(CB_PROXY_REVOKE4args(clientid: 9, all: all, stateids: numbers.map(stateid)))
  }

  @Test("a signed grant names the file and its version, for the data server and for the MDS")
  func accepted() throws {
    let signed = try handle(10)
    let grant = try #require(present(signed))
    #expect(grant.file.handle == file && grant.file.version.change == 3 && grant.file.size == 100)
    #expect(store.isRoutedHere(signed))
    #expect(try routing.handle(routed: signed) == file)
  }

  @Test("no byte of the filehandle can be changed")
  func altered() throws {
    let bytes = Array(try handle(10).bytes.readableBytesView)
    for index in bytes.indices {
      var changed = bytes
      changed[index] ^= 1
      #expect(present(NfsFh4(ByteBuffer(bytes: changed))) == nil, "byte \(index)")
      #expect(present(NfsFh4(ByteBuffer(bytes: bytes[..<index]))) == nil, "\(index) bytes")
    }
  }

  @Test("a signed grant is bound to an address, a kind of port, the lease and the registration")
  func bound() throws {
    let signed = try handle(10)
    #expect(present(signed, from: [10, 0, 0, 2]) == nil)
    #expect(present(signed, isPrivileged: false) == nil)
    #expect(present(try handle(11, needsReservedPort: false), isPrivileged: false) != nil)
    #expect(present(signed, at: .seconds(30)) == nil)
    store.begin(cookie: routing.value, registration: stateid(2).other)
    #expect(present(signed) == nil)
  }

  @Test("a revocation holds before the first use, and also after it has been forgotten")
  func overtaken() throws {
    let signed = try (10...13).map { try handle($0) }
    revoke([12])
    #expect(signed.map { present($0) != nil } == [true, true, false, true])
    revoke([10], all: true)
    #expect(signed.map { present($0) != nil } == [false, true, false, true])
    revoke(100..<20_000)
    #expect(present(signed[2]) == nil)
    #expect(present(try handle(20_000)) != nil)
  }

  @Test("a grant that ended with its file is not accepted again")
  func recalled() throws {
    let signed = try handle(10)
    #expect(present(signed) != nil)
    store.recall(file)
    #expect(present(signed) == nil)
  }
}
