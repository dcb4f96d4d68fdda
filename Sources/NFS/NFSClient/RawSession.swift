import NFSv4
import NIOCore

/// An NFSv4.1 session whose slots and sequence IDs its owner controls.
///
/// Unlike `ClientSession`, it never retries or recovers, and it only encodes requests, so a test
/// can corrupt, repeat or reorder them and send them over any transport.
public struct RawSession {
  /// The parameters of the session. Changes apply to later requests.
  public var parameters: SessionParameters
  /// The client ID that the server assigned.
  public let clientid: Clientid4
  /// The session ID that the server assigned.
  public let id: Sessionid4
  /// The sequence number of the CREATE_SESSION that created the session.
  public let createSequence: UInt32
  /// The last sequence ID of each slot.
  public var slots: [UInt32]

  /// Creates a session with EXCHANGE_ID and CREATE_SESSION.
  /// - Parameters:
  ///   - sequence: the sequence number for CREATE_SESSION if the server already knows the client.
  ///   - send: sends a COMPOUND and returns its results.
  /// - Throws: `CompoundError` if the server refuses, or the error of `send`.
  public init(
    _ parameters: SessionParameters, sequence: UInt32? = nil, protection: StateProtect4A = .none,
    send: (ByteBuffer) throws -> ByteBuffer
  ) throws {
    let minorversion = parameters.minorversion
    var exchange = parameters.exchangeId
    exchange.stateProtect = protection
    let client = try Self.alone(
      EXCHANGE_ID.self, exchange, minorversion: minorversion, send: send)
    let known = client.flags.contains(.CONFIRMED_R) ? sequence : nil
    createSequence = known ?? client.sequenceid
    let session = try Self.alone(
      CREATE_SESSION.self,
      parameters.createSession(client.clientid, sequence: createSequence),
      minorversion: minorversion, send: send)
    self.parameters = parameters
    clientid = client.clientid
    id = session.sessionid
    let granted = min(session.foreChanAttrs.maxrequests, parameters.foreChannel.maxrequests)
    slots = Array(repeating: 0, count: max(1, Int(granted)))
  }

  /// Sends one operation without SEQUENCE and returns its result.
  /// - Throws: `CompoundError` if the server refuses, or the error of `send`.
  public static func alone<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, minorversion: UInt32,
    send: (ByteBuffer) throws -> ByteBuffer
  ) throws -> Op.Resok {
    let compound = CompoundBuilder.encode(operation, arguments, minorversion: minorversion)
    var results = try CompoundResults(try send(compound))
    return try results.next(operation)
  }

  /// Encodes SEQUENCE with the slot's next sequence ID, then the operations that `build` appends.
  public mutating func request(
    slot: Int = 0, cachethis: Bool = false, _ build: (inout CompoundBuilder) -> Void
  ) -> ByteBuffer {
    slots[slot] &+= 1
    let sequence = SEQUENCE4args(
      sessionid: id, sequenceid: slots[slot], slotid: UInt32(slot),
      highestSlotid: UInt32(parameters.claimsAllSlots ? slots.count - 1 : slot),
      cachethis: cachethis)
    return CompoundBuilder.encode(
      SEQUENCE.self, sequence, minorversion: parameters.minorversion, then: build)
  }
}
