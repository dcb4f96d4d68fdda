import Kerberos
import NIOCore
import ONCRPC

/// The client side of RPCSEC_GSS, for tests and benchmarks. It does not check the verifiers of
/// replies, and only one thread may use it.
public final class GSSClient {
  /// The protection of later calls.
  public var service: RpcGssSvc
  private let context: SecurityContext
  private let handle: ByteBuffer
  private var sequence: UInt32 = 0

  /// Creates a context at a server.
  /// - Parameters:
  ///   - server: the server's principal.
  ///   - cache: the path of the user's credential cache.
  ///   - send: calls the NULL procedure with a credential and arguments, and returns its results.
  /// - Throws: `GSSError` if either side refuses, or the error of `send`.
  public init(
    server: String, cache: String, service: RpcGssSvc,
    send: (OpaqueAuth, ByteBuffer) throws -> ByteBuffer
  ) throws {
    var handle = ByteBuffer()
    let credential = RpcGssCred(.RPCSEC_GSS_INIT, sequence: 0, service: service, handle: handle)
    context = try SecurityContext(server: server, cache: cache) { token in
      let results = try RpcGssInitRes(
        xdr: send(.gss(credential.xdr), RpcGssInitArg(token: token).xdr))
      guard results.major == 0 else { throw GSSError("the server refused the ticket") }
      handle = ByteBuffer(bytes: results.handle.readableBytesView)
      return results.token
    }
    self.service = service
    self.handle = handle
  }

  /// Sets the credential and the verifier of a call, and wraps its arguments.
  /// - Returns: a function that unwraps the results.
  /// - Throws: if the library fails.
  @discardableResult
  public func protect(
    _ call: inout RPCCall, as procedure: RpcGssCred.Procedure = .RPCSEC_GSS_DATA
  ) throws -> (ByteBuffer) throws -> ByteBuffer {
    sequence += 1
    let protection = GSSCall(
      KerberosPrincipal(name: [], service: service), context: context, sequence: sequence)
    call.cred = .gss(
      RpcGssCred(procedure, sequence: sequence, service: service, handle: handle).xdr)
    call.verf = .gss(try context.sign([call.signedHeader]))
    call.arguments = try protection.wrap([call.arguments]).reduce(into: ByteBuffer()) {
      $0.writeImmutableBuffer($1)
    }
    return protection.unwrap
  }
}
