import Foundation
import Glibc
import Synchronization

/// A stock Linux machine on a ``Node``: an unmodified Debian kernel with its NFS client, its own
/// network address, and a shell for running commands.
///
/// ```
/// booting ──ready──▶ running ──powerOff()──▶ off
///    │                  │
///    └── time out ──────┴── kill(), panic ──▶ dead: run() throws, with the console's tail
/// ```
public final class Guest: Sendable {
  /// The programs that are available in the guest.
  public enum Userland: Sendable {
    /// Only busybox. The guest boots in about 2 s.
    case busybox
    /// All programs of the host, whose root file system is mounted read-only. /tmp, /run and /mnt
    /// are private to the guest.
    case whole
  }

  /// The credentials that a command runs with.
  public struct User: Sendable, Hashable {
    public var uid: UInt32
    public var gid: UInt32
    public var groups: [UInt32]

    public init(uid: UInt32, gid: UInt32, groups: [UInt32] = []) {
      self.uid = uid
      self.gid = gid
      self.groups = groups
    }
  }

  /// The maximum number of guests that one program runs at a time.
  public static let limit = 24

  public let name: String
  public let node: Node
  /// Its IPv4 address, which servers see unless the guest shares its node's address.
  public let address: String
  public let userland: Userland
  /// The file that receives the kernel's console output.
  public let consolePath: String

  private let directory: String
  private let namespace: String
  private let interface: String
  let process: ChildProcess
  private let line: Int32

  fileprivate enum JobEnd: Sendable {
    case done(Int32)
    case guestDied
  }

  private struct State {
    var jobCount = 0
    var jobs: [Int: Eventual<JobEnd>] = [:]
    var dead = false
  }

  private let state: SharedState
  private final class SharedState: Sendable {
    let mutex = Mutex(State())
    let ready = Eventual<Bool>()
  }

  private static let running = Atomic<Int>(0)

  /// Boots a guest and waits until it accepts commands.
  /// - Parameters:
  ///   - name: the host name, in letters and digits. It must be unique in the network, because the
  ///     NFS client identity is derived from it.
  ///   - address: an address from ``Network/reserveAddress()``; by default the next free one.
  ///   - sharesNodeAddress: masquerades the guest behind its node's address. Servers then see the
  ///     client and the node's peer on one address, as they do on a real machine.
  ///   - memoryMiB: at least 64.
  ///   - modules: kernel modules to load in addition to the NFS client, such as `loop`.
  ///   - kernelRoot: a folder of `.build-kernels` to use instead of LAB_KERNEL.
  ///   - limit: how long the boot may take.
  /// - Throws: ``LabError`` with the console's tail if the guest does not come up.
  public static func boot(
    _ name: String, on node: Node, address: String? = nil, userland: Userland = .busybox,
    sharesNodeAddress: Bool = false, memoryMiB: Int = 256, modules: [String] = [],
    kernelRoot: String? = nil, within limit: Duration = .seconds(90)
  ) async throws -> Guest {
    let kernel = try await GuestKernel.find(in: kernelRoot, extra: modules)
    guard running.wrappingAdd(1, ordering: .relaxed).newValue <= Guest.limit else {
      running.wrappingSubtract(1, ordering: .relaxed)
      throw LabError("the limit of \(Guest.limit) running guests is reached")
    }
    let guest: Guest
    do {
      guest = try await Guest(
        name: name, node: node, reserved: address, userland: userland,
        sharesNodeAddress: sharesNodeAddress, memoryMiB: memoryMiB, kernel: kernel)
    } catch {
      running.wrappingSubtract(1, ordering: .relaxed)
      throw error
    }
    guard await guest.state.ready.value(within: limit) == true else {
      guest.kill()
      throw LabError("guest \(name) did not come up within \(limit)", logTail: guest.consoleTail)
    }
    return guest
  }

