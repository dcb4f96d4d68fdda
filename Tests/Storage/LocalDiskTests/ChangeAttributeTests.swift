import Foundation
import Glibc
import NFSv4
import Synchronization
import TestSupport
import Testing

@testable import Linux
@testable import LocalDisk
@testable import TestTree

@Suite struct ChangeAttributeTests {
  @Test(
    "each change increases the change attribute, even within one tick of a coarse clock",
    arguments: FileSystemKind.available)
  func increasing(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.writable()
    let root = try tree.root()
    let new = try tree.make("f")
    let file = try #require(new.file)
    var last: [Changeid4] = []
    func now() throws -> [Changeid4] {
      let seen = [try tree.change(of: root), try tree.change(of: new.object)]
      #expect(try tree.attributes(of: new.object, mask: Bitmap4()).change == seen[1])
      return seen
    }
    last = try now()
    for round in 0..<scaled(20, full: 200) {
      try tree.put("x", at: UInt64(round), to: file)
      var seen = try now()
      #expect(seen[1] > last[1])
      #expect(seen[0] == last[0])
      last = seen
      let change = try tree.mutator.create(
        bytes("\(round)"), in: root, .guarded, attributes: modeOnly(0o600), access: .write,
        for: rootCaller
      ).directoryChange
      #expect(change.before == last[0] && change.after > last[0])
      seen = try now()
      #expect(seen[0] == change.after)
      #expect(seen[1] == last[1])
      last = seen
    }
    // An explicitly set modification time is stored exactly, without a counter in it.
    let wanted = attributesWith {
      $0.timeModifySet = .clientTime(Nfstime4(seconds: 5, nseconds: 7))
    }
    #expect(try tree.set(wanted, of: "f") == .NFS4_OK)
    for round in 0..<10 {
      last = try now()
      #expect(try tree.set(modeOnly(UInt32(0o600 + round)), of: "f") == .NFS4_OK)
      #expect(try now()[1] > last[1])
      #expect(fixture.status("f").st_mtim.tv_sec == 5 && fixture.status("f").st_mtim.tv_nsec == 7)
    }
    // A restarted server reports the same value for a file, and a higher one for a directory.
    last = try now()
    let later = try fixture.writable()
    #expect(try later.change(of: try later.walk("f")) == last[1])
    #expect(try later.change(of: try later.root()) > last[0])
  }

  @Test(
    "a directory's change attribute shows every local change, even right after a stat",
    .needsFineTimestamps, arguments: FileSystemKind.fine)
  func behindTheBack(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.tree()
    let root = try tree.root()
    for round in 0..<500 {
      let path = fixture.path("export/\(round)")
      #expect(FileManager.default.createFile(atPath: path, contents: nil))
      let there = try tree.change(of: root)
      #expect(unlink(path) == 0)
      let gone = try tree.change(of: root)
      #expect(gone > there, "\(round)")
      #expect(try tree.change(of: root) == gone)
    }
  }

