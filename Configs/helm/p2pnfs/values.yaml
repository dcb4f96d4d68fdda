# docs/deploy/kubernetes.md explains the installation. "clients" and "exports" are required.
# "p2pnfs config example mds --all" describes every key of mds.yml; use "peer" for peer.yml.

image:
  # Where you pushed the release's image, such as registry.example.org/p2pnfs.
  repository: localhost/p2pnfs
  # Default: the chart's appVersion. To pin a digest, use TAG@sha256:DIGEST.
  tag: ""
  pullPolicy: IfNotPresent
  # Entries have the form {name: SECRET}.
  pullSecrets: []

# The ranges from which the nodes reach the MDS, such as [10.0.0.0/16]. On an overlay network, add
# the pod range or set mds.hostNetwork. Root at any of these addresses can claim any user ID.
clients: []

# The exported volumes and filers, by name. Clients mount /NAME.
exports: {}
#  models:
#    # Any volume source of a pod that is not on NFS.
#    volume: {persistentVolumeClaim: {claimName: models}}
#    # The directory to export. Default: the whole volume.
#    subPath: published
#    # For a hostPath volume: subPath, or a directory above it, on which the node mounts a file
#    # system. The export waits for that mount. The kubelet itself waits for other volumes.
#    mountpoint: published
#    # Other keys of an export in mds.yml, except its paths. Default: read-only for "clients".
#    options: {access: rw, squash: none}
#    # Existing namespaces that get a claim for the whole export, named like p2pnfs-models.
#    claimNamespaces: [default]
#    # The name of a StorageClass that gives each claim a subdirectory. It needs access: rw.
#    storageClass: p2pnfs
#  home:
#    # Instead of a volume: an NFS server, which the MDS calls itself. It must admit the MDS's node.
#    filer: filer.example.org:/home
#    # A pod has no statd, so with filer_version 3, locks are refused unless local_locks is true.
#    options: {filer_version: 4.2}

# The names of your own Secrets. By default the chart generates them once. Set both with Argo CD or
# "helm template", which would generate new ones every time.
existingSecrets:
  # A Secret with the entry "key".
  key: ""
  # A Secret with the entries "admin-token" and "read-token".
  tokens: ""

# For exports whose options.sec lists krb5, krb5i or krb5p; see docs/deploy/kubernetes.md.
kerberos:
  # A Secret with the entry "krb5.keytab", which has the key of the MDS. Peers do not get it.
  mdsKeytabSecret: ""
  # A directory on each node, such as /etc/p2pnfs, whose file krb5.keytab has that node's own key
  # and is readable by user 990. Without it, Kerberos clients read from the MDS.
  peerKeytabHostPath: ""
  # The contents of krb5.conf, idmapd.conf, passwd and group in /etc, by name. Peers get only
  # krb5.conf. Changing a file restarts the pods that have it.
  files: {}
  # The directory with the sockets of SSSD on the nodes of the MDS, such as /var/lib/sss/pipes.
  # The MDS then looks up users and groups there too.
  sssdHostPath: ""

# The "placement" section of both roles; see docs/operate/tuning.md.
placement:
  max_distance: node

mds:
  # Further keys of mds.yml. Changing one restarts the MDS, except for localities and tls.
  config:
    log_format: json
  # The claim for state_dir. It outlives the release, and an upgrade cannot change these values.
  state:
    size: 10Gi
    # Default: the cluster's default class.
    storageClass: ""
  # A fixed address for the Service, which claimNamespaces need. Default: Kubernetes chooses one.
  clusterIP: ""
  # Whether the MDS uses its node's network, where it sees the nodes' own addresses. This requires
  # nodeSelector. The selected nodes get no peer, because both roles use the same ports.
  hostNetwork: false
  # Failover needs name_to_handle_at(2), which the default profile of containerd blocked until
  # mid-2023. With such a release, set the type to Unconfined.
  seccompProfile: {type: RuntimeDefault}
  failover:
    # Whether several servers elect a leader. Each export then needs a filer or a shared file system.
    enabled: false
    replicas: 2
    # The client URLs of your etcd members. Do not use the etcd of Kubernetes itself.
    endpoints: []
    # A Secret with ca.crt, tls.crt and tls.key for etcd, as cert-manager writes it.
    tlsSecret: ""
  podDisruptionBudget:
    enabled: true
    # With a single MDS, 0 makes "kubectl drain" wait until you delete the pod yourself.
    maxUnavailable: 1
  # For tens of nodes; see "Sizing" in docs/deploy/hosts.md. A CPU limit would delay every client.
  resources:
    requests: {cpu: 1, memory: 2Gi}
    limits: {memory: 4Gi}
  nodeSelector: {}
  tolerations: []
  # Default: no two servers on one node.
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  # Fields that override the security context of the daemon's container, and that of its pod. The
  # user and fsGroup cannot be set.
  securityContext: {}
  podSecurityContext: {}
  # With OnDelete, an upgrade replaces no pod until you delete it.
  updateStrategy: {type: RollingUpdate}

