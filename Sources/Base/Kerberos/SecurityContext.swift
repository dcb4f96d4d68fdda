import CKerberos
import Glibc
import NIOCore
import Synchronization

/// A Kerberos security context, which signs and encrypts messages (RFC 2743, RFC 4121).
///
/// It is thread-safe. The library's contexts are not, so a large message is processed with a
/// temporary copy, and delays no other message. Tokens can therefore repeat their sequence numbers,
/// which RPCSEC_GSS ignores (RFC 2203 §5.2.2).
public final class SecurityContext: Sendable {
  /// The size from which a message takes much longer to process than a context takes to copy.
  public static let largeBytes = 32 << 10

  /// The result of accepting a client's ticket.
  public struct Accepted: Sendable {
    public let context: SecurityContext
    /// The client's principal, such as `alice@EXAMPLE.ORG`.
    public let client: [UInt8]
    /// The token that proves the server's identity to the client; it may be empty.
    public let token: ByteBuffer
    /// The remaining lifetime of the ticket.
    public let lifetime: Duration
  }

  private struct State: @unchecked Sendable {
    var handle: gss_ctx_id_t?
    /// The serialized context, once a copy has been needed.
    var exported: ByteBuffer?
  }

  private let state = Mutex(State())

  private init() {}

  deinit { state.withLock { Self.delete(&$0.handle) } }

  // MARK: Establishing a context

  /// Accepts a ticket for any `nfs/` principal of a keytab. It blocks to read the keytab, so a new
  /// key takes effect immediately.
  ///
  /// There is no replay cache. The caller must not trust the context until the client has signed
  /// something new with it.
  /// - Throws: if the keytab is unusable or the ticket is refused.
  public static func accept(_ token: ByteBuffer, keytab: Keytab) throws(GSSError) -> Accepted {
    var (ignored, seconds): (UInt32, UInt32) = (0, 0)
    var service = try name("nfs", ckerberos_service_name_type())
    var client = gss_name_t?.none
    defer {
      gss_release_name(&ignored, &service)
      gss_release_name(&ignored, &client)
    }
    let store = ["rcache": "none:", "keytab": keytab.path].compactMapValues { $0 }
    var credential = try credential(of: service, GSS_C_ACCEPT, store: store)
    defer { gss_release_cred(&ignored, &credential) }
    var types = try keytab.encryptionTypes()
    try GSSError.check {
      gss_krb5_set_allowable_enctypes(&$0, credential, UInt32(types.count), &types)
    }
    let context = SecurityContext()
    var (reply, text) = (gss_buffer_desc(), gss_buffer_desc())
    defer { _ = reply.take() }
    try context.call { minor, handle in
      token.withGSSBuffer {
        gss_accept_sec_context(
          &minor, &handle, credential, $0, nil, &client, nil, &reply, nil, &seconds, nil)
      }
    }
    // This also fails for an incomplete context. RC4 derives its key stream from a token's sequence
    // number, so it must not be used with copies.
    guard try context.sign([ByteBuffer(integer: 0)]).readableBytesView.starts(with: [4, 4]) else {
      throw GSSError("the session key is of type DES or RC4; enable AES for this principal")
    }
    try GSSError.check { gss_display_name(&$0, client, &text, nil) }
    return Accepted(
      context: context, client: Array(buffer: text.take()), token: reply.take(),
      lifetime: .seconds(seconds))
  }

  /// Establishes a context as a client, with mutual authentication. May block on the KDC.
  /// - Parameters:
  ///   - server: a principal such as `nfs/mds.example.org@EXAMPLE.ORG`.
  ///   - cache: the path of a credential cache.
  ///   - exchange: sends a token to the server, and returns the server's token.
  /// - Throws: ``GSSError``, or the error of `exchange`.
  public convenience init(
    server: String, cache: String, exchange: (ByteBuffer) throws -> ByteBuffer
  ) throws {
    self.init()
    var ignored: UInt32 = 0
    var target = try Self.name(server, GSS_KRB5_NT_PRINCIPAL_NAME)
    defer { gss_release_name(&ignored, &target) }
    var credential = try Self.credential(of: nil, GSS_C_INITIATE, store: ["ccache": cache])
    defer { gss_release_cred(&ignored, &credential) }
    func step(_ token: ByteBuffer) throws -> ByteBuffer {
      var output = gss_buffer_desc()
      try call { minor, handle in
        token.withGSSBuffer {
          gss_init_sec_context(
            &minor, credential, &handle, target, gss_mech_krb5, UInt32(GSS_C_MUTUAL_FLAG), 0, nil,
            $0, nil, &output, nil, nil)
        }
      }
      return output.take()
    }
    _ = try step(exchange(step(ByteBuffer())))
  }

  private static func name(_ text: String, _ type: gss_OID?) throws(GSSError) -> gss_name_t? {
    var name: gss_name_t?
    try GSSError.check { minor in
      ByteBuffer(string: text).withGSSBuffer { gss_import_name(&minor, $0, type, &name) }
    }
    return name
  }

  private static func credential(
    of name: gss_name_t?, _ usage: Int32, store: [String: String]
  ) throws(GSSError) -> gss_cred_id_t? {
    var elements = store.map { gss_key_value_element_desc(key: strdup($0), value: strdup($1)) }
    defer {
      for text in elements.flatMap({ [$0.key, $0.value] }) { free(.init(mutating: text)) }
    }
    var credential: gss_cred_id_t?
    try GSSError.check { minor in
      elements.withUnsafeMutableBufferPointer {
        var set = gss_key_value_set_desc(count: UInt32($0.count), elements: $0.baseAddress)
        return gss_acquire_cred_from(
          &minor, name, .max, gss_mech_set_krb5, usage, &set, &credential, nil, nil)
      }
    }
    return credential
  }

