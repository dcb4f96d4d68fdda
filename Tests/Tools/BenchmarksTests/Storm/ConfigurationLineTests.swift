import Benchmarks
import Testing

@Suite struct ConfigurationLineTests {
  @Test("an override is split at its first equals sign, and needs a valid key")
  func parsing() {
    #expect(ConfigurationLine("cache.bytes=1GiB")?.yaml == "cache.bytes: 1GiB")
    #expect(ConfigurationLine("a=b=c")?.value == "b=c")
    #expect(ConfigurationLine("a=")?.value == "")
    for text in ["", "=1", "a", ".a=1", "a.=1", "a b=1"] {
      #expect(ConfigurationLine(text) == nil, "\(text)")
    }
  }

  @Test("a size follows the last override of its key")
  func byteCount() {
    let lines = ["a=1KiB", "a=1MiB", "b=big"].compactMap { ConfigurationLine($0) }
    #expect(lines.byteCount("a", standard: 7) == 1 << 20)
    #expect(lines.byteCount("b", standard: 7) == nil)
    #expect(lines.byteCount("c", standard: 7) == 7)
  }
}
