import NFSv4
import Placement
import Support
import VFS

extension MetadataOperations {
  /// Decides whether the caller reads a file from the MDS for now. See `LoneReaders`.
  func readsDirectly(_ handle: NfsFh4, _ version: ContentVersion, _ context: Context) -> Bool {
    guard version.size >= LoneReaders.fileBytes, version.isSettled, policy.grantsLayouts else {
      return false
    }
    let now = now()
    let verdict = loneReaders.withLock {
      $0.decide(.init(handle, version), client: context.clientid, host: context.node, now: now) {
        cluster.isHeldByPeers(handle, change: version.change)
      }
    }
    return verdict == .direct
  }

  /// Accounts for a READ or READ_PLUS that the MDS has served.
  func recordRead(
    _ byteCount: Int, at offset: UInt64, of handle: NfsFh4, _ version: ContentVersion,
    _ context: inout Context
  ) {
    context.readBytes += byteCount
    layoutMonitor.recordRead(UInt64(byteCount), of: handle, size: version.size, context)
    guard policy.grantsLayouts else { return }
    context.isDirect = readsDirectly(handle, version, context)
    let now = now()
    loneReaders.withLock { [node = context.node, hasLayouts = context.caller.relay == nil] in
      $0.recordRead(
        byteCount, at: offset, of: .init(handle, version), host: node, now: now,
        hasLayouts: hasLayouts)
    }
  }
}

extension CompoundContext {
  /// The address of the caller's node.
  fileprivate var node: HostAddress { caller.relay?.address ?? caller.address }
}

extension LoneReaders.File {
  /// Identifies a version of the file with a handle.
  public init(_ handle: NfsFh4, _ version: ContentVersion) {
    self.init(FileID(hashing: handle.bytes), change: version.change, size: version.size)
  }
}
