import Dispatch
import Glibc
import NIOCore
import NIOPosix
import RPC
import Synchronization
import TestSupport
import Testing

@Suite(.timeLimit(.minutes(2))) struct RPCListenerTests {
  @Test("an address in use cannot be bound")
  func inUse() async throws {
    let server = try await Listening(ScriptedService())
    await #expect(throws: IOError.self) {
      _ = try await RPCListener.bind(
        host: "127.0.0.1", port: server.port, group: .singletonMultiThreadedEventLoopGroup,
        service: ScriptedService(), limits: RPCConnectionLimits(), connectionLimit: 1,
        logger: quiet)
    }
    await server.listener.close()
  }

  @Test("a closed listener refuses new connections and keeps existing ones")
  func closed() async throws {
    let server = try await Listening(ScriptedService())
    let client = try await server.connect()
    #expect(try await client.echo(1) == ByteBuffer(integer: UInt32(1)))
    await server.listener.close()
    await #expect(throws: (any Error).self) { try await server.connect() }
    #expect(try await client.echo(2) == ByteBuffer(integer: UInt32(2)))
    client.close()
  }

  @Test("a call from an already reset connection never runs without a remote address")
  func reset() async throws {
    let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    let nameless = Atomic<Int>(0)
    let listener = try await RPCListener.bind(
      host: "127.0.0.1", port: 0, group: group,
      service: ScriptedService { call, connection in
        if connection.remoteHost.isEmpty { nameless.add(1, ordering: .relaxed) }
        ScriptedService.echo(call, connection)
      }, limits: RPCConnectionLimits(), connectionLimit: 10, logger: quiet)
    let address = try #require(listener.localAddress)
    // Block the server's only thread until the connection has been reset.
    let isGone = DispatchSemaphore(value: 0)
    group.next().execute { isGone.wait() }
    let sent = Self.sendAndReset(record(10, 0, 2, 7, 1, 1, 0, 0, 0, 0), to: address)
    isGone.signal()
    #expect(sent)
    let client = try await RPCConnector.connect(
      host: "127.0.0.1", port: try #require(address.port),
      group: .singletonMultiThreadedEventLoopGroup, service: ScriptedService(),
      limits: RPCConnectionLimits(), timeout: .seconds(60), logger: quiet)
    for number: UInt32 in 0..<3 {
      #expect(try await client.echo(number) == ByteBuffer(integer: number))
    }
    #expect(nameless.load(ordering: .relaxed) == 0)
    client.close()
    await listener.close()
    try await group.shutdownGracefully()
  }

  /// - Returns: whether all bytes were sent.
  private static func sendAndReset(_ bytes: ByteBuffer, to address: SocketAddress) -> Bool {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(descriptor) }
    let isConnected = address.withSockAddr { connect(descriptor, $0, socklen_t($1)) == 0 }
    let count = bytes.withUnsafeReadableBytes { write(descriptor, $0.baseAddress, $0.count) }
    var option = linger(l_onoff: 1, l_linger: 0)
    setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &option, socklen_t(MemoryLayout<linger>.size))
    return isConnected && count == bytes.readableBytes
  }

  @Test("connections beyond the limit are closed until an existing one ends")
  func connectionLimit() async throws {
    let server = try await Listening(ScriptedService(), connectionLimit: 2)
    let first = try await server.connect()
    let second = try await server.connect()
    _ = try await first.echo(1)
    _ = try await second.echo(1)
    try await server.rawSocket().executeThenClose { inbound, _ in
      do {
        for try await _ in inbound { Issue.record("a connection beyond the limit got a reply") }
      } catch is IOError {
        // The connection was reset.
      }
    }
    #expect(try await first.echo(2) == ByteBuffer(integer: UInt32(2)))
    first.close()
    for await _ in server.service.closed { break }
    // The slot is released shortly after the service is notified.
    var answer: ByteBuffer?
    while answer == nil {
      let third = try? await server.connect()
      answer = try? await third?.echo(3)
      third?.close()
    }
    #expect(answer == ByteBuffer(integer: UInt32(3)))
    second.close()
    await server.listener.close()
  }

  @Test("reading pauses at the limit of calls in flight and resumes after replies")
  func callsInFlight() async throws {
    let held = Mutex<[(UInt32, RPCConnection)]>([])
    let (arrivals, arrived) = AsyncStream<Void>.makeStream()
    let server = try await Listening(
      ScriptedService { call, connection in
        held.withLock { $0.append((call.xid, connection)) }
        arrived.yield()
      }, limits: RPCConnectionLimits(recordBytes: 1 << 20, callsInFlight: 4))
    let client = try await server.connect()
    // Each call is larger than one socket read.
    let futures = (0..<32).map { _ in
      client.call(
        program: 7, version: 1, procedure: 1, arguments: ByteBuffer(repeating: 0, count: 900_000),
        timeout: .seconds(100))
    }
    var most = 0
    var replied = 0
    var arrival = arrivals.makeAsyncIterator()
    while replied < 32 {
      await arrival.next()
      let waiting = held.withLock { $0.count }
      most = max(most, waiting)
      guard waiting >= 4 || replied + waiting == 32 else { continue }
      for (xid, connection) in held.withLock({ held in
        defer { held = [] }
        return held
      }) {
        connection.reply(xid: xid, .success)
        replied += 1
      }
    }
    for future in futures { _ = try await future.get() }
    #expect(most <= 5, "\(most) calls in flight")
    client.close()
    await server.listener.close()
  }

  @Test("the server stops reading from a client that does not read its replies")
  func unreadReplies() async throws {
    let received = Atomic<Int>(0)
    let payload = ByteBuffer(repeating: 7, count: 1 << 20)
    let (pauses, paused) = AsyncStream<Void>.makeStream()
    let server = try await Listening(
      ScriptedService { call, connection in
        let count = received.add(1, ordering: .relaxed).newValue
        connection.reply(xid: call.xid, .success, results: [payload])
        if !connection.channel.isWritable { paused.yield() }
        if count == 100 { paused.finish() }
      })
    try await server.rawSocket().executeThenClose { inbound, outbound in
      // The client never reads, so the replies fill the socket buffers and then the server's queue.
      // Each call is sent separately and padded to more than one socket read.
      var call = record(10, 0, 2, 7, 1, 1, 0, 0, 0, 0)
      call.setInteger(UInt32(0x8000_0000 | (40 + 300_000)), at: call.readerIndex)
      call.writeRepeatingByte(0, count: 300_000)
      let padded = call
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask { for _ in 0..<100 { try await outbound.write(padded) } }
        for await _ in pauses { break }
        // The queue is full, so any further calls stay in the socket buffers.
        let before = received.load(ordering: .relaxed)
        let connection = await server.service.opened.first { _ in true }
        try await connection?.eventLoop.submit {}.get()
        let after = received.load(ordering: .relaxed)
        #expect(after - before <= 4)
        #expect(after < 60, "the server read \(after) calls")
        group.cancelAll()
      }
      _ = inbound
    }
    await server.listener.close()
  }
}
