# Prometheus alert rules (rule_files). They expect the scrape jobs p2pnfs-mds and p2pnfs-peer from
# scrape.yml. Each alert has the annotation "action", which says what to do.
groups:
  - name: p2pnfs
    interval: 5s
    rules:
      # The excluded kinds are expected after a restart, or have a rule of their own below.
      - alert: P2pnfsProblem
        expr: max by (kind, node, subject, summary, remedy) (p2pnfs_problem{kind!~"grace_period|export_not_shared|export_unresponsive|cache_disk_failing|not_registered|no_leader|no_standby|etcd_unreachable|node_slow|reads_slow"})
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.node }}: {{ $labels.summary }} ({{ $labels.subject }})."
          action: "{{ $labels.remedy }}"

      - alert: P2pnfsMetadataServerDown
        # While another MDS leads, the loss of one raises P2pnfsNoStandby instead.
        expr: up{job="p2pnfs-mds"} == 0 unless on (job) p2pnfs_failover_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The metadata server {{ $labels.instance }} is not responding.
          action: "On that machine, run systemctl status p2pnfs-mds and journalctl -u p2pnfs-mds. Clients cannot open files, and can read cached ones for one lease period."

      - alert: P2pnfsNoLeader
        expr: max by (job) (p2pnfs_failover_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No metadata server is the leader, so clients cannot open files.
          action: "Run p2pnfs status on each MDS. If they report etcd_unreachable, restore etcd's quorum; a leader is then elected automatically."

      - alert: P2pnfsNoStandby
        expr: p2pnfs_failover_standbys == 0 and p2pnfs_failover_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No standby can take over from the metadata server {{ $labels.instance }}.
          action: "On the other MDS hosts, run systemctl status p2pnfs-mds and p2pnfs status."

      - alert: P2pnfsEtcdUnreachable
        expr: p2pnfs_failover_etcd_reachable == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: The metadata server {{ $labels.instance }} cannot use etcd, so it cannot lead.
          action: "Run p2pnfs doctor on that host, which tests each etcd member, and etcdctl endpoint health --cluster."

      - alert: P2pnfsMetadataServerStuck
        expr: histogram_quantile(0.9, sum by (instance, le) (rate(p2pnfs_compound_duration_seconds_bucket{role="mds"}[5m]))) > 2.5
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The p90 request latency of the metadata server {{ $labels.instance }} is above 2.5 seconds.
          action: "Check the disks of the exports (iostat -x 1)."

      - alert: P2pnfsExportSilent
        expr: p2pnfs_unresponsive_exports > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Unresponsive exports on {{ $labels.instance }}: {{ printf `%.0f` $value }}."
          action: "Run p2pnfs status to list them, then check their disks or filers. Do not restart p2pnfs; requests resume when the file systems do."

      - alert: P2pnfsRecoveryNotRecorded
        expr: p2pnfs_recovery_store_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write client recovery records."
          action: "Free space in state_dir or repair its disk; the server then recovers automatically. Do not restart it first, or clients lose their opens and locks."

      - alert: P2pnfsPeersAway
        expr: sum without (state) (p2pnfs_data_servers{state="away"}) > 2 and sum without (state) (p2pnfs_data_servers{state="away"}) > 0.1 * sum without (state) (p2pnfs_data_servers{state=~"away|serving"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ printf `%.0f` $value }} registered peers get no clients."
          action: "p2pnfs peers lists them first. If they are in one rack, check its switch. After an upgrade, check whether they are still drained."

      - alert: P2pnfsPeersGone
        expr: p2pnfs_data_servers{state="serving"} < 0.9 * max_over_time(p2pnfs_data_servers{state="serving"}[1h]) and max_over_time(p2pnfs_data_servers{state="serving"}[1h]) - p2pnfs_data_servers{state="serving"} > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ printf `%.0f` $value }} peers are serving, over 10% fewer than within the last hour."
          action: "Compare 'p2pnfs peers' with your inventory; dead peers leave the list after 15 minutes. If they are in one rack, check its switch."

      - alert: P2pnfsPeerNotRegistered
        # The MDS cannot list a peer that never reached it. An MDS that is down has its own alert.
        expr: max by (node) (p2pnfs_problem{kind="not_registered"}) unless on () (max(up{job="p2pnfs-mds"}) == 0 or max(p2pnfs_failover_leader) == 0)
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: The peer {{ $labels.node }} is running but not registered.
          action: "Run p2pnfs doctor on that node. The usual causes are a different cluster key (gossip.key_file) and a firewall."

      - alert: P2pnfsCachePassThrough
        expr: p2pnfs_cache_pass_through == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not caching, because its disk is full, failing or unresponsive."
          action: "Check df and dmesg on the node. Clients still get their data from other sources."

      - alert: P2pnfsCacheCorrupt
        expr: increase(p2pnfs_cache_corrupt_blocks_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found {{ printf `%.0f` $value }} corrupt blocks on its cache disk."
          action: "The blocks were discarded and fetched again. Check the disk (smartctl -a), and replace it if this recurs."

      - alert: P2pnfsWrongBytes
        expr: increase(p2pnfs_corruption_reports_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A peer sent a block that failed verification.
          action: "Find the peer's ID in the metadata server's log and drain it (p2pnfs drain --peers ID). Test its memory; if that passes, check the node for a compromise."

      - alert: P2pnfsSlowNode
        # A slower MDS is normal, and a link between racks is often slow by design.
        expr: p2pnfs_culprit_delay_seconds{kind="peer"} > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.name }} has delayed other nodes by {{ printf `%.1f` $value }} seconds. Bottleneck: {{ $labels.limit }}."
          action: "Run p2pnfs status on the MDS, which shows the measured rate, the usual rate and the remedy."

      - alert: P2pnfsReadsSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(p2pnfs_read_duration_seconds_bucket[10m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 READ latency of {{ $labels.instance }} is above one second.
          action: "p2pnfs top shows which source is slow. For disk, check the cache disk. For other peers, check the links and limits.egress_bytes_per_second. If all are slow, check the metadata server."

      - alert: P2pnfsReadsSentElsewhere
        expr: sum by (instance) (rate(p2pnfs_read_errors_total[10m])) > 0.05 * sum by (instance) (rate(p2pnfs_reads_total[10m])) and sum by (instance) (rate(p2pnfs_read_errors_total[10m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is failing over 5% of READs, so its clients fall back to the metadata server."
          action: "Run p2pnfs status on the node. 'reads_timed_out' indicates slow sources, and 'refused_access' indicates clients without read permission."

      - alert: P2pnfsPeersDoNotHelp
        expr: sum(rate(p2pnfs_sent_bytes_total[15m])) > 0.5 * ((sum(rate(p2pnfs_read_bytes_total[15m])) or vector(0)) + sum(rate(p2pnfs_sent_bytes_total{to="clients"}[15m]))) and ((sum(rate(p2pnfs_read_bytes_total[15m])) or vector(0)) + sum(rate(p2pnfs_sent_bytes_total{to="clients"}[15m]))) > 50e6
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The metadata server sends more than half of what clients read.
          action: "p2pnfs why PATH --client ADDRESS explains why a client reads from the server. Files that are read only once cannot be shared. If p2pnfs_cache_evictions_total is rising, the caches are too small."

      - alert: P2pnfsExportNotShared
        expr: (p2pnfs_export_unshared_ratio{reason=~"no_metadata|private|direct_mount|no_peer"} > 0.1 and on (instance, export_id) p2pnfs_export_not_shared == 1) * on (instance, export_id) group_left (export) p2pnfs_export_info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Peers cannot take {{ $value | humanizePercentage }} of the {{ $labels.unit }} of export {{ $labels.export }} ({{ $labels.reason }})."
          action: "{{ if eq $labels.reason `private` }}Set serve.private on the export and reload the MDS.{{ else if eq $labels.reason `no_metadata` }}Set serve.metadata on the export, reload the MDS and mount again.{{ else if eq $labels.reason `direct_mount` }}Mount the export again, on nodes that run a peer.{{ else }}Start peers, or check serve.peers and localities.{{ end }} p2pnfs status lists all reasons."

      - alert: P2pnfsPeersOverloaded
        expr: p2pnfs_data_servers{state="overloaded"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The links of {{ printf `%.0f` $value }} peers have been saturated for 15 minutes."
          action: "p2pnfs top lists them. Check that 'localities' is set, so that clients use nearby peers, and raise limits.egress_bytes_per_second if it is set."

      - alert: P2pnfsForeignKey
        # The node with the wrong key rejects the gossip of all others, so it has the highest count.
        expr: topk(1, increase(p2pnfs_gossip_refused_total{reason="unknownKey"}[10m]) > 10)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is receiving gossip that is encrypted with an unknown key."
          action: "Stop any revoked peer, and check that this node reaches the MDS. Otherwise another cluster or an unknown host is sending to this port."

      - alert: P2pnfsCertificateExpiring
        # Lower the threshold if certificates are valid for less than 15 days.
        expr: p2pnfs_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} has less than 7 days left."
          action: "Replace a certificate from your own CA and reload the daemon. Otherwise renewal is failing: check the node's clock and its log."

      - alert: P2pnfsVersionsDiffer
        expr: count(count by (version) (p2pnfs_build_info)) > 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: Nodes have run different versions for a day.
          action: "Finish the upgrade: p2pnfs peers --json names each node's version."
