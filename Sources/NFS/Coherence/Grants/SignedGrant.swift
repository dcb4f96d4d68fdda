import NFSv4
import NIOCore
import Support

/// A grant that LAYOUTGET puts into the filehandle of a layout, so that the data server needs no
/// PROXY_OPEN. It is made only for files that every user may read, and so names no principal.
///
/// The MDS records it like any other grant, and it is valid until it is revoked or the data
/// server's registration ends. `docs/internals/protocols.md` has the encoding.
package struct SignedGrant: Hashable, Sendable {
  /// The length of the message authentication code.
  package static let codeBytes = 16
  /// The number of bytes before the MDS's filehandle: the routing cookie, the fields and the MAC.
  package static let prefixBytes = fieldBytes + codeBytes
  private static let fieldBytes = 8 + 12 + 8 + 8 + 8 + 4

  /// The MDS's filehandle.
  package var file: NfsFh4
  package var proxyStateid: StateidOther
  /// The reader's client ID at the MDS.
  package var clientid: Clientid4
  package var change: Changeid4
  package var size: UInt64
  /// Whether READs must come from a source port below 1024.
  package var needsReservedPort: Bool

  package init(
    file: NfsFh4, proxyStateid: StateidOther, clientid: Clientid4, change: Changeid4, size: UInt64,
    needsReservedPort: Bool
  ) {
    self.file = file
    self.proxyStateid = proxyStateid
    self.clientid = clientid
    self.change = change
    self.size = size
    self.needsReservedPort = needsReservedPort
  }

  /// Returns the value that replaces a routing cookie in a filehandle that carries a grant.
  package static func marked(_ cookie: UInt64) -> UInt64 { cookie ^ 0x8000_0000 }

  /// Returns the filehandle that carries this grant, or nil if `sign` fails.
  /// - Parameters:
  ///   - registration: the stateid of the data server's registration.
  ///   - client: the address from which READs must come.
  ///   - transport: the protection that their connection must have.
  ///   - sign: returns a code of `codeBytes` for a message.
  package func handle(
    cookie: UInt64, registration: StateidOther, client: HostAddress,
    transport: TransportSecurity = .plain, sign: ([UInt8]) -> [UInt8]?
  ) -> NfsFh4? {
    var bytes = ByteBufferAllocator().buffer(capacity: NFS4.FHSIZE)
    bytes.writeMultipleIntegers(
      Self.marked(cookie), proxyStateid.high, proxyStateid.low, clientid, change, size,
      UInt32(needsReservedPort ? 1 : 0))
    let message = Self.message(bytes.readableBytesView, file, registration, client, transport)
    guard let code = sign(message) else { return nil }
    bytes.writeBytes(code)
    bytes.writeImmutableBuffer(file.bytes)
    return NfsFh4(bytes)
  }

  /// Decodes the grant in a filehandle.
  /// - Returns: nil unless it has one that was signed for this registration, address and transport.
  package init?(
    handle: NfsFh4, cookie: UInt64, registration: StateidOther, client: HostAddress,
    transport: TransportSecurity = .plain,
    isAuthentic: (_ code: [UInt8], _ message: [UInt8]) -> Bool
  ) {
    var bytes = handle.bytes
    guard
      let (marked, high, low, clientid, change, size, flags) = bytes.readMultipleIntegers(
        as: (UInt64, UInt64, UInt32, UInt64, UInt64, UInt64, UInt32).self),
      marked == Self.marked(cookie), let code = bytes.readBytes(length: Self.codeBytes)
    else { return nil }
    let fields = handle.bytes.readableBytesView.prefix(Self.fieldBytes)
    let file = NfsFh4(bytes)
    let message = Self.message(fields, file, registration, client, transport)
    guard isAuthentic(code, message) else { return nil }
    self.init(
      file: file, proxyStateid: StateidOther(high: high, low: low), clientid: clientid,
      change: change, size: size, needsReservedPort: flags != 0)
  }

  private static func message(
    _ fields: ByteBufferView, _ file: NfsFh4, _ registration: StateidOther, _ client: HostAddress,
    _ transport: TransportSecurity
  ) -> [UInt8] {
    var text = ByteBufferAllocator().buffer(capacity: 256)
    text.writeStaticString("p2pnfs grant, 1")
    text.writeMultipleIntegers(registration.high, registration.low, UInt8(client.count))
    text.writeBytes(client)
    text.writeNullTerminatedString(transport.rawValue)
    text.writeBytes(fields)
    text.writeImmutableBuffer(file.bytes)
    return text.readBytes(length: text.readableBytes) ?? []
  }
}
