import Foundation
import Lab
import TestHistory
import Testing

extension StockClients {
  /// The comparison of `DifferentialTests`, with Linux clients and real daemons. Only the long
  /// form has all variants, and restarts the MDS.
  @Suite struct MountHistoryTests {
    @Test(
      "programs get the same results from a peer's mount as on the server",
      arguments: TestLength.isLong ? MountHistory.Variant.allCases : [.writable])
    func history(variant: MountHistory.Variant) async throws {
      for seed in TestLength.seeds {
        let failure = try await HistoryRun.failure(
          seed: seed, episodeCount: TestLength.isLong ? 24 : 6, isPrivate: variant.isPrivate
        ) { run in
          try await Network.temporary { await run(try await TestBed(on: $0, variant: variant)) }
        }
        if let failure { Issue.record("\(failure)") }
      }
    }

    @Test(
      "a peer's mount sees a login node's changes at a filer within the stated time",
      .enabled(if: TestLength.isLong), arguments: [nil, 0] as [Int?])
    func filer(revalidateSeconds: Int?) async throws {
      let share = FilerTestBed.Share(.v4, mountsPeers: true, revalidateSeconds: revalidateSeconds)
      for seed in TestLength.seeds {
        let failure = try await HistoryRun.failure(
          seed: seed, episodeCount: 24, isPrivate: true, hasACLs: false
        ) { run in
          try await Network.temporary { await run(try await TestBed(on: $0, share: share)) }
        }
        if let failure { Issue.record("\(failure)") }
      }
    }
  }
}

/// The reference and the twins run on the server's own file system. An NFS client would see changes
/// on the server late, and so could not say exactly what is right.
private struct TestBed: HistoryTestBed {
  let paths: (tree: String, mirror: String)
  var clients: [(tested: any HistoryClient, twin: any HistoryClient)] = []
  let variant: MountHistory.Variant
  let reference: any HistoryClient
  private let cluster: Cluster
  private let guests: [Guest]
  private let local: Daemon
  private var site: Site?
  private var nodes: [Agent] = []
  var filer: (any HistoryFiler)? { site }
  private var mdsAddress: String { site?.bed.mds.address ?? cluster.mds.node.address }

  init(on network: Network, variant: MountHistory.Variant) async throws {
    self.variant = variant
    let isPrivate = variant.isPrivate
    let cluster = try await Cluster(on: network, nodeCount: 3)
    let (tree, mirror) = (cluster.exportPath, network.directory + "/mirror")
    self.cluster = cluster
    paths = (tree, mirror)
    async let booted = cluster.bootGuests(userland: .whole, sharesNodeAddress: true)
    try await cluster.mds.start {
      $0.leaseSeconds = 30
      $0.exports = [
        Export(
          path: tree, pseudo: "/env", isWritable: isPrivate, squash: .none, servesMetadata: true),
        Export(path: tree, pseudo: "/rw", isWritable: true, squash: .none),
      ]
      $0.exports[0].servesPrivate = isPrivate
    }
    for peer in cluster.peers {
      peer.prefix += variant.environment.flatMap { ["env", "\($0)=\($1)"] }
    }
    try await cluster.startPeers()
    guests = try await booted
    let mds = cluster.mds.node
    local = try await Daemon.start("agent", on: mds, command: ["python3", "-c", Agent.program])
    reference = try await Agent(tree, at: mds.address, from: mds)
    try await addClients(reading: "/env", writing: "/rw")
  }

  /// Exports a mount of a filer. The filer grants no delegations, which would announce its changes.
  init(on network: Network, share: FilerTestBed.Share) async throws {
    let bed = try await FilerTestBed(on: network, shares: [share], nodeCount: 3, delegates: false)
    let site = Site(bed: bed)
    self.site = site
    variant = .writable
    cluster = bed.cluster
    guests = bed.clients
    paths = (bed.cluster.exportPath, network.directory + "/mirror")
    bed.cluster.mds.configuration.leaseSeconds = 30
    try await bed.populate(files: "ln -s $PWD /tmp/tree")
    try await bed.start()
    for guest in bed.clients + [bed.login] { try await guest.unmount(share.path) }
    try await bed.filer.mount(
      share.source, on: bed.login, at: share.path, version: share.version, options: "actimeo=0")
    local = try await Daemon.start(
      "agent", on: bed.cluster.mds.node, command: ["python3", "-c", Agent.program, "filer"])
    reference = try await Agent.start("/tmp/tree", in: bed.filer.guest, site: site)
    try await addClients(reading: "/\(share)", writing: "/.direct/\(share)")
  }

