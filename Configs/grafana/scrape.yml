# Prometheus scrape jobs. Set admin.metrics_listen to 0.0.0.0:9700 on each node. That port names no
# paths or clients; for alerts that do, scrape admin.listen with a token (see docs/deploy/security.md).
scrape_configs:
  - job_name: p2pnfs-mds
    # The MDS lists the problems of all peers, so this interval decides how soon an alert fires.
    scrape_interval: 5s
    static_configs:
      # With failover, list each MDS host's address, not the service address.
      - targets: [mds.example.org:9700]
  - job_name: p2pnfs-peer
    # Only a peer itself can report that it never reached the MDS.
    scrape_interval: 10s
    # Generate this file from your inventory, or use kubernetes_sd_configs instead.
    file_sd_configs:
      - files: [/etc/prometheus/p2pnfs-peers.yml]
