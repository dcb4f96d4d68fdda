import NFSv4
import NIOCore

/// An operation with valid sample arguments, for tests that apply to all operations.
struct SampleOperation: Sendable {
  /// The context that the operation needs in its COMPOUND.
  enum Place: Sendable {
    case nothing
    /// The operation is alone in its COMPOUND, without SEQUENCE.
    case alone
    case file
    case directory
    case link
    /// The saved filehandle is a file, and the current one is a directory.
    case fileInDirectory
    /// The saved and current filehandles are both the directory.
    case directories
    /// The saved and current filehandles are both the file.
    case files
  }

  let opnum: NfsOpnum4
  let place: Place
  /// Appends the operation, with the given stateid if it takes one.
  let append: @Sendable (inout CompoundBuilder, Stateid4) -> Void

  private init<Op: NfsOperation & SendableMetatype>(
    _ operation: Op.Type, _ place: Place = .nothing,
    _ arguments: @escaping @Sendable (Stateid4) -> Op.Arguments
  ) {
    opnum = Op.opnum
    self.place = place
    append = { $0.append(Op.self, arguments($1)) }
  }

  /// An operation that the server refuses without reading its arguments.
  private init(bare opnum: NfsOpnum4, _ place: Place = .nothing) {
    self.opnum = opnum
    self.place = place
    append = { builder, _ in builder.append(bare: opnum) }
  }

  /// The operation's name, such as "OPEN".
  var name: String { String("\(opnum)".dropFirst(3)) }

  private static let name = Array("file".utf8)
  private static let new = Array("new".utf8)

  static let all =
    sessions + filehandles + names + attributes + content + state + layouts + extensions

  private static let sessions = [
    SampleOperation(EXCHANGE_ID.self, .alone) { _ in
      .test(ClientOwner4(verifier: 1, ownerid: name))
    },
    SampleOperation(CREATE_SESSION.self, .alone) { _ in .test(1, sequence: 1) },
    SampleOperation(BIND_CONN_TO_SESSION.self, .alone) { _ in
      BIND_CONN_TO_SESSION4args(
        sessid: Sessionid4(high: 1, low: 1), dir: .CDFC4_FORE, useConnInRdmaMode: false)
    },
    SampleOperation(DESTROY_SESSION.self, .alone) { _ in
      DESTROY_SESSION4args(sessionid: Sessionid4(high: 1, low: 1))
    },
    SampleOperation(DESTROY_CLIENTID.self, .alone) { _ in DESTROY_CLIENTID4args(clientid: 1) },
  ]

  private static let filehandles = [
    SampleOperation(PUTFH.self) { _ in PUTFH4args(object: MemoryTree.rootObject.handle) },
    SampleOperation(PUTPUBFH.self) { _ in Void4() },
    SampleOperation(PUTROOTFH.self) { _ in Void4() },
    SampleOperation(GETFH.self, .file) { _ in Void4() },
    SampleOperation(SAVEFH.self, .file) { _ in Void4() },
    SampleOperation(RESTOREFH.self, .files) { _ in Void4() },
  ]

  private static let names = [
    SampleOperation(LOOKUP.self, .directory) { _ in LOOKUP4args(objname: name) },
    SampleOperation(LOOKUPP.self, .directory) { _ in Void4() },
    SampleOperation(READDIR.self, .directory) { _ in
      READDIR4args(
        cookie: 0, cookieverf: 0, dircount: 1000, maxcount: 4000,
        attrRequest: .bits(FATTR4.SIZE))
    },
    SampleOperation(READLINK.self, .link) { _ in Void4() },
    SampleOperation(CREATE.self, .directory) { _ in
      CREATE4args(objtype: .dir, objname: new, createattrs: Fattr4())
    },
    SampleOperation(REMOVE.self, .directory) { _ in REMOVE4args(target: name) },
    SampleOperation(RENAME.self, .directories) { _ in RENAME4args(oldname: name, newname: new) },
    SampleOperation(LINK.self, .fileInDirectory) { _ in LINK4args(newname: new) },
    SampleOperation(SECINFO.self, .directory) { _ in SECINFO4args(name: name) },
    SampleOperation(SECINFO_NO_NAME.self, .directory) { _ in
      SECINFO_NO_NAME4args(style: .SECINFO_STYLE4_CURRENT_FH)
    },
  ]

  private static let attributes = [
    SampleOperation(ACCESS.self, .file) { _ in ACCESS4args(access: .READ) },
    SampleOperation(GETATTR.self, .file) { _ in GETATTR4args(attrRequest: .bits(FATTR4.MODE)) },
    SampleOperation(SETATTR.self, .file) {
      SETATTR4args(stateid: $0, objAttributes: Fattr4(.size(3)))
    },
    SampleOperation(VERIFY.self, .file) { _ in VERIFY4args(objAttributes: Fattr4(.size(7))) },
    SampleOperation(NVERIFY.self, .file) { _ in NVERIFY4args(objAttributes: Fattr4(.size(3))) },
    SampleOperation(GETXATTR.self, .file) { _ in GETXATTR4args(name: name) },
    SampleOperation(SETXATTR.self, .file) { _ in
      SETXATTR4args(option: .SETXATTR4_EITHER, key: name, value: ByteBuffer(string: "value"))
    },
    SampleOperation(LISTXATTRS.self, .file) { _ in LISTXATTRS4args(cookie: 0, maxcount: 1000) },
    SampleOperation(REMOVEXATTR.self, .file) { _ in REMOVEXATTR4args(name: name) },
  ]

