import Foundation
import Glibc
import Logging
import TestSupport
import Testing

@testable import Supervision

/// The tests run serially because signal handlers are process-wide.
@Suite(.serialized, .timeLimit(.minutes(1))) struct SupervisorTests {
  /// Supervises a shell script, in which the command `beat` sends a heartbeat.
  /// - Returns: the supervisor's exit status.
  private func run(_ script: String) throws -> Int32 {
    let directory = TemporaryDirectory()
    let text = """
      cd \(directory.path) || exit 99
      pipe=/proc/self/fd/${P2PNFSD_SUPERVISED%% *}
      beat() { echo >"$pipe"; }
      \(script)
      """
    return try Supervisor(
      program: "/bin/sh", arguments: ["sh", "-c", text], checkMilliseconds: 20,
      logger: quiet
    ).run()
  }

  @Test("the supervisor returns the exit status of its child")
  func status() throws {
    #expect(try run("exit 5") == 5)
    #expect(try run("beat; exit 0") == 0)
    #expect(try run("kill -SEGV $$") == 128 + SIGSEGV)
  }

  @Test("a child that is stopped or dies is restarted")
  func hangs() throws {
    #expect(
      try run(
        """
        test -e second && exit 7
        touch second; beat
        kill -STOP $$
        """) == 7)
    #expect(
      try run(
        """
        test -e second && exit 8
        touch second; beat
        kill -KILL $$
        """) == 8)
  }

  @Test("a child in an endless loop is restarted")
  func spins() throws {
    #expect(try run("test -e second && exit 7; touch second; beat; while :; do :; done") == 7)
  }

  @Test("a thread or a process that uses CPU time counts as slow")
  func progress() throws {
    for observed in [ProgressClock(), ProgressClock(process: getpid())] {
      var clock = try #require(observed)
      while !clock.isSlow() { try Task.checkCancellation() }
    }
  }

  @Test("memory is short below a quarter of a small host, or 512 MiB of a large one")
  func memory() throws {
    #expect(HostMemory(totalBytes: 384 << 20, availableBytes: 30 << 20).spareBytes == -66 << 20)
    #expect(!HostMemory(totalBytes: 1 << 40, availableBytes: 512 << 20).isShort)
    let host = try #require(HostMemory.read())
    #expect(host.availableBytes > 1 << 20 && host.availableBytes < host.totalBytes)
  }

  @Test("the child is given the supervisor's PID and default signal dispositions")
  func child() throws {
    #expect(
      try run(
        """
        test "${P2PNFSD_SUPERVISED##* }" = \(getpid()) || exit 1
        test "$PPID" = \(getpid()) || exit 2
        grep -q 'SigIgn:.*0000$' /proc/self/status || exit 3
        grep -q 'SigBlk:.*0000$' /proc/self/status || exit 4
        exit 42
        """) == 42)
  }

  @Test("only the readable parts of programs and libraries are locked in memory")
  func residentCode() {
    let maps = """
      1000-2000 r--p 00000000 fe:00 7    /usr/bin/p2pnfsd (deleted)
      2000-a000 r-xp 00001000 fe:00 7    /usr/bin/p2pnfsd (deleted)
      a000-b000 ---p 00009000 fe:00 7    /usr/bin/p2pnfsd (deleted)
      b000-c000 rw-p 00000000 00:00 0
      c000-d000 r--s 00000000 fe:00 8    /var/lib/sss/mc/passwd
      d000-e000 r-xp 00000000 00:00 0    [vdso]
      """
    #expect(ResidentCode.ranges(in: maps) == [0x1000..<0x2000, 0x2000..<0xa000])
  }

  @Test("a missing executable causes a SupervisorError")
  func missing() {
    let supervisor = Supervisor(
      program: "/nowhere/p2pnfsd", arguments: ["p2pnfsd"],
      logger: quiet)
    #expect(throws: SupervisorError.self) { try supervisor.run() }
  }
}
