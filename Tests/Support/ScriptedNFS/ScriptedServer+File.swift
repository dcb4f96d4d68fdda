import NFSSessions
import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import TestSupport
import XDR

// The operations with which a pNFS client opens and reads the file.
extension ScriptedServer {
  func runFileOperation(
    _ opnum: NfsOpnum4, _ run: inout CompoundRun, _ encoder: inout XDREncoder
  ) throws(OperationFailure) {
    switch opnum {
    case .OP_PUTROOTFH: try run.run(PUTROOTFH.self, &encoder) { _ throws(Nfsstat4) in Void4() }
    case .OP_LOOKUP: try run.run(LOOKUP.self, &encoder) { _ throws(Nfsstat4) in Void4() }
    case .OP_GETFH:
      try run.run(GETFH.self, &encoder) { _ throws(Nfsstat4) in
        GETFH4resok(object: Self.handle)
      }
    case .OP_ACCESS:
      try run.run(ACCESS.self, &encoder) { arguments throws(Nfsstat4) in
        ACCESS4resok(supported: arguments.access, access: .READ)
      }
    case .OP_GETATTR:
      try run.run(GETATTR.self, &encoder) { arguments throws(Nfsstat4) in
        attributes(arguments)
      }
    case .OP_OPEN:
      seen.withLock { $0.client = run.ticket?.clientid }
      try run.run(OPEN.self, &encoder) { _ throws(Nfsstat4) in opened() }
    case .OP_CLOSE:
      try run.run(CLOSE.self, &encoder) { _ throws(Nfsstat4) in
        CLOSE4resok(openStateid: .invalid)
      }
    case .OP_LAYOUTGET:
      try run.run(LAYOUTGET.self, &encoder) { arguments throws(Nfsstat4) in
        try layoutget(arguments)
      }
    case .OP_LAYOUTRETURN:
      try run.run(LAYOUTRETURN.self, &encoder) { arguments throws(Nfsstat4) in
        if case .file(let file) = arguments.layoutreturn {
          seen.withLock { $0.returnedLayouts.append(file.stateid) }
        }
        return LAYOUTRETURN4resok(stateid: nil)
      }
    case .OP_GETDEVICEINFO:
      try run.run(GETDEVICEINFO.self, &encoder) { arguments throws(Nfsstat4) in
        deviceinfo(arguments)
      }
    case .OP_READ:
      try run.run(READ.self, &encoder) { arguments throws(Nfsstat4) in try read(arguments) }
    default: try run.refuse(opnum)
    }
  }

  private func attributes(_ arguments: GETATTR4args) -> GETATTR4resok {
    var attributes = FileAttributes()
    attributes.size = UInt64(script.withLock { $0.content.count })
    attributes.leaseTime = 90
    return GETATTR4resok(objAttributes: Fattr4(attributes, mask: arguments.attrRequest))
  }

  private func opened() -> OPEN4resok {
    let grants = script.withLock { $0.grantsDelegation }
    let nobody = Nfsace4(type: 0, flag: 0, accessMask: 0, who: Array("EVERYONE@".utf8))
    return OPEN4resok(
      stateid: Self.open, cinfo: ChangeInfo4(atomic: false, before: 0, after: 0), rflags: 0,
      attrset: Bitmap4(),
      delegation: grants
        ? .read(
          OpenReadDelegation4(stateid: Self.delegation, recall: false, permissions: nobody))
        : .none)
  }

  private func layoutget(_ arguments: LAYOUTGET4args) throws(Nfsstat4) -> LAYOUTGET4resok {
    let script = script.withLock { $0 }
    let status =
      arguments.stateid == .current
      ? script.layoutStatusInOpen ?? script.layoutStatus : script.layoutStatus
    guard status == .NFS4_OK else { throw status }
    let seqid = layoutSeqid.add(1, ordering: .relaxed).newValue
    let body = NfsvFileLayout4(
      deviceid: Self.device, util: NflUtil4(stripeUnitBytes: 1 << 20), firstStripeIndex: 0,
      patternOffset: 0, fhList: [Self.dataServerHandle])
    return LAYOUTGET4resok(
      returnOnClose: script.returnOnClose,
      stateid: Stateid4(seqid: seqid, other: Self.layoutOther),
      layout: [
        Layout4(
          offset: 0, length: NFS4.UINT64_MAX, iomode: .LAYOUTIOMODE4_READ,
          content: LayoutContent4(type: .NFSV4_1_FILES, body: body.xdr))
      ])
  }

  private func deviceinfo(_ arguments: GETDEVICEINFO4args) -> GETDEVICEINFO4resok {
    let port = UInt16(clamping: script.withLock { $0.dataServerPort })
    let address = Uaddr(bytes: [127, 0, 0, 1], port: port).map { [$0.netaddr] } ?? []
    let body = NfsvFileLayoutDsAddr4(stripeIndices: [1], multipathDsList: [[], address])
    return GETDEVICEINFO4resok(
      deviceAddr: DeviceAddr4(layoutType: .NFSV4_1_FILES, addrBody: body.xdr),
      notification: arguments.notifyTypes)
  }

  private func read(_ arguments: READ4args) throws(Nfsstat4) -> READ4resok {
    seen.withLock { $0.reads.append(arguments) }
    let (status, script) = script.withLock { script in
      (script.readStatuses.isEmpty ? .NFS4_OK : script.readStatuses.removeFirst(), script)
    }
    guard status == .NFS4_OK else { throw status }
    let count = min(Int(arguments.count), script.readLimit)
    let (data, isEnd) = script.content.read(at: arguments.offset, count: count)
    var bytes = Array(data)
    if script.corrupts, !bytes.isEmpty { bytes[0] ^= 1 }
    return READ4resok(eof: isEnd, data: [ByteBuffer(bytes: bytes)])
  }

  /// Sends CB_LAYOUTRECALL for the file's layout.
  func recallLayout() async throws -> Nfsstat4? {
    let seqid = layoutSeqid.add(1, ordering: .relaxed).newValue
    return try await callback(
      CB_LAYOUTRECALL.self,
      CB_LAYOUTRECALL4args(
        type: .NFSV4_1_FILES, iomode: .LAYOUTIOMODE4_ANY, changed: false,
        recall: .file(
          LayoutrecallFile4(
            fh: Self.handle, offset: 0, length: NFS4.UINT64_MAX,
            stateid: Stateid4(seqid: seqid, other: Self.layoutOther)))))
  }
}