  private static let content = [
    SampleOperation(READ.self, .file) { READ4args(stateid: $0, offset: 0, count: 10) },
    SampleOperation(READ_PLUS.self, .file) { READ_PLUS4args(stateid: $0, offset: 0, count: 10) },
    SampleOperation(WRITE.self, .file) {
      WRITE4args(stateid: $0, offset: 0, stable: .FILE_SYNC4, data: ByteBuffer(string: "new"))
    },
    SampleOperation(COMMIT.self, .file) { _ in COMMIT4args(offset: 0, count: 0) },
    SampleOperation(SEEK.self, .file) {
      SEEK4args(stateid: $0, offset: 0, what: .NFS4_CONTENT_DATA)
    },
    SampleOperation(ALLOCATE.self, .file) { ALLOCATE4args(stateid: $0, offset: 0, length: 10) },
    SampleOperation(DEALLOCATE.self, .file) { DEALLOCATE4args(stateid: $0, offset: 0, length: 2) },
    SampleOperation(COPY.self, .files) {
      COPY4args(
        srcStateid: $0, dstStateid: $0, srcOffset: 0, dstOffset: 100, count: 3, consecutive: true,
        synchronous: true, sourceServer: [])
    },
    SampleOperation(CLONE.self, .files) {
      CLONE4args(srcStateid: $0, dstStateid: $0, srcOffset: 0, dstOffset: 4096, count: 0)
    },
  ]

  private static let state = [
    SampleOperation(OPEN.self, .directory) { _ in
      .test(access: OPEN4.SHARE_ACCESS_WRITE, claim: .null(name))
    },
    SampleOperation(OPEN_DOWNGRADE.self, .file) {
      OPEN_DOWNGRADE4args(openStateid: $0, seqid: 0, shareAccess: 1, shareDeny: 0)
    },
    SampleOperation(CLOSE.self, .file) { CLOSE4args(seqid: 0, openStateid: $0) },
    SampleOperation(LOCK.self, .file) { stateid in
      let owner = OpenToLockOwner4(
        openSeqid: 0, openStateid: stateid, lockSeqid: 0,
        lockOwner: StateOwner4(clientid: 0, owner: name))
      return LOCK4args(
        locktype: .READ_LT, reclaim: false, offset: 0, length: 1, locker: .openOwner(owner))
    },
    SampleOperation(LOCKT.self, .file) { _ in
      LOCKT4args(
        locktype: .READ_LT, offset: 0, length: 1, owner: StateOwner4(clientid: 0, owner: name))
    },
    SampleOperation(LOCKU.self, .file) {
      LOCKU4args(locktype: .READ_LT, seqid: 0, lockStateid: $0, offset: 0, length: 1)
    },
    SampleOperation(DELEGRETURN.self, .file) { DELEGRETURN4args(delegStateid: $0) },
    SampleOperation(WANT_DELEGATION.self, .file) { _ in
      WANT_DELEGATION4args(want: OPEN4.SHARE_ACCESS_WANT_READ_DELEG, claim: .fh)
    },
    SampleOperation(FREE_STATEID.self) { FREE_STATEID4args(stateid: $0) },
    SampleOperation(TEST_STATEID.self) { TEST_STATEID4args(stateids: [$0]) },
    SampleOperation(RECLAIM_COMPLETE.self, .file) { _ in RECLAIM_COMPLETE4args(oneFs: true) },
    SampleOperation(BACKCHANNEL_CTL.self) { _ in
      BACKCHANNEL_CTL4args(cbProgram: 1, secParms: [.none])
    },
    SampleOperation(bare: .OP_SET_SSV),
  ]

  private static let layouts = [
    SampleOperation(LAYOUTGET.self, .file) { .test($0) },
    SampleOperation(LAYOUTCOMMIT.self, .file) {
      LAYOUTCOMMIT4args(
        offset: 0, length: 1, reclaim: false, stateid: $0, lastWriteOffset: nil, timeModify: nil,
        layoutupdate: Layoutupdate4(type: .NFSV4_1_FILES, body: ByteBuffer()))
    },
    SampleOperation(LAYOUTRETURN.self, .file) {
      LAYOUTRETURN4args(
        reclaim: false, layoutType: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_READ,
        layoutreturn: .file(
          LayoutreturnFile4(offset: 0, length: .max, stateid: $0, body: ByteBuffer())))
    },
    SampleOperation(GETDEVICEINFO.self) { _ in
      GETDEVICEINFO4args(
        deviceId: Deviceid4(high: 1, low: 1), layoutType: .NFSV4_1_FILES, maxcount: 1000,
        notifyTypes: Bitmap4())
    },
  ]

  /// The operations that the server does not support, as the RFCs allow or require.
  private static let extensions = [
    SampleOperation(bare: .OP_OPENATTR, .file), SampleOperation(bare: .OP_DELEGPURGE),
    SampleOperation(bare: .OP_GETDEVICELIST, .file),
    SampleOperation(bare: .OP_GET_DIR_DELEGATION, .directory),
  ]

  static let unsupported = Set(extensions.map(\.name))
  static let lone = Set(sessions.map(\.name))
}
