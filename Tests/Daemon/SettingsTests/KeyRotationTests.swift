import Foundation
import Settings
import TestSupport
import Testing

@Suite struct KeyRotationTests {
  /// Runs `body` with a new key file.
  private func withKeyFile(_ body: (String) throws -> Void) throws {
    let directory = TemporaryDirectory()
    let path = directory.path + "/key"
    try KeyFile.create(file: path)
    try body(path)
  }

  @Test("a rotation replaces the key, and all nodes accept the active key at every step")
  func steps() throws {
    try withKeyFile { path in
      let old = try KeyFile.load(file: path).keys
      try KeyFile.rotate(file: path, .add)
      let added = try KeyFile.load(file: path).keys
      #expect(added.count == 2)
      #expect(added.first == old.first)
      try KeyFile.rotate(file: path, .use)
      #expect(try KeyFile.load(file: path).keys == added.reversed())
      try KeyFile.rotate(file: path, .drop)
      #expect(try KeyFile.load(file: path).keys == [added[1]])
    }
  }

  @Test("a step out of order changes nothing")
  func order() throws {
    try withKeyFile { path in
      let before = try KeyFile.load(file: path)
      #expect(throws: ConfigurationError.self) { try KeyFile.rotate(file: path, .use) }
      #expect(throws: ConfigurationError.self) { try KeyFile.rotate(file: path, .drop) }
      #expect(try KeyFile.load(file: path) == before)
      try KeyFile.rotate(file: path, .add)
      #expect(throws: ConfigurationError.self) { try KeyFile.rotate(file: path, .add) }
    }
  }

  @Test("the new key cannot be dropped: 'use' must run exactly once before 'drop'")
  func forgottenAndRepeated() throws {
    try withKeyFile { path in
      try KeyFile.rotate(file: path, .add)
      let added = try KeyFile.load(file: path).keys
      #expect(throws: ConfigurationError.self) { try KeyFile.rotate(file: path, .drop) }
      #expect(try KeyFile.load(file: path).keys == added)
      try KeyFile.rotate(file: path, .use)
      #expect(throws: ConfigurationError.self) { try KeyFile.rotate(file: path, .use) }
      #expect(try KeyFile.load(file: path).keys == added.reversed())
    }
  }

  @Test("rotation rejects a file with two keys that was edited by hand")
  func byHand() throws {
    try withKeyFile { path in
      let handle = try #require(FileHandle(forWritingAtPath: path))
      try handle.seekToEnd()
      try handle.write(contentsOf: Data((KeyFile.newKey() + "\n").utf8))
      try handle.close()
      let before = try KeyFile.load(file: path)
      #expect(before.keys.count == 2)
      for step in [KeyFile.RotationStep.use, .drop] {
        #expect(throws: ConfigurationError.self) { try KeyFile.rotate(file: path, step) }
      }
      #expect(try KeyFile.load(file: path) == before)
    }
  }
}
