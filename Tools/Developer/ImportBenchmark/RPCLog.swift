import ClusterWire
import Lab
import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import XDR

/// One RPC that crossed a link in clear text, in either direction and of any program.
public struct ObservedCall: Sendable {
  /// The caller's IPv4 address.
  public var source: String
  public var call: RPCCall
  public var sent: ContinuousClock.Instant
  public var replied: ContinuousClock.Instant?
  /// The logical times with which the call and its reply left. See `Wiretap`.
  public var sentClock: Int
  public var repliedClock: Int?

  /// The operations of an NFS COMPOUND, each with a decoder that is positioned at its arguments.
  /// The list ends at an operation that is not in the standard.
  public var operations: [(number: UInt32, arguments: XDRDecoder)] {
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
  public var handle: NfsFh4? {
    arguments(of: PUTFH.self)?.object
  }

  /// Returns the arguments of the COMPOUND's first operation of a type.
  public func arguments<Op: NfsOperation>(of: Op.Type) -> Op.Arguments? {
    guard var decoder = operations.first(where: { $0.number == Op.opnum.rawValue })?.arguments
    else { return nil }
    return try? Op.Arguments(from: &decoder)
  }

  /// The name of the procedure, or of the main operations of a COMPOUND or CB_COMPOUND.
  public var name: String {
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
    /// The number of records that were not RPC messages.
    var malformedCount = 0
  }

  /// One direction of a connection. Each end is an address followed by a port.
  private struct Flow: Hashable {
    var source: [UInt8]
    var target: [UInt8]
    var reversed: Flow { Flow(source: target, target: source) }
  }

  /// Splits one direction of a connection into records, and keeps the beginning of each.
  private struct Stream {
    private static let keptBytes = 4096
    var next: UInt32
    var isEncrypted = false
    var unanswered: [UInt32: Int] = [:]
    /// Segments by sequence number that have not been consumed, because an earlier one is missing.
    var segments: [UInt32: ArraySlice<UInt8>] = [:]
    var mark: [UInt8] = []
    var missingBytes = 0
    var record: [UInt8] = []

    /// Adds a segment, which may be early or repeated, and returns the records that it completes.
    mutating func add(_ payload: ArraySlice<UInt8>, at sequence: UInt32) -> [[UInt8]] {
      guard !isEncrypted else { return [] }
      if payload.count > segments[sequence]?.count ?? 0 { segments[sequence] = payload }
      var records: [[UInt8]] = []
      while let (start, bytes) = segments.first(where: { Int32(bitPattern: next &- $0.key) >= 0 }) {
        segments[start] = nil
        var rest = bytes.dropFirst(Int(next &- start))
        next &+= UInt32(rest.count)
        while !rest.isEmpty {
          if mark.count < 4 {
            mark.append(rest.removeFirst())
            // These bytes begin a TLS handshake. As a record mark they would announce 369 MB.
            isEncrypted = mark == [0x16, 0x03]
            guard !isEncrypted else { return records }
            if mark.count == 4 { missingBytes = Int(RPCLog.integer(mark[...]) & 0x7fff_ffff) }
          } else {
            let part = rest.prefix(missingBytes)
            record += part.prefix(Self.keptBytes - record.count)
            rest = rest.dropFirst(part.count)
            missingBytes -= part.count
          }
          guard mark.count == 4, missingBytes == 0 else { continue }
          if mark[0] >= 0x80 { records.append(exchange(&record, with: [])) }
          mark = []
        }
      }
      return records
    }
  }

  private struct State {
    var streams: [Flow: Stream] = [:]
    var traffic = Traffic()
  }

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

  private static func integer(_ bytes: ArraySlice<UInt8>) -> UInt32 {
    bytes.reduce(0) { $0 << 8 | UInt32($1) }
  }

  /// Accounts for one Ethernet frame, which left at a logical time.
  func observe(_ frame: ArraySlice<UInt8>, at clock: Int) {
    func field(_ offset: Int, _ count: Int) -> ArraySlice<UInt8> {
      frame.dropFirst(offset).prefix(count)
    }
    func number(_ offset: Int, _ count: Int) -> Int { Int(Self.integer(field(offset, count))) }
    let ipv4 = 0x0800
    let tcp = 6
    let udp = 17
    let syn = 2
    guard number(12, 2) == ipv4 else { return }
    if number(23, 1) == udp { state.withLock { $0.traffic.datagramCount += 1 } }
    guard number(23, 1) == tcp else { return }
    let header = 14 + 4 * (number(14, 1) & 15)
    let flow = Flow(
      source: Array(field(26, 4) + field(header, 2)),
      target: Array(field(30, 4) + field(header + 2, 2)))
    let sequence = Self.integer(field(header + 4, 4))
    let payload = frame.prefix(14 + number(16, 2))
      .dropFirst(header + 4 * (number(header + 12, 1) >> 4))
    state.withLock { state in
      if number(header + 13, 1) & syn != 0 { state.streams[flow] = Stream(next: sequence &+ 1) }
      if !payload.isEmpty { state.traffic.segmentCount += 1 }
      for record in state.streams[flow]?.add(payload, at: sequence) ?? [] {
        switch try? RPCMessage(record: ByteBuffer(bytes: record)) {
        case .call(let call):
          let index = state.traffic.calls.count
          state.streams[flow]?.unanswered[call.xid] = index
          let observed = ObservedCall(
            source: flow.source.prefix(4).map { "\($0)" }.joined(separator: "."),
            call: call, sent: .now, sentClock: clock)
          state.traffic.calls.append(observed)
        case .reply(let reply):
          if let index = state.streams[flow.reversed]?.unanswered.removeValue(forKey: reply.xid) {
            state.traffic.calls[index].replied = .now
            state.traffic.calls[index].repliedClock = clock
          }
        case nil: state.traffic.malformedCount += 1
        }
      }
    }
  }
}