  private init(
    name: String, node: Node, reserved: String?, userland: Userland, sharesNodeAddress: Bool,
    memoryMiB: Int, kernel: GuestKernel
  ) async throws {
    self.name = name
    self.node = node
    self.userland = userland
    namespace = try node.requireNamespace()
    address = try reserved ?? node.network.reserveAddress()
    let lastByte = address.split(separator: ".").last.flatMap { UInt8($0) } ?? 0
    interface = "tap\(lastByte)"
    directory = node.network.directory + "/guest-\(name)"
    consolePath = node.network.directory + "/guest-\(name).console"
    try await Guest.prepare(directory: directory, kernel: kernel, userland: userland)
    try await node.network.ip(
      namespace, "tuntap add \(interface) mode tap", "link set \(interface) up")
    if sharesNodeAddress {
      try await node.masquerade(address, on: interface)
    } else {
      try await node.network.ip(namespace, "link set \(interface) master br0")
    }

    let (ours, theirs) = try Sockets.pair()
    line = ours
    var words = [
      kernel.program, "mem=\(memoryMiB)M", "root=/dev/root", "rootfstype=hostfs", "quiet",
      "panic=-1", "uml_dir=\(directory)", "umid=uml",
      // Linux 6.1 would spend a third of its boot on creating these devices.
      "pty.legacy_count=0",
      "vec0:transport=tap,ifname=\(interface),depth=128,gro=1",
      "con=null", "ssl=null", "con0=null,fd:1", "ssl0=fd:3",
      "LAB_DIRECTORY=\(directory)/jobs", "LAB_MODULES=\(kernel.modulesDirectory)",
      "LAB_NAME=\(name)", "LAB_ADDRESS=\(address)",
      "LAB_MAC=" + String(format: "02:4c:41:42:00:%02x", Int(lastByte)),
    ]
    switch userland {
    case .busybox: words += ["rootflags=\(directory)/root", "rw", "init=/init"]
    case .whole: words += ["rootflags=/", "ro", "init=\(directory)/root/init"]
    }
    // Only standard streams can be passed on, so a shell moves the serial line to descriptor 3.
    var command = Command(
      ["sh", "-c", #"exec "$@" 3<&0 </dev/null"#, "sh"] + GuestKernel.nextPlacement() + words,
      in: namespace)
    command.environment = ["HOME": directory]
    defer { Glibc.close(theirs) }
    do {
      process = try await ChildProcess(command, log: consolePath, input: theirs)
    } catch {
      Glibc.close(ours)
      throw error
    }
    state = SharedState()
    Thread.detachNewThread { [line, process, state] in
      Guest.listen(on: line, to: process, state)
      Guest.running.wrappingSubtract(1, ordering: .relaxed)
    }
  }

  deinit {
    process.send(SIGKILL, toGroup: true)
    state.mutex.withLock { state in
      if !state.dead { _ = shutdown(line, Int32(SHUT_RDWR)) }
    }
  }

  /// Creates the files that the guest's init needs.
  private static func prepare(
    directory: String, kernel: GuestKernel, userland: Userland
  ) async throws {
    let files = FileManager.default
    let root = directory + "/root"
    guard !files.fileExists(atPath: directory) else {
      throw LabError("a guest with this name already exists: \(directory)")
    }
    try files.createDirectory(atPath: directory + "/jobs", withIntermediateDirectories: true)
    for folder in ["bin", "etc", "proc", "sys", "dev", "tmp", "run", "mnt", "usr/bin"] {
      try files.createDirectory(
        atPath: root + "/" + folder, withIntermediateDirectories: true)
    }
    try (kernel.modules.joined(separator: "\n") + "\n")
      .write(toFile: directory + "/jobs/modules", atomically: false, encoding: .utf8)
    try GuestScript.initialProgram
      .write(toFile: root + "/init", atomically: false, encoding: .utf8)
    chmod(root + "/init", 0o755)
    guard userland == .busybox, let busybox = Command.locate("busybox") else { return }
    try files.copyItem(atPath: busybox, toPath: root + "/bin/busybox")
    for name in try await ChildProcess.check([busybox, "--list"]).split(separator: "\n") {
      try? files.createSymbolicLink(
        atPath: root + "/bin/" + name, withDestinationPath: "busybox")
    }
    try "root:x:0:0::/tmp:/bin/sh\n"
      .write(toFile: root + "/etc/passwd", atomically: false, encoding: .utf8)
    try "root:x:0:\n".write(toFile: root + "/etc/group", atomically: false, encoding: .utf8)
  }

  /// Reads the guest's replies until it exits.
  private static func listen(on line: Int32, to kernel: ChildProcess, _ state: SharedState) {
    var pending: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 4096)
    var hasSpoken = false
    while true {
      if hasSpoken { GuestKernel.keepTimerGoing(of: kernel, untilReadable: line) }
      let count = read(line, &buffer, buffer.count)
      if count < 0 && errno == EINTR { continue }
      guard count > 0 else { break }
      hasSpoken = true
      pending += buffer[..<count]
      while let end = pending.firstIndex(of: UInt8(ascii: "\n")) {
        let text = String(decoding: pending[..<end], as: UTF8.self)
        pending.removeSubrange(...end)
        let words = text.split(whereSeparator: \.isWhitespace)
        if words.first == "ready" { state.ready.resolve(true) }
        if words.count == 3, words[0] == "done", let number = Int(words[1]),
          let status = Int32(words[2])
        {
          state.mutex.withLock { $0.jobs.removeValue(forKey: number) }?.resolve(.done(status))
        }
      }
    }
    state.ready.resolve(false)
    let jobs = state.mutex.withLock { state -> [Eventual<JobEnd>] in
      state.dead = true
      Glibc.close(line)
      defer { state.jobs = [:] }
      return Array(state.jobs.values)
    }
    for job in jobs { job.resolve(.guestDied) }
  }

