import Benchmarks
import Foundation
import Lab
import LoadGenerator
import Support

/// Runs an unmodified `p2pnfsd` as if on a larger machine, and reads the CPU time of its threads,
/// locks and queues. It preloads `pretend-cores.c` and `time-locks.c` from `Tools/lib`.
struct StageProbe {
  /// The CPU time of one stage since its daemon started.
  struct Total {
    var kind: SerialStages.Kind
    var name: String
    var seconds: Double
  }

  let program: String
  private let directory: String
  /// The output of `nm`, sorted by address.
  private let symbols: [ArraySlice<UInt8>]
  /// The address of `dispatch_queue_get_label`, or 0 if it is in a shared library.
  private let queueLabel: UInt

  /// Compiles the libraries into the network's directory, and reads the program's symbols.
  init(program: String, cores: Int, on node: Node) async throws {
    self.program = program
    directory = node.network.directory
    let sources = URL(filePath: #filePath).deletingLastPathComponent().path + "/../../lib"
    let slowdown = max(1, cores / ProcessInfo.processInfo.activeProcessorCount)
    for name in ["pretend-cores", "time-locks"] {
      try await node.run([
        "clang", "-O2", "-shared", "-fPIC", "-DCORES=\(cores)", "-DSLOWDOWN=\(slowdown)", "-o",
        "\(directory)/\(name).so",
        "\(sources)/\(name).c",
      ])
    }
    // Of a mangled name, only the module and the type are kept: `$s9PeerCache13BlockExchangeC…`.
    let script = #"""
      LC_ALL=C nm -n --defined-only "$0" | awk '{
        name = ""; rest = substr($3, 3)
        if ($3 !~ /^\$s/) name = $3
        else for (part = 0; part < 2 && match(rest, /^[1-9][0-9]*/); part++) {
          size = substr(rest, 1, RLENGTH) + 0
          name = substr(rest, RLENGTH + 1, size); rest = substr(rest, RLENGTH + size + 1)
        }
        if ($2 !~ /[tT]/ || name ~ /^_Z/) name = ""
        if (name != last) print $1, name
        last = name
      }'
      """#
    let text = try await node.run(["sh", "-c", script, program], within: .seconds(300))
    symbols = Array(text.utf8).split(separator: UInt8(ascii: "\n"))
    guard !symbols.isEmpty else { throw LabError("\(program) has no symbols to name its locks") }
    queueLabel = symbols.lazy.map(Self.parse).first { $1 == "dispatch_queue_get_label" }?.0 ?? 0
  }

  private static func parse(_ line: ArraySlice<UInt8>) -> (address: UInt, name: String) {
    let address = UInt(String(decoding: line.prefix(16), as: UTF8.self), radix: 16) ?? 0
    return (address, String(decoding: line.dropFirst(17), as: UTF8.self))
  }

  /// Returns the words that precede the command lines of a network's daemons.
  func prefix(timingLocks: Bool, on network: Network) throws -> [String] {
    try Data(count: 4096).write(to: periods(on: network))
    let libraries = ["pretend-cores"] + (timingLocks ? ["time-locks"] : [])
    return [
      "env", "LD_PRELOAD=" + libraries.map { "\(directory)/\($0).so" }.joined(separator: ":"),
      "LOCK_TIMES=\(directory)", "QUEUE_LABEL=\(queueLabel)",
      "SLOW_PERIODS=" + periods(on: network).path,
    ]
  }

  private func periods(on network: Network) -> URL { URL(filePath: network.directory + "/periods") }

  /// Slows the clocks of a network's daemons, or restores their speed if they are slow.
  func switchClocks(on network: Network) async throws {
    let file = try FileHandle(forUpdating: periods(on: network))
    let count = try file.readToEnd()?.withUnsafeBytes {
      $0.bindMemory(to: UInt64.self).firstIndex(of: 0)
    }
    try file.seek(toOffset: UInt64(8 * (count ?? 0)))
    // A time in the past would set the clocks back.
    try file.write(
      contentsOf: withUnsafeBytes(of: monotonicNanoseconds() + 50_000_000) { Data($0) })
    try await Task.sleep(for: .milliseconds(50))
  }

  /// Returns a daemon's threads by ID. The threads of a pool have the same name.
  func threads(of daemon: Daemon) -> [String: Total] {
    let pid = daemon.pid
    var totals: [String: Total] = [:]
    for (id, thread) in ServerProcess(pid: pid).threads() {
      let name = (try? String(contentsOfFile: "/proc/\(pid)/task/\(id)/comm", encoding: .utf8))
      let pool = name?.dropLast().components(separatedBy: "-#").first ?? ""
      totals[id] = Total(kind: .thread, name: pool, seconds: thread.seconds)
    }
    return totals
  }

  /// Returns a daemon's locks and queues by ID. The offsets are those of `struct entry`.
  func locks(of daemon: Daemon) throws -> [String: Total] {
    try Data(contentsOf: URL(filePath: "\(directory)/\(daemon.pid)")).withUnsafeBytes { bytes in
      var totals: [String: Total] = [:]
      for entry in stride(from: 0, to: bytes.count, by: 128) {
        let word = { bytes.loadUnaligned(fromByteOffset: entry + 8 * $0, as: UInt.self) }
        guard word(0) > 20_000 else { continue }
        let label = String(decoding: bytes[(entry + 56)...].prefix { $0 != 0 }, as: UTF8.self)
        // A lock is named after the type that takes it.
        let user = (1...6).map { symbol(at: word($0)) }.first { $0 != "" && !$0.contains("Lock") }
        totals["\(entry)"] = Total(
          kind: label.isEmpty ? .lock : .queue, name: label.isEmpty ? user ?? "unknown" : label,
          seconds: Double(word(0)) / 1e9)
      }
      return totals
    }
  }

  /// Returns the type or C function at an offset in the program, or an empty string.
  private func symbol(at address: UInt) -> String {
    var range = symbols.indices
    while range.count > 1 {
      let middle = range.lowerBound + range.count / 2
      range = Self.parse(symbols[middle]).address <= address ? range[middle...] : range[..<middle]
    }
    return Self.parse(symbols[range.lowerBound]).name
  }
}
