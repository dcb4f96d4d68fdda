import Glibc

/// The scheduler's account of a thread since its start (sched-stats.rst in Linux).
package struct ThreadTimes: Sendable {
  var runningSeconds: Double
  var queuedSeconds: Double

  /// Returns the shares of an interval for which the thread ran, and waited for a processor.
  package func shares(since start: ThreadTimes, seconds: Double) -> (
    running: Double, queued: Double
  ) {
    (
      max(0, runningSeconds - start.runningSeconds) / seconds,
      max(0, queuedSeconds - start.queuedSeconds) / seconds
    )
  }

  /// The ID of the calling thread.
  package static var currentID: Int? { numbers(in: "/proc/thread-self/stat")?.0 }

  /// Returns the times of this process's threads by ID; none if the kernel does not keep them.
  package static func all() -> [Int: ThreadTimes] {
    guard let directory = opendir("/proc/self/task") else { return [:] }
    defer { closedir(directory) }
    var all: [Int: ThreadTimes] = [:]
    while let entry = readdir(directory) {
      let id = withUnsafePointer(to: &entry.pointee.d_name.0) { atol($0) }
      guard id > 0, let (running, queued) = numbers(in: "/proc/self/task/\(id)/schedstat") else {
        continue
      }
      all[id] = ThreadTimes(
        runningSeconds: Double(running) / 1e9, queuedSeconds: Double(queued) / 1e9)
    }
    return all
  }

  /// Returns the first two numbers of a file. `WholeFile` would clear 64 KiB for each thread.
  private static func numbers(in path: String) -> (Int, Int)? {
    let file = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    return withUnsafeTemporaryAllocation(of: CChar.self, capacity: 64) { buffer in
      guard let text = buffer.baseAddress, case let count = read(file, text, 63), count > 0 else {
        return nil
      }
      text[count] = 0
      var rest: UnsafeMutablePointer<CChar>?
      let first = strtol(text, &rest, 10)
      return rest.map { (first, atol($0)) }
    }
  }
}
