import CMemoryLock
import NIOCore
import Support

/// Keeps the program and its libraries in memory.
///
/// When memory is short, Linux evicts code like any other page of a file. A peer then waits for the
/// disk at almost every call, although its mounts' dirty pages become free only while it runs.
package enum ResidentCode {
  /// Lifts RLIMIT_MEMLOCK for this process and its children, if it has CAP_SYS_RESOURCE. Container
  /// runtimes set a low limit, which a pod's specification cannot change.
  package static func allow() { cmemory_lock_allow() }

  /// Locks the pages that are in use, and any other from its first use on. It can block.
  /// - Throws: the error of mlock(2), usually because RLIMIT_MEMLOCK is too low.
  package static func lock() throws(IOError) {
    let maps = String(decoding: try WholeFile.read("/proc/self/maps") ?? [], as: UTF8.self)
    for range in ranges(in: maps) {
      let code = cmemory_lock_on_fault(range.lowerBound, range.count)
      guard code == 0 else { throw IOError(errnoCode: code, reason: "mlock2") }
    }
  }

  /// Returns the readable mappings of the files with code in a proc_pid_maps(5) text. mlockall(2)
  /// would include stacks and the heap, whose free pages could then not be returned.
  static func ranges(in maps: String) -> [Range<UInt>] {
    let mappings = maps.split(separator: "\n").map { $0.split(separator: " ") }
      .filter { $0.count > 5 && $0[1].hasPrefix("r") && $0[5].hasPrefix("/") }
    let programs = Set(mappings.filter { $0[1].contains("x") }.map { $0[5] })
    return mappings.filter { programs.contains($0[5]) }.compactMap { fields in
      let bounds = fields[0].split(separator: "-").compactMap { UInt($0, radix: 16) }
      return bounds.count == 2 ? bounds[0]..<bounds[1] : nil
    }
  }
}