  @Test(
    "a directory's change attribute shows continuous local changes",
    .needsFineTimestamps, arguments: FileSystemKind.fine)
  func storm(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.tree()
    let root = try tree.root()
    let storm = Storm(fixture.path("export/d"))
    storm.start()
    defer { storm.stop() }
    var last: (change: Changeid4, begun: Int) = (0, .max)
    for _ in 0..<scaled(2_000, full: 20_000) {
      let ended = storm.ended.load(ordering: .sequentiallyConsistent)
      let change = try tree.change(of: root)
      // A change began after the previous sample and ended before this one.
      if ended > last.begun { #expect(change > last.change) }
      last = (change, storm.begun.load(ordering: .sequentiallyConsistent))
    }
  }

  /// Repeatedly creates and removes a directory until it is stopped, and counts the changes.
  private final class Storm: Sendable {
    let begun = Atomic<Int>(0)
    let ended = Atomic<Int>(0)
    private let isStopped = Atomic<Bool>(false)
    private let hasEnded = DispatchSemaphore(value: 0)
    private let path: String

    init(_ path: String) { self.path = path }

    func start() {
      Thread.detachNewThread { [self] in
        while !isStopped.load(ordering: .relaxed) {
          for change in [{ mkdir(self.path, 0o755) }, { rmdir(self.path) }] {
            begun.add(1, ordering: .sequentiallyConsistent)
            _ = change()
            ended.add(1, ordering: .sequentiallyConsistent)
          }
          if begun.load(ordering: .relaxed) % 6 == 0 { usleep(30) }
        }
        hasEnded.signal()
      }
    }

    func stop() {
      isStopped.store(true, ordering: .relaxed)
      hasEnded.wait()
    }
  }

  @Test("probing detects a file system's timestamp granularity")
  func grains() throws {
    for kind in FileSystemKind.available {
      let fixture = try TreeFixture(on: kind)
      let root = try Linux.open(path: fixture.export, flags: Linux.pathFlags)
      let grain = TimeGrain.probe(root)
      if FileSystemKind.coarse.contains(kind) { #expect(grain == .coarse) }
      #expect(grain != .unusable)
    }
  }

  @Test(
    "a failed change leaves the change attribute unchanged", arguments: FileSystemKind.available)
  func failed(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.writable()
    let root = try tree.root()
    let new = try tree.make("f")
    let before = [try tree.change(of: root), try tree.change(of: new.object)]
    _ = tree.status { () throws(Nfsstat4) in try tree.make("f") }
    _ = tree.status { () throws(Nfsstat4) in try tree.makeDirectory("f") }
    _ = tree.status { () throws(Nfsstat4) in
      try tree.mutator.link(new.object, as: bytes("f"), in: root, for: rootCaller)
    }
    let file = try #require(new.file)
    _ = tree.status { () throws(Nfsstat4) in try tree.put("x", at: .max, to: file) }
    #expect([try tree.change(of: root), try tree.change(of: new.object)] == before)
    #expect(tree.changes.inFlight.count == 0)
  }

  @Test("attributes from before a change are not returned with the later change attribute")
  func read() throws {
    let fixture = try TreeFixture()
    let tree = try fixture.writable()
    let file = try #require(try tree.make("f").file)
    let descriptor = file.backing.descriptor
    let mount = file.backing.mount
    let before = try Linux.status(of: descriptor)
    // While a change is in progress, the values that were reported are retained.
    tree.changes.inFlight.begin(InodeKey(before))
    try tree.put("more", at: 0, to: file)
    let after = try Linux.status(of: descriptor)
    // `told` leaves adding the generation to its callers.
    let change = tree.changes.change(after, mount) - mount.generation.changeAttribute(0)
    #expect(change > before.change(mount.timeGrain))
    var readings = 0
    let told = try tree.changes.consistentStatus(before, mount) { () throws(Nfsstat4) in
      readings += 1
      return after
    }
    #expect(told.status.size == 4 && told.change == change && readings == 1)
    let again = try tree.changes.consistentStatus(after, mount) { () throws(Nfsstat4) in
      throw .NFS4ERR_IO
    }
    #expect(again.status.size == 4 && again.change == change)
  }

  @Test("a change attribute seen during a change differs from the one after it")
  func inFlight() {
    let changes = ChangesInFlight()
    var status = FileStatus()
    status.ino = 1
    let key = InodeKey(status)
    status.ino = 2
    let other = InodeKey(status)
    #expect(changes.seen(10, key) == 10)
    changes.begin(key)
    #expect(changes.seen(10, key) == 10)
    // The kernel has updated the timestamp, and a client reads it before the data is written.
    #expect(changes.seen(11, key) == 11)
    #expect(changes.seen(5, other) == 5)
    // The value never decreases while a change is in progress.
    #expect(changes.seen(10, key) == 11)
    #expect(changes.end(key, at: 11) == 11)
    #expect(changes.count == 1)
    #expect(changes.end(key, at: 12) == nil)
    #expect(changes.count == 0)
    #expect(changes.seen(12, key) == 12)
  }

  @Test("each of several overlapping changes ends above every value seen so far")
  func overlapping() {
    let changes = ChangesInFlight()
    var status = FileStatus()
    status.ino = 1
    let key = InodeKey(status)
    changes.begin(key)
    #expect(changes.seen(10, key) == 10)
    changes.begin(key)
    #expect(changes.seen(10, key) == 10)
    #expect(changes.end(key, at: 11) == nil)
    // The second change's data may not have been written when 11 was seen.
    #expect(changes.seen(11, key) == 11)
    #expect(changes.end(key, at: 11) == 11)
    #expect(changes.end(key, at: 11, isForced: true) == nil)
    #expect(changes.count == 0)
  }

  @Test("the change attribute keeps increasing after the clock is set back")
  func clockSetBack() {
    let changes = ChangesInFlight(keptFor: .zero)
    var status = FileStatus()
    status.ino = 1
    let key = InodeKey(status)
    let (old, second) = (500 << 30, 1 << 30) as (Changeid4, Changeid4)
    changes.begin(key)
    #expect(changes.seen(old, key) == old)
    // The kernel's timestamp for this change is ten seconds before that of the previous one.
    #expect(changes.end(key, at: old - 10 * second) == nil)
    #expect(changes.seen(old - 10 * second, key) == old + 1)
    #expect(changes.seen(old - 10 * second, key) == old + 1)
    // A local process changes the file without the server's knowledge.
    #expect(changes.seen(old - 9 * second, key) == old + 2)
    changes.begin(key)
    #expect(changes.end(key, at: old - 5 * second) == nil)
    #expect(changes.seen(old - 5 * second, key) == old + 3)
    // The clock has caught up.
    #expect(changes.seen(old + second, key) == old + second)
    #expect(changes.seen(old + 2 * second, key) == old + 2 * second)
  }

  @Test(
    "content read under a change attribute stays current until that attribute changes",
    arguments: FileSystemKind.available)
  func concurrent(kind: FileSystemKind) throws {
    let fixture = try TreeFixture(on: kind)
    let tree = try fixture.writable()
    let object = try tree.make("f").object
    // Each writer writes its round number to its own region of the file.
    let writers = 3
    let room = 20_000
    let running = Atomic<Int>(writers)
    let counts = Counts(writers)
    let threads = (0..<writers).map { writer in
      TestThread {
        defer { running.subtract(1, ordering: .sequentiallyConsistent) }
        guard
          let file = try? tree.open(
            object, access: .write, ownerOverride: false, for: rootCaller)
        else { return }
        for round: UInt8 in 1...200 {
          _ = try? tree.put(
            [UInt8](repeating: round, count: room), at: UInt64(writer * room), to: file)
          counts.set(writer, round)
        }
      }
    }
    let file = try tree.open(object, for: rootCaller)
    var cached: (change: Changeid4, content: [UInt8])?
    while running.load(ordering: .sequentiallyConsistent) > 0 {
      let complete = counts.all()
      let change = try tree.change(of: object)
      if let cached, cached.change == change {
        for writer in 0..<writers where complete[writer] > 0 {
          let part = cached.content.dropFirst(writer * room).prefix(room)
          #expect(part.count == room && part.allSatisfy { $0 >= complete[writer] })
        }
        continue
      }
      let content = [UInt8](unsafeUninitializedCapacity: writers * room) { buffer, count in
        count = (try? tree.read(file, at: 0, into: UnsafeMutableRawBufferPointer(buffer))) ?? 0
      }
      cached = (change, content)
    }
    threads.forEach { $0.join() }
    #expect(tree.changes.inFlight.count == 0)
  }
}

private final class Counts: Sendable {
  private let values: Mutex<[UInt8]>

  init(_ count: Int) { values = Mutex([UInt8](repeating: 0, count: count)) }

  func set(_ index: Int, _ value: UInt8) { values.withLock { $0[index] = value } }

  func all() -> [UInt8] { values.withLock { $0 } }
}

/// A dedicated thread, which is needed because callers' identities are assumed per thread.
final class TestThread: Sendable {
  private final class Body: Sendable {
    let run: @Sendable () -> Void

    init(_ run: @escaping @Sendable () -> Void) { self.run = run }
  }

  private let thread: pthread_t

  init(_ body: @escaping @Sendable () -> Void) {
    var thread = pthread_t()
    let context = Unmanaged.passRetained(Body(body)).toOpaque()
    let result = pthread_create(
      &thread, nil,
      { context in
        guard let context else { return nil }
        Unmanaged<Body>.fromOpaque(context).takeRetainedValue().run()
        return nil
      }, context)
    precondition(result == 0, "pthread_create: \(result)")
    self.thread = thread
  }

  func join() { pthread_join(thread, nil) }
}
