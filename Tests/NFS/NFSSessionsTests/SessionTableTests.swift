import NFSSessions
import NFSv4
import Support
import TestSessions
import Testing

@Suite struct SessionTableTests {
  @Test("a lease expires only after a full lease period without requests")
  func lease() throws {
    var table = TestTable()
    _ = try table.client()
    let clientid = try #require(table.table.confirmedClients.first?.clientid)
    table.table.expire(now: table.now + .seconds(90))
    let dropped1 = table.table.takeDropped()
    #expect(dropped1.isEmpty)
    table.table.expire(now: table.now + .milliseconds(90_001))
    let dropped2 = table.table.takeDropped()
    #expect(dropped2.map(\.clientid) == [clientid])
    let dropped3 = table.table.takeDropped()
    #expect(dropped3.isEmpty)
    #expect(table.table.clientCount == 0)
    #expect(table.table.sessionCount == 0)
  }

  @Test("an unconfirmed client expires silently with its lease")
  func unconfirmed() throws {
    var table = TestTable()
    _ = try table.exchange()
    table.table.expire(now: table.now + .seconds(91))
    #expect(table.table.clientCount == 0)
    let dropped4 = table.table.takeDropped()
    #expect(dropped4.isEmpty)
  }

  @Test("closing a connection removes the backchannel but keeps the session")
  func connectionClosed() throws {
    var table = TestTable()
    _ = try table.client(connection: 7)
    let clientid = try #require(table.table.confirmedClients.first?.clientid)
    #expect(table.table.hasBackchannel(clientid))
    table.table.connectionClosed(7)
    #expect(!table.table.hasBackchannel(clientid))
    #expect(table.table.sessionCount == 1)
    let ticket5 = table.table.takeBackSlot(clientid)
    #expect(ticket5 == nil)
    table.table.connectionClosed(7)
    table.table.connectionClosed(8)
  }

  @Test("a backchannel has a limited number of slots, each with its own sequence ID")
  func backSlots() throws {
    var table = TestTable()
    _ = try table.client()
    let clientid = try #require(table.table.confirmedClients.first?.clientid)
    let ticket6 = table.table.takeBackSlot(clientid)
    let one = try #require(ticket6)
    let ticket7 = table.table.takeBackSlot(clientid)
    let other = try #require(ticket7)
    #expect([one.slotid, other.slotid] == [0, 1])
    #expect([one.sequenceid, other.sequenceid] == [1, 1])
    #expect(one.highestSlotid == 1)
    #expect(one.program == 0x4000_0000)
    let ticket8 = table.table.takeBackSlot(clientid)
    #expect(ticket8 == nil)
    table.table.releaseBackSlot(one, .seen)
    let ticket9 = table.table.takeBackSlot(clientid)
    #expect(ticket9?.sequenceid == 2)
    table.table.releaseBackSlot(other, .unseen)
    let ticket10 = table.table.takeBackSlot(clientid)
    #expect(ticket10?.sequenceid == 1)
  }

  @Test("sequence IDs of abandoned callbacks that the client never saw are undone one by one")
  func misordered() throws {
    var table = TestTable()
    _ = try table.client()
    let clientid = try #require(table.table.confirmedClients.first?.clientid)
    for _ in 0..<3 {
      let ticket11 = table.table.takeBackSlot(clientid)
      table.table.releaseBackSlot(try #require(ticket11), .seen)
    }
    for expected: UInt32 in [4, 3, 2] {
      let ticket12 = table.table.takeBackSlot(clientid)
      let ticket = try #require(ticket12)
      #expect(ticket.sequenceid == expected)
      table.table.releaseBackSlot(ticket, .misordered)
    }
  }

  @Test("an unanswered callback is resent on any available connection")
  func renewedTicket() throws {
    var table = TestTable()
    let session = try table.client(connection: 7)
    let clientid = try #require(table.table.confirmedClients.first?.clientid)
    let ticket13 = table.table.takeBackSlot(clientid)
    let ticket = try #require(ticket13)
    table.table.connectionClosed(7)
    #expect(table.table.renewed(ticket) == nil)
    #expect(table.table.hasSession(of: ticket))
    _ = try table.table.bindConnToSession(
      BIND_CONN_TO_SESSION4args(
        sessid: session.sessionid, dir: .CDFC4_BACK, useConnInRdmaMode: false),
      connection: 8, now: table.now)
    let again = try #require(table.table.renewed(ticket))
    #expect(again.connection == 8)
    #expect(again.slotid == ticket.slotid && again.sequenceid == ticket.sequenceid)
    table.now += .seconds(91)
    table.table.expire(now: table.now)
    #expect(!table.table.hasSession(of: ticket))
  }

  @Test("callbacks use the most recently bound connection")
  func latestConnection() throws {
    var table = TestTable()
    let session = try table.client(connection: 7)
    let clientid = try #require(table.table.confirmedClients.first?.clientid)
    _ = try table.table.bindConnToSession(
      BIND_CONN_TO_SESSION4args(
        sessid: session.sessionid, dir: .CDFC4_FORE_OR_BOTH, useConnInRdmaMode: false),
      connection: 8, now: table.now)
    let ticket14 = table.table.takeBackSlot(clientid)
    #expect(ticket14?.connection == 8)
    table.table.connectionClosed(8)
    let ticket15 = table.table.takeBackSlot(clientid)
    #expect(ticket15?.connection == 7)
  }

  @Test("a lookup by owner finds only the confirmed instance of a client")
  func byOwner() throws {
    var table = TestTable()
    _ = try table.exchange("a")
    let owner = ClientOwner4(verifier: 1, ownerid: Array("a".utf8))
    #expect(table.table.client(owner: owner) == nil)
    _ = try table.client("a")
    #expect(table.table.client(owner: owner) != nil)
    #expect(table.table.client(owner: ClientOwner4(verifier: 2, ownerid: owner.ownerid)) == nil)
  }
}