  private mutating func addClients(reading: String, writing: String) async throws {
    let (mds, mirror, options) = (cluster.mds.node, paths.mirror, "vers=4.2,actimeo=0")
    mkdir(mirror, 0o755)
    for guest in guests {
      try await guest.mountFromPeer(mdsAddress, path: reading, at: "/mnt/env", options: options)
      nodes.append(try await Agent.start("/mnt/env", in: guest, site: site))
    }
    for tested in nodes.prefix(2) {
      clients.append((tested, try await Agent(mirror, at: mds.address, from: mds)))
    }
    // Changes have a mount of their own, or the client would rename the files that it has open
    // instead of removing them.
    let guest = guests[1]
    for path in ["/mnt/locks", "/mnt/changes"] {
      try await guest.mount(mdsAddress, path: writing, at: path, options: options + ",nosharecache")
    }
    var writer = try await Agent("/mnt/locks", at: guest.address, from: guest.node, writes: true)
    var twin = try await Agent(mirror, at: mds.address, from: mds, writes: true)
    twin.change = { $0.apply(in: "\(mirror)/\($1)") }
    writer.change = { [user = site?.owner] in
      try await guest.apply($0, in: "/mnt/changes/\($1)", as: user)
    }
    clients.append((writer, twin))
  }

  func newcomer() -> any HistoryClient { nodes[2] }

  func forwardedCalls(of node: Int) async throws -> Int {
    try await cluster.peers[node].daemon.metric("p2pnfs_mount_forwarded_calls_total")
  }

  func descriptors() throws -> [String] {
    // The descriptors of an MDS in a guest are not checked.
    guard site == nil else { return [] }
    let folder = "/proc/\(try cluster.mds.daemon.pid)/fd/"
    return try FileManager.default.contentsOfDirectory(atPath: folder).map { folder + $0 }
  }

  func inject(_ fault: MountHistory.Fault) async throws {
    func after(_ time: Duration, _ end: @escaping @Sendable () async throws -> Void) {
      Task {
        try await Task.sleep(for: time)
        try await end()
      }
    }
    func pause(_ daemon: Daemon, for time: Duration) {
      daemon.stop()
      after(time) { daemon.resume() }
    }
    switch fault {
    case .restartPeer(let node):
      kill(try cluster.peers[node].daemon.pid, SIGKILL)
      try await guests[node].check("stat -f /mnt/env")
    case .restartMDS:
      if let site {
        // A crash would end the most recent locks.
        try await site.bed.restartMDS(signal: SIGTERM) {}
      } else {
        await cluster.mds.kill()
        try await cluster.mds.start()
      }
      kill(local.pid, SIGUSR1)
      // An idle client would notice the restart only with its next renewal.
      for guest in guests { try await guest.check("stat -f /mnt/*") }
    case .pauseMDS(let time):
      // A filer sends no notification that a request could overtake.
      if site == nil { pause(try cluster.mds.daemon, for: time) }
    case .pausePeer(let node, let time): pause(try cluster.peers[node].daemon, for: time)
    case .partition(let index, let time):
      let (node, mds) = (cluster.nodes[index], mdsAddress)
      try await node.setFirewall(input: ["ip saddr \(mds) drop"], output: ["ip daddr \(mds) drop"])
      after(time) { try await node.setFirewall() }
    }
  }
}

/// A filer and its login node. The filer squashes root, so another user takes root's place.
private struct Site: HistoryFiler {
  let owner = Guest.User(uid: 4202, gid: 4200, groups: [MountHistory.users[2].gid])
  let bed: FilerTestBed
  var share: FilerTestBed.Share { bed.shares[0] }
  var revalidateSeconds: Int { share.revalidateSeconds ?? 3 }

  func populate(from path: String) async throws {
    try await bed.filer.guest.mount(hostDirectory: path, at: "/tmp/initial")
    try await bed.filer.guest.check(
      """
      set -e; cd /mnt/\(share.source); cp -a /tmp/initial/* .
      chown -R \(owner.uid) .; chown -R --from :0 :\(owner.gid) .
      """)
    for client in bed.clients {
      try await client.check("until [ -d /mnt/env/0 ]; do sleep 1; done", within: .seconds(120))
    }
  }

