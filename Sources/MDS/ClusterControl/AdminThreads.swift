import AdminAPI
import AdminServer
import Dispatch
import Exports
import FoundationEssentials
import NFSv4
import NIOCore
import ServiceLifecycle
import Synchronization

/// Runs the admin requests that may block on an export, so that they delay nothing else.
final class AdminThreads: Sendable {
  private static let limit = 64

  private let tree: ExportTree
  /// The number of requests that occupy a thread.
  private let count = Atomic<Int>(0)

  init(_ tree: ExportTree) { self.tree = tree }

  /// Runs `body` on a thread of its own, which may block on file access. The caller stops waiting
  /// when the server stops.
  /// - Parameter paths: the paths that `body` uses. It does not run if their exports have stalled.
  func run<Value: Sendable>(
    for paths: [String] = [], _ body: @escaping @Sendable () throws(AdminRefusal) -> Value
  ) async -> Result<Value, AdminRefusal> {
    for pseudo in tree.unavailable.map(\.pseudo) {
      if paths.contains(where: {
        $0.split(separator: "/").starts(with: pseudo.split(separator: "/"))
      }) {
        return .failure(.conflict("the file system of the export \(pseudo) does not respond"))
      }
    }
    guard count.add(1, ordering: .relaxed).oldValue < Self.limit else {
      count.subtract(1, ordering: .relaxed)
      return .failure(.conflict("too many requests are waiting for a file system"))
    }
    let (results, sink) = AsyncStream.makeStream(of: Result<Value, AdminRefusal>.self)
    DispatchQueue(label: "p2pnfs.AdminRequest").async {
      sink.yield(Result { () throws(AdminRefusal) in try body() })
      self.count.subtract(1, ordering: .relaxed)
    }
    return await withGracefulShutdownHandler {
      await results.first { _ in true } ?? .failure(.conflict("the server is stopping"))
    } onGracefulShutdown: {
      sink.finish()
    }
  }

  /// Builds a document that names files. If no thread is available to look up their paths, the
  /// document lacks the paths but is otherwise complete.
  /// - Parameter build: receives a function that returns the path for a filehandle in base64.
  func withPaths<Document: Sendable>(
    _ build: @escaping @Sendable (_ path: (String) -> String?) -> Document
  ) async -> Document {
    let document = await run { () throws(AdminRefusal) in build(self.path) }
    return (try? document.get()) ?? build { _ in nil }
  }

  /// Returns the path of a file from its filehandle in base64. May block on disk I/O.
  private func path(_ handle: String) -> String? {
    guard let bytes = Data(base64Encoded: handle) else { return nil }
    let file = NfsFh4(ByteBuffer(bytes: bytes))
    guard tree.export(id: tree.exportID(of: file))?.isResponsive != false else {
      return nil
    }
    return tree.paths.path(of: file)
  }
}
