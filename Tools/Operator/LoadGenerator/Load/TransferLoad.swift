import NFSClient
import NFSv4
import NIOCore

/// Reads or writes files of equal size once and at the same time, as a client with `nconnect` does:
/// the requests of one session take turns on its connections.
public struct TransferLoad: Sendable {
  /// The size of each READ or WRITE.
  public var requestBytes = 1 << 20
  private let paths: [String]
  private let connectionCount: Int
  /// The number of requests in flight, whatever the number of connections.
  private static let window = 16

  /// - Parameter paths: existing files, relative to the server's root.
  public init(paths: [String], connectionCount: Int) {
    self.paths = paths
    self.connectionCount = connectionCount
  }

  /// Reads the files, blocking the calling thread.
  /// - Parameter copy: the contents of all files, one after the other.
  /// - Returns: the server that received the READs, and the time that they took.
  /// - Throws: the error of a connection or a call, or `ClientError` if the data is wrong.
  public func read(with client: SessionFactory, route: ReadLoad.Route, copy: FileCopy) throws
    -> (server: ServerAddress, duration: Duration)
  {
    let opener = try client.session(slotCount: 1)
    var reader = client
    let steps = try paths.map { path in
      let source = try ReadSource(path, route: route, client: client, opener: opener)
      reader = source.reader
      return source.step(readBytes: requestBytes)
    }
    let load = try prepare(steps, reader, byteCount: copy.bytes.count, copy: copy, opener: opener)
    return (reader.server, try ContinuousClock().measure { _ = try load.run() })
  }

  /// Fills the files with unstable WRITEs and commits them, blocking the calling thread.
  /// - Parameter byteCount: the size of all files together.
  /// - Returns: the time that this took.
  /// - Throws: the error of a connection or a call.
  public func write(with client: SessionFactory, byteCount: Int) throws -> Duration {
    let opener = try client.session(slotCount: 1)
    let handles = try paths.map { try opener.lookup($0) }
    let data = ByteBuffer(repeating: 0x55, count: requestBytes)
    let steps = try zip(paths, handles).map { path, handle in
      let (name, directory) = try opener.parent(of: path)
      let stateid = try opener.openForWriting(name, in: directory)
      var step = LoadStep(identity: client.identity) {
        $0.append(PUTFH.self, PUTFH4args(object: handle))
        $0.append(
          WRITE.self, WRITE4args(stateid: stateid, offset: 0, stable: .UNSTABLE4, data: data))
      }
      step.writeBytes = requestBytes
      return step
    }
    let load = try prepare(steps, client, byteCount: byteCount, copy: nil, opener: opener)
    return try ContinuousClock().measure {
      _ = try load.run()
      for handle in handles {
        try opener.perform(COMMIT.self, COMMIT4args(offset: 0, count: 0), on: handle)
      }
    }
  }

  private func prepare(
    _ steps: [LoadStep], _ client: SessionFactory, byteCount: Int, copy: FileCopy?,
    opener: PlainSession
  ) throws -> Load {
    var plan = LoadPlan(turns: steps.map { [$0] }, slotCount: Self.window, seconds: 86_400)
    plan.window = Self.window
    plan.fileBytes = byteCount / paths.count
    plan.turnLimit = plan.fileBytes / requestBytes * paths.count
    // Linux asks for 64 slots.
    let session = try client.session(slotCount: 64)
    let others = try (1..<connectionCount).map { _ in try PlainSocket(to: client.server) }
    return Load(
      plan, sockets: [(session, [session.connection] + others)], copy: copy, opener: opener)
  }
}
