import Logging
import Synchronization
import Telemetry
import Testing

@Suite struct EventLogTests {
  @Test("the oldest events are dropped, and numbering continues")
  func limit() {
    let log = EventLog(limit: 3) { 7 }
    for number in 1...10 { log.add(level: "notice", message: "\(number)") }
    #expect(log.events().map(\.number) == [8, 9, 10])
    #expect(log.events(after: 9).map(\.message) == ["10"])
    #expect(log.events(limit: 1).map(\.number) == [10])
    #expect(log.events().first?.time == 7)
  }

  @Test("what is logged at notice and above is an event, with its metadata")
  func handler() {
    let log = EventLog()
    var logger = Logger(label: "test") { _ in EventLogHandler(events: log) }
    logger.logLevel = .trace
    logger[metadataKey: "node"] = "a"
    logger.info("unseen")
    logger.warning("seen", metadata: ["peer": "b"])
    #expect(log.events().map(\.message) == ["seen"])
    #expect(log.events().first?.level == "warning")
    #expect(log.events().first?.facts == ["node": "a", "peer": "b"])
  }

  @Test("the JSON log writes one object per line, even for multi-line messages")
  func json() {
    let lines = Mutex<[String]>([])
    var logger = Logger(label: "test") { _ in
      JSONLogHandler(now: { 1.5 }) { line in lines.withLock { $0.append(line) } }
    }
    logger.logLevel = .notice
    logger.notice("two\n\"lines\"", metadata: ["count": "3"])
    #expect(
      lines.withLock { $0 } == [
        #"{"facts":{"count":"3"},"level":"notice","message":"two\n\"lines\"","time":1.5}"# + "\n"
      ])
  }
}
