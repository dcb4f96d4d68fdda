import Glibc
import NFSSessions
import NFSState
import NFSv4
import NIOCore
import Support
import TestSessions
import TestSupport
import Testing

/// Allows a test a minute of its thread's CPU time. A limit on the wall clock would also count the
/// time for which the test waits behind all others.
private struct CPULimit {
  private let start = Self.seconds

  private static var seconds: Int {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return time.tv_sec
  }

  func check(at location: SourceLocation = #_sourceLocation) {
    #expect(Self.seconds - start < 60, sourceLocation: location)
  }
}

/// Tests with as much state as a large cluster has. A quadratic algorithm would exceed the CPU
/// limit at the full size.
@Suite struct ScaleTests {
  private typealias State = MetadataState<Int>

  /// The factor by which the tests are smaller than their names say.
  private let divisor = scaled(10, full: 1)

  private func file(_ number: Int) -> NfsFh4 {
    var buffer = ByteBuffer()
    buffer.writeRepeatingByte(7, count: 34)
    buffer.writeInteger(UInt64(number))
    return NfsFh4(buffer)
  }

  private func open(
    _ state: inout State, _ file: NfsFh4, by clientid: Clientid4
  ) throws(Nfsstat4) -> Stateid4 {
    try state.open(
      file, owner: StateOwner4(clientid: clientid, owner: Array("open id:\(clientid)".utf8)),
      access: 1, deny: 0, openFile: 1, covers: 1, opener: sys(1000))
  }

  @Test("1,000 clients can create and release 100,000 opens with delegations")
  func opens() throws {
    let limit = CPULimit()
    defer { limit.check() }
    var state = State(instance: 1)
    let clients = 1000
    let each = 100 / divisor
    let count = clients * each
    for number in 0..<count {
      _ = try open(&state, file(number), by: Clientid4(number % clients + 1))
    }
    #expect(state.opens.count == count)
    for number in 0..<count {
      let held = state.delegations.delegate(
        file(number), change: 5, to: Clientid4(number % clients + 1), in: &state.index)
      try #require(held != nil)
    }
    for _ in 0..<100 { _ = state.revokeOverdue(now: .seconds(5), lease: .seconds(90)) }
    for client in 1...clients { _ = state.drop(client: Clientid4(client), now: .seconds(6)) }
    #expect(state.opens.count == 0 && state.delegations.count == 0)
  }

  @Test("a dropped client's 100,000 opens and delegations are released in small batches")
  func parts() throws {
    let limit = CPULimit()
    defer { limit.check() }
    var state = State(instance: 1)
    let count = 100_000 / divisor
    for number in 0..<count {
      _ = try open(&state, file(number), by: 1)
      try #require(
        state.delegations.delegate(file(number), change: 5, to: 1, in: &state.index) != nil)
    }
    var before = 2 * count
    while state.removeSome(of: 1, now: .zero) {
      let left = state.opens.count + state.delegations.count
      try #require(left < before && before - left <= 1000)
      before = left
    }
    #expect(before == 0)
    #expect(state.drop(client: 1, now: .zero).isEmpty)
    #expect(state.isEmpty)
  }

  @Test("a file that 20,000 clients have open can be changed and closed")
  func oneFile() throws {
    let limit = CPULimit()
    defer { limit.check() }
    var state = State(instance: 1)
    let shared = file(1)
    var opens: [Stateid4] = []
    for client in 1...20_000 / divisor {
      opens.append(try open(&state, shared, by: Clientid4(client)))
      _ = state.delegations.delegate(shared, change: 5, to: Clientid4(client), in: &state.index)
    }
    let change = state.beginChange(shared, by: 0, now: .seconds(1))
    #expect(!change.isReady && change.directives.count == opens.count)
    for (index, stateid) in opens.enumerated() {
      _ = try state.close(stateid, clientid: Clientid4(index + 1), file: shared)
    }
    #expect(state.opens.count == 0)
  }

  @Test("20,000 lock and unlock cycles finish beside 65,000 locks and 1,024 waiters")
  func locks() throws {
    let limit = CPULimit()
    defer { limit.check() }
    var state = State(instance: 1)
    let shared = file(1)
    let opens = try (1...2).map { try open(&state, shared, by: $0) }
    func owner(_ clientid: Clientid4) -> Locker4 {
      .openOwner(
        OpenToLockOwner4(
          openSeqid: 0, openStateid: opens[Int(clientid) - 1], lockSeqid: 0,
          lockOwner: StateOwner4(clientid: 0, owner: [1])))
    }
    func byte(_ offset: UInt64) throws -> LockRequest {
      try LockRequest(type: .WRITEW_LT, offset: offset, length: 1)
    }
    let holder = try state.locks.lockState(
      for: owner(1), clientid: 1, file: shared, opens: state.opens, delegations: state.delegations,
      in: &state.index
    ).lock.stateid.other
    let other = try state.locks.lockState(
      for: owner(2), clientid: 2, file: shared, opens: state.opens, delegations: state.delegations,
      in: &state.index
    ).lock.stateid.other
    let lockCount = UInt64(65_000 / divisor)
    for number in 0..<lockCount {
      try #require(state.locks.recordLock(try byte(2 * number), holder, in: &state.index) != nil)
    }
    let last = try byte(2 * (lockCount - 1))
    for number in 0..<1024 {
      let name = withUnsafeBytes(of: number) { Array($0) }
      state.locks.recordDenial(
        last, owner: name, clientid: 2, file: shared, now: .zero, in: &state.index)
    }
    let beside = try byte(1)
    for _ in 0..<20_000 / divisor {
      try #require(state.locks.conflict(beside, file: shared, owner: other) == nil)
      try #require(
        state.locks.recordLock(beside, other, in: &state.index) != nil
          && state.locks.recordUnlock(beside, other, in: &state.index) != nil)
    }
    #expect(state.locks.conflict(last, file: shared, owner: other) != nil)
    for client: Clientid4 in 1...2 { _ = state.drop(client: client, now: .zero) }
    #expect(state.isEmpty)
  }

  @Test("10,000 clients with sessions renew their leases, and half of them expire")
  func sessions() throws {
    let limit = CPULimit()
    defer { limit.check() }
    var limits = SessionLimits()
    limits.clientsPerAddress = 20_000
    var table = TestTable(limits: limits)
    var sessions: [Sessionid4] = []
    for number in 0..<10_000 { sessions.append(try table.client("client\(number)").sessionid) }
    #expect(table.table.sessionCount == 10_000)
    table.now += .seconds(60)
    for session in sessions.prefix(5_000) {
      let arguments = SEQUENCE4args(
        sessionid: session, sequenceid: 1, slotid: 0, highestSlotid: 0, cachethis: false)
      _ = try table.table.sequence(
        arguments, fingerprint: 1, operationCount: 1, requestBytes: 100, connection: 1,
        now: table.now)
    }
    table.table.expire(now: table.now + .seconds(60))
    #expect(table.table.takeDropped().count == 5_000)
    #expect(table.table.sessionCount == 5_000)
  }
}
