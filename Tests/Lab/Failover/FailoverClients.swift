import Foundation
import Glibc

/// Three stock clients and their applications. The first mostly reads, the second mostly writes,
/// and the third holds a lock and is otherwise idle.
struct FailoverClients: Sendable {
  static let count = 3
  /// The size of a page of `p2pnfs-exercise workload`, in 64-bit words.
  private static let pageWords = 512
  private static let published = (1...5).map { "published\($0)" }
  private static let versioned = published + ["streamed", "opened", "counter"]
  private static let journals = ["synced", "appended", "idle"]
  /// Extracts an archive, commits it with git, and checks and removes the result.
  private static let script = """
    set -e
    export HOME=/tmp PATH=/usr/bin:/bin
    mkdir "$1"
    cd "$1"
    tar -xf ../tree.tar --no-same-owner
    git init -q --template= .
    git add .
    git -c user.name=test -c user.email=test@example.org commit -qm tree
    git fsck --no-progress
    tar -xOf ../tree.tar data/published1 | cmp - data/published1
    cd ..
    rm -r "$1"
    """

  let guests: [Guest]
  private var jobs: [Guest.Job] = []

  var idle: Guest { guests[2] }

  /// Creates the applications' files in the exported directories.
  static func makeFiles(in root: String, software: String, work: String) throws {
    let files = FileManager.default
    for folder in [root + "/data", software + "/bin", work + "/direct", work + "/relayed"] {
      try files.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }
    try files.copyItem(atPath: "/bin/true", toPath: software + "/bin/program")
    let first = [Int](repeating: 1, count: 8 * pageWords).withUnsafeBytes { Data($0) }
    for name in versioned + journals {
      try (journals.contains(name) ? Data() : first)
        .write(to: URL(fileURLWithPath: "\(root)/data/\(name)"))
    }
    try script.write(toFile: work + "/git.sh", atomically: false, encoding: .utf8)
  }

  /// Reads the version in each page of each file, without NFS. A page with mixed contents has 0.
  static func pages(in root: String) throws -> [String: [Int]] {
    var pages: [String: [Int]] = [:]
    for name in versioned + journals {
      let data = try Data(contentsOf: URL(fileURLWithPath: "\(root)/data/\(name)"))
      let size = pageWords * 8
      pages[name] = (0..<data.count / size).map { (number: Int) -> Int in
        let page = data.dropFirst(number * size).prefix(size)
        guard page.dropFirst(8) == page.dropLast(8) else { return 0 }
        return page.withUnsafeBytes { $0.loadUnaligned(as: Int.self) }
      }
    }
    return pages
  }

  init(guests: [Guest]) { self.guests = guests }

  /// Mounts the exports and starts the applications.
  /// - Returns: the number of workers.
  mutating func start(server: String, recorder: HistoryRecorder, at address: String) async throws
    -> Int
  {
    var program = ""
    for guest in guests {
      program = try guest.put(copyOf: try Daemon.program("p2pnfs-exercise"), as: "exercise")
      // The writer's later mounts inherit this. Its retries then arrive at different times.
      let options = guest.name == guests[1].name ? "vers=4.2,nconnect=4" : "vers=4.2"
      try await guest.mount(server, path: "/export", options: options)
    }
    for (guest, name) in zip(guests, ["software", "env"]) {
      // The client's name cache would hide a peer that does not respond.
      try await guest.mountFromPeer(
        server, path: "/" + name, at: "/mnt/" + name, options: "vers=4.2,lookupcache=none")
    }
    // The first client's changes go to the MDS, and the second one's through its peer.
    try await guests[0].mount(server, path: "/direct", at: "/mnt/team")
    try await guests[1].mountFromPeer(server, path: "/relayed", at: "/mnt/team")
    try await guests[0].check("tar -cf /mnt/team/tree.tar -C /mnt/nfs data")
    func reader(_ mount: String) -> String {
      "reader" + Self.published.map { ":/mnt/\(mount)/data/\($0)" }.joined()
    }
    func launch(_ guest: Guest, _ workers: [String]) throws -> Guest.Job {
      try guest.start(
        "cd /mnt/nfs/data && exec \(program) workload --recorder \(address) "
          + "--port \(HistoryRecorder.port) --name \(guest.name) --until /tmp/stop "
          + workers.joined(separator: " "))
    }
    let publisher = "publisher:" + Self.published.joined(separator: ":")
    let writers = [
      publisher, "syncer:synced", "appender:appended", "contender:counter", reader("env"),
    ]
    let readers = [
      "stream:streamed", "opener:opened", "contender:counter", "prober:synced:idle", reader("nfs"),
    ]
    jobs = [try launch(guests[1], writers), try launch(idle, ["sleeper:idle"])]
    let started = self
    try await eventually("the lock holders have their locks", within: .seconds(60)) {
      try await started.checkRunning()
      return recorder.history.operations.filter { $0.kind == .hold }.count == 2
    }
    jobs.append(try launch(guests[0], readers))
    jobs.append(try launch(guests[0], ["starter:/mnt/software/bin/program"]))
    for (guest, name) in zip(guests, ["direct", "relayed"]) {
      jobs.append(try launch(guest, ["renamer:/mnt/team/\(name)", "locker:/mnt/team/lock"]))
      jobs.append(try launch(guest, ["script:/mnt/team/git.sh:/mnt/team/git-\(name)"]))
    }
    return writers.count + readers.count + 8
  }

  /// - Throws: ``LabError`` if an application has exited.
  func checkRunning() async throws {
    guard let output = try await jobs.first(where: { $0.isDone })?.output() else { return }
    throw LabError("a workload exited with status \(output.status)", logTail: output.error)
  }

  /// Lets the applications finish their operations, and waits until they have exited.
  func stop() async throws {
    for guest in guests { try await guest.check("touch /tmp/stop") }
    for job in jobs {
      let output = try await job.output()
      guard output.status == 0 else {
        throw LabError("a workload exited with status \(output.status)", logTail: output.error)
      }
    }
  }

  /// Returns what each client's kernel has logged, and where its processes wait.
  func diagnostics() async -> String {
    var text = ""
    for guest in guests {
      let waits = GuestScript.waits.replacing("*/stack", with: "*/task/*/stack")
      let output = try? await guest.run("dmesg | tail -n 8; \(waits)", within: .seconds(10))
      text += "--- \(guest.name):\n\(output?.output ?? guest.consoleTail)"
    }
    return text
  }
}
