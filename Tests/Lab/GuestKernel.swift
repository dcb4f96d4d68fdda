import Foundation
import Glibc
import Synchronization

/// The stock kernel that guests run: Debian's User-Mode Linux, which runs as an ordinary process.
struct GuestKernel: Sendable {
  var program: String
  /// The folder that holds `modules.dep`.
  var modulesDirectory: String
  /// Paths relative to `modulesDirectory`, in dependency order.
  var modules: [String]

  private static let wanted = ["nfs_layout_nfsv41_files", "nfs_layout_flexfiles", "nfsv3"]

  /// Finds the kernel and the pNFS client modules, in `root`, in the directory named by the
  /// environment variable LAB_KERNEL (`Tools/test --kernel`) or else as installed on the host.
  /// - Parameter extra: the names of further modules, such as `loop`. A name that ends in "?" is
  ///   skipped if this kernel has no such module.
  /// - Throws: ``LabError`` that names the Debian package to install.
  static func find(in root: String? = nil, extra: [String] = []) async throws -> GuestKernel {
    let root = root ?? ProcessInfo.processInfo.environment["LAB_KERNEL"]
    guard let program = root.map({ $0 + "/usr/bin/linux.uml" }) ?? Command.locate("linux.uml")
    else {
      throw LabError("linux.uml is not installed: apt-get install user-mode-linux")
    }
    guard Command.locate("busybox") != nil else {
      throw LabError("busybox is not installed: apt-get install busybox-static")
    }
    let version = try await ChildProcess.check([program, "--version"])
      .trimmingCharacters(in: .whitespacesAndNewlines)
    let directory = (root ?? "") + "/usr/lib/uml/modules/\(version)"
    let table = try String(contentsOfFile: directory + "/modules.dep", encoding: .utf8)
    var needs: [String: [String]] = [:]
    for line in table.split(separator: "\n") {
      let parts = line.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
      guard parts.count == 2 else { continue }
      needs[String(parts[0])] = parts[1].split(separator: " ").map(String.init)
    }
    var modules: [String] = []
    for entry in wanted + extra {
      let name = entry.prefix { $0 != "?" } + ".ko"
      guard let module = needs.keys.first(where: { $0.hasSuffix("/" + name) }) else {
        if entry.hasSuffix("?") { continue }
        throw LabError("\(directory) has no \(name)")
      }
      // modules.dep lists direct dependencies first and the deepest last.
      for path in (needs[module] ?? []).reversed() + [module] where !modules.contains(path) {
        modules.append(path)
      }
    }
    return GuestKernel(program: program, modulesDirectory: directory, modules: modules)
  }

  private static let bootCount = Atomic<Int>(0)

  /// Returns a command that keeps the next guest on one processor, if the environment variable
  /// LAB_GUEST_CPUS has a comma-separated list of them. Guests take turns through the list.
  ///
  /// Each system call in a guest switches between two host processes. On a busy host, a job in the
  /// guest takes twice as long if those run on different processors.
  static func nextPlacement() -> [String] {
    let list = ProcessInfo.processInfo.environment["LAB_GUEST_CPUS"]?.split(separator: ",") ?? []
    guard !list.isEmpty else { return [] }
    let turn = bootCount.wrappingAdd(1, ordering: .relaxed).oldValue
    return ["taskset", "--cpu-list", String(list[turn % list.count])]
  }

  /// Sends the kernel four extra timer interrupts per second until `line` is readable.
  ///
  /// The kernel's timer is a one-shot SIGALRM that its handler rearms. On a busy host, Linux 6.1
  /// occasionally loses one, after which sleeps never end and nothing is retransmitted. An extra
  /// interrupt is harmless and rearms the timer.
  /// - Parameter kernel: must have started init. Before that, the signal could kill it.
  static func keepTimerGoing(of kernel: ChildProcess, untilReadable line: Int32) {
    var wanted = pollfd(fd: line, events: Int16(POLLIN), revents: 0)
    while true {
      let count = poll(&wanted, 1, 250)
      guard count == 0 || count < 0 && errno == EINTR else { return }
      kernel.send(SIGALRM)
    }
  }
}
