import NFSServer
import NFSv4
import NIOCore
import Testing

/// A server with an object of every kind, and a client that runs sample operations on them.
struct Stage {
  let server: TestServer
  let client: TestClient
  let folder: MemoryTree.Object
  let file: MemoryTree.Object
  let link: MemoryTree.Object
  let fifo: MemoryTree.Object

  init(
    past: TestPast = TestPast(), maxResponseBytes: UInt32 = 1 << 20,
    maxCachedResponseBytes: UInt32 = 4096
  ) throws {
    server = TestServer(past: past)
    client = try TestClient(
      server, maxResponseBytes: maxResponseBytes, maxCachedResponseBytes: maxCachedResponseBytes)
    folder = server.tree.add("folder", .NF4DIR, mode: 0o777)
    file = server.tree.add("file", mode: 0o666, uid: 1000, in: folder.id)
    link = server.tree.add("link", .NF4LNK, content: Array("text".utf8), mode: 0o777)
    fifo = server.tree.add("fifo", .NF4FIFO, mode: 0o666)
  }

  /// Appends the operations that set up the filehandles for a sample operation.
  /// - Parameter object: replaces the default file or directory.
  private func prepare(
    _ place: SampleOperation.Place, _ object: MemoryTree.Object?, _ builder: inout CompoundBuilder
  ) {
    func put(_ object: MemoryTree.Object) {
      builder.append(PUTFH.self, PUTFH4args(object: object.handle))
    }
    switch place {
    case .nothing, .alone: break
    case .file: put(object ?? file)
    case .directory: put(object ?? folder)
    case .link: put(object ?? link)
    case .fileInDirectory:
      put(file)
      builder.append(SAVEFH.self, Void4())
      put(object ?? folder)
    case .directories, .files:
      put(object ?? (place == .files ? file : folder))
      builder.append(SAVEFH.self, Void4())
    }
  }

  /// Runs an operation and returns its status.
  /// - Parameters:
  ///   - operation: the last operation of the COMPOUND. All earlier ones must succeed.
  ///   - object: see `prepare`.
  func status(
    of operation: SampleOperation, _ stateid: Stateid4 = .anonymous,
    on object: MemoryTree.Object? = nil
  ) throws -> Nfsstat4 {
    var count = 0
    let request = client.request { builder in
      prepare(operation.place, object, &builder)
      operation.append(&builder, stateid)
      count = builder.operationCount
    }
    return try reply(request, operationCount: count).status
  }

  func reply(_ request: ByteBuffer, operationCount: Int) throws -> CompoundResults {
    let reply = server.reply(request, caller: client.caller, connection: client.connection)
    let results = try CompoundResults(try #require(reply))
    #expect(results.count == operationCount)
    return results
  }

  /// Returns the status of an operation that is sent without its arguments.
  func statusWithoutArguments(of operation: SampleOperation) throws -> Nfsstat4 {
    var count = 1
    var request: ByteBuffer
    if operation.place == .alone {
      var builder = CompoundBuilder(minorversion: 2)
      request = builder.finish()
    } else {
      request = client.request { builder in
        prepare(operation.place, nil, &builder)
        count = builder.operationCount + 1
      }
    }
    request.writeInteger(operation.opnum.rawValue)
    // The operation count follows the empty tag and the minor version.
    request.setInteger(UInt32(count), at: request.readerIndex + 8)
    return try reply(request, operationCount: count).status
  }

  /// Returns the status of an operation whose result does not fit the reply.
  /// - Parameters:
  ///   - limitBytes: the maximum size of the reply, including all headers.
  ///   - isKept: whether the reply must be cached for a retry.
  func status(
    of operation: SampleOperation, within limitBytes: Int, isKept: Bool
  ) throws -> Nfsstat4 {
    var count = 0
    func request(_ appendIt: Bool) -> ByteBuffer {
      client.request(cachethis: isKept) { builder in
        builder.append(PUTFH.self, PUTFH4args(object: link.handle))
        builder.append(READLINK.self, Void4())
        prepare(operation.place, nil, &builder)
        if appendIt { operation.append(&builder, .anonymous) }
        count = builder.operationCount
      }
    }
    server.tree.change(link) { $0.content = [] }
    let reply = server.reply(
      request(false), caller: client.caller, connection: client.connection)
    // The RPC header counts too. This leaves one word, and every result needs two.
    let used = try #require(reply).readableBytes + 24
    server.tree.change(link) { $0.content = Array(repeating: 1, count: limitBytes - 4 - used) }
    let full = request(true)
    return try self.reply(full, operationCount: count).status
  }

  /// Sends an operation twice, the second time on a new connection, like a client that has lost its
  /// first connection.
  /// - Returns: both replies, and whether the second request changed anything.
  func sendTwice(
    _ operation: SampleOperation
  ) throws -> (first: ByteBuffer?, second: ByteBuffer?, isDoneTwice: Bool) {
    let request = client.request(cachethis: true) { builder in
      prepare(operation.place, nil, &builder)
      operation.append(&builder, .anonymous)
    }
    func changes() -> [UInt64: Changeid4] {
      server.tree.nodes.withLock { $0.all.mapValues(\.change) }
    }
    let first = server.reply(request, caller: client.caller, connection: client.connection)
    let before = changes()
    let second = server.reply(
      request, caller: client.caller, connection: server.newConnection())
    return (first, second, changes() != before)
  }
}
