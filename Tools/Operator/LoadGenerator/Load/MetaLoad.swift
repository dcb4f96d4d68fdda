import NFSClient
import NFSv4
import NIOCore

/// A load of metadata operations in a directory with many files.
public struct MetaLoad: Sendable {
  /// The operation to repeat, in the form in which a stock client sends it.
  public enum Kind: String, CaseIterable, Codable, Sendable {
    /// LOOKUP GETFH GETATTR.
    case lookup
    /// GETATTR of the directory.
    case getattr
    /// OPEN GETFH ACCESS GETATTR, then CLOSE.
    case open
    /// Like `open`, with LAYOUTGET in the same COMPOUND.
    case openLayout = "open-layout"
    /// READDIR from the start, with attributes and a 32 KiB reply limit.
    case readdir
    /// CREATE of a directory, then REMOVE.
    case create
    /// CREATE of a directory, RENAME, then REMOVE.
    case rename
  }

  /// The maximum number of prepared turns, and therefore of files used.
  static let fileLimit = 1024

  public var kind: Kind
  /// The directory, relative to the server's root.
  public var path: String
  public var connectionCount: Int
  /// The number of concurrent turns per connection.
  public var slotCount: Int
  public var seconds: Double

  public init(
    kind: Kind, path: String, connectionCount: Int, slotCount: Int, seconds: Double
  ) {
    self.kind = kind
    self.path = path
    self.connectionCount = connectionCount
    self.slotCount = slotCount
    self.seconds = seconds
  }

  /// Lists the directory and creates the sessions, blocking the calling thread.
  /// - Throws: `ClientError.unusable` if there are fewer files than concurrent turns.
  public func prepare(_ server: ServerAddress, as identity: ClientIdentity) throws -> Load {
    let client = SessionFactory(server, as: identity)
    let sessions = try (0..<connectionCount).map { _ in
      try client.session(slotCount: slotCount)
    }
    guard let first = sessions.first else { throw ClientError.unusable("no connection") }
    let directory = try first.lookup(path)
    let turns = try turns(identity, directory, first)
    let busy = sessions.reduce(0) { $0 + min(slotCount, $1.slotCount) }
    guard turns.count >= busy else {
      throw ClientError.unusable(
        "\(path) has \(turns.count) files, but \(busy) concurrent requests need one each; "
          + "use a larger directory, or reduce --slots or --connections")
    }
    return Load(LoadPlan(turns: turns, slotCount: slotCount, seconds: seconds), over: sessions)
  }

  private func turns(
    _ identity: ClientIdentity, _ directory: NfsFh4, _ session: PlainSession
  ) throws -> [[LoadStep]] {
    let step = { LoadStep(identity: identity, $0) }
    let putDirectory = PUTFH4args(object: directory)
    let attributes = GETATTR4args(attrRequest: PnfsClient.revalidated)
    switch kind {
    case .lookup:
      return try session.names(in: directory, limit: Self.fileLimit).map { name in
        [
          step { builder in
            builder.append(PUTFH.self, putDirectory)
            builder.append(LOOKUP.self, LOOKUP4args(objname: name))
            builder.append(GETFH.self, Void4())
            builder.append(GETATTR.self, attributes)
          }
        ]
      }
    case .open, .openLayout:
      return try session.names(in: directory, limit: Self.fileLimit, ofFiles: true).map { name in
        let name = String(decoding: name, as: UTF8.self)
        let file = try session.lookup(path + "/" + name)
        return openAndClose(identity, directory, name, file)
      }
    case .readdir, .getattr:
      let turn = [
        step { builder in
          builder.append(PUTFH.self, putDirectory)
          guard kind == .readdir else { return builder.append(GETATTR.self, attributes) }
          builder.append(READDIR.self, PlainSession.readdir(cookie: 0, verifier: 0))
        }
      ]
      return Array(repeating: turn, count: Self.fileLimit)
    case .create, .rename:
      return (0..<Self.fileLimit).map { number in
        let name = Component4("made-\(number)".utf8)
        let mode = Fattr4(
          { () -> FileAttributes in
            var attributes = FileAttributes()
            attributes.mode = 0o755
            return attributes
          }())
        let last = kind == .rename ? Component4("moved-\(number)".utf8) : name
        let rename = step { builder in
          builder.append(PUTFH.self, putDirectory)
          builder.append(SAVEFH.self, Void4())
          builder.append(RENAME.self, RENAME4args(oldname: name, newname: last))
        }
        var steps = [
          step { builder in
            builder.append(PUTFH.self, putDirectory)
            builder.append(
              CREATE.self, CREATE4args(objtype: .dir, objname: name, createattrs: mode))
            builder.append(GETFH.self, Void4())
            builder.append(GETATTR.self, attributes)
          },
          step { builder in
            builder.append(PUTFH.self, putDirectory)
            builder.append(REMOVE.self, REMOVE4args(target: last))
          },
        ]
        if kind == .rename { steps.insert(rename, at: 1) }
        return steps
      }
    }
  }

  private func openAndClose(
    _ identity: ClientIdentity, _ directory: NfsFh4, _ name: String, _ file: NfsFh4
  ) -> [LoadStep] {
    var open = LoadStep(identity: identity) { builder in
      builder.append(PUTFH.self, PUTFH4args(object: directory))
      builder.append(OPEN.self, PlainSession.open(name, owner: "load"))
      builder.append(GETFH.self, Void4())
      builder.append(ACCESS.self, ACCESS4args(access: [.READ, .MODIFY, .EXTEND, .EXECUTE]))
      builder.append(GETATTR.self, GETATTR4args(attrRequest: PnfsClient.revalidated))
      if kind == .openLayout {
        builder.append(LAYOUTGET.self, LAYOUTGET4args(reading: .current))
      }
    }
    // The stateid follows the PUTFH result and OPEN's opcode and status.
    open.replyStateidOffset = LoadStep.resultsOffset + 8 + 8
    var close = LoadStep(identity: identity) { builder in
      builder.append(PUTFH.self, PUTFH4args(object: file))
      builder.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: .anonymous))
    }
    close.stateidOffset = close.record.count - 16
    return [open, close]
  }
}

extension PlainSession {
  static func readdir(cookie: UInt64, verifier: Verifier4) -> READDIR4args {
    READDIR4args(
      cookie: cookie, cookieverf: verifier, dircount: 8192, maxcount: 32768,
      attrRequest: PnfsClient.revalidated)
  }

  /// Returns the names in a directory, in the server's order.
  /// - Parameter ofFiles: whether to return only regular files.
  /// - Throws: `ClientError` if the server refuses or its reply is malformed, or a socket error.
  public func names(
    in directory: NfsFh4, limit: Int, ofFiles: Bool = false
  ) throws -> [Component4] {
    var names: [Component4] = []
    var (cookie, verifier) = (UInt64(0), Verifier4(0))
    while names.count < limit {
      let arguments = Self.readdir(cookie: cookie, verifier: verifier)
      let reply = try perform(READDIR.self, arguments, on: directory)
      names += reply.entries.filter { entry in
        !ofFiles || (try? FileAttributes(decoding: entry.attrs))?.type == .NF4REG
      }.map(\.name)
      guard !reply.eof, let last = reply.entries.last else { break }
      cookie = last.cookie
      verifier = reply.cookieverf
    }
    return Array(names.prefix(limit))
  }
}
