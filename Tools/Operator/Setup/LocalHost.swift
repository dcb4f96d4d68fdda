import FoundationEssentials
import Glibc
import NIOCore
import NodeIdentity
import Settings
import Subprocess
import Support

/// The files, addresses and programs of the machine that is being set up.
enum LocalHost {
  static let keyFile = "/etc/p2pnfs/key"
  /// The copies in this directory outlast the package.
  static let backupDirectory = "/var/backups/p2pnfs"
  private static let backupLimit = 10

  /// Prints a line immediately, so that it precedes errors and the output of other programs.
  static func report(_ line: String) {
    print(line)
    fflush(nil)
  }

  static func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

  static func isFile(_ path: String) -> Bool {
    (status(of: path)?.st_mode ?? 0) & S_IFMT == S_IFREG
  }

  static func status(of path: String) -> stat? {
    var result = stat()
    return stat(path, &result) == 0 ? result : nil
  }

  /// The absolute path without symbolic links, or `path` itself if it does not exist.
  static func canonical(_ path: String) -> String {
    guard let resolved = realpath(path, nil) else { return path }
    defer { free(resolved) }
    return String(cString: resolved)
  }

  /// The sorted names in a directory; empty if there is no such directory.
  static func names(in directory: String) throws -> [String] {
    guard exists(directory) else { return [] }
    guard let names = try? FileManager.default.contentsOfDirectory(atPath: directory) else {
      throw SetupError("cannot list \(directory); check that it is a readable directory")
    }
    return names.sorted()
  }

  /// Creates a directory and its parents, regardless of the umask.
  static func makeDirectory(_ path: String, mode: mode_t = 0o755) throws {
    guard path != "/", !exists(path) else { return }
    try makeDirectory(path.parentPath)
    guard mkdir(path, mode) == 0, chmod(path, mode) == 0 else {
      throw SetupError.system("create", path)
    }
  }

  /// Atomically writes a file, unless it already has these contents.
  /// - Parameter keepsBackup: whether the previous contents are saved as `PATH.bak`, rather than
  ///   in `backupDirectory`.
  /// - Returns: whether the file was written.
  @discardableResult
  static func write(
    _ text: String, to path: String, mode: mode_t = 0o644, keepsBackup: Bool = true
  ) throws -> Bool {
    let previous = try PrivateFile.read(path)
    guard previous != text else { return false }
    if path.hasPrefix("/") { try makeDirectory(path.parentPath) }
    var line = "Wrote \(path)"
    if let previous, keepsBackup {
      // That copy may be the only one with an administrator's edits. Old keys are not collected.
      if path.hasPrefix("/etc/"), path.hasSuffix(".yml") { try backUp(path + ".bak") }
      try PrivateFile.write(previous, to: path + ".bak")
      line += " (the previous version is in \(path).bak)"
    } else if let copy = try backUp(path) {
      line += " (the previous version is in \(copy))"
    }
    try PrivateFile.write(text, to: path)
    guard chmod(path, mode) == 0 else { throw SetupError.system("set the mode of", path) }
    report(line)
    return true
  }

  /// Whether the kernel's NFS server has a port.
  static func kernelServerListens(on port: Int) -> Bool {
    ((try? PrivateFile.read("/proc/fs/nfsd/portlist")) ?? "").contains(" \(port)\n")
  }

  /// Copies a file to `NAME.NUMBER` in `directory`, which keeps its first and its latest copies.
  /// - Returns: the path of the copy; nil if the file does not exist.
  @discardableResult
  static func backUp(_ path: String, in directory: String = backupDirectory) throws -> String? {
    guard exists(path) else { return nil }
    try makeDirectory(directory, mode: 0o700)
    let prefix = "\(path.split(separator: "/").last ?? "")."
    let numbers = try names(in: directory).filter { $0.hasPrefix(prefix) }
      .compactMap { Int($0.dropFirst(prefix.count)) }.sorted()
    let copy = "\(directory)/\(prefix)\((numbers.last ?? 0) + 1)"
    do throws(IOError) {
      try WholeFile.replace(copy, with: WholeFile.read(path) ?? [])
    } catch {
      throw SetupError.system("copy \(path) to", copy, code: error.errnoCode)
    }
    for old in numbers.dropFirst().dropLast(backupLimit - 2) {
      unlink("\(directory)/\(prefix)\(old)")
    }
    return copy
  }

