import CMount
import Glibc

/// An autofs mount that holds up the programs that arrive at a path while its mount is exchanged.
///
/// Linux before 6.5 cannot replace a mount in one step. Without a gate, a program would find the
/// path empty, or would enter the old mount after that was found idle. The gate then stays below
/// the new mount, where it needs no daemon, and serves the next exchange.
final class Gate {
  static let source = "p2pnfs-gate"

  private let control: Int32
  private let requests: Int32

  /// Takes over a gate, which only acts once nothing covers it.
  init(_ mount: KernelMount) throws {
    let (reading, writing) = try Self.makePipe()
    defer { close(writing) }
    let numbers: [UInt32] = mount.device.split(separator: ":").compactMap { UInt32($0) }
    let result: Int32 = cmount_control(mount.entry.directory, numbers[0], numbers[1], writing)
    guard result >= 0 else {
      close(reading)
      throw SetupError.system("control autofs on", mount.entry.directory, code: -result)
    }
    control = result
    requests = reading
  }

  /// Makes a gate at a path where no program looks. It can then be moved.
  static func make(at path: String) throws {
    let (reading, writing) = try makePipe()
    defer { for end in [reading, writing] { close(end) } }
    let options: String = "fd=\(writing),pgrp=\(getpgrp()),minproto=5,maxproto=5,direct,ignore"
    let result: Int32 = cmount_mount(source, path, "autofs", 0, options)
    guard result == 0 else { throw SetupError.system("mount autofs on", path, code: -result) }
  }

  deinit {
    close(control)
    close(requests)
  }

  /// Lets the waiting programs go on to the mount that now covers the gate.
  func open() {
    var request = pollfd(fd: requests, events: Int16(POLLIN), revents: 0)
    // A program that has just missed the new mount may still be on its way here.
    while poll(&request, 1, 100) > 0, cmount_release(control, requests) != -EPIPE {}
  }

  private static func makePipe() throws -> (reading: Int32, writing: Int32) {
    var ends: [Int32] = [0, 0]
    guard pipe(&ends) == 0 else { throw SetupError.system("create", "a pipe") }
    for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
    return (ends[0], ends[1])
  }
}

extension KernelMount {
  var isGate: Bool { entry.type == "autofs" && entry.source == Gate.source }
}
