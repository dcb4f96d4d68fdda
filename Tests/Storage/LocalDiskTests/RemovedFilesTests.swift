import Foundation
import NFSv4
import TestSupport
import Testing
import VFS

@testable import Exports
@testable import LocalDisk
@testable import TestTree

@Suite("Files that are removed while open")
struct RemovedFilesTests {
  private static let directory = String(decoding: RemovedFiles.directoryName, as: UTF8.self)
  private let fixture: TreeFixture

  init() throws { fixture = try TreeFixture() }

  /// Returns the names in the hidden directory of removed files.
  private func kept(_ fixture: TreeFixture) throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: fixture.path("export/" + Self.directory))
  }

  private func remove(_ name: String, _ tree: PosixTree) throws(Nfsstat4) {
    _ = try tree.mutator.remove(
      bytes(name), in: tree.root(), expecting: .anything, for: rootCaller)
  }

  /// Ends the grace period, which cleans up the files left by the previous run.
  private func endGrace(_ tree: PosixTree) {
    tree.removedFiles.settle()
    for export in tree.registry.exports { tree.mountTracker.settleRemovedFiles(of: export) }
  }

  @Test(
    "a removed open file can be reclaimed after a restart and lasts until it is closed",
    arguments: Mode.allCases)
  func reclaimed(mode: Mode) throws {
    let previous = try fixture.writable(mode)
    let removed = try previous.make("removed", "one")
    let replaced = try previous.make("replaced", "two")
    try remove("removed", previous)
    try previous.make("other")
    let root = try previous.root()
    _ = try previous.mutator.rename(
      bytes("other"), in: root, to: bytes("replaced"), in: root, expecting: .anything,
      replacing: .anything, for: rootCaller)
    #expect(try previous.names(root) == ["replaced"])
    #expect(try kept(fixture).count == 2)

    // Simulate kill -9: the previous run's descriptors are closed without any cleanup.
    let tree = try fixture.writable(mode, isInGrace: true)
    do {
      let files = try [removed, replaced].map { new in
        let object = try tree.object(new.object.handle, for: rootCaller)
        return try tree.open(object, access: .read, ownerOverride: true, for: rootCaller)
      }
      #expect(try files.allSatisfy { try !tree.version(of: $0).hasName })
      endGrace(tree)
      #expect(try files.map { try tree.take($0) } == ["one", "two"])
      #expect(try files.allSatisfy { try !tree.version(of: $0).hasName })
    }
    #expect(try kept(fixture).isEmpty)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.object(removed.object.handle, for: rootCaller) }
        == .NFS4ERR_STALE)
    withExtendedLifetime((removed, replaced)) {}
  }

  @Test("an open file that loses one of its two names keeps its handle", arguments: Mode.allCases)
  func otherName(mode: Mode) throws {
    let tree = try fixture.writable(mode)
    endGrace(tree)
    for (kept, removed) in [("a", "b"), ("d", "c")] {
      let first = min(kept, removed)
      let handle = try {
        let new = try tree.make(first, "content")
        _ = try tree.mutator.link(
          new.object, as: bytes(max(kept, removed)), in: tree.root(), for: rootCaller)
        try remove(removed, tree)
        return new.object.handle.detached()
      }()
      // The file is no longer open.
      tree.removedFiles.release(try tree.object(handle, for: rootCaller))
      #expect(try self.kept(fixture).isEmpty)
      #expect(throws: Never.self) { try tree.object(handle, for: rootCaller) }
    }
  }

  @Test("open files are preserved under concurrent removes and renames")
  func contended() async throws {
    let previous = try fixture.writable()
    let root = try previous.root()
    let count = scaled(40, full: 200)
    var open: [CreateResult<PosixObject, PosixFile>] = []
    for index in 0..<count {
      open.append(try previous.make("f\(index)"))
      // This file has two names, which are removed concurrently.
      if index % 2 == 0 {
        _ = try previous.mutator.link(
          try #require(open.last).object, as: bytes("g\(index)"), in: root, for: rootCaller)
      }
    }
    await withTaskGroup(of: Void.self) { group in
      for remover in 0..<4 {
        group.addTask {
          for index in 0..<count {
            for name in ["f\(index)", "g\(index)"] {
              if remover == 0 {
                _ = try? previous.make("new\(index)")
                _ = try? previous.mutator.rename(
                  bytes("new\(index)"), in: root, to: bytes(name), in: root,
                  expecting: .anything, replacing: .anything, for: rootCaller)
              }
              try? remove(name, previous)
            }
          }
        }
      }
    }
    let tree = try fixture.writable(isInGrace: true)
    for new in open {
      #expect(try tree.object(new.object.handle, for: rootCaller).type == .NF4REG)
    }
    withExtendedLifetime(open) {}
  }

  @Test("unreclaimed files are deleted when the grace period ends", arguments: Mode.allCases)
  func abandoned(mode: Mode) throws {
    let previous = try fixture.writable(mode)
    let new = try previous.make("f", "content")
    try remove("f", previous)
    let tree = try fixture.writable(mode, isInGrace: true)
    endGrace(tree)
    #expect(try kept(fixture).isEmpty)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.object(new.object.handle, for: rootCaller) }
        == .NFS4ERR_STALE)
    withExtendedLifetime(new) {}
  }

  @Test("a file that is not open is simply removed")
  func notOpen() throws {
    let tree = try fixture.writable()
    try tree.make("closed")
    try remove("closed", tree)
    #expect(try kept(fixture).isEmpty)
  }

  @Test("an open file that has another name is simply removed", .needsKernelHandles)
  func otherName() throws {
    let tree = try fixture.writable()
    let open = try tree.make("open")
    _ = try tree.mutator.link(open.object, as: bytes("other"), in: tree.root(), for: rootCaller)
    try remove("open", tree)
    #expect(try kept(fixture).isEmpty)
    withExtendedLifetime(open) {}
  }

  @Test("a file is deleted on close, whichever exports it was opened and removed through")
  func severalWays() throws {
    try fixture.directory("export/sub")
    func export(_ path: String, _ pseudo: String) -> ExportDefinition {
      ExportDefinition(
        path: fixture.path(path), pseudo: pseudo, squash: .none, isWritable: true)
    }
    let tree = try fixture.tree([export("export", "/a"), export("export/sub", "/b")])
    endGrace(tree)
    do {
      let open = try tree.make("f", in: try tree.walk("b"))
      _ = try tree.mutator.remove(
        bytes("f"), in: try tree.walk("a/sub"), expecting: .anything, for: rootCaller)
      #expect(try kept(fixture).count == 1)
      withExtendedLifetime(open) {}
    }
    #expect(try kept(fixture).isEmpty)
    let remove = {
      tree.status { () throws(Nfsstat4) in
        try tree.mutator.remove(
          bytes("sub"), in: try tree.walk("a"), expecting: .anything, for: rootCaller)
      }
    }
    #expect(remove() == .NFS4ERR_FILE_OPEN)
    // Once the directory is no longer exported, its hidden directory does not prevent removal.
    try tree.exported.reload([export("export", "/a")])
    #expect(remove() == .NFS4_OK)
    #expect(!fixture.exists("sub"))
  }

  @Test("clients can neither see nor create the hidden directory")
  func hidden() throws {
    let tree = try fixture.writable()
    let open = try tree.make("f")
    try remove("f", tree)
    #expect(try tree.names(tree.root()).isEmpty)
    #expect(try tree.attributes(of: tree.root(), mask: Bitmap4()).numlinks == 2)
    #expect(tree.status { () throws(Nfsstat4) in try tree.walk(Self.directory) } == .NFS4ERR_NOENT)
    #expect(
      tree.status { () throws(Nfsstat4) in try tree.make(Self.directory) } == .NFS4ERR_ACCESS)
    #expect(
      tree.status { () throws(Nfsstat4) in try remove(Self.directory, tree) } == .NFS4ERR_ACCESS)
    withExtendedLifetime(open) {}
  }
}
