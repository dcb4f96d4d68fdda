import Dispatch
import Exports
import NIOCore
import ONCRPC
import RPC
import XDR

/// The filer's host or the MDS's, for the rare calls that get a connection each.
struct NFSv3Host: Sendable {
  /// A numeric address.
  let address: String
  let rpcbindPort: Int
  let options: FilerOptions
  let environment: NFSv3Environment

  init(filer address: String, _ options: FilerOptions, _ environment: NFSv3Environment) {
    self.address = address
    rpcbindPort = environment.filerRpcbindPort
    self.options = options
    self.environment = environment
  }

  /// The MDS's host, whose rpcbind and statd trust only calls over loopback.
  init(_ options: FilerOptions, _ environment: NFSv3Environment) {
    address = "127.0.0.1"
    rpcbindPort = environment.hostRpcbindPort
    var options = options
    options.meter = FilerMeter()
    self.options = options
    self.environment = environment
  }

  /// Makes one attempt at a call.
  /// - Parameters:
  ///   - port: nil for the one that rpcbind reports.
  ///   - deadline: nil for the time limit of a probe.
  /// - Throws: `NFSv3Link.Failure`, or the error of `decode`.
  func call<Value>(
    _ request: NFSv3Request, port: Int? = nil, until deadline: DispatchTime? = nil,
    _ decode: (inout XDRDecoder) throws -> Value
  ) throws -> Value {
    let port = try port ?? self.port(of: request.program, until: deadline)
    let link = NFSv3Link(request.program, at: .named(address), options, environment) { _ in port }
    defer { link.close() }
    let deadline = deadline ?? NFSv3Link.deadline(in: environment.probeLimit)
    return try link.call(request, .once(deadline), decode)
  }

  /// Asks rpcbind for a program's TCP port (RFC 1833).
  /// - Throws: `NFSv3Link.Failure` with PROG_UNAVAIL if there is none, or the error of the call.
  func port(of program: NFSv3Program, until deadline: DispatchTime? = nil) throws -> Int {
    if program == .rpcbind { return rpcbindPort }
    // GETPORT knows only IPv4, and some filers lack GETADDR of the later versions.
    let isIPv6 = address.contains(":")
    var rpcbind = NFSv3Program.rpcbind
    if isIPv6 { rpcbind.version = 3 }
    let request = NFSv3Request(rpcbind, 3) { encoder in
      encoder.uint32s(program.number, program.version)
      guard isIPv6 else { return encoder.uint32s(6, 0) }
      for text in ["tcp6", "", ""] { encoder.opaque(text.utf8) }
    }
    let port = try call(request, port: rpcbindPort, until: deadline) {
      guard isIPv6 else { return Int(try $0.uint32()) }
      return String(buffer: try $0.opaque3(limit: 128)).split(separator: ".").suffix(2)
        .reduce(0) { $0 << 8 | Int(UInt8($1) ?? 0) }
    }
    guard (1...65535).contains(port) else { throw NFSv3Link.Failure.refused(.progUnavail) }
    return port
  }

  /// Calls PMAPPROC_SET for a port, or PMAPPROC_UNSET for nil.
  /// - Returns: whether rpcbind has agreed.
  func register(_ program: NFSv3Program, over transport: NIOIPProtocol, port: Int?) throws -> Bool {
    let request = NFSv3Request(.rpcbind, port == nil ? 2 : 1) {
      $0.uint32s(program.number, program.version)
      $0.uint32s(UInt32(transport.rawValue), UInt32(port ?? 0))
    }
    return try call(request) { try $0.bool() }
  }
}
