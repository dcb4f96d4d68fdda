import CLinux
import Glibc
import Synchronization

/// The pipe on which a supervised process sends a heartbeat to its `Supervisor` once per second.
public final class Heartbeat: Sendable {
  /// The environment variable that holds the pipe's descriptor and the supervisor's PID: `FD PID`.
  static let variable = "P2PNFSD_SUPERVISED"

  /// The heartbeat of this process, or nil if it is not supervised. The first access arranges for
  /// the process to die with its supervisor and makes the pipe close-on-exec.
  public static let inherited: Heartbeat? = {
    guard let text = getenv(variable).map({ String(cString: $0) }) else { return nil }
    unsetenv(variable)
    let numbers = text.split(separator: " ").compactMap { Int32($0) }
    guard numbers.count == 2, numbers[0] > STDERR_FILENO,
      fcntl(numbers[0], F_SETFD, FD_CLOEXEC) == 0,
      // Writes must not block if the supervisor stops reading.
      fcntl(numbers[0], F_SETFL, O_WRONLY | O_NONBLOCK) == 0
    else { return nil }
    _ = clinux_die_with_parent(SIGKILL)
    // The supervisor may have exited before the parent death signal was set.
    if getppid() != numbers[1] { _exit(EXIT_FAILURE) }
    return Heartbeat(descriptor: numbers[0], supervisor: numbers[1])
  }()

  private let descriptor: Mutex<Int32>
  private let supervisor: pid_t

  init(descriptor: Int32, supervisor: pid_t) {
    self.descriptor = Mutex(descriptor)
    self.supervisor = supervisor
  }

  /// Sends a heartbeat. Exits if the supervisor is gone, because the parent death signal works only
  /// as long as the thread that requested it is alive.
  public func beat() {
    if getppid() != supervisor { _exit(EXIT_FAILURE) }
    descriptor.withLock { descriptor in
      guard descriptor >= 0 else { return }
      var byte: UInt8 = 1
      _ = write(descriptor, &byte, 1)
    }
  }

  /// Closes the pipe to tell the supervisor that the process is shutting down.
  func end() {
    descriptor.withLock { descriptor in
      if descriptor >= 0 { close(descriptor) }
      descriptor = -1
    }
  }
}
