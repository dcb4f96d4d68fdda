import AdminAPI
import Telemetry
import TestReports
import Testing

@Suite struct StatusDocumentTests {
  @Test("a status document round-trips through JSON")
  func roundTrip() throws {
    #expect(try StatusDocument(json: StatusDocument.sample.json()) == StatusDocument.sample)
  }

  @Test("the JSON has sorted keys in snake case")
  func text() throws {
    let document = StatusDocument(
      role: "peer", version: "1", nfs: "a:1", uptimeSeconds: 2, bytesBySource: ["ram": 1],
      detail: ["z": 1, "a": .double(.infinity)])
    #expect(
      String(decoding: try document.json(), as: UTF8.self) == """
        {
          "bytes_by_source" : {
            "ram" : 1
          },
          "counters" : {

          },
          "detail" : {
            "a" : null,
            "z" : 1
          },
          "nfs" : "a:1",
          "peers" : [

          ],
          "problems" : [

          ],
          "role" : "peer",
          "uptime_seconds" : 2,
          "version" : "1"
        }
        """)
  }

  @Test("a counter above Int.max is clamped")
  func largeCount() {
    #expect(JSONValue(UInt64.max) == .int(.max))
  }

  @Test("invalid JSON is not accepted as a status", arguments: ["", "{}", "[]", "<html>"])
  func otherText(_ text: String) {
    #expect(throws: (any Error).self) { try StatusDocument(json: Array(text.utf8)) }
  }
}
