import Telemetry

/// An action on the node that receives the request: `POST /v1/NAME`. It requires the admin token.
public enum AdminAction: String, CaseIterable, Hashable, Sendable {
  /// Redirects clients and other peers to other nodes until `undrain` or a restart. Reads in
  /// progress complete.
  case drain
  /// Like `drain`, but lasts across restarts.
  case drainPersistent = "drain-persistent"
  /// Reverses either kind of drain.
  case undrain
  /// Asks the leading MDS to hand over to a standby. Any MDS of the cluster accepts it.
  case failover
  /// Makes the mounts of a peer see all changes that filers have had until now, as a lock does.
  case recheck
}

/// The result of an action.
public enum AdminOutcome: Hashable, Sendable {
  /// The action has started or completed. The value is the response body.
  case done(JSONValue)
  /// The node's role has no such action.
  case unknown
  /// The action is not possible now. The value is a one-line reason.
  case refused(String)
}
