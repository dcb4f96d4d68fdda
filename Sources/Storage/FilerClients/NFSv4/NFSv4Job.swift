import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import XDR

/// One operation of a COMPOUND, with an estimate of the size of its result.
struct NFSv4Operation: Sendable {
  let append: @Sendable (inout CompoundBuilder) -> Void
  let decode: @Sendable (inout CompoundResults) throws(CompoundError) -> any Sendable
  let replyBytes: Int

  init<Op: NfsOperation & SendableMetatype>(
    _: Op.Type, _ arguments: Op.Arguments, replyBytes: Int = 48
  ) {
    append = { $0.append(Op.self, arguments) }
    decode = { results throws(CompoundError) in try results.next(NFSv4Refusal.Of<Op>.self) }
    self.replyBytes = replyBytes
  }

  static func put(_ object: NfsFh4) -> Self {
    Self(PUTFH.self, .init(object: object), replyBytes: 8)
  }

  static func get(_ mask: Bitmap4) -> Self {
    let bytes = mask.contains(bit: FATTR4.ACL) ? 2048 : 384
    return Self(GETATTR.self, .init(attrRequest: mask), replyBytes: bytes)
  }

  static let attributes = get(.filerObject)
  static let handle = Self(GETFH.self, Void4(), replyBytes: NFS4.FHSIZE + 12)
  static let save = Self(SAVEFH.self, Void4(), replyBytes: 8)
}

/// Receives the data that follows an error status, which `CompoundResults` only skips.
private final class NFSv4Refusal: Sendable {
  @TaskLocal static var current: NFSv4Refusal?
  let bytes = Mutex(ByteBuffer())

  enum Of<Op: NfsOperation>: NfsOperation {
    typealias Arguments = Op.Arguments
    typealias Resok = Op.Resok
    static var opnum: NfsOpnum4 { Op.opnum }

    static func skipRefusal(_: Nfsstat4, from decoder: inout XDRDecoder) {
      let rest = decoder.remainder
      NFSv4Refusal.current?.bytes.withLock { $0 = rest }
    }
  }
}

/// Operations that belong in one COMPOUND, which they may share with other jobs.
struct NFSv4Job: Sendable {
  /// When a job may be sent again, and when it gives up.
  enum Kind {
    /// It is harmless to repeat, and gives up after the timeout for reads.
    case query
    /// It is harmless to repeat, and never gives up.
    case state
    /// Its last required operation must not run twice, so the filer caches the reply.
    case change
    /// It precedes all other calls in a new session, and fails with that session.
    case recovery
  }

  var operations: [NFSv4Operation]
  let requiredCount: Int
  let user: AuthsysParms
  /// Whether the caller has another way if the reply is too large, so that this is no problem.
  var hasFallback = false
  /// Whether it must not share its COMPOUND.
  var isAlone = false
  /// Whether it is part of a large READ or WRITE.
  var isBulk = false
  /// Receives a reply that arrives after the caller has given up.
  var late: (@Sendable (NFSv4Reply) -> Void)?

  /// - Parameter optional: operations that are omitted if the filer's limits require that. Their
  ///   failure never causes a repetition.
  init(_ required: [NFSv4Operation], then optional: [NFSv4Operation] = [], as user: AuthsysParms) {
    operations = required + optional
    requiredCount = required.count
    self.user = user
  }

  var replyBytes: Int { operations.reduce(0) { $0 + $1.replyBytes } }
}

/// The results of one job.
struct NFSv4Reply: Sendable {
  /// The results of the operations that have succeeded.
  var values: [any Sendable] = []
  /// The status of the operation after those.
  var status = Nfsstat4.NFS4_OK
  /// The data that follows an error status.
  var refusal = ByteBuffer()
  /// What is wrong with the reply, if it is invalid.
  var defect: String?
  /// The `NFSv4Session.View.epoch` in which the job was sent.
  var epoch = -1
  /// Whether NFS4ERR_ACCESS stands for NFS4ERR_WRONGSEC, which means nothing to the MDS's clients.
  var needsOtherSecurity = false

