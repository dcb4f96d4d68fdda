import Logging
import Synchronization
import Telemetry
import Testing

@Suite struct AuditLogTests {
  /// Collects what a daemon with `log_level: critical` would write.
  private final class Output: Sendable {
    let lines = Mutex<[String]>([])
    let events = EventLog()

    var logger: Logger {
      let json = JSONLogHandler(write: { line in self.lines.withLock { $0.append(line) } })
      var logger = Logger(label: "test") { _ in
        MultiplexLogHandler([json, EventLogHandler(events: self.events)])
      }
      logger.logLevel = .critical
      return logger
    }

    func values(of key: String) -> [String] {
      lines.withLock { $0 }.compactMap { line -> String? in
        guard case .string(let text)? = JSONText.value(Array(line.utf8))?["facts"]?[key] else {
          return nil
        }
        return text
      }
    }
  }

  private let output = Output()
  private let log = AuditLog(callerLimit: 3)

  private func record(_ caller: String, _ event: AuditEvent = .mount, times: Int = 1) {
    for _ in 0..<times { log.record(event, caller: caller, object: "/a", logger: output.logger) }
  }

  @Test("a record is logged at any log level, and does not displace operator events")
  func level() {
    record("a", .joinRefused)
    #expect(["audit", "caller", "object"].flatMap(output.values) == ["join_refused", "a", "/a"])
    #expect(output.events.events().isEmpty)
  }

  @Test("a noisy caller hides neither other callers nor its own other events")
  func noisyCaller() {
    record("noisy", times: 500)
    record("quiet")
    record("noisy", .openRefused)
    #expect(Array(output.values(of: "caller").dropFirst(20)) == ["quiet", "noisy"])
  }

  @Test("suppressed records are counted and reported once, and the limit is then renewed")
  func suppressed() {
    record("a", times: 50)
    for _ in 0..<2 { log.endInterval(logger: output.logger) }
    #expect(output.values(of: "suppressed") == ["30"])
    record("a")
    #expect(output.values(of: "object").count == 21)
    let metrics = MetricFamily.exposition(log.metrics)
    #expect(metrics.contains("p2pnfs_audit_events_total{event=\"mount\"} 51\n"))
    #expect(metrics.contains("p2pnfs_audit_suppressed_total{event=\"mount\"} 30\n"))
  }

  @Test("the table of callers is bounded for each event, and is emptied after each interval")
  func manyCallers() {
    for number in 0..<100 { record("\(number)") }
    record("root", .adminAction)
    #expect(log.tableSizes.first?.entries == 4)
    log.endInterval(logger: output.logger)
    #expect(output.values(of: "caller") == ["0", "1", "2", "root", "*"])
    #expect(output.values(of: "suppressed") == ["97"])
    #expect(log.tableSizes.first?.entries == 0)
  }

  @Test("values cannot forge lines or fields, and their length is bounded")
  func injection() {
    let text = "a\n caller=b\u{1b}\u{2028}%"
    let long = String(repeating: "x", count: 10_000)
    log.record(
      .mount, caller: text, object: text,
      details: ["name": "\(text)", "long": "\(long)", "audit": "join"], logger: output.logger)
    for key in ["caller", "object", "name"] {
      #expect(output.values(of: key) == ["a%0A caller%3Db%1B%E2%80%A8%25"])
    }
    #expect(output.values(of: "long").first?.count == 515)
    #expect(output.values(of: "audit") == ["mount"])
  }
}
