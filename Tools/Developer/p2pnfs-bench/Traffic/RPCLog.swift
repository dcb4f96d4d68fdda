import Assessment
import ClusterWire
import Lab
import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import XDR

/// One RPC that crossed a link in clear text, in either direction and of any program.
struct ObservedCall: Sendable {
  var call: RPCCall
  var sent: ContinuousClock.Instant
  var replied: ContinuousClock.Instant?

  /// The operations of an NFS COMPOUND, each with a decoder that is positioned at its arguments.
  /// The list ends at an operation that is not in the standard.
  var operations: [(number: UInt32, arguments: XDRDecoder)] {
    var decoder = XDRDecoder(call.arguments)
    guard call.prog == NFS4.program, call.vers == 4,
      let header = try? CompoundArguments(from: &decoder)
    else {
      return []
    }
    var found: [(UInt32, XDRDecoder)] = []
    while found.count < header.operationCount, let number = try? decoder.uint32() {
      found.append((number, decoder))
      guard let operation = NfsOpnum4(rawValue: number),
        (try? OperationCatalogue.skipArguments(of: operation, from: &decoder)) == true
      else { break }
    }
    return found
  }

  /// The filehandle of the COMPOUND's first PUTFH.
  var handle: NfsFh4? {
    arguments(of: PUTFH.self)?.object
  }

  /// Returns the arguments of the COMPOUND's first operation of a type.
  func arguments<Op: NfsOperation>(of: Op.Type) -> Op.Arguments? {
    guard var decoder = operations.first(where: { $0.number == Op.opnum.rawValue })?.arguments
    else { return nil }
    return try? Op.Arguments(from: &decoder)
  }

  /// The name of the procedure, or of the main operations of a COMPOUND or CB_COMPOUND.
  var name: String {
    guard call.prog != BlockProtocol.program else {
      return "member " + Self.name(call.proc, in: BlockProtocol.Procedure.self)
    }
    guard call.proc != 0 else { return "NULL" }
    guard call.prog == NFS4.program else { return callbackName }
    guard call.vers == 4 else { return Filer.nameOfVersion3Procedure(Int(call.proc)) }
    let names = operations.map { Self.name($0.number, in: NfsOpnum4.self) }
    let incidental = ["ACCESS", "GETATTR", "GETFH", "PUTROOTFH", "PUTFH", "SEQUENCE"]
    var main: [String] = []
    for name in names where !incidental.contains(name) && !main.contains(name) { main.append(name) }
    guard main.isEmpty else { return main.joined(separator: "+") }
    return incidental.first(where: names.contains) ?? "COMPOUND"
  }

  private var callbackName: String {
    var decoder = XDRDecoder(call.arguments)
    guard (try? CbCompoundArguments(from: &decoder)) != nil, (try? decoder.uint32()) != nil,
      (try? CB_SEQUENCE4args(from: &decoder)) != nil, let number = try? decoder.uint32()
    else { return "CB_SEQUENCE" }
    return Self.name(number, in: NfsCbOpnum4.self)
  }

  private static func name<Name: RawRepresentable<UInt32>>(_ number: UInt32, in: Name.Type)
    -> String
  {
    Name(rawValue: number).map { String("\($0)".trimmingPrefix("OP_")) } ?? "number \(number)"
  }
}

/// Reassembles the TCP streams on a link and collects their RPCs. It skips TLS connections.
final class RPCLog: Sendable {
  /// Everything that crossed the link in an interval.
  struct Traffic {
    var calls: [ObservedCall] = []
    /// The number of UDP datagrams, which carry gossip.
    var datagramCount = 0
    var segmentCount = 0
    /// The number of records that were not RPC messages, or were lost in a gap.
    var malformedCount = 0
  }

  /// One direction of a connection.
  private struct Flow: Hashable {
    var source: Segment.Endpoint
    var target: Segment.Endpoint
    var reversed: Flow { Flow(source: target, target: source) }
  }

  private struct Stream {
    var messages: RecordStream = RecordStream()
    var unanswered: [UInt32: Int] = [:]
  }

  private struct State {
    var streams: [Flow: Stream] = [:]
    var traffic = Traffic()

    /// Adds a segment, which may be early or repeated, to its stream if the SYN has been seen.
    mutating func records(completedBy segment: Segment, on flow: Flow) -> [Record] {
      guard var stream = streams.removeValue(forKey: flow) else { return [] }
      defer { streams[flow] = stream }
      guard !stream.messages.isEncrypted else { return [] }
      let skippedBytes: Int = stream.messages.skippedBytes
      stream.messages.add(segment) { _ in RPCLog.keptBytes }
      if stream.messages.gapCount > 0, stream.messages.skippedBytes > skippedBytes {
        traffic.malformedCount += 1
      }
      return exchange(&stream.messages.records, with: [])
    }
  }

  /// How much of the beginning of each record is kept.
  private static let keptBytes: Int = 4096

  private let state = Mutex(State())

  /// The number of TCP segments with data since the last ``take()``.
  var segmentCount: Int { state.withLock { $0.traffic.segmentCount } }

  /// Returns the traffic since the last call of this method.
  /// - Throws: `LabError` if some of it could not be decoded, so that the count would be too low.
  @discardableResult
  func take() throws -> Traffic {
    let traffic = state.withLock { state in
      for flow in Array(state.streams.keys) { state.streams[flow]?.unanswered = [:] }
      return exchange(&state.traffic, with: Traffic())
    }
    guard traffic.malformedCount == 0 else {
      throw LabError("\(traffic.malformedCount) records on the link are not RPC messages")
    }
    return traffic
  }

  /// Accounts for one Ethernet frame.
  func observe(_ frame: ArraySlice<UInt8>) {
    guard let segment = Segment(ethernetFrame: ByteBuffer(bytes: frame)),
      segment.source.address.isIPv4
    else { return }
    guard segment.isTCP else { return state.withLock { $0.traffic.datagramCount += 1 } }
    let flow = Flow(source: segment.source, target: segment.destination)
    state.withLock { state in
      if segment.flags.contains(.syn) { state.streams[flow] = Stream() }
      if segment.byteCount > 0 { state.traffic.segmentCount += 1 }
      for record in state.records(completedBy: segment, on: flow) {
        switch try? RPCMessage(record: record.head) {
        case .call(let call):
          let index = state.traffic.calls.count
          state.streams[flow]?.unanswered[call.xid] = index
          state.traffic.calls.append(ObservedCall(call: call, sent: .now))
        case .reply(let reply):
          if let index = state.streams[flow.reversed]?.unanswered.removeValue(forKey: reply.xid) {
            state.traffic.calls[index].replied = .now
          }
        case nil: state.traffic.malformedCount += 1
        }
      }
    }
  }
}
