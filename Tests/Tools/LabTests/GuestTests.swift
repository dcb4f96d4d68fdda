import LabTraits
import Testing

@testable import Lab

/// Boots a guest with each userland, for the tests that leave their guest running.
private struct SharedGuests: SuiteTrait, TestScoping {
  @TaskLocal static var current: [Guest] = []

  func provideScope(
    for test: Test, testCase: Test.Case?, performing body: @Sendable () async throws -> Void
  ) async throws {
    try await Network.temporary { network in
      let node = try await network.node("shared")
      async let small = Guest.boot("small", on: node)
      async let whole = Guest.boot("whole", on: node, userland: .whole)
      try await Self.$current.withValue([small, whole]) { try await body() }
    }
  }
}

extension Laboratory {
  @Suite("Guest", .timeLimit(.minutes(3)), .needsGuests, SharedGuests())
  struct GuestTests {
    @Test("two guests boot with their own addresses and reach each other")
    func ping() async throws {
      let network = try await Network.create()
      async let first = Guest.boot("first", on: network.node("one"))
      async let second = Guest.boot("second", on: network.node("two"))
      let (one, two) = try await (first, second)
      #expect(one.address != two.address)
      let before = try await two.node.counters()
      let guestBefore = try await two.counters()
      // Once it has a reply, BusyBox's ping waits about a second for the last one, despite -w.
      for _ in 1...3 { try await one.check("ping -c 1 -s 1000 -W 20 \(two.address)") }
      let passed = try await two.node.counters() - before
      let guestPassed = try await two.counters() - guestBefore
      #expect(passed.receivedBytes >= 3000 && passed.sentBytes >= 3000)
      #expect(guestPassed.receivedBytes >= 3000 && guestPassed.sentBytes >= 3000)
      await one.powerOff()
      await two.powerOff()
      #expect(!one.isRunning && !two.isRunning)
      await network.close()
    }

    @Test("a command's status, output and error are returned byte for byte")
    func output() async throws {
      let guest = try #require(SharedGuests.current.first)
      let result = try await guest.run("printf 'a\\n\\000b'; echo no >&2; exit 7")
      #expect(result.status == 7)
      #expect(result.outputBytes == [0x61, 0x0a, 0x00, 0x62])
      #expect(result.error == "no\n")
      let sequence = try await guest.check("seq 1 200000")
      #expect(sequence == (1...200_000).map { "\($0)\n" }.joined())
    }

    @Test("a command runs as the given user and groups")
    func users() async throws {
      let user = Guest.User(uid: 1234, gid: 2345, groups: [3456, 4567])
      try #require(SharedGuests.current.map(\.userland) == [.busybox, .whole])
      for guest in SharedGuests.current {
        #expect(try await guest.check("id -u; id -g", as: user) == "1234\n2345\n")
        let groups = try await guest.check("id -G", as: user).split(whereSeparator: \.isWhitespace)
        #expect(Set(groups) == ["2345", "3456", "4567"])
      }
    }

    @Test("a guest with the whole userland runs the host's programs")
    func whole() async throws {
      let guest = try #require(SharedGuests.current.last)
      #expect(try await guest.check("md5sum --version | head -1").contains("coreutils"))
      #expect(try await guest.check("stat -c %s /proc/self/mountstats") == "0\n")
      #expect(try await guest.run("touch /usr/forbidden").status != 0)
    }

    @Test("a command that times out is an error, and the guest keeps running")
    func timeout() async throws {
      let guest = try #require(SharedGuests.current.first)
      for limit in [Duration.zero, .milliseconds(300)] {
        await #expect(throws: LabError.self) {
          try await guest.run("sleep 1000", within: limit)
        }
        let sleeping = "ps | grep -q '[s]leep 1000'"
        let ended = "for i in $(seq 200); do \(sleeping) || exit 0; usleep 50000; done; exit 1"
        #expect(try await guest.run(ended).status == 0)
      }
      #expect(try await guest.check("echo yes") == "yes\n")
    }

    @Test("the error for a timed-out command shows where it is blocked")
    func waits() async throws {
      let guest = try #require(SharedGuests.current.first)
      let job = try guest.start("exec sleep 1000")
      try await guest.check("until grep -q nanosleep /proc/[0-9]*/stack; do :; done")
      let error = await #expect(throws: LabError.self) { _ = try await job.output(within: .zero) }
      #expect(error?.logTail.contains("nanosleep") == true)
    }

    @Test("a sleep still ends after the guest's kernel has lost its timer signal")
    func lostTimer() async throws {
      let guest = try #require(SharedGuests.current.first)
      // Uses ptrace(2) to forward the kernel's signals and drop the first timer signal.
      let swallow = """
        my ($ptrace, $seize, $cont, $siginfo, $detach, $timer) = (101, 0x4206, 7, 0x4202, 17, -2);
        my ($pid, $details) = (0 + shift, "\\0" x 128);
        syscall($ptrace, $seize, $pid, 0, 0) == 0 or die "seize: $!";
        while (waitpid($pid, 0) > 0) {
          syscall($ptrace, $siginfo, $pid, 0, $details);
          my ($signal, undef, $sender) = unpack("l3", $details);
          exit syscall($ptrace, $detach, $pid, 0, 0) if $sender == $timer;
          syscall($ptrace, $cont, $pid, 0, $signal);
        }
        exit 1;
        """
      try await ChildProcess.check(["perl", "-e", swallow, "\(guest.process.pid)"])
      #expect(try await guest.check("usleep 100000; echo awake") == "awake\n")
    }

    @Test("commands fail with the console's tail when the guest dies")
    func death() async throws {
      let network = try await Network.create()
      let guest = try await Guest.boot("guest", on: network.node("one"))
      let job = try guest.start("sleep 1000")
      _ = try guest.start("echo farewell > /dev/console; echo c > /proc/sysrq-trigger")
      let error = await #expect(throws: LabError.self) { _ = try await job.output() }
      #expect(error?.logTail.contains("Kernel panic") == true)
      #expect(throws: LabError.self) { try guest.start("true") }
      await network.close()
    }
  }
}
