import FoundationEssentials

/// A request of etcd's v3 API whose result is a `Value`. All reads of keys are linearizable.
public struct EtcdCall<Value: Sendable>: Sendable {
  let path: String
  let json: String
  /// The expected size of a large reply. It lengthens the wait before the next member is tried.
  var replyBytes = 0
  var isStream = false
  /// The result if the lease does not exist; nil if that is an error.
  var withoutLease: Value?
  let extract: @Sendable (EtcdReply) -> Value

  func value(of response: Result<Data, EtcdError>) throws(EtcdError) -> Value {
    if case .failure(let error) = response, error.kind == .leaseNotFound, let withoutLease {
      return withoutLease
    }
    let body = try response.get()
    do {
      if isStream {
        // An error from closing the stream may follow on a second line.
        let line = Data(body.prefix { $0 != UInt8(ascii: "\n") })
        return extract(try JSONDecoder().decode(EtcdStreamReply.self, from: line).result)
      }
      return extract(try JSONDecoder().decode(EtcdReply.self, from: body))
    } catch {
      throw EtcdError(.unavailable, "etcd's reply to \(path) is invalid: \(error)")
    }
  }
}

/// A lease that etcd granted.
public struct EtcdLease: Hashable, Sendable {
  /// The lease's identifier.
  public let id: Int64
  /// The granted time to live, which etcd raises to at least 1.5 times its election timeout.
  public let seconds: Int
}

extension EtcdCall where Value == EtcdEntry? {
  /// Reads a key. The result is nil if it does not exist.
  public static func get(_ key: String) -> Self {
    Self(path: "kv/range", json: #"{"key":\#(quote(key))}"#) { $0.entries.first }
  }
}

extension EtcdCall where Value == [EtcdEntry] {
  /// Reads the first `limit` keys that have a prefix, in ascending order.
  /// - Parameter start: the lowest key to return; nil for the prefix itself.
  public static func list(prefix: String, from start: String? = nil, limit: Int) -> Self {
    // The byte 0xff does not occur in UTF-8.
    let end = quote(Array(prefix.utf8) + [0xff])
    let json = #"{"key":\#(quote(start ?? prefix)),"range_end":\#(end),"limit":"\#(limit)"}"#
    return Self(path: "kv/range", json: json) { $0.entries }
  }

  /// Reads a range of keys in ascending order.
  /// - Parameter expectedBytes: the approximate size of the values, at most a few MiB.
  public static func range(_ keys: Range<String>, expectedBytes: Int) -> Self {
    let json = #"{"key":\#(quote(keys.lowerBound)),"range_end":\#(quote(keys.upperBound))}"#
    return Self(path: "kv/range", json: json, replyBytes: expectedBytes) { $0.entries }
  }
}

extension EtcdCall where Value == EtcdOutcome {
  /// Atomically runs `success` if all conditions hold, and otherwise `failure`. By default etcd
  /// accepts 128 operations and 1.5 MiB.
  public static func transaction(
    if conditions: [EtcdCondition] = [], then success: [EtcdOperation],
    else failure: [EtcdOperation] = []
  ) -> Self {
    let json = """
      {"compare":[\(conditions.map(\.json).joined(separator: ","))],\
      "success":[\(success.map(\.json).joined(separator: ","))],\
      "failure":[\(failure.map(\.json).joined(separator: ","))]}
      """
    return Self(path: "kv/txn", json: json) {
      EtcdOutcome(
        succeeded: $0.succeeded ?? false, revision: $0.header?.revision?.value ?? 0,
        entries: $0.entries)
    }
  }
}

extension EtcdCall where Value == EtcdLease {
  /// Creates a lease.
  public static func grantLease(seconds: Int) -> Self {
    Self(path: "lease/grant", json: #"{"TTL":"\#(seconds)"}"#) {
      EtcdLease(id: $0.id?.value ?? 0, seconds: $0.seconds)
    }
  }
}

extension EtcdCall where Value == Int {
  /// Renews a lease. The result is its time to live in seconds, or 0 if it has ended.
  ///
  /// A renewal does not pass through consensus, so a member that has just lost its leadership can
  /// still confirm one. A read that succeeds afterwards proves that there is a quorum.
  public static func keepAlive(_ lease: Int64) -> Self {
    Self(path: "lease/keepalive", json: #"{"ID":"\#(lease)"}"#, isStream: true, withoutLease: 0) {
      $0.seconds
    }
  }

  /// Reads the remaining whole seconds of a lease. The result is negative if it has ended.
  public static func timeToLive(_ lease: Int64) -> Self {
    Self(path: "lease/timetolive", json: #"{"ID":"\#(lease)"}"#, withoutLease: -1) { $0.seconds }
  }
}

extension EtcdCall where Value == [String] {
  /// Reads the cluster's alarms, such as `alarm:NOSPACE`. While there is one, etcd refuses writes.
  public static func alarms() -> Self {
    Self(path: "maintenance/status", json: "{}") { reply in
      let words: [Substring] = (reply.errors ?? []).flatMap { $0.split(separator: " ") }
      return Set(words).filter { $0.hasPrefix("alarm:") }.map { String($0) }.sorted()
    }
  }
}