  /// Atomically changes one of the site's files, after a backup. The file keeps its owner, mode and
  /// security label, and unchanged lines keep their bytes even if they are not UTF-8.
  /// - Returns: whether the file was changed.
  @discardableResult
  static func edit(
    _ path: String, backups: String = backupDirectory, _ change: (String) throws -> String
  ) async throws -> Bool {
    let file = canonical(path)
    guard let bytes = try WholeFile.read(file) else {
      let text = try change("")
      return try !text.isEmpty && write(text, to: file)
    }
    let newline = UInt8(ascii: "\n")
    let originals = Dictionary(
      bytes.split(separator: newline).map { (Array(String(decoding: $0, as: UTF8.self).utf8), $0) }
    ) { first, _ in first }
    let lines = Array(try change(String(decoding: bytes, as: UTF8.self)).utf8)
      .split(separator: newline, omittingEmptySubsequences: false)
    let result = Array(lines.map { originals[Array($0)] ?? $0 }.joined(separator: [newline]))
    guard result != bytes, let copy = try backUp(path, in: backups) else { return false }
    let temporary = file + ".p2pnfs"
    defer { unlink(temporary) }
    try WholeFile.replace(temporary, with: result)
    // A file that is a mount point, as on some diskless nodes, can only be overwritten.
    let script = #"cp -a --attributes-only "$1" "$0" && { mv "$0" "$1" 2>&- || cp "$0" "$1"; }"#
    guard try await run("sh", ["-c", script, temporary, file]) else {
      throw SetupError("cannot change \(path); its previous version is in \(copy)")
    }
    report("Changed \(path) (the previous version is in \(copy))")
    return true
  }

  /// Whether a configuration file has to be written in order to have these settings.
  /// - Throws: if the file has other settings and `force` is false.
  static func needsWriting(_ path: String, for settings: NodeSettings, force: Bool) throws -> Bool {
    guard exists(path) else { return true }
    let current = try? NodeSettings.load(file: path)
    if current == settings { return false }
    if force { return true }
    var lines = ["\(path) already exists " + (current == nil ? "and is invalid." : "and differs:")]
    if let before = current?.values {
      let after = settings.values
      for key in Set(before.keys).union(after.keys).sorted() where before[key] != after[key] {
        lines.append("  \(key): \(before[key] ?? "unset") -> \(after[key] ?? "unset")")
      }
    }
    lines.append("Nothing was changed. Edit the file, or add --force to replace it.")
    throw SetupError(lines.joined(separator: "\n"))
  }

  /// Runs a program with this process's standard streams, and returns whether it succeeded.
  static func run(_ program: String, _ arguments: [String]) async throws -> Bool {
    do {
      return try await Subprocess.run(
        .name(program), arguments: Arguments(arguments), input: .currentStandardInput,
        output: .currentStandardOutput, error: .currentStandardError
      ).terminationStatus.isSuccess
    } catch let error as SubprocessError {
      throw SetupError.system("run", program, code: error.underlyingError?.rawValue ?? ENOENT)
    }
  }

  static func mountPoints() throws -> [String] {
    MountEntry.parse(try PrivateFile.read(MountEntry.kernelTable) ?? "").map(\.directory)
  }

  /// The addresses that other machines can use, with their networks. IPv4 comes first.
  static func addresses() -> [(address: IPAddress, network: CIDR)] {
    let local = ["127.0.0.0/8", "169.254.0.0/16", "::1", "fe80::/10"].compactMap { CIDR($0) }
    var found: [(address: IPAddress, network: CIDR)] = []
    for device in (try? System.enumerateDevices()) ?? [] {
      guard let text = device.address?.ipAddress, let address = IPAddress(text),
        let mask = device.netmask?.ipAddress, let network = CIDR(masking: "\(text)/\(mask)"),
        !local.contains(where: { $0.contains(address) })
      else { continue }
      found.append((address, network))
    }
    return found.filter { $0.address.isIPv4 } + found.filter { !$0.address.isIPv4 }
  }

  /// All addresses of a host name; empty if it does not resolve.
  static func resolve(_ name: String) -> [IPAddress] {
    var list: UnsafeMutablePointer<addrinfo>?
    var hints = addrinfo()
    guard getaddrinfo(name, nil, &hints, &list) == 0, let first = list else { return [] }
    defer { freeaddrinfo(first) }
    var found = Set<IPAddress>()
    for entry in sequence(first: first, next: { $0.pointee.ai_next }) {
      var host = [CChar](repeating: 0, count: 64)
      let info = entry.pointee
      guard getnameinfo(info.ai_addr, info.ai_addrlen, &host, 64, nil, 0, NI_NUMERICHOST) == 0
      else { continue }
      let bytes = host.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
      if let address = IPAddress(String(decoding: bytes, as: UTF8.self)) { found.insert(address) }
    }
    return found.sorted { $0.number < $1.number }
  }
}
