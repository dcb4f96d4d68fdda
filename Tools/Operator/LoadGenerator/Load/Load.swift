import Glibc
import NFSv4

/// A load on one server that can be run repeatedly over the same connections. It must be used by
/// one thread at a time.
public final class Load {
  /// The plan. Everything except its turns may be changed between runs.
  public var plan: LoadPlan
  /// The data server that receives the load, if a layout redirected it.
  public internal(set) var dataServer: ServerAddress?
  private let connections: [LoadConnection]
  private let copy: FileCopy?
  /// The MDS session that keeps the file open while the load runs against a data server.
  private let opener: PlainSession?

  /// - Parameters:
  ///   - sessions: the sessions to use, each with up to the plan's number of slots.
  ///   - copy: a local copy of the file that is read.
  ///   - opener: the session that opened the file, if it is not one of `sessions`.
  public convenience init(
    _ plan: LoadPlan, over sessions: [PlainSession], copy: FileCopy? = nil,
    opener: PlainSession? = nil
  ) {
    self.init(plan, sockets: sessions.map { ($0, [$0.connection]) }, copy: copy, opener: opener)
  }

  /// - Parameter sockets: the connections of each session, which get equal shares of its slots.
  init(
    _ plan: LoadPlan, sockets: [(PlainSession, [PlainSocket])], copy: FileCopy?,
    opener: PlainSession?
  ) {
    self.plan = plan
    self.copy = copy
    self.opener = opener
    var firstTurn = 0
    connections = sockets.flatMap { client, sockets in
      let share = max(1, client.slotCount / sockets.count)
      let slotCount = min(plan.slotCount, share, LoadConnection.slotLimit)
      return sockets.enumerated().map { index, socket in
        defer { firstTurn += slotCount }
        return LoadConnection(
          socket: socket, sessionid: client.session.id,
          slotids: index * slotCount..<(index + 1) * slotCount, sequenceid: client.session.slots[0],
          firstTurn: firstTurn, recordBytes: Self.longestRecord(of: plan),
          kerberos: client.connection.kerberos)
      }
    }
  }

  private static func longestRecord(of plan: LoadPlan) -> Int {
    plan.turns.joined().map(\.record.count).max() ?? 0
  }

  /// Runs the plan once, blocking the calling thread.
  /// - Throws: on any unexpected reply. The load cannot be run again after that.
  public func run() throws -> LoadResult {
    try opener?.renew()
    let renew = opener.map { opener in { try opener.renew() } }
    let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
    return try LoadLoop(plan, on: connections, copy: copy?.bytes ?? nothing, renew: renew).run()
  }
}
