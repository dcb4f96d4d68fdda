import NIOCore
import XDR

extension FilerOptions {
  /// Asks the filer's mountd for its exports, as `showmount -e` does (RFC 1813 §5.2.5). It blocks.
  /// - Returns: the clients of each directory, of which there are none if all hosts are admitted;
  ///   nil if the filer does not tell.
  package func listExports() -> [String: [String]]? {
    let host = NFSv3Host(filer: address.host, self, environment)
    return try? host.call(NFSv3Request(.mount, 5)) { reply in
      var exports: [String: [String]] = [:]
      while try reply.bool() {
        let path = String(buffer: try reply.opaque3(limit: 1024))
        var clients: [String] = []
        while try reply.bool() { clients.append(String(buffer: try reply.opaque3(limit: 255))) }
        exports[path, default: []] += clients
      }
      return exports
    }
  }
}
