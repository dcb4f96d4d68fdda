import Telemetry

/// Faults in a Kerberos set-up. The daemons and `p2pnfs doctor` report them in the same words.
extension Problem.Kind {
  public static let kerberosKeytabUnusable = Self(
    .kerberosKeytabUnusable,
    summary: "the keytab is missing or unreadable, so Kerberos clients cannot use this server")
  static let kerberosMembershipUnknown = Self(
    .kerberosKeytabUnusable,
    summary: """
      a keytab is empty or unreadable, so the MDS cannot tell whether it is in Active Directory, \
      and refuses principals with the names of local accounts
      """)
  public static let kerberosPrincipalMissing = Self(
    "kerberos_principal_missing",
    summary: "the principal that Kerberos clients ask for is missing from the keytab or the KDC",
    remedy: """
      in kadmin, run 'addprinc -randkey nfs/HOST' and 'ktadd -k KEYTAB nfs/HOST'; in Active \
      Directory, run 'adcli update -D DOMAIN --add-service-principal nfs/HOST', and on a node \
      then 'p2pnfs join' again
      """)
  public static let kerberosKeyStale = Self(
    "kerberos_key_stale", summary: "the keytab and the tickets have different key versions",
    remedy: """
      if 'klist -k' shows a lower version than 'kvno nfs/HOST', install the current key; otherwise \
      run kinit again on the client
      """)
  public static let kerberosClockSkew = Self(
    "kerberos_clock_skew", summary: "the clock skew between hosts is too great for Kerberos",
    remedy: "synchronize the clocks of the client, the server and the KDC, for example with chrony")
  static let kerberosKDCUnreachable = Self(
    "kerberos_kdc_unreachable",
    summary: "the KDC has stopped replying, so users without a ticket for a peer read from the MDS",
    remedy: "check the KDC and the route to it, with 'kinit' on the MDS")
  public static let kerberosNoReverseDNS = Self(
    "kerberos_no_reverse_dns",
    summary:
      "a peer's address has no reverse DNS name, which Kerberos clients need to use the peer",
    remedy: "add a PTR record, or a line in /etc/hosts, with the host name of its nfs/ principal")
  public static let kerberosUserUnknown = Self(
    "kerberos_user_unknown",
    summary: "a Kerberos principal maps to no user, so it is treated as the anonymous user",
    remedy: """
      on the MDS, 'id PRINCIPAL' must show an account of that name, or 'id NAME' one whose realm \
      is in Local-Realms; root, and local accounts of a domain member, need an entry under \
      [Static]; restart the MDS after changing /etc/idmapd.conf
      """)
  public static let kerberosNotUsed = Self(
    "kerberos_not_used", summary: "an export requires Kerberos, but a client does not use it",
    remedy: "on the client, install /etc/krb5.keytab, start rpc.gssd and run 'p2pnfs doctor'")
  public static let idDomainMismatch = Self(
    "id_domain_mismatch",
    summary: "a client has another ID domain than the MDS, so it sees 'nobody' and cannot chown",
    remedy: "set the same Domain in /etc/idmapd.conf on both, and run 'nfsidmap -c' on the client")
}
