import NFSv4
import NIOCore

/// A client that sends one COMPOUND at a time in a ``RawSession``.
///
/// A conforming type supplies the transport and decides what to retry.
public protocol BlockingClient {
  /// Decodes the results of a COMPOUND.
  typealias Reader<Value> = (inout CompoundResults) throws(CompoundError) -> Value

  /// Sends SEQUENCE and the operations that `build` appends, whose results `read` decodes.
  /// - Throws: if an operation or the transport fails.
  func call<Value>(_ build: (inout CompoundBuilder) -> Void, read: Reader<Value>) throws -> Value
}

extension BlockingClient {
  /// Runs one operation in the session, after PUTFH if there is a filehandle.
  /// - Throws: if an operation or the transport fails.
  @discardableResult
  public func perform<Op: NfsOperation>(
    _ operation: Op.Type, _ arguments: Op.Arguments, on handle: NfsFh4? = nil
  ) throws -> Op.Resok {
    try call {
      if let handle { $0.append(PUTFH.self, PUTFH4args(object: handle)) }
      $0.append(operation, arguments)
    } read: { results throws(CompoundError) in
      if handle != nil { _ = try results.next(PUTFH.self) }
      return try results.next(operation)
    }
  }

  /// Runs a COMPOUND that looks up `names` from `directory`, or from the root if it is nil. It
  /// continues with the operations of `build`, whose results `read` decodes.
  /// - Throws: if an operation or the transport fails.
  public func walk<Value>(
    _ names: [Substring], from directory: NfsFh4?, then build: (inout CompoundBuilder) -> Void,
    read: Reader<Value>
  ) throws -> Value {
    try call {
      if let directory {
        $0.append(PUTFH.self, PUTFH4args(object: directory))
      } else {
        $0.append(PUTROOTFH.self, Void4())
      }
      for name in names { $0.append(LOOKUP.self, LOOKUP4args(objname: Array(name.utf8))) }
      build(&$0)
    } read: { results throws(CompoundError) in
      _ = try directory == nil ? results.next(PUTROOTFH.self) : results.next(PUTFH.self)
      for _ in names { _ = try results.next(LOOKUP.self) }
      return try read(&results)
    }
  }

  /// Returns the filehandle of a path, which starts at the root unless a directory is given.
  /// - Throws: if an operation or the transport fails.
  public func lookup(_ path: String, in directory: NfsFh4? = nil) throws -> NfsFh4 {
    try walk(path.split(separator: "/"), from: directory) {
      $0.append(GETFH.self, Void4())
    } read: { results throws(CompoundError) in
      try results.next(GETFH.self).object.detached()
    }
  }

  /// Reads a range of a file.
  /// - Throws: if an operation or the transport fails.
  @discardableResult
  public func read(
    _ handle: NfsFh4, _ stateid: Stateid4 = .anonymous, offset: UInt64 = 0, count: UInt32 = 64
  ) throws -> [UInt8] {
    try perform(READ.self, READ4args(stateid: stateid, offset: offset, count: count), on: handle)
      .data.flatMap { Array($0.readableBytesView) }
  }
}
