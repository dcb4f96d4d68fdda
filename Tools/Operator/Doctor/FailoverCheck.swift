import Etcd
import Settings

/// Checks the `failover` section of an MDS.
public enum FailoverCheck {
  /// Reads from each etcd member separately, because the daemon hides the loss of one.
  public static func findings(_ server: MetadataServerSettings) async -> [Finding] {
    guard let settings = server.failover else { return [] }
    let leaseSeconds = server.leaseSeconds
    var findings: [Finding] = []
    for member in settings.endpoints {
      do {
        let client = try EtcdClient(
          endpoints: [member.description], caFile: settings.caFile,
          certFile: settings.certificateFile, keyFile: settings.keyFile)
        defer { client.close() }
        _ = try await client.send(
          EtcdCall<EtcdEntry?>.get(settings.keyPrefix), timeout: .seconds(3))
        findings.append(Finding(.good, "etcd member \(member) replies and has a quorum"))
        let alarms = try? await client.send(EtcdCall<[String]>.alarms(), timeout: .seconds(3))
        for alarm in alarms ?? [] {
          findings.append(
            Finding(
              .bad, "etcd member \(member) refuses writes (\(alarm))",
              remedy: "for NOSPACE, compact and defragment etcd, then run etcdctl alarm disarm"))
        }
      } catch {
        findings.append(
          Finding(
            .bad, "etcd member \(member): \(error)",
            remedy: "check it with etcdctl endpoint health, using the files in the failover section"
          ))
      }
    }
    if settings.endpoints.count < 3 {
      findings.append(
        Finding(
          .advice, "failover.endpoints lists fewer than three etcd members",
          remedy: "run three members and list them all, so that losing one does not stop the MDS"))
    }
    if server.advertise == nil {
      let text = "'advertise' is not set, so only mounts of a node's own peer follow a new leader"
      let remedy = "set serve.metadata in each export, or set 'advertise' to a service address"
      findings.append(
        server.exports.allSatisfy(\.serve.metadata)
          ? Finding(.good, text) : Finding(.advice, text, remedy: remedy))
    }
    if leaseSeconds > 30 {
      findings.append(
        Finding(
          .advice,
          "lease_seconds is \(leaseSeconds), and writes can wait that long after a failover",
          remedy: "remove lease_seconds to use the default of 20"))
    }
    return await findings + FencingCheck.findings(server.exports)
  }
}
