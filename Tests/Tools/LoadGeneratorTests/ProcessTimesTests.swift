import LoadGenerator
import Testing

@Suite struct ProcessTimesTests {
  @Test("the program name may contain spaces and parentheses")
  func parse() {
    let rest = (3...52).map { "\($0)" }.joined(separator: " ")
    // Each field contains its own number, so the CPU time is 14 + 15 ticks.
    #expect(ProcessTimes.cpuSeconds("42 (a b) (c)) \(rest)") == 0.29)
    #expect(ProcessTimes.cpuSeconds("42 (name) S 1 2") == nil)
    #expect(ProcessTimes.cpuSeconds("") == nil)
  }
}