  /// The last lines of the console.
  public var consoleTail: String { Log.tail(of: consolePath) }

  /// Whether the guest's kernel is running.
  public var isRunning: Bool { process.isRunning }

  /// A command that runs in the guest.
  public struct Job: Sendable {
    fileprivate let guest: Guest
    fileprivate let number: Int
    fileprivate let command: String
    fileprivate let end: Eventual<JobEnd>

    /// Waits for the command to finish.
    /// - Throws: ``LabError`` if the guest dies, or if the command exceeds `limit`, which kills it.
    public func output(within limit: Duration = .seconds(60)) async throws -> CommandOutput {
      switch await end.value(within: limit) {
      case .done(let status):
        defer {
          for suffix in ["sh", "body", "out", "err"] { unlink("\(path).\(suffix)") }
        }
        return CommandOutput(status: status, outputBytes: bytes("out"), errorBytes: bytes("err"))
      case .guestDied:
        throw LabError(
          "guest \(guest.name) died while it ran: \(command)", logTail: guest.consoleTail)
      case nil:
        let waits = await guest.waits()
        kill()
        throw LabError(
          "guest \(guest.name): not done within \(limit): \(command)",
          logTail: guest.consoleTail + "\n--- blocked processes:\n" + waits)
      }
    }

    /// Returns the command's output so far.
    fileprivate func bytes(_ suffix: String) -> [UInt8] {
      [UInt8](FileManager.default.contents(atPath: "\(path).\(suffix)") ?? Data())
    }

    private var path: String { "\(guest.directory)/jobs/\(number)" }

    /// Whether the command has finished.
    public var isDone: Bool { end.current != nil }

    /// Kills the command and its children.
    public func kill() { guest.sendCommand("kill \(number)") }
  }

  /// Returns the stacks of blocked processes and the TCP connections, which show whether a server
  /// or the guest is hung.
  private func waits() async -> String {
    guard let diagnostics = try? start(GuestScript.waits) else { return "the guest is off" }
    let hasEnded = await diagnostics.end.value(within: .seconds(10)) != nil
    return String(decoding: diagnostics.bytes("out"), as: UTF8.self)
      + (hasEnded ? "" : "the guest itself is unresponsive")
  }

  /// Starts a shell command. Several commands may run concurrently.
  /// - Throws: ``LabError`` if the guest is off, or the error of writing the script.
  public func start(_ command: String, as user: User? = nil) throws -> Job {
    let end = Eventual<JobEnd>()
    let number = state.mutex.withLock { state -> Int? in
      guard !state.dead else { return nil }
      state.jobCount += 1
      state.jobs[state.jobCount] = end
      return state.jobCount
    }
    guard let number else {
      throw LabError("guest \(name) is off; cannot run \(command)", logTail: consoleTail)
    }
    let path = "\(directory)/jobs/\(number)"
    let (script, body) = GuestScript.job(
      number, command: command, user: user, userland: userland)
    try body.write(toFile: path + ".body", atomically: false, encoding: .utf8)
    try script.write(toFile: path + ".sh", atomically: false, encoding: .utf8)
    sendCommand("run \(number)")
    return Job(guest: self, number: number, command: command, end: end)
  }

