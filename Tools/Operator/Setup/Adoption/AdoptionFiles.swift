import FoundationEssentials
import Glibc
import NodeIdentity
import Support

/// The files through which the service, the mount helper and the commands of a node cooperate.
enum AdoptionFiles {
  /// Its files end with the boot, as the mounts do.
  static let directory = "/run/p2pnfs-adopt"
  /// While it exists, the node uses the filer. It outlasts a reboot.
  static let bypass = "/etc/p2pnfs/bypass"
  /// While it exists, busy mounts are exchanged too.
  static let haste = directory + "/now"
  /// The longest wait for the lock, whose holder may be waiting for the caller's automounter.
  private static let lockSeconds = 120

  static func read<Value: Decodable>(_ name: String) -> Value? {
    guard let bytes = try? WholeFile.read("\(directory)/\(name)") else { return nil }
    return try? JSONDecoder().decode(Value.self, from: Data(bytes))
  }

  static func write(_ value: some Encodable, to name: String) throws {
    try WholeFile.replace("\(directory)/\(name)", with: Array(try JSONEncoder().encode(value)))
  }

  /// Runs `body` while no other process chooses or changes the route of a mount.
  static func exclusively<Value>(_ body: () async throws -> Value) async throws -> Value {
    try LocalHost.makeDirectory(directory, mode: 0o700)
    let file: Int32 = open(directory + "/lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw SetupError.system("open", directory + "/lock") }
    defer { close(file) }
    let deadline: Int = now + lockSeconds
    while flock(file, LOCK_EX | LOCK_NB) != 0 {
      guard now < deadline else { throw SetupError("an exchange of mounts does not end") }
      try await Task.sleep(for: .milliseconds(10))
    }
    return try await body()
  }

  /// Seconds since the boot, which all processes agree on.
  static var now: Int {
    var time = timespec()
    clock_gettime(CLOCK_BOOTTIME, &time)
    return time.tv_sec
  }
}