  init(status: Nfsstat4, defect: String? = nil) {
    self.status = status
    self.defect = defect
  }

  /// Decodes the results of the next job in a COMPOUND.
  init(to job: NFSv4Job, from results: inout CompoundResults, epoch: Int) {
    self.epoch = epoch
    let sink = NFSv4Refusal()
    NFSv4Refusal.$current.withValue(sink) {
      do throws(CompoundError) {
        for operation in job.operations { values.append(try operation.decode(&results)) }
      } catch {
        if case .status(let refused, _) = error {
          status = refused
        } else {
          status = .NFS4ERR_IO
          defect = "\(error)"
        }
      }
    }
    refusal = sink.bytes.withLock { $0 }
  }

  /// Returns the result of an operation, or throws the status that has prevented it.
  @discardableResult
  func result<Op: NfsOperation>(_: Op.Type, at index: Int) throws(Nfsstat4) -> Op.Resok {
    guard index < values.count, let value = values[index] as? Op.Resok else {
      throw status == .NFS4_OK ? .NFS4ERR_IO : status
    }
    return value
  }

  /// Returns an object's attributes from a GETATTR, if that has succeeded and is valid.
  func attributes(at index: Int) -> FileAttributes? {
    (try? FileAttributes(decoding: result(GETATTR.self, at: index).objAttributes))?.completed
  }

  /// Whether the filer does not accept a stateid of the job.
  var rejectsStateid: Bool {
    switch status {
    case .NFS4ERR_BAD_STATEID, .NFS4ERR_STALE_STATEID, .NFS4ERR_OLD_STATEID, .NFS4ERR_EXPIRED,
      .NFS4ERR_ADMIN_REVOKED, .NFS4ERR_DELEG_REVOKED:
      true
    default: false
    }
  }
}

extension Bitmap4 {
  /// The attributes that `FilerClient` promises for every object.
  static let filerObject = Bitmap4(attributes: [
    FATTR4.TYPE, FATTR4.CHANGE, FATTR4.SIZE, FATTR4.FSID, FATTR4.FILEID, FATTR4.MODE,
    FATTR4.NUMLINKS, FATTR4.OWNER, FATTR4.OWNER_GROUP, FATTR4.RAWDEV, FATTR4.SPACE_USED,
    FATTR4.TIME_ACCESS, FATTR4.TIME_METADATA, FATTR4.TIME_MODIFY,
  ])
}

extension FileAttributes {
  /// These attributes, with defaults for those that a filer need not have (RFC 8881 §5.7), or nil
  /// if a required one is missing.
  var completed: FileAttributes? {
    guard type != nil, change != nil, size != nil, fsid != nil, fileid != nil else { return nil }
    var all = self
    let time = timeModify ?? timeMetadata ?? Nfstime4(seconds: 0, nseconds: 0)
    all.filehandle = filehandle?.detached()
    // Without a mode, only the filer's reply to ACCESS may admit other users.
    all.mode = (mode ?? 0o700) & 0o7777
    all.numlinks = numlinks ?? 1
    all.owner = owner ?? .id(65534)
    all.ownerGroup = ownerGroup ?? .id(65534)
    all.rawdev = rawdev ?? Specdata4(specdata1: 0, specdata2: 0)
    all.spaceUsed = spaceUsed ?? size
    all.timeAccess = timeAccess ?? time
    all.timeMetadata = timeMetadata ?? time
    all.timeModify = time
    all.rdattrError = nil
    all.mountedOnFileid = nil
    return all
  }
}

extension Stateid4 {
  /// The form that stands for the latest sequence number (RFC 8881 §8.2.2).
  var latest: Stateid4 { Stateid4(seqid: 0, other: other) }
}
