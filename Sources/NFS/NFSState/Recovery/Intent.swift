import NFSSessions
import NFSv4
import ONCRPC
import Support
import VFS
import XDR

/// A change that would fail if it ran twice, as it is recorded before it runs.
///
/// It names one observable effect, from which the next leader can tell whether the change was made.
public struct Intent: Hashable, Sendable {
  /// What is true after the change, and was false before it.
  public enum Effect: Hashable, Sendable {
    /// The name refers to an object of this type (CREATE).
    case creates(NfsFtype4)
    /// The name refers to a regular file (OPEN with an exclusive create).
    case createsFile(Verifier4)
    /// The name refers to this object (LINK, RENAME).
    case links(NfsFh4)
    /// The name does not refer to this object (REMOVE).
    case removes(NfsFh4)
    /// The extended attribute of that name exists (SETXATTR).
    case addsAttribute
    /// The extended attribute of that name does not exist (REMOVEXATTR).
    case removesAttribute
  }

  /// What is known about the change.
  public enum Outcome: Hashable, Sendable {
    case unknown
    case failed
    /// The change was made. The filehandle is that of the object that it created, if any.
    case done(created: NfsFh4?)
  }

  public var call: CallID
  /// The index of the operation in its COMPOUND.
  public var position: UInt32
  /// The result of `SessionService.fingerprint` for the COMPOUND.
  public var fingerprint: UInt64
  /// The caller, without its relay.
  public var caller: Caller
  /// The directory that contains `name`, or the object whose extended attribute it is.
  public var object: NfsFh4
  public var name: [UInt8]
  public var effect: Effect
  public var outcome = Outcome.unknown
  /// The number of leaders that have inherited the record.
  public var takeovers: UInt32 = 0

  public init(
    call: CallID, position: UInt32, fingerprint: UInt64, caller: Caller, object: NfsFh4,
    name: [UInt8], effect: Effect
  ) {
    self.call = call
    self.position = position
    self.fingerprint = fingerprint
    self.caller = caller
    self.caller.relay = nil
    self.object = object
    self.name = name
    self.effect = effect
  }
}

/// An entry of the stored journal of intents, which is a sequence of these in XDR.
public enum IntentRecord: Hashable, Sendable {
  case intent(Intent)
  /// The outcome of an earlier intent.
  case outcome(CallID, position: UInt32, Intent.Outcome)
}

/// Stable storage for the journal of intents. The methods may block, and are never called
/// concurrently. After a failure, any or none of the bytes may have been stored.
public protocol IntentStore: Sendable {
  /// The journal that the previous leader left.
  var inheritedIntents: [IntentRecord] { get }

  /// Whether changes of local file systems are recorded too, and not only those of remote ones.
  var coversDisks: Bool { get }

  /// Appends records, or replaces the journal if `replacing` is true, atomically and durably.
  /// - Returns: false if they cannot be stored.
  func write(_ records: [IntentRecord], replacing: Bool) -> Bool
}

extension IntentRecord: XDRCodable {
  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    let isIntent = try decoder.bool()
    let call = try CallID(from: &decoder)
    let position = try decoder.uint32()
    let outcome: Intent.Outcome =
      switch try decoder.uint32() {
      case 0: .unknown
      case 1: .failed
      default: .done(created: try decoder.optional(NfsFh4.init)?.detached())
      }
    guard isIntent else {
      self = .outcome(call, position: position, outcome)
      return
    }
    var intent = Intent(
      call: call, position: position, fingerprint: try decoder.uint64(),
      caller: try Caller(stored: &decoder), object: try NfsFh4(from: &decoder).detached(),
      name: try decoder.bytes(limit: NFS4.OPAQUE_LIMIT), effect: try Intent.Effect(from: &decoder))
    intent.outcome = outcome
    intent.takeovers = try decoder.uint32()
    self = .intent(intent)
  }

  public func encode(to encoder: inout XDREncoder) {
    func begin(isIntent: Bool, _ call: CallID, _ position: UInt32, _ outcome: Intent.Outcome) {
      encoder.bool(isIntent)
      call.encode(to: &encoder)
      encoder.uint32s(position, outcome == .unknown ? 0 : outcome == .failed ? 1 : 2)
      if case .done(let created) = outcome { encoder.optional(created) { $0.encode(to: &$1) } }
    }
    switch self {
    case .outcome(let call, let position, let outcome):
      begin(isIntent: false, call, position, outcome)
    case .intent(let intent):
      begin(isIntent: true, intent.call, intent.position, intent.outcome)
      encoder.uint64(intent.fingerprint)
      intent.caller.store(to: &encoder)
      intent.object.encode(to: &encoder)
      encoder.opaque(intent.name)
      intent.effect.encode(to: &encoder)
      encoder.uint32(intent.takeovers)
    }
  }
}

extension Intent.Effect: XDRCodable {
  public init(from decoder: inout XDRDecoder) throws(XDRError) {
    switch try decoder.uint32() {
    case 1: self = .creates(try NfsFtype4(from: &decoder))
    case 2: self = .createsFile(try decoder.uint64())
    case 3: self = .links(try NfsFh4(from: &decoder).detached())
    case 4: self = .removes(try NfsFh4(from: &decoder).detached())
    case 5: self = .addsAttribute
    case 6: self = .removesAttribute
    case let other: throw .badEnumeration(type: "Intent.Effect", value: other)
    }
  }

  public func encode(to encoder: inout XDREncoder) {
    switch self {
    case .creates(let type): encoder.uint32s(1, type.rawValue)
    case .createsFile(let verifier):
      encoder.uint32(2)
      encoder.uint64(verifier)
    case .links(let object), .removes(let object):
      encoder.uint32(self == .links(object) ? 3 : 4)
      object.encode(to: &encoder)
    case .addsAttribute: encoder.uint32(5)
    case .removesAttribute: encoder.uint32(6)
    }
  }
}

extension Caller {
  fileprivate init(stored decoder: inout XDRDecoder) throws(XDRError) {
    let ids = try decoder.array(limit: 1 << 16) { d throws(XDRError) in try d.uint32() }
    self.init(
      principal: RPCPrincipal(stored: ids),
      address: HostAddress(try decoder.bytes(limit: 16)), isPrivileged: try decoder.bool(),
      transport: TransportSecurity.allCases.dropFirst(Int(try decoder.uint32())).first)
  }

  fileprivate func store(to encoder: inout XDREncoder) {
    encoder.array(principal.stored) { $1.uint32($0) }
    encoder.opaque(address)
    encoder.bool(isPrivileged)
    let transports = TransportSecurity.allCases
    encoder.count(transport.flatMap(transports.firstIndex) ?? transports.count)
  }
}

/// A principal is stored as a list of IDs. A Kerberos principal has the reserved user ID, followed
/// by its service and the bytes of its name.
extension RPCPrincipal {
  fileprivate init(stored ids: [UInt32]) {
    if ids.count < 2 {
      self = .none
    } else if ids[0] == .max, let service = RpcGssSvc(rawValue: ids[1]) {
      self = .kerberos(.init(name: ids[2...].map(UInt8.init(clamping:)), service: service))
    } else {
      self = .sys(uid: ids[0], gid: ids[1], gids: Array(ids[2...]))
    }
  }

  fileprivate var stored: [UInt32] {
    switch self {
    case .none, .sys(.max, _, _): []
    case .sys(let uid, let gid, let gids): [uid, gid] + gids
    case .kerberos(let user): [.max, user.service.rawValue] + user.name.map(UInt32.init)
    }
  }
}
