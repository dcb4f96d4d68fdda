import NFSv4
import NIOCore
import Synchronization

/// Requests that wait briefly for conflicting state on a file to be returned.
///
/// Without this they would get NFS4ERR_DELAY, which a stock client retries after 100 ms and then
/// with exponential backoff.
final class DelayedRequests<Request: Sendable>: Sendable {
  /// How long a request waits. Most recalls complete in one round trip. One that has not by then
  /// may take much longer, so it is better to free the client's slot.
  static var timeout: TimeAmount { .milliseconds(200) }
  /// The maximum number of waiting requests. Further ones do not wait.
  static var capacity: Int { 4096 }

  private struct Table {
    var nextTicket: UInt64 = 1
    var tickets: [UInt64: (request: Request, file: NfsFh4, client: Clientid4)] = [:]
    var countsByClient: [Clientid4: Int] = [:]
    var ticketsByFile: [NfsFh4: Set<UInt64>] = [:]

    mutating func leave(_ ticket: UInt64) -> Request? {
      guard let taken = tickets.removeValue(forKey: ticket) else { return nil }
      ticketsByFile[taken.file]?.remove(ticket)
      if ticketsByFile[taken.file]?.isEmpty == true { ticketsByFile[taken.file] = nil }
      let count = countsByClient[taken.client, default: 1] - 1
      countsByClient[taken.client] = count > 0 ? count : nil
      return taken.request
    }
  }

  private let table = Mutex(Table())

  var count: Int { table.withLock { $0.tickets.count } }
  /// The files that requests wait for.
  var files: [NfsFh4] { table.withLock { Array($0.ticketsByFile.keys) } }

  /// - Returns: the ID of the waiting request; nil if the table is full.
  func enter(_ request: Request, of client: Clientid4 = 0, for file: NfsFh4) -> UInt64? {
    table.withLock { table in
      // A client may hold as many places as are free, so it cannot take more than half.
      let count = table.countsByClient[client, default: 0]
      guard count < Self.capacity - table.tickets.count else { return nil }
      table.countsByClient[client] = count + 1
      let ticket = table.nextTicket
      table.nextTicket += 1
      table.tickets[ticket] = (request, file, client)
      table.ticketsByFile[file, default: []].insert(ticket)
      return ticket
    }
  }

  /// - Returns: the request to the first caller, and nil afterwards.
  func leave(_ ticket: UInt64) -> Request? { table.withLock { $0.leave(ticket) } }

  /// Removes and returns the requests that wait for these files, in arrival order.
  func leave(_ files: [NfsFh4]) -> [Request] {
    table.withLock { table in
      var requests: [Request] = []
      for file in files {
        for ticket in (table.ticketsByFile[file] ?? []).sorted() {
          if let request = table.leave(ticket) { requests.append(request) }
        }
      }
      return requests
    }
  }
}
