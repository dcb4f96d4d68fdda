import Foundation
import Lab
import TestHistory
import Testing

extension StockClients {
  /// The comparison of `DifferentialTests`, with Linux clients and real daemons. Only the long
  /// form of `history` has all variants, and restarts the MDS.
  @Suite struct MountHistoryTests {
    @Test(
      "programs get the same results from a peer's mount as on the server",
      arguments: TestLength.isLong ? MountHistory.Variant.allCases : [.writable])
    func history(variant: MountHistory.Variant) async throws {
      for seed in TestLength.seeds {
        var delegations = 0
        let failure = try await HistoryRun.failure(
          seed: seed, episodeCount: TestLength.isLong ? 24 : 6, isPrivate: variant.isPrivate
        ) { run in
          try await Network.temporary { network in
            let bed = try await TestBed(on: network, variant: variant)
            await run(bed)
            for peer in bed.cluster.peers {
              delegations += try await peer.daemon.metric("p2pnfs_mount_delegations_total")
            }
          }
        }
        if let failure { Issue.record("\(failure)") }
        #expect(delegations > 0)
      }
    }

    @Test("a team's programs get the results of plain NFS on local file systems", .needsOtherUsers)
    func team() async throws {
      for seed in TestLength.seeds {
        try await Network.temporary { network in
          let bed = try await TestBed(on: network, fileSystems: ["ext4", "tmpfs", "overlay"])
          let mounts = bed.mountPoints
          let history = TeamHistory(
            seed: seed, directoryCount: mounts.count * (TestLength.isLong ? 20 : 6))
          try await HistoryRun.compare(history, on: bed, groups: bed.accounts) { directory, text in
            Issue.record("seed \(seed), \(mounts[directory % mounts.count]): \(text)")
          }
          for peer in bed.cluster.peers { #expect(try await peer.status().readBytes > 0) }
        }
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
  let cluster: Cluster
  let accounts = Accounts()
  /// The mounts on each node. The directories of a history take turns among them.
  private(set) var mountPoints = ["/mnt/env"]
  private let guests: [Guest]
  private let local: Daemon
  private var nodes: [Agent] = []
  private var mdsAddress: String { cluster.mds.node.address }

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
    reference = try await Agent([tree], at: mds.address, from: mds)
    try await addClients()
  }

  /// Exports each file system twice for a team: with layouts, and for peers' mounts.
  init(on network: Network, fileSystems: [String]) async throws {
    let cluster = try await Cluster(on: network, nodeCount: 3)
    self.cluster = cluster
    variant = .writable
    paths = (cluster.exportPath, network.directory + "/mirror")
    async let booted = cluster.bootGuests(userland: .whole, sharesNodeAddress: true)
    let exports = fileSystems.flatMap { name in
      ["layouts", "peer"].map { use in
        var export = Export(
          path: "\(cluster.exportPath)/\(name)/\(use)", pseudo: "/\(name)-\(use)", isWritable: true,
          servesMetadata: use == "peer")
        export.servesPrivate = true
        return export
      }
    }
    // The mounts end with the agent's namespace.
    let script = """
      cd \(paths.tree); mkdir ext4 tmpfs overlay
      mkfs.ext4 -q disk 1G; mount -o loop disk ext4
      mount -t tmpfs none tmpfs
      cd ext4; mkdir lower upper work
      mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work,index=on,nfs_export=on \
        none ../overlay
      mkdir -m 777 \(exports.map(\.path).joined(separator: " "))
      exec python3 -c "$0"
      """
    let mds = cluster.mds.node
    local = try await Daemon.start(
      "agent", on: mds, command: ["unshare", "--mount", "sh", "-ec", script, Agent.program])
    cluster.mds.prefix = ["nsenter", "--mount=/proc/\(local.pid)/ns/mnt", "--"]
    try await cluster.mds.start { $0.exports = exports }
    try await cluster.startPeers()
    guests = try await booted
    reference = try await Agent(
      exports.map(\.path), at: mds.address, from: mds, accounts: accounts)
    try await addTeam(mounting: exports)
  }

  private mutating func addTeam(mounting exports: [Export]) async throws {
    let options = "vers=4.2,actimeo=0"
    mountPoints = exports.map { "/mnt" + $0.pseudo }
    for guest in guests {
      for (export, path) in zip(exports, mountPoints) {
        if export.servesMetadata {
          try await guest.mountFromPeer(mdsAddress, path: export.pseudo, at: path, options: options)
        } else {
          try await guest.mount(mdsAddress, path: export.pseudo, at: path, options: options)
        }
      }
      nodes.append(try await Agent.start(mountPoints, in: guest, accounts: accounts))
    }
    mkdir(paths.mirror, 0o777)
    chmod(paths.mirror, 0o777)
    let mds = cluster.mds.node
    let twin = try await Agent([paths.mirror], at: mds.address, from: mds, accounts: accounts)
    clients = [(nodes[0], twin), (nodes[1], twin), (reference, twin)]
  }

  private mutating func addClients() async throws {
    let mds = cluster.mds.node
    let mirror = paths.mirror
    let options = "vers=4.2,actimeo=0"
    mkdir(mirror, 0o755)
    for guest in guests {
      try await guest.mountFromPeer(mdsAddress, path: "/env", at: "/mnt/env", options: options)
      nodes.append(try await Agent.start(["/mnt/env"], in: guest))
    }
    for tested in nodes.prefix(2) {
      clients.append((tested, try await Agent([mirror], at: mds.address, from: mds)))
    }
    // Changes have a mount of their own, or the client would rename the files that it has open
    // instead of removing them.
    let guest = guests[1]
    for path in ["/mnt/locks", "/mnt/changes"] {
      try await guest.mount(mdsAddress, path: "/rw", at: path, options: options + ",nosharecache")
    }
    var writer = try await Agent(["/mnt/locks"], at: guest.address, from: guest.node, writes: true)
    var twin = try await Agent([mirror], at: mds.address, from: mds, writes: true)
    twin.change = { $0.apply(in: "\(mirror)/\($1)") }
    writer.change = { try await guest.apply($0, in: "/mnt/changes/\($1)") }
    clients.append((writer, twin))
  }

  func newcomer() -> any HistoryClient { nodes[2] }

  func forwardedCalls(of node: Int) async throws -> Int {
    try await cluster.peers[node].daemon.metric("p2pnfs_mount_forwarded_calls_total")
  }

  func descriptors() throws -> [String] {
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
      await cluster.mds.kill()
      try await cluster.mds.start()
      kill(local.pid, SIGUSR1)
      // An idle client would notice the restart only with its next renewal.
      for guest in guests { try await guest.check("stat -f /mnt/*") }
    case .reload:
      let original = cluster.mds.configuration
      try await cluster.mds.apply { $0.exports[0].clients.append("192.0.2.0/24") }
      try await cluster.mds.apply { $0 = original }
    case .pauseMDS(let time): pause(try cluster.mds.daemon, for: time)
    case .pausePeer(let node, let time): pause(try cluster.peers[node].daemon, for: time)
    case .partition(let index, let time):
      let node = cluster.nodes[index]
      let mds = mdsAddress
      try await node.setFirewall(input: ["ip saddr \(mds) drop"], output: ["ip daddr \(mds) drop"])
      after(time) { try await node.setFirewall() }
    }
  }
}

/// The users of a team's history. None is root.
private final class Accounts: HistoryGroups {
  private(set) var users: [Guest.User] = []