  /// Runs a shell command to completion.
  /// - Throws: ``LabError`` if it runs longer than `limit` or the guest dies. A nonzero exit status
  ///   is not an error.
  public func run(
    _ command: String, as user: User? = nil, within limit: Duration = .seconds(60)
  ) async throws -> CommandOutput {
    try await start(command, as: user).output(within: limit)
  }

  /// Runs a shell command that has to succeed.
  /// - Returns: its standard output.
  /// - Throws: ``LabError`` with its standard error if its exit status is not 0.
  @discardableResult
  public func check(
    _ command: String, as user: User? = nil, within limit: Duration = .seconds(60)
  ) async throws -> String {
    let result = try await run(command, as: user, within: limit)
    guard result.status == 0 else {
      throw LabError(
        "guest \(name): status \(result.status): \(command)",
        logTail: String(result.error.suffix(2000)) + "\n--- console:\n" + consoleTail)
    }
    return result.output
  }

  /// Creates a file in the guest.
  /// - Parameter name: letters and digits. Each name can be used only once.
  /// - Returns: the file's path in the guest.
  /// - Throws: the error of writing the file on the host.
  public func put(_ bytes: [UInt8], as name: String) throws -> String {
    try Data(bytes).write(to: URL(fileURLWithPath: directory + "/jobs/file-" + name))
    return "/run/lab/file-" + name
  }

  /// Copies a file or directory from the host into the guest, which cannot see the host's /tmp.
  /// - Parameter name: letters and digits. Each name can be used only once.
  /// - Returns: its path in the guest.
  /// - Throws: the error of copying, as when the name is already in use.
  public func put(copyOf path: String, as name: String) throws -> String {
    try FileManager.default.copyItem(atPath: path, toPath: directory + "/jobs/file-" + name)
    return "/run/lab/file-" + name
  }

