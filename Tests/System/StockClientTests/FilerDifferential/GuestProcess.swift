import Foundation
import Lab

/// A process in a guest that evaluates Python code. It keeps its variables, descriptors, locks and
/// working directory from one call to the next, and exits when its last reference is released.
struct GuestProcess: Sendable {
  /// The program in a guest that forks the processes.
  struct Launcher: Sendable {
    let guest: Guest
    private let port: UInt16

    init(on guest: Guest) async throws {
      _ = try guest.start("exec python3 -S \(guest.put(Array(program.utf8), as: "launcher"))")
      let text = try await guest.check("/run/wait-for /tmp/port; cat /tmp/port")
      guard let port = UInt16(text) else { throw LabError("not a port: \(text)") }
      self.guest = guest
      self.port = port
    }

    /// Starts a process of a user, or else of root.
    func start(in directory: String, as user: Guest.User?) async throws -> GuestProcess {
      let socket = try await guest.node.inside {
        try Node.connectHere(to: guest.address, port: port, fromReservedPort: false)
      }
      let process = GuestProcess(
        name: "\(guest.name):\(directory)",
        socket: FileHandle(fileDescriptor: socket, closeOnDealloc: true))
      let result = try await process.evaluate(
        "become(\(user?.uid ?? 0), \(user?.gid ?? 0), '\(directory)')")
      guard result == "done" else { throw LabError("\(process.name): \(result)") }
      return process
    }
  }

  let name: String
  private let socket: FileHandle

  /// Runs statements.
  /// - Returns: the value of the last one, "done" if it has none, or the name of an `errno`.
  /// - Throws: `LabError` for any other exception, or if the process hangs or ends.
  func evaluate(_ code: String, withinSeconds limit: Int32 = 150) async throws -> String {
    try socket.write(contentsOf: Data(code.utf8) + [0])
    let result: String? = await withCheckedContinuation { continuation in
      Thread.detachNewThread { continuation.resume(returning: reply(withinSeconds: limit)) }
    }
    guard let result else { throw LabError("\(name): no result within \(limit) s of: \(code)") }
    if result.hasPrefix("Traceback") { throw LabError("\(name): \(code)", logTail: result) }
    return result
  }

  private func reply(withinSeconds limit: Int32) -> String? {
    var wanted = pollfd(fd: socket.fileDescriptor, events: Int16(POLLIN), revents: 0)
    var buffer = [UInt8](repeating: 0, count: 1 << 16)
    var bytes: [UInt8] = []
    while bytes.last != 0 {
      let ready = poll(&wanted, 1, limit * 1000)
      if ready < 0, errno == EINTR { continue }
      let count = ready > 0 ? recv(wanted.fd, &buffer, buffer.count, 0) : 0
      guard count > 0 else { return nil }
      bytes += buffer[..<count]
    }
    return String(decoding: bytes.dropLast(), as: UTF8.self)
  }

