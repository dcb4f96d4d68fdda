import NFSState
import NFSv4

extension MetadataOperations {
  /// LOCKU (RFC 8881 §18.12).
  func locku(_ arguments: LOCKU4args, _ context: inout Context) throws(Nfsstat4) -> LOCKU4resok {
    let object = try context.object()
    let request = try LockRequest(
      type: arguments.locktype, offset: arguments.offset, length: arguments.length)
    let stateid = try context.resolve(arguments.lockStateid)
    let file = object.handle
    let clientid = context.clientid
    let unlocked = try rangeLocks.withFile(file) { locks throws(Nfsstat4) in
      let (unlocked, owner, spans) = try withState { table throws(Nfsstat4) in
        let lock = try table.locks.find(stateid, clientid: clientid, file: file)
        let held = table.locks.extents(of: lock.holder, in: request.span, on: file)
        guard let unlocked = table.locks.recordUnlock(request, lock.stateid.other, in: &table.index)
        else {
          throw .NFS4ERR_BAD_STATEID
        }
        return (unlocked, lock.holder, held)
      }
      locks.release(spans, of: owner, on: file, serverState)
      return unlocked
    }
    context.currentStateid = unlocked
    return LOCKU4resok(lockStateid: unlocked)
  }
}
