import Dispatch
import Kerberos
import NIOCore
import ONCRPC
import Synchronization
import XDR

/// Wraps and unwraps the arguments and the results of one call (RFC 2203 §5.3.2).
///
///     struct rpc_gss_data_t { unsigned int seq_num; proc_req_arg_t arg; };
///     struct rpc_gss_integ_data { opaque databody_integ<>; opaque checksum<>; };
///     struct rpc_gss_priv_data { opaque databody_priv<>; };
final class GSSCall: CallProtection {
  let principal: KerberosPrincipal
  let contextNumber: Int
  private let context: SecurityContext
  private let sequence: UInt32

  init(_ principal: KerberosPrincipal, context: SecurityContext, number: Int = 0, sequence: UInt32)
  {
    contextNumber = number
    self.principal = principal
    self.context = context
    self.sequence = sequence
  }

  func protect(_ results: [ByteBuffer]) -> (verifier: OpaqueAuth, results: [ByteBuffer])? {
    try? (.gss(context.sign([ByteBuffer(integer: sequence)])), wrap(results))
  }

  func wrap(_ pieces: [ByteBuffer]) throws(GSSError) -> [ByteBuffer] {
    guard principal.service != .RPC_GSS_SVC_NONE else { return pieces }
    let body = [ByteBuffer(integer: sequence)] + pieces
    var encoder = XDREncoder(capacity: 512)
    if principal.service == .RPC_GSS_SVC_INTEGRITY {
      encoder.opaqueSlices(body)
      encoder.opaque(try context.sign(body))
    } else {
      // The pieces may belong to a cache, so a copy is encrypted.
      let count = body.byteCount
      var copy =
        count < SecurityContext.largeBytes
        ? ByteBufferAllocator().buffer(capacity: count) : BufferPool.buffer(capacity: count)
      for piece in body { copy.writeImmutableBuffer(piece) }
      encoder.opaqueSlices(try context.encrypt(consume copy))
    }
    return encoder.finish()
  }

  /// - Throws: `XDRError` or `GSSError` if the data was altered or belongs to another call.
  func unwrap(_ data: ByteBuffer) throws -> ByteBuffer {
    guard principal.service != .RPC_GSS_SVC_NONE else { return data }
    var decoder = XDRDecoder(data)
    var body = try decoder.opaque(limit: data.readableBytes)
    if principal.service == .RPC_GSS_SVC_INTEGRITY {
      try context.verify(decoder.opaque(limit: OpaqueAuth.bodyLimitBytes), of: body)
    } else {
      body = try context.decrypt(body)
    }
    guard body.readInteger() == sequence else {
      throw GSSError("the sequence numbers in the body and the header differ")
    }
    return body
  }

  private static let queues = (0..<MachineProcessors.count).map { _ in
    DispatchQueue(label: "p2pnfs.GSSWrap")
  }
  private static let turn = Atomic<UInt>(0)

  /// Returns the queue for wrapping or unwrapping this many bytes; nil if an event loop can do it.
  /// One mebibyte takes several milliseconds.
  static func queue(for byteCount: Int, _ service: RpcGssSvc) -> DispatchQueue? {
    guard service != .RPC_GSS_SVC_NONE, byteCount >= SecurityContext.largeBytes else { return nil }
    return queues[Int(turn.wrappingAdd(1, ordering: .relaxed).newValue % UInt(queues.count))]
  }
}