  func setMembers(_ members: Set<Int>) {
    users = TeamHistory.users.enumerated().map {
      Guest.User(uid: $1.uid, gid: $1.gid, groups: members.contains($0) ? [TeamHistory.team] : [])
    }
  }
}

extension Guest {
  fileprivate func apply(_ change: MountHistory.Change, in directory: String) async throws {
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
    try await check("cd \(directory) && { \(command); }")
  }
}

/// A client whose requests a Python program turns into system calls, in a guest or on the server.
private struct Agent: HistoryClient {
  /// Makes a change in a directory.
  var change: (MountHistory.Change, Int) async throws -> Void = { _, _ in }
  private let node: Node
  private let socket: FileHandle
  private let roots: [String]
  private let writes: Bool
  private let accounts: Accounts?

  init(
    _ roots: [String], at address: String, from node: Node, writes: Bool = false,
    accounts: Accounts? = nil
  ) async throws {
    var descriptor: Int32?
    try await eventually("the agent listens", within: .seconds(60)) {
      descriptor = try? await node.inside {
        try Node.connectHere(to: address, port: 7000, fromReservedPort: false, seconds: 120)
      }
      return descriptor != nil
    }
    socket = FileHandle(fileDescriptor: descriptor ?? -1, closeOnDealloc: true)
    self.node = node
    self.roots = roots
    self.writes = writes
    self.accounts = accounts
  }

