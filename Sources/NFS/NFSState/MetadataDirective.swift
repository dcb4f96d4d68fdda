import NFSv4

/// A callback that the state tables ask the caller to send. Directives are carried out in order.
public enum MetadataDirective: Sendable {
  /// Recall a layout with CB_LAYOUTRECALL.
  case recallLayout(LayoutState)
  /// Recall a delegation with CB_RECALL.
  case recallDelegation(DelegationState)
  /// Revoke grants at a data server with CB_PROXY_REVOKE.
  case revokeGrants(ProxyRevocation)
  /// Notify a client that waits for a lock with CB_NOTIFY_LOCK.
  case notifyLock(LockNotice)
  /// Delete devices from a client's cache with CB_NOTIFY_DEVICEID.
  case forgetDevices(DeviceNotice)
  /// Tell a peer to read the directory log, with CB_RECALL_ANY. It is only a hint.
  case announceDirectories(to: Clientid4)
}
