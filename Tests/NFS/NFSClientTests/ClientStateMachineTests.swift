import NFSClient
import NFSv4
import Testing

@Suite struct ClientStateMachineTests {
  private struct Request: SessionRequest, Equatable {
    var name: String
    var isRepeatable = false
  }

  /// Returns a client whose two slots hold "a" and the repeatable "b", while "c" waits.
  private func busy(_ recovery: SessionParameters.Recovery) -> ClientStateMachine<Request> {
    var parameters = SessionParameters(
      owner: ClientOwner4(verifier: 1, ownerid: [1]), minorversion: 2)
    parameters.recovery = recovery
    var machine = ClientStateMachine<Request>(parameters)
    machine.startSession(Sessionid4(high: 1, low: 1), clientid: 1, slotCount: 2)
    machine.waiting = [
      Request(name: "a"), Request(name: "b", isRepeatable: true), Request(name: "c"),
    ]
    while machine.next() != nil {}
    return machine
  }

  @Test("retransmit recovery sends interrupted requests again with the same SEQUENCE")
  func retransmit() {
    var machine = busy(.retransmit)
    let sent = machine.outstanding.map(\.sequence)
    for sequence in sent { _ = machine.handle(.connectionClosed, of: sequence) }
    let resumed = machine.resume()
    #expect(resumed.map(\.sequence) == sent)
    #expect(resumed.map(\.request?.name) == ["a", "b"])
  }

  @Test("probe recovery probes interrupted slots and queues only repeatable requests again")
  func probe() {
    var machine = busy(.probe)
    let sent = machine.outstanding.map(\.sequence)
    for sequence in sent { _ = machine.handle(.connectionClosed, of: sequence) }
    let probes = machine.resume()
    #expect(probes.map(\.sequence.sequenceid) == [1, 1])
    #expect(probes.allSatisfy { $0.request == nil })
    #expect(machine.waiting.map(\.name) == ["b", "c"])
    for call in probes { _ = machine.handle(.refused(.NFS4ERR_SEQ_FALSE_RETRY), of: call.sequence) }
    let next = machine.next()
    #expect(next?.sequence.sequenceid == 2)
  }

  @Test("a new session takes over the pending requests and ignores replies to the old one")
  func newSession() {
    var machine = busy(.retransmit)
    let sent = machine.outstanding.map(\.sequence)
    machine.startSession(Sessionid4(high: 1, low: 2), clientid: 1, slotCount: 2)
    while machine.next() != nil {}
    for sequence in sent { _ = machine.handle(.accepted([], compound: .NFS4_OK), of: sequence) }
    let pending = machine.endSession()
    #expect(pending.map(\.name) == ["a", "b", "c"])
  }
}
