import Doctor
import Testing

@Suite struct SupportBundleTests {
  private func redact(_ text: String, with redactor: Redactor = Redactor()) -> String {
    String(decoding: redactor.redact(Array(text.utf8)), as: UTF8.self)
  }

  @Test("a known secret is removed even if it is truncated or escaped")
  func knownSecret() {
    var redactor = Redactor()
    redactor.learn("0123456789/abcdefghij\n")
    let text = redact(#"0123456789/abcdefghij, '0123456789\/abcdef...'"#, with: redactor)
    #expect(text == "[redacted], '[redacted]...'")
  }

  @Test("unknown secrets are recognized by their form")
  func forms() {
    let key = String(repeating: "A", count: 43)
    #expect(redact("old \(key)= key") == "old [redacted] key")
    #expect(redact("Authorization: Bearer abc\nx") == "Authorization: Bearer [redacted]\nx")
    #expect(redact("ro,password=abc,soft") == "ro,password=[redacted],soft")
    #expect(redact("https://me:abc@example.org/") == "https://[redacted]@example.org/")
    let (begin, end) = ("-----BEGIN EC PRIVATE KEY-----", "-----END EC PRIVATE KEY-----")
    #expect(redact("\(begin)\nabc\n\(end)\nx") == "\(begin)[redacted]\(end)\nx")
  }

  @Test("a password that contains # is not cut in two")
  func numberSign() {
    let text = Redactor.removingComments("a: https://me:abc#d@example.org # note")
    #expect(text == "a: https://[redacted]@example.org ")
  }

  @Test("the names of secret files are kept")
  func fileNames() {
    let text = "token_file: /etc/p2pnfs/admin-token\nread_token_file: /etc/p2pnfs/read-token\n"
    var redactor = Redactor()
    redactor.learn(configuration: text, on: Machine(read: { _ in nil }, list: { _ in [] }))
    #expect(redact(text, with: redactor) == text)
  }

  @Test("a program that does not finish is reported")
  func timeLimit() async {
    let item = await SupportBundle.Item.output(
      "a", of: ["sleep", "600"], within: .milliseconds(50))
    #expect(item.failure?.contains("did not finish") == true)
  }

  @Test("endless output is truncated")
  func sizeLimit() async {
    let item = await SupportBundle.Item.output(
      "a", of: ["cat", "/dev/zero"], within: .seconds(600))
    let count = item.bytes.count
    #expect(count == SupportBundle.itemLimitBytes)
    #expect(item.failure == "truncated to 8 MiB")
  }
}
