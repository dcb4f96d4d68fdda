import NFSv4
import NIOCore
import RawNFS
import XDR

/// Sends inputs to a real MDS and a real peer that run in this process, so that the coverage of
/// their request handlers guides the fuzzer. State carries over from one input to the next.
///
/// An input is a word of ``Options`` and a payload. Each word 0xFFFFF0nn in the payload is replaced
/// by value number nn of those that cannot be guessed, such as filehandles (see `placeholders`).
final class DaemonTarget {
  enum Kind {
    /// The payload is the operation count and the operations of a COMPOUND.
    case mds, peer
    /// The payload is a procedure number of the block program and its arguments.
    case blocks
  }

  private struct Options: OptionSet {
    let rawValue: UInt32

    /// The payload is the whole byte stream of a new connection instead.
    static let rawStream = Options(rawValue: 1)
    /// The COMPOUND comes from a member instead of a client.
    static let member = Options(rawValue: 2)
    /// No valid SEQUENCE is put before the operations.
    static let noSequence = Options(rawValue: 4)
    static let cacheReply = Options(rawValue: 8)
    /// The block call goes to the peer instead of the MDS.
    static let toPeer = Options(rawValue: 16)
  }

  /// After this many inputs the clients restart, which releases their opens and locks.
  private static let inputsPerSession = 500

  private let kind: Kind
  private let cluster: FuzzCluster
  private var clients: [FuzzCluster.Route: RawClient] = [:]
  private var fileValues: [ByteBuffer] = []
  /// The results of `openMountedFile()` for the latest client of the peer.
  private var mountValues = [ByteBuffer](repeating: ByteBuffer(), count: 3)
  private var inputCount = 0

  init(_ kind: Kind, in directory: String) throws {
    self.kind = kind
    cluster = try FuzzCluster(in: directory)
  }

  func run(_ input: [UInt8]) throws -> Bool {
    var payload = ByteBuffer(bytes: input)
    guard let options = payload.readInteger(as: UInt32.self).map(Options.init) else { return false }
    if inputCount.isMultiple(of: Self.inputsPerSession) {
      clients = [:]
      fileValues = try client(.init(toPeer: false, asMember: false)).openSampleFile()
    }
    inputCount += 1
    let route = FuzzCluster.Route(
      toPeer: kind == .blocks ? options.contains(.toPeer) : kind == .peer,
      asMember: kind == .blocks || options.contains(.member))
    let client = try client(route)
    payload = Self.expand(payload, with: placeholders(for: client))
    if options.contains(.rawStream) { return try sendStream(payload, toPeer: route.toPeer) }
    // A record consists of whole words.
    payload.writeRepeatingByte(0, count: -payload.readableBytes & 3)
    let outcome =
      try kind == .blocks
      ? client.callBlockProgram(payload)
      : client.sendOperations(
        payload, inSession: !options.contains(.noSequence), isCached: options.contains(.cacheReply))
    if outcome == .lost { clients[route] = nil }
    return outcome == .valid
  }

  /// The client ID, the session ID, the fuzzer's member ID, and then the results of
  /// `openSampleFile()` and `openMountedFile()`. The corpus depends on this order.
  private func placeholders(for client: RawClient) -> [ByteBuffer] {
    [
      ByteBuffer(integer: client.session.clientid), client.session.id.xdr,
      ByteBuffer(integer: cluster.credentials.local?.id.rawValue ?? 0),
    ] + fileValues + mountValues
  }

  private func client(_ route: FuzzCluster.Route) throws -> RawClient {
    if let client = clients[route] { return client }
    let client = try cluster.client(route)
    clients[route] = client
    if route.toPeer, !route.asMember {
      mountValues = (try? client.openMountedFile()) ?? mountValues
    }
    return client
  }

  private func sendStream(_ bytes: ByteBuffer, toPeer: Bool) throws -> Bool {
    let connection = try cluster.connect(.init(toPeer: toPeer, asMember: false))
    connection.setTimeout(.seconds(60))
    connection.send(bytes)
    connection.finishSending()
    do {
      _ = try connection.isClosedByOtherSide()
    } catch let failure as RawConnection.Failure where failure.isTimeout {
      throw FuzzError("the daemon did not close a connection whose stream had ended")
    } catch {
      // The daemon has replied with TLS records.
    }
    return false
  }

  private static func expand(_ payload: ByteBuffer, with values: [ByteBuffer]) -> ByteBuffer {
    var rest = payload
    var result = ByteBuffer()
    while let word = rest.readInteger(as: UInt32.self) {
      if word >> 8 == 0xFF_FFF0 {
        result.writeImmutableBuffer(values[Int(word & 0xFF) % values.count])
      } else {
        result.writeInteger(word)
      }
    }
    result.writeImmutableBuffer(rest)
    return result
  }
}
