import Glibc

/// Prints a line on standard error.
package func printError(_ line: String) {
  let bytes = Array((line + "\n").utf8)
  var written = 0
  while written < bytes.count {
    let count = bytes[written...].withUnsafeBytes { write(STDERR_FILENO, $0.baseAddress, $0.count) }
    guard count > 0 else { return }
    written += count
  }
}

/// The name by which this program was invoked, used as the prefix of error messages.
package let programName =
  CommandLine.arguments.first?.split(separator: "/").last.map(String.init) ?? "p2pnfs"
