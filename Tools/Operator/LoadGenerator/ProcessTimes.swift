/// Parses a process's CPU time from `/proc/PID/stat`.
public enum ProcessTimes {
  /// The unit of the times in that file (USER_HZ), which Linux fixes at 100.
  private static let ticksPerSecond = 100.0

  /// Returns the sum of user and system time in seconds, or nil if the text is malformed.
  public static func cpuSeconds(_ text: String) -> Double? {
    // The program name is in parentheses, and may itself contain parentheses and spaces.
    guard let end = text.lastIndex(of: ")") else { return nil }
    let fields = text[text.index(after: end)...].split(separator: " ")
    // In proc(5), utime and stime are fields 14 and 15, and the name is field 2.
    guard fields.count > 12, let user = Double(fields[11]), let system = Double(fields[12]) else {
      return nil
    }
    return (user + system) / ticksPerSecond
  }
}
