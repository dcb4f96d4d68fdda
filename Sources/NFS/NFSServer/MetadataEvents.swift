import NFSSessions
import NFSState
import NFSv4
import Support
import VFS

/// The events that the metadata server reports to the program that runs it.
///
/// The methods are called on any thread, including event loops, and must not block. Neither the
/// session table nor the state tables are locked, so a method may use both.
public protocol MetadataEvents: AnyObject, Sendable {
  /// Sends callbacks, in order for each client. Each result goes to
  /// `RecallTracker.callbackCompleted`.
  func send(_ directives: [MetadataDirective])

  /// Nothing blocks these files any more: requests that wait for them can be run again.
  func filesCleared(_ files: [NfsFh4])

  /// A lock has been granted, so the directory log must have all changes that were made on the
  /// server until now. Unlike the other methods, this one may block on the export's file system.
  func logLocalChanges(onThreadOf export: UInt32)

  /// Clients have expired, restarted or been removed. Their state is released afterwards.
  func clientsDropped(_ clients: [ClientRecord])

  /// A client's lease has ended, but it keeps its state for now.
  func courtesyBegan(_ client: ClientRecord)

  /// A request for another client's session was refused because of its source port.
  func refusedUnprivileged(_ caller: Caller)

  /// A client that does not use Kerberos has tried to enter an export that requires it.
  func lacksKerberos(_ caller: Caller)

  /// A client has used a filehandle with a security flavor that its export does not list.
  func refusedFlavor(of caller: Caller, export id: UInt32)

  /// A client has reached the root of an export for the first time, as it does when it mounts.
  /// - Parameter name: the last component of the export's path, or nil for the server's root.
  func mounted(export id: UInt32, named name: [UInt8]?, by caller: Caller)

  /// A mount of an export with `serve.metadata` stays at the MDS.
  func unreferredMountBegan(_ mount: UnreferredMount)

  /// The client of such a mount is gone, or has been referred to its peer after all.
  func unreferredMountEnded(_ mount: UnreferredMount)

  /// A caller lacked the permission to open a file, or the entry `name` of a directory.
  func refusedOpen(of handle: NfsFh4, name: [UInt8]?, by caller: Caller)

  /// A peer has registered as a data server. `gossip` is the address at which it gossips.
  func dataServerRegistered(on connection: ConnectionID, gossip: Netaddr4)

  /// REGISTER_DS has failed with this status.
  func registrationRefused(on connection: ConnectionID, _ status: Nfsstat4)

  /// A client's use of pNFS has changed in a way that an operator should know about.
  func layoutUsageChanged(_ event: LayoutUsageEvent, of clientid: Clientid4)
}

/// Only `send` is needed for correctness. The other events are ignored by default.
extension MetadataEvents {
  public func filesCleared(_ files: [NfsFh4]) {}
  public func logLocalChanges(onThreadOf export: UInt32) {}
  public func clientsDropped(_ clients: [ClientRecord]) {}
  public func courtesyBegan(_ client: ClientRecord) {}
  public func mounted(export id: UInt32, named name: [UInt8]?, by caller: Caller) {}
  public func unreferredMountBegan(_ mount: UnreferredMount) {}
  public func unreferredMountEnded(_ mount: UnreferredMount) {}
  public func refusedOpen(of handle: NfsFh4, name: [UInt8]?, by caller: Caller) {}
  public func refusedUnprivileged(_ caller: Caller) {}
  public func lacksKerberos(_ caller: Caller) {}
  public func refusedFlavor(of caller: Caller, export id: UInt32) {}
  public func dataServerRegistered(on connection: ConnectionID, gossip: Netaddr4) {}
  public func registrationRefused(on connection: ConnectionID, _ status: Nfsstat4) {}
  public func layoutUsageChanged(_ event: LayoutUsageEvent, of clientid: Clientid4) {}
}