  func apply(_ change: MountHistory.Change, in directory: Int) async throws {
    try await bed.login.apply(change, in: "\(share.path)/\(directory)", as: owner)
  }
}

extension Guest {
  fileprivate func apply(_ change: MountHistory.Change, in directory: String, as user: User?)
    async throws
  {
    let data = try put(change.contents, as: "data\(UInt64.random(in: 0...(.max)))")
    func write(_ path: String) -> String {
      "{ [ -e \(path) ] || install /dev/null \(path); } && cat \(data) 1<> \(path)"
    }
    let aces = MountHistory.Change.aces.map {
      "struct.pack('>4I\(($1.count + 3) / 4 * 4)s', 0, 0, \($0), \($1.count), b'\($1)')"
    }
    let acl = "struct.pack('>I', \(aces.count)) + " + aces.joined(separator: " + ")
    let command =
      switch change {
      case .write(let name, _): write(name)
      case .replace(let name, _): write("../new") + " && mv ../new \(name)"
      case .remove(let name): "rm -f \(name)"
      case .rename(let name, let new):
        "[ ! -e \(name) -o \(name) -ef \(new) ] || mv \(name) \(new)"
      case .link(let name, let new): "[ ! -e \(name) -o -e \(new) ] || ln \(name) \(new)"
      case .chmod(let name, let mode):
        "[ ! -e ./\(name) ] || chmod \(String(mode, radix: 8)) ./\(name)"
      case .touch(let name): "touch -c \(name)"
      case .chgrp(let name): "[ ! -e ./\(name) ] || chgrp \(MountHistory.users[2].gid) ./\(name)"
      case .setfacl(let name):
        "[ ! -e ./\(name) ] || python3 -c \"import os, struct; "
          + "os.setxattr('./\(name)', 'system.nfs4_acl', \(acl))\""
      }
    try await check("cd \(directory) && { \(command); }", as: user)
  }
}

/// A client whose requests a Python program turns into system calls, in a guest or on the server.
private struct Agent: HistoryClient {
  /// Makes a change in a directory.
  var change: (MountHistory.Change, Int) async throws -> Void = { _, _ in }
  private let node: Node
  private let socket: FileHandle
  private let settings: String

  init(_ root: String, at address: String, from node: Node, writes: Bool = false) async throws {
    var descriptor: Int32?
    try await eventually("the agent listens", within: .seconds(60)) {
      descriptor = try? await node.inside {
        try Node.connectHere(to: address, port: 7000, fromReservedPort: false, seconds: 120)
      }
      return descriptor != nil
    }
    socket = FileHandle(fileDescriptor: descriptor ?? -1, closeOnDealloc: true)
    self.node = node
    settings = "\(root) \(writes ? 1 : 0)"
  }

  static func start(_ root: String, in guest: Guest, site: Site?) async throws -> Agent {
    let arguments = site.map { "filer \($0.owner.uid) \($0.owner.gid)" } ?? ""
    _ = try guest.start("python3 \(guest.put(Array(program.utf8), as: "agent")) \(arguments)")
    return try await Agent(root, at: guest.address, from: guest.node)
  }

  func perform(_ request: MountHistory.Request, in directory: Int, as user: Int) async throws
    -> String
  {
    if case .change(let change) = request {
      try await self.change(change, directory)
      return "done"
    }
    // A program that has a descriptor reads with the credential of its opener.
    if request == .readAsAnother { return "done" }
    // The description `head("a", byteCount: 1)` becomes `head a byteCount 1`.
    let words = "\(request)".split { !$0.isLetter && !$0.isNumber }.joined(separator: " ")
    let (uid, gid) = MountHistory.users[user]
    try socket.write(contentsOf: Data("\(settings) \(uid) \(gid) \(directory) \(words)".utf8))
    return try await node.inside { [socket] in
      var reply = [UInt8](repeating: 0, count: 1024)
      let count = recv(socket.fileDescriptor, &reply, reply.count, 0)
      guard count > 0 else { throw LabError("no reply to \(words) in \(directory)") }
      return String(decoding: reply[..<count], as: UTF8.self)
    }
  }