peer:
  # Further keys of peer.yml. Changing one restarts the peers.
  config:
    cache:
      bytes: 20GiB
    log_format: json
  # The directory on each node for the cache and the peer's identity. If it shares a disk with the
  # kubelet, keep cache.bytes small enough not to cause disk pressure.
  cacheHostPath: /var/cache/p2pnfs
  # The ports on each node. MetalLB also uses 7946.
  ports: {nfs: 2050, gossip: 7946, metrics: 9700, admin: 9701}
  # The node labels that give a peer its locality. They are read when the pod starts.
  zoneLabel: topology.kubernetes.io/zone
  rackLabel: p2pnfs/rack
  runOnControlPlane: false
  # Whether each node gets nftables rules that let only root and the peer serve TCP port 2049.
  # Without them, any user of the node can answer its mounts while the peer is being replaced.
  # With true, a node whose kernel lacks nftables mounts the MDS instead of its peer.
  protectMountPort: true
  # The NFS client's read-ahead for this release's mounts. A container sets it within a second of
  # each mount, and files that were opened before then keep 128 KiB. 0 omits that container.
  readAheadKiB: 512
  startupTaint:
    # Whether a peer removes this taint from its node when it is ready. The chart does not add it.
    enabled: false
    key: p2pnfs/peer-not-ready
  # How many peers an upgrade restarts at a time, or the type OnDelete. There is no maxSurge,
  # because two peers cannot share a node.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 10%}}
  # The label of large nodes, with about 32 processors and 256 GiB or more. You can name one that
  # they already have, such as node.kubernetes.io/instance-type. All other nodes are small.
  largeNodes: {key: p2pnfs/size, values: [large]}
  # Each size has a DaemonSet, and peer.config overrides its config. Raise the memory together with
  # cache.memory_bytes, whose default is at most 4GiB. A CPU limit would delay every read.
  sizes:
    small:
      config: {cache: {memory_bytes: 256MiB}}
      resources:
        requests: {cpu: 200m, memory: 768Mi}
        limits: {memory: 2Gi}
    large:
      config: {}
      resources:
        requests: {cpu: 4, memory: 6Gi}
        limits: {memory: 12Gi}
  # If set, it replaces the resources of both sizes.
  resources: {}
  nodeSelector: {}
  # Tainted nodes, such as those with GPUs, need a peer too.
  tolerations: [{operator: Exists}]
  # The kubelet stops critical pods last, after the pods that read through them.
  priorityClassName: system-node-critical
  podAnnotations: {}
  podLabels: {}
  # As for the MDS. If an export has serve.metadata, which is the default, the container asks for
  # the optional capability SYS_RESOURCE. If your cluster denies it, set {capabilities: {add: []}}.
  securityContext: {}
  podSecurityContext: {seccompProfile: {type: RuntimeDefault}}

# Before Helm installs or upgrades anything, a Job on one node checks the image, the daemons'
# configurations and the peers' capabilities. It has the tolerations of the MDS.
preflight:
  enabled: true

# The resources of the containers that run the chart's scripts.
scriptResources:
  requests: {cpu: 10m, memory: 16Mi}
  limits: {memory: 64Mi}

# Settings for the volumes and classes that "exports" asks for. Classes need csi-driver-nfs.
csi:
  # Whether claimNamespaces use the driver too, instead of the nodes' mount.nfs and mds.clusterIP.
  # Kubernetes cannot change this for a volume that exists.
  forClaims: false
  driver: nfs.csi.k8s.io
  clusterDomain: cluster.local
  # The volumes of a read-only export also get "ro". A volume has the same options on all nodes, so
  # nconnect suits large ones. Without such nodes, remove it to spare the MDS the connections.
  mountOptions: [nfsvers=4.2, nosuid, nodev, noatime, nconnect=8]
  # Whether deleting a claim of a StorageClass deletes its files: Delete or Retain.
  reclaimPolicy: Retain

# Limits connections to the MDS. Policies do not apply to pods on the host network, such as peers.
networkPolicy:
  enabled: false
  # The sources that may use NFS and gossip besides "clients", as in a policy's "from".
  extraFrom: []
  # The sources that may read metrics. Default: all pods.
  metricsFrom: [{namespaceSelector: {}}]

monitoring:
  # These two need the Prometheus Operator. Set the labels that your Prometheus selects.
  serviceMonitor: {enabled: false, labels: {}, interval: 10s}
  prometheusRule: {enabled: false, labels: {}}
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard: {enabled: false, labels: {grafana_dashboard: "1"}}