  /// The launcher, and the functions that the code can call.
  private static let program = #"""
    import ast, ctypes, errno, fcntl, mmap, os, random, re, signal, socket, struct, subprocess
    import threading, time, traceback, zlib
    from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, LOCK_UN
    from os import O_APPEND, O_CREAT, O_DIRECT, O_EXCL, O_RDONLY, O_RDWR, O_TRUNC, O_WRONLY
    libc = ctypes.CDLL(None, use_errno=True)
    # Times before RECENT have been set explicitly.
    OLD, RECENT = 1_000_000_000, 1_500_000_000
    def become(uid, gid, directory):
      os.setgroups([]); os.setgid(gid); os.setuid(uid); os.umask(0o022); os.chdir(directory)
    def attempt(function, *arguments):
      try: result = function(*arguments)
      except OSError as error: return errno.errorcode[error.errno]
      return 'done' if result is None else result
    def sh(script):
      result = subprocess.run(script, shell=True, stdout=-1, stderr=-2, text=True)
      if result.returncode: return f'status {result.returncode}: {result.stdout}'
    def data(size, seed=0): return (random.Random(seed).randbytes(4099) * (size // 4099 + 1))[:size]
    def digest(data): return f'{len(data)} bytes, hash {zlib.crc32(data)}'
    def read(path):
      with open(path, 'rb', 0) as file: return file.read()
    def put(fd, data, offset=0):
      while data:
        count = os.pwrite(fd, data, offset)
        data, offset = data[count:], offset + count
      os.fsync(fd)
    def write(path, data, flags=O_CREAT | O_TRUNC, offset=0):
      fd = os.open(path, O_WRONLY | flags, 0o666)
      try: put(fd, data, offset)
      finally: os.close(fd)
    def make(path, data, mode=0o644):
      os.makedirs(os.path.dirname(path) or '.', exist_ok=True)
      write(path, data); os.chmod(path, mode); os.utime(path, (OLD, OLD))
    def forget(fd): os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    def is_locked(path, length=0, start=0):
      with open(path, 'r+b', 0) as file:
        try: fcntl.lockf(file, LOCK_EX | LOCK_NB, length, start)
        except BlockingIOError: return True
      return False
    def lock_with(kind, name):
      if kind == 'mkdir': os.mkdir(name)
      if kind == 'create': os.close(os.open(name, O_CREAT | O_EXCL | O_WRONLY))
      if kind == 'link': os.link(name + '.source', name)
      if kind == 'symlink': os.symlink('holder', name)
      if kind != 'flock': return lambda: (os.rmdir if kind == 'mkdir' else os.unlink)(name)
      file = open(name + '.source', 'r+b', 0)
      fcntl.flock(file, LOCK_EX | LOCK_NB)
      return file.close
    def age(nanoseconds): return nanoseconds if nanoseconds < RECENT * 10**9 else 'recent'
    def describe(s):
      text = f'mode={s.st_mode:o} owner={s.st_uid}:{s.st_gid} mtime={age(s.st_mtime_ns)}'
      return text if s.st_mode & 0o40000 else f'{text} size={s.st_size} links={s.st_nlink}'
    def tree(path='.'):
      kind, contents, below = os.lstat(path).st_mode >> 12, b'', []
      if kind == 10: contents = os.readlink(path).encode()
      else:
        # The open recalls a delegation, whose holder may have newer times.
        fd = os.open(path, os.O_NOATIME)
        if kind == 4: below = os.listdir(fd)
        else: contents = os.read(fd, os.fstat(fd).st_size)
        os.close(fd)
      s, name = os.lstat(path), re.sub(r'\.nfs\w+', '.nfs', path)
      line = f'{name} {describe(s)} hash={zlib.crc32(contents)} atime={age(s.st_atime_ns)}'
      return [line] + [line for name in below for line in tree(f'{path}/{name}')]
    def evaluate(code):
      statements = ast.parse(code)
      last = statements.body.pop() if isinstance(statements.body[-1], ast.Expr) else None
      exec(compile(statements, 'step', 'exec'), globals())
      return last and eval(compile(ast.Expression(last.value), 'step', 'eval'), globals())
    def serve(connection):
      request = b''
      while part := connection.recv(1 << 16):
        request += part
        if request[-1]: continue
        try: result = attempt(evaluate, request[:-1].decode())
        except Exception: result = traceback.format_exc()
        connection.sendall(str(result).encode() + b'\0')
        request = b''
    def launch():
      listener = socket.create_server(('', 0), backlog=128)
      write('/tmp/new-port', b'%d' % listener.getsockname()[1])
      os.rename('/tmp/new-port', '/tmp/port')
      signal.signal(signal.SIGCHLD, signal.SIG_IGN)
      while True:
        with listener.accept()[0] as connection:
          if os.fork(): continue
          signal.signal(signal.SIGCHLD, signal.SIG_DFL)
          try: serve(connection)
          finally: os._exit(0)
    launch()
    """#
}