  /// SIGUSR1 says that the MDS has restarted. With plain NFS, that ends the opens of files that
  /// have lost their name or changed their permissions.
  ///
  /// With the argument `filer`, it ignores the hidden names that the MDS's mount gives to removed
  /// files. A user and a group may follow, which replace root's.
  static let program = """
    import errno, fcntl, mmap, os, select, signal, socket, subprocess, sys, zlib
    has_filer, owner = len(sys.argv) > 1, sys.argv[2:] or (0, 0)
    files, locked, lost = {}, set(), set()
    def rights(fd): return os.fstat(fd).st_mode, os.fstat(fd).st_gid, os.listxattr(fd)
    def restarted(*_):
      for key, (fd, opened) in files.items():
        if os.fstat(fd).st_nlink == 0 or rights(fd) != opened: lost.add(key)
    signal.signal(signal.SIGUSR1, restarted)
    def is_listed(name): return not (has_filer and name.startswith('.nfs'))
    def describe(s): return f'size {s.st_size}, mode {s.st_mode:o}'
    def digest(data): return f'{len(data)} bytes with hash {zlib.crc32(data)}'
    def mapped(fd, size):
      r, w = os.pipe()
      child = os.fork()
      if child == 0:
        try: os.write(w, digest(mmap.mmap(fd, size, prot=mmap.PROT_READ)[:]).encode())
        except OSError as error: os.write(w, errno.errorcode[error.errno].encode())
        finally: os._exit(0)
      os.close(w)
      with open(r) as pipe: return 'SIGBUS or ESTALE' if os.waitpid(child, 0)[1] else pipe.read()
    def perform(key, is_local, writes, directory, verb, name='', _='', count=0):
      path, fd = f'{directory}/{name}', files.get(key, [-1])[0]
      if verb == 'list': return digest(' '.join(filter(is_listed, os.listdir(path))).encode())
      if verb == 'stat':
        s = os.stat(path)
        return f'{describe(s)}, links {s.st_nlink}, inode {s.st_ino}, ctime {s.st_ctime_ns}'
      if verb == 'execute':
        if not is_local: return f'status {subprocess.run([path]).returncode}'
        # The server refuses to start a program that a client has open for writing.
        if not os.stat(path) or not os.access(path, os.X_OK): return 'EACCES'
        with open(path, 'rb') as f: return 'status 0' if f.read(4)[1:] == b'ELF' else 'ENOEXEC'
      if verb == 'head':
        with open(path, 'rb') as file: return digest(file.read(min(int(count), 1 << 22)))
      if verb == 'open':
        fd = os.open(path, os.O_RDWR if writes else os.O_RDONLY)
        s = os.fstat(fd)
        files[key] = fd, is_local and rights(fd)
        return describe(s)
      if verb == 'read':
        size = os.lseek(fd, 0, os.SEEK_END) if int(directory) % 2 else 0
        return mapped(fd, size) if size else digest(os.pread(fd, 1 << 22, 0))
      if verb == 'fstat':
        if key in lost: return 'lost'
        if has_filer: return 'not compared'
        # On any mount, Linux fails fstat with ESTALE once it has seen that the file has no links.
        s = os.fstat(fd)
        return f'{describe(s)}, links {s.st_nlink}' if s.st_nlink else 'ESTALE'
      if verb == 'toggleLock':
        kind = fcntl.LOCK_UN if key in locked else fcntl.LOCK_EX if writes else fcntl.LOCK_SH
        fcntl.flock(fd, kind | fcntl.LOCK_NB)
        locked.symmetric_difference_update([key])
      if verb == 'close':
        del files[key]; locked.discard(key); lost.discard(key)
        os.close(fd)
      return 'done'
    os.setgroups([])
    sockets = [socket.create_server(('', 7000))]
    print('ready role=agent', flush=True)
    while True:
      for ready in select.select(sockets, [], [])[0]:
        if ready is sockets[0]:
          sockets.append(ready.accept()[0])
          continue
        root, writes, uid, gid, *words = ready.recv(1024).decode().split()
        os.chdir(root)
        uid, gid = int(uid) or owner[0], int(gid) or owner[1]
        os.setresgid(int(gid), int(gid), 0); os.setresuid(int(uid), int(uid), 0)
        is_local = not root.startswith('/mnt/')
        try: result = perform((ready, words[0]), is_local, writes == '1', *words)
        except OSError as error: result = errno.errorcode[error.errno]
        os.setresuid(0, 0, 0); os.chdir('/')
        ready.send(result.encode())
    """
}
