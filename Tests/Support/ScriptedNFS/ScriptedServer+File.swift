import NFSv4
import NIOCore
import ONCRPC
import Synchronization
import XDR

@testable import ScriptedFilers

// The operations with which a pNFS client opens and reads the file.
extension ScriptedServer {
  /// Records an operation, and answers it unless it returns nil.
  func interceptFileOperation(_ opnum: NfsOpnum4, _ compound: inout ScriptedCompound) throws
    -> (any XDRCodable)?
  {
    switch opnum {
    case .OP_PUTROOTFH, .OP_PUTFH, .OP_LOOKUP, .OP_GETFH, .OP_ACCESS, .OP_GETATTR, .OP_CLOSE: break
    case .OP_OPEN: seen.withLock { [client = compound.client] in $0.client = client }
    case .OP_DELEGRETURN:
      let stateid = try compound.peek(DELEGRETURN.self).delegStateid
      seen.withLock { $0.returnedDelegations.append(stateid) }
    case .OP_READ:
      let arguments = try compound.peek(READ.self)
      seen.withLock { $0.reads.append(arguments) }
      let status = script.withLock { script in
        script.readStatuses.isEmpty ? .NFS4_OK : script.readStatuses.removeFirst()
      }
      guard status == .NFS4_OK else { throw status }
    case .OP_LAYOUTGET: return try compound.answer(LAYOUTGET.self) { try layoutget($0) }
    case .OP_LAYOUTRETURN:
      return try compound.answer(LAYOUTRETURN.self) { arguments in
        if case .file(let file) = arguments.layoutreturn {
          seen.withLock { $0.returnedLayouts.append(file.stateid) }
        }
        return LAYOUTRETURN4resok(stateid: nil)
      }
    case .OP_GETDEVICEINFO: return try compound.answer(GETDEVICEINFO.self) { deviceinfo($0) }
    default: throw Nfsstat4.NFS4ERR_NOTSUPP
    }
    return nil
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