  static func start(_ roots: [String], in guest: Guest, accounts: Accounts? = nil)
    async throws -> Agent
  {
    _ = try guest.start("python3 \(guest.put(Array(program.utf8), as: "agent"))")
    return try await Agent(roots, at: guest.address, from: guest.node, accounts: accounts)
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
    var words = "\(request)".split { !$0.isLetter && !$0.isNumber }.joined(separator: " ")
    if case .team(let action, let program) = request { words = "team \(program) \(action)" }
    let root = roots[directory % roots.count]
    let (uid, gid) = (accounts == nil ? MountHistory.users : TeamHistory.users)[user]
    let group = accounts?.users[user].groups.first ?? 0
    let settings = "\(root) \(writes ? 1 : 0) \(uid) \(gid) \(group)"
    try socket.write(contentsOf: Data("\(settings) \(directory) \(words)".utf8))
    return try await node.inside { [socket, words] in
      var reply = [UInt8](repeating: 0, count: 1024)
      let count = recv(socket.fileDescriptor, &reply, reply.count, 0)
      guard count > 0 else { throw LabError("no reply to \(words) in \(directory)") }
      return String(decoding: reply[..<count], as: UTF8.self)
    }
  }

  /// SIGUSR1 says that the MDS has restarted. With plain NFS, that ends the opens of files that
  /// have lost their name or changed their permissions.
  static let program = """
    import ctypes, errno, fcntl, mmap, os, select, signal, socket, struct, subprocess, sys, zlib
    files, locked, lost = {}, set(), set()
    def rights(fd): return os.fstat(fd).st_mode, os.fstat(fd).st_gid, os.listxattr(fd)
    def restarted(*_):
      for key, (fd, opened) in files.items():
        if os.fstat(fd).st_nlink == 0 or rights(fd) != opened: lost.add(key)
    signal.signal(signal.SIGUSR1, restarted)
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
      if verb == 'list': return digest(' '.join(os.listdir(path)).encode())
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
    \(teamActions)
    sockets = [socket.create_server(('', 7000))]
    print('ready role=agent', flush=True)
    while True:
      for ready in select.select(sockets, [], [])[0]:
        if ready is sockets[0]:
          sockets.append(ready.accept()[0])
          continue
        root, writes, uid, gid, group, *words = ready.recv(1024).decode().split()
        os.chdir(root)
        os.setgroups([int(group)] if int(group) else [])
        os.setresgid(int(gid), int(gid), 0); os.setresuid(int(uid), int(uid), 0)
        is_local = not root.startswith('/mnt/')
        try:
          if words[1] == 'team': result = act(root, is_local, words[0], *words[2:]) or 'done'
          else: result = perform((ready, words[0]), is_local, writes == '1', *words)
        except OSError as error: result = errno.errorcode[error.errno]
        os.setresuid(0, 0, 0); os.chdir('/')
        ready.send(result.encode())
    """