  // MARK: Protecting messages

  /// Returns the message integrity code (MIC) of the concatenated pieces.
  /// - Throws: if the library fails.
  public func sign(_ pieces: [ByteBuffer]) throws(GSSError) -> ByteBuffer {
    defer { withExtendedLifetime(pieces) {} }
    // A buffer's storage is on the heap, and stays in place while `pieces` holds it.
    var vector = pieces.map { $0.withGSSBuffer { Self.part(GSS_IOV_BUFFER_TYPE_DATA, $0.pointee) } }
    vector.append(Self.part(GSS_IOV_BUFFER_TYPE_MIC_TOKEN | GSS_IOV_BUFFER_FLAG_ALLOCATE))
    try call(byteCount: pieces.byteCount) {
      gss_get_mic_iov(&$0, $1, 0, &vector, Int32(pieces.count + 1))
    }
    return vector[pieces.count].buffer.take()
  }

  /// Checks the MIC of a message.
  /// - Throws: unless the other side of this context has signed the message.
  public func verify(_ mic: ByteBuffer, of message: ByteBuffer) throws(GSSError) {
    try call(byteCount: message.readableBytes) { minor, handle in
      message.withGSSBuffer { message in
        mic.withGSSBuffer { gss_verify_mic(&minor, handle, message, $0, nil) }
      }
    }
  }

  /// Encrypts a message in place.
  /// - Returns: the pieces of the token.
  /// - Throws: if the library fails.
  public func encrypt(_ message: consuming ByteBuffer) throws(GSSError) -> [ByteBuffer] {
    let data = message.withUnsafeMutableReadableBytes {
      gss_buffer_desc(length: $0.count, value: $0.baseAddress)
    }
    var vector = [
      Self.part(GSS_IOV_BUFFER_TYPE_HEADER | GSS_IOV_BUFFER_FLAG_ALLOCATE),
      Self.part(GSS_IOV_BUFFER_TYPE_DATA, data),
      Self.part(GSS_IOV_BUFFER_TYPE_TRAILER | GSS_IOV_BUFFER_FLAG_ALLOCATE),
    ]
    try call(byteCount: data.length) { gss_wrap_iov(&$0, $1, 1, 0, nil, &vector, 3) }
    return [vector[0].buffer.take(), message, vector[2].buffer.take()]
  }

  /// Returns the message in a token.
  /// - Throws: unless the other side of this context has encrypted it.
  public func decrypt(_ token: ByteBuffer) throws(GSSError) -> ByteBuffer {
    var output = gss_buffer_desc()
    var wasEncrypted = Int32(0)
    try call(byteCount: token.readableBytes) { minor, handle in
      token.withGSSBuffer { gss_unwrap(&minor, handle, $0, &output, &wasEncrypted, nil) }
    }
    let message = output.take()
    guard wasEncrypted != 0 else { throw GSSError("the message is signed but not encrypted") }
    return message
  }

  private static func part(_ type: Int32, _ data: gss_buffer_desc = .init()) -> gss_iov_buffer_desc
  {
    gss_iov_buffer_desc(type: UInt32(type), buffer: data)
  }

  /// Calls the library with a context that no other thread uses.
  private func call(
    byteCount: Int = 0, _ body: (_ minor: inout UInt32, inout gss_ctx_id_t?) -> UInt32
  ) throws(GSSError) {
    guard byteCount >= Self.largeBytes else {
      try GSSError.check { minor in state.withLock { body(&minor, &$0.handle) } }
      return
    }
    let exported = try state.withLock { state throws(GSSError) in
      if let exported = state.exported { return exported }
      // Exporting a context deletes it.
      var output = gss_buffer_desc()
      try GSSError.check { gss_export_sec_context(&$0, &state.handle, &output) }
      let exported = output.take()
      state = State(handle: try Self.restore(exported), exported: exported)
      return exported
    }
    var copy = try Self.restore(exported)
    defer { Self.delete(&copy) }
    try GSSError.check { body(&$0, &copy) }
  }

  private static func restore(_ exported: ByteBuffer) throws(GSSError) -> gss_ctx_id_t? {
    var handle: gss_ctx_id_t?
    try GSSError.check { minor in
      exported.withGSSBuffer { gss_import_sec_context(&minor, $0, &handle) }
    }
    return handle
  }

  private static func delete(_ handle: inout gss_ctx_id_t?) {
    var ignored: UInt32 = 0
    gss_delete_sec_context(&ignored, &handle, nil)
  }
}

extension [ByteBuffer] {
  /// The total number of readable bytes.
  public var byteCount: Int { reduce(0) { $0 + $1.readableBytes } }
}

extension ByteBuffer {
  fileprivate func withGSSBuffer<Value>(_ body: (gss_buffer_t) -> Value) -> Value {
    withUnsafeReadableBytes {
      var buffer = gss_buffer_desc(length: $0.count, value: .init(mutating: $0.baseAddress))
      return body(&buffer)
    }
  }
}

extension gss_buffer_desc {
  /// Returns a copy of a buffer that the library has allocated, and frees the original.
  mutating func take() -> ByteBuffer {
    var ignored: UInt32 = 0
    defer { gss_release_buffer(&ignored, &self) }
    return ByteBuffer(bytes: UnsafeRawBufferPointer(start: value, count: length))
  }
}
