import Lab
import NFSClient
import NFSv4
import ONCRPC
import RawNFS

/// Makes one kind of call after another, with the COMPOUNDs and attributes that Linux sends.
final class CallLoop {
  enum Kind: String, CaseIterable, Sendable {
    case lookup = "LOOKUP"
    case missing = "missing"
    case getattr = "GETATTR"
    case access = "ACCESS"
    case open = "OPEN"
    case read = "READ"
    case close = "CLOSE"
  }

  /// The kinds that take turns. READ and CLOSE need the opens of OPEN. A peer tells the MDS of
  /// opens that last, and that work can fall into the same kind in each round of a cycle. Each of
  /// the three is therefore also measured in a cycle of another length.
  static let cycles: [[Kind]] = [
    [.lookup], [.missing], [.getattr], [.access], [.open, .close], [.open, .read, .close], [.read],
  ]

  /// The files are named 0, 1 and so on.
  static let fileCount = 200
  static let fileBytes = 4096

  private let client: RawClient
  private let directory: NfsFh4
  private var files: [RawClient.File] = []

  init(to address: String, path: String) throws {
    client = try RawClient(to: address)
    client.credential = AuthsysParms(uid: 1000, gid: 1000, gids: [1000]).credential
    directory = try client.lookup(path)
    for number in 0..<Self.fileCount {
      files.append((try client.lookup("\(number)", in: directory), .anonymous))
    }
  }

  /// Makes a call for each file.
  func run(_ kind: Kind) throws {
    for number in files.indices {
      var results = try client.compound { append(kind, number, to: &$0) }
      guard results.status == (kind == .missing ? .NFS4ERR_NOENT : .NFS4_OK) else {
        throw LabError("\(kind.rawValue) failed with \(results.status)")
      }
      guard kind == .open else { continue }
      _ = try results.next(PUTFH.self)
      files[number].stateid = try results.next(OPEN.self).stateid
    }
  }

  private func append(_ kind: Kind, _ number: Int, to compound: inout CompoundBuilder) {
    let (handle, stateid) = files[number]
    let isLookup = kind == .lookup || kind == .missing
    compound.append(PUTFH.self, PUTFH4args(object: isLookup ? directory : handle))
    switch kind {
    case .lookup, .missing:
      let name = kind == .lookup ? "\(number)" : "missing-\(number)"
      compound.append(LOOKUP.self, LOOKUP4args(objname: Array(name.utf8)))
      compound.append(GETFH.self, Void4())
    case .getattr, .close: break
    case .open:
      let wanted = OPEN4.SHARE_ACCESS_READ | OPEN4.SHARE_ACCESS_WANT_NO_DELEG
      let owner = StateOwner4(clientid: client.clientid, owner: [UInt8](repeating: 1, count: 24))
      compound.append(OPEN.self, OPEN4args(.fh, access: wanted, owner: owner))
      compound.append(ACCESS.self, .ofLinux)
    case .access: compound.append(ACCESS.self, .ofLinux)
    case .read:
      let count = UInt32(Self.fileBytes)
      return compound.append(READ.self, READ4args(stateid: stateid, offset: 0, count: count))
    }
    compound.append(GETATTR.self, .ofLinux)
    guard kind == .close else { return }
    compound.append(CLOSE.self, CLOSE4args(seqid: 0, openStateid: stateid))
  }
}