  /// Performs a `TeamHistory.Action`. A record is a page that is filled with one byte.
  private static let teamActions = """
    libc, programs, page = ctypes.CDLL(None, use_errno=True), {}, mmap.PAGESIZE
    libc.mmap.restype = ctypes.c_long
    def call(function, *numbers):
      result = function(*map(ctypes.c_long, numbers))
      if result == -1: raise OSError(ctypes.get_errno(), '')
      return result
    def time_out(*_): raise OSError(errno.ETIMEDOUT, '')
    signal.signal(signal.SIGALRM, time_out)
    class Program:
      def __init__(self, is_local, path, method, writes):
        flags = os.O_DIRECT if method == 'direct' and not is_local else 0
        self.fd = os.open(path, flags | (os.O_RDWR if writes == 'rw' else os.O_RDONLY))
        self.is_local, self.size, self.map = is_local, os.fstat(self.fd).st_size, None
        count = \(TeamHistory.recordCount)
        self.offsets = [self.size // count // page * page * record for record in range(count)]
        # Python's own mappings keep a descriptor.
        if method in ('mapped', 'detached'):
          self.map = call(libc.mmap, 0, self.size, 3, mmap.MAP_SHARED, self.fd, 0)
        if method == 'detached': self.fd = os.close(self.fd)
      def read(self):
        records = [os.pread(self.fd, page, offset) for offset in self.offsets]
        return 'records ' + ' '.join('+'.join(map(str, sorted(set(r)))) for r in records)
      def write(self, record, byte, flush):
        offset, flushes = self.offsets[int(record)], flush == 'flush' or not self.is_local
        if not self.map:
          os.pwrite(self.fd, bytes([int(byte)]) * page, offset)
          return flushes and os.fsync(self.fd)
        ctypes.string_at(self.map + offset, page)
        ctypes.memset(self.map + offset, int(byte), page)
        if flushes: call(libc.msync, self.map, self.size, 4)
      def lock(self, record, kind):
        kind = dict(shared=fcntl.F_RDLCK, exclusive=fcntl.F_WRLCK, none=fcntl.F_UNLCK)[kind]
        wanted = struct.pack('hhqqq', kind, os.SEEK_SET, self.offsets[int(record)], page, 0)
        # Linux retries for as long as the server tells it to.
        signal.alarm(60)
        try: fcntl.fcntl(self.fd, fcntl.F_OFD_SETLK, wanted)
        finally: signal.alarm(0)
      def close(self):
        if self.map: call(libc.munmap, self.map, self.size)
        if self.fd: os.close(self.fd)
    def setfacl(is_local, path, group, visitor):
      # Another named user keeps the mask, so that the mode need not change.
      named = [(\(TeamHistory.users[2].uid), visitor)] * bool(visitor) + [(4399, 6)]
      if is_local:
        entries = [(1, 6, -1)] + [(2, rights, uid) for uid, rights in named]
        entries += [(4, group, -1), (16, 6, -1), (32, 0, -1)]
        acl = struct.pack('<I', 2) + b''.join(struct.pack('<HHi', *entry) for entry in entries)
        return os.setxattr(path, 'system.posix_acl_access', acl)
      entries = [('OWNER@', 6)] + named + [('GROUP@', group)]
      acl = struct.pack('>I', len(entries))
      for who, rights in entries:
        who, mask = str(who).encode(), {0: 0x120080, 4: 0x120081, 6: 0x120087}[rights]
        acl += struct.pack('>4I', 0, 0, mask, len(who)) + who + bytes(-len(who) % 4)
      os.setxattr(path, 'system.nfs4_acl', acl)
    def act(root, is_local, directory, number, verb, *words):
      key = root, directory, number
      if verb == 'close': return programs.pop(key).close()
      if hasattr(Program, verb): return getattr(programs[key], verb)(*words)
      path, words = f'{directory}/{words[0]}', words[1:]
      if verb == 'open': programs[key] = Program(is_local, path, *words)
      if verb == 'look':
        program = Program(is_local, path, *words)
        try: return program.read()
        finally: program.close()
      if verb == 'create':
        os.makedirs(directory, exist_ok=True); os.chmod(directory, 0o755)
        with open(path, 'wb') as file: file.write(bytes([255 - int(directory)]) * int(words[0]))
        os.chmod(path, 0o660)
      if verb == 'chmod': os.chmod(path, int(words[0], 8))
      if verb == 'chgrp': os.chown(path, -1, int(words[0]))
      if verb == 'setfacl': setfacl(is_local, path, *map(int, words))
    """
}
