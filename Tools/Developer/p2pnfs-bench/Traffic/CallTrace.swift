import Foundation
import Lab
import NFSv4

/// Lists the RPCs that cross a `Wiretap` in clear text, to show what forms a chain of round trips.
final class CallTrace: Sendable {
  private let log = RPCLog()

  /// The observer for the wiretap.
  var observer: Wiretap.Observer { { [log] in log.observe($0, at: $1) } }

  /// Returns a line for each call since the last use of this method: the milliseconds at which it
  /// left and until its reply left, the round trips in which it was sent and answered, and what it
  /// asked for.
  /// - Throws: `LabError` if some of the traffic could not be decoded.
  @discardableResult
  func take() throws -> [String] {
    let calls = try log.take().calls
    guard let first = calls.first else { return [] }
    // Handles are numbered in the order of their first use.
    var handles: [NfsFh4: Int] = [:]
    return calls.map { call in
      var words = [call.name]
      if let handle = call.handle {
        let number = handles[handle] ?? handles.count
        handles[handle] = number
        words.append("#\(number)")
      }
      var name = call.arguments(of: LOOKUP.self)?.objname
      if case .null(let opened) = call.arguments(of: OPEN.self)?.claim { name = opened }
      if let name { words.append(String(decoding: name, as: UTF8.self)) }
      if let read = call.arguments(of: READ.self) { words.append("\(read.offset)+\(read.count)") }
      let all = call.operations.map { NfsOpnum4(rawValue: $0.number).map { "\($0)" } ?? "?" }
      if !all.isEmpty { words.append("(\(all.joined(separator: " ").replacing("OP_", with: "")))") }
      return String(
        format: "%9.1f %7.1f %5d %5d  ", (call.sent - first.sent) / .milliseconds(1),
        call.replied.map { ($0 - call.sent) / .milliseconds(1) } ?? .nan,
        (call.sentClock - first.sentClock) / 2 + 1,
        call.repliedClock.map { ($0 - first.sentClock + 1) / 2 } ?? 0)
        + words.joined(separator: " ")
    }
  }
}
