import Dispatch
import Exports
import NFSClient
import NFSv4
import NIOCore

extension FilerOptions {
  /// Finds out whether an ``NFSv4Fence`` works at the filer: it destroys a session of its own from
  /// another connection, and tries to use it on the first. It blocks.
  /// - Returns: why the filer would not refuse a previous leader; nil if it would.
  /// - Throws: why the filer cannot be asked.
  package func obstacleToFence(timeout: Duration = .seconds(5)) throws(StorageError) -> String? {
    guard address.version != .v3 else { return "NFSv3 has no sessions that a new leader could end" }
    let session = try NFSv4Export.connect(self, name: clientName, until: .now() + timeout.inSeconds)
      .session
    defer { session.shutDown(keepsState: false) }
    guard let entry = session.entry, let first = session.slots.connection else {
      throw StorageError("the filer \(address) has closed the connection", .outage)
    }
    do {
      guard try session.destroy(entry, at: entry) else {
        return "the filer knows a session only on the connection that has made it"
      }
      // The client ID would otherwise stay until its lease ends.
      defer {
        _ = try? session.send(DESTROY_CLIENTID.self, .init(clientid: entry.clientid), on: first)
          .wait()
      }
      let call = SEQUENCE4args(
        sessionid: entry.id, sequenceid: 1, slotid: 0, highestSlotid: 0, cachethis: false)
      do {
        _ = try session.send(SEQUENCE.self, call, on: first).wait()
      } catch ClientError.status(let status, _) {
        if status.isEndedSession { return nil }
      }
      return "the filer still knows a session that it claims to have destroyed"
    } catch ClientError.status(let status, _) where !status.isBusySession {
      return "the filer does not let another connection destroy a session (\(status))"
    } catch {
      throw StorageError("the filer \(address) has not completed the probe: \(error)", .outage)
    }
  }
}