  private func sendCommand(_ text: String) {
    state.mutex.withLock { state in
      guard !state.dead else { return }
      let bytes = Array((text + "\n").utf8)
      _ = send(line, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    }
  }

  /// Mounts an export over NFSv4.
  /// - Parameters:
  ///   - options: as for mount(8). The address options are added automatically.
  ///   - directory: the mount point, below /mnt or /tmp. It is created if necessary.
  /// - Throws: ``LabError`` if the command fails or runs longer than `limit`.
  public func mount(
    _ server: String, path: String = "/", at directory: String = "/mnt/nfs",
    options: String = "vers=4.2", port: UInt16 = 2049, within limit: Duration = .seconds(60)
  ) async throws {
    let all = "addr=\(server),clientaddr=\(address),port=\(port),\(options)"
    try await check(
      "mkdir -p \(directory) && "
        + "busybox mount -i -t nfs4 -o \(all) \(server):\(path) \(directory)",
      within: limit)
  }

  /// Mounts a directory of the host, writable.
  /// - Throws: ``LabError`` if the mount fails.
  public func mount(hostDirectory: String, at directory: String) async throws {
    try await check(
      "mkdir -p '\(directory)' && busybox mount -t hostfs none '\(directory)' -o '\(hostDirectory)'"
    )
  }

  /// Whether a directory is mounted from the server on a node.
  /// - Throws: ``LabError`` if the guest is off.
  public func hasMounted(_ directory: String, from node: Node) async throws -> Bool {
    let line = try await run("grep ' \(directory) ' /proc/mounts").output
    return line.split { $0 == "," || $0 == " " }.contains("addr=\(node.address)")
  }

  /// Mounts an export with `serve.metadata` repeatedly, until the MDS refers this guest to the peer
  /// on its node. The peer first needs its lease.
  /// - Throws: ``LabError`` after a minute.
  public func mountFromPeer(
    _ server: String, path: String, at directory: String, options: String = "vers=4.2"
  ) async throws {
    try await eventually("\(name) is referred to its peer", within: .seconds(60)) {
      try await mount(server, path: path, at: directory, options: options)
      if try await hasMounted(directory, from: node) { return true }
      try await unmount(directory)
      return false
    }
  }

  /// Unmounts what ``mount(_:path:at:options:port:within:)`` mounted.
  /// - Throws: ``LabError`` if the command fails or runs longer than `limit`.
  public func unmount(_ directory: String = "/mnt/nfs", within limit: Duration = .seconds(60))
    async throws
  {
    try await check("busybox umount \(directory)", within: limit)
  }

  /// Empties the guest's page, dentry and inode caches.
  /// - Throws: ``LabError`` if the command fails in the guest or the guest has died.
  public func dropCaches() async throws {
    try await check("sync; echo 3 > /proc/sys/vm/drop_caches")
  }

  /// Returns how often the client has sent each operation on a mount.
  /// - Throws: ``LabError`` if the command fails in the guest or the guest has died.
  public func operationCounts(at directory: String = "/mnt/nfs") async throws -> [String: Int] {
    let statistics = try await check("cat /proc/self/mountstats")
    var counts: [String: Int] = [:]
    var inMount = false
    for line in statistics.split(separator: "\n") {
      if line.hasPrefix("device ") {
        inMount = line.contains(" mounted on \(directory) ")
        continue
      }
      guard inMount else { continue }
      let words = line.split(whereSeparator: \.isWhitespace)
      // `READ: 12 12 0 …`: operations, transmissions, …
      guard words.count > 8, words[0].last == ":", let count = Int(words[1]) else { continue }
      let name = words[0].dropLast()
      if name == name.uppercased() { counts[String(name)] = count }
    }
    return counts
  }

  /// Returns how many seconds the guest's clock is ahead of the host's, using the fastest of ten
  /// samples.
  /// - Throws: ``LabError`` if the guest does not report its time.
  public func clockLead() async throws -> Double {
    func now() -> Double { Date().timeIntervalSince1970 }
    var best = (wait: Double.infinity, lead: 0.0)
    for _ in 0..<10 {
      let before = now()
      let text = try await check("date +%s.%N").trimmingCharacters(in: .whitespacesAndNewlines)
      let after = now()
      guard let time = Double(text) else {
        throw LabError("cannot parse the guest's time: \(text)")
      }
      if after - before < best.wait { best = (after - before, time - (before + after) / 2) }
    }
    return best.lead
  }

  /// Returns the traffic counters of the guest's interface.
  /// - Throws: ``LabError`` if the interface's counters cannot be read.
  public func counters() async throws -> InterfaceCounters {
    // The node's end of the link counts in the opposite direction.
    let seen = try await InterfaceCounters.read(interface, in: namespace)
    return InterfaceCounters(
      receivedBytes: seen.sentBytes, receivedPackets: seen.sentPackets,
      sentBytes: seen.receivedBytes, sentPackets: seen.receivedPackets)
  }

  /// Halts the guest without unmounting, and kills it if it does not exit.
  public func powerOff() async {
    sendCommand("off")
    if await process.exit(within: .seconds(10)) == nil { kill() }
    _ = await process.exit(within: .seconds(10))
    await removeInterface()
  }

  /// Freezes the guest like a paused virtual machine. Its connections stay open.
  public func pause() { process.send(SIGSTOP) }

  /// Resumes the guest, whose clocks jump forward.
  public func resume() { process.send(SIGCONT) }

  /// Keeps the guest on one of the allowed processors, chosen by `index`. Each of its system calls
  /// switches between two host processes, which takes much longer when the host separates them.
  /// - Throws: ``LabError`` if that fails.
  public func pin(to index: Int) async throws {
    let script = """
      import os
      allowed = sorted(os.sched_getaffinity(0))
      for name in filter(str.isdigit, os.listdir('/proc')):
        try:
          if os.getpgid(int(name)) == \(process.pid):
            os.sched_setaffinity(int(name), [allowed[\(index) % len(allowed)]])
        except ProcessLookupError: pass
      """
    try await node.run(["python3", "-c", script])
  }

  /// Kills the guest, simulating a power failure.
  public func kill() { process.send(SIGKILL, toGroup: true) }

  private func removeInterface() async {
    _ = try? await ChildProcess.run(["ip", "-n", namespace, "link", "del", interface])
  }
}
