extension Problem {
  /// The name and the remedy of several kinds of problem that an operator corrects in the same way.
  public struct Code: Sendable {
    let name: String
    let remedy: String

    private init(_ name: String, remedy: String) {
      self.name = name
      self.remedy = remedy
    }
  }
}

extension Problem.Code {
  /// One node cannot connect to another.
  public static let addressUnreachable = Self(
    "address_unreachable",
    remedy: """
      allow or forward this TCP port, or correct 'advertise' on its node; run p2pnfs doctor \
      there, and check the MTU
      """)
  /// A client is refused because of how it has mounted.
  public static let clientMountOptions = Self(
    "client_mount_options",
    remedy: """
      mount with vers=4.2 or 4.1, with an xprtsec value that the export lists, and without \
      noresvport or NAT that changes ports
      """)
  /// The MDS has too few file descriptors.
  public static let descriptorsExhausted = Self(
    "descriptors_exhausted",
    remedy: "raise LimitNOFILE= in the unit, or the container's limit on open files")
  /// An exported file system is mounted with unsuitable options.
  public static let exportMountOptions = Self(
    "export_mount_options",
    remedy: """
      stop the MDS, unmount the file system, correct its options (also in /etc/fstab), mount it \
      and start the MDS
      """)
  /// A daemon lacks the keytab that its clients need.
  public static let kerberosKeytabUnusable = Self(
    "kerberos_keytab_unusable",
    remedy: """
      install a keytab for nfs/HOST that the daemon's user can read, and name it in \
      'kerberos.keytab'
      """)
  /// The name service of the MDS's host fails.
  public static let nameLookupFailed = Self(
    "name_lookup_failed",
    remedy: "check the name service on the MDS host with 'id USER', and its /etc/idmapd.conf")
  /// A client holds as much state as the MDS allows it.
  public static let stateMemoryLow = Self(
    "state_memory_low",
    remedy: """
      look for a host that leaks open files with 'p2pnfs clients', lower \
      limits.delegations_per_client, or give the MDS more memory
      """)
  /// The MDS cannot read or write one of its documents.
  public static let stateNotSaved = Self(
    "state_not_saved",
    remedy: "check the disk that holds state_dir or, with failover, the health and quota of etcd")
  /// Two hosts have different cluster keys.
  public static let wrongClusterKey = Self(
    "wrong_cluster_key",
    remedy: """
      copy the current gossip.key_file to the node that differs and reload its daemon, or block \
      a foreign host
      """)
}
