# The daemon that this host runs: mds or peer.
p2pnfs_role: peer

# A .deb or .rpm file on the control machine. It is installed if the host has another version, also
# a newer one. Leave it empty if the hosts get p2pnfs in another way, for example in their image.
p2pnfs_package: ""

# The contents of the cluster's key file. Required, unless p2pnfs_config has tls.cert_file.
p2pnfs_key: ""

# The contents of mds.yml or peer.yml; "p2pnfs config explain" lists the keys. An MDS needs
# exports, and a peer needs mds and cache.bytes. The role supplies the standard paths.
p2pnfs_config: {}

# Settings that are merged over p2pnfs_config, such as the locality of a host or of a rack's group.
p2pnfs_host_config: {}

# Whether the hosts of p2pnfs_mds take over from each other. The playbook installs etcd on them, or
# on the hosts of the group p2pnfs_etcd; it needs three members. It sets the servers' failover
# section and the peers' mds, and the entries of p2pnfs_mounts that name a server mount the peer.
p2pnfs_failover: false

# With p2pnfs_failover, the name or the IP address at which the other hosts reach this server or
# member of etcd. If it is empty, that is the one to which Ansible connects.
p2pnfs_address: ""

# Whether a peer serves its node's existing mounts of the filer, by p2pnfs-adopt.service.
p2pnfs_adopt: false

# Further files for /etc/p2pnfs that only the daemon can read, such as tokens and certificates, as
# NAME: CONTENTS. They never appear in Ansible's output.
p2pnfs_secrets: {}

# For Kerberos, a keytab on the control machine with the key of this host's nfs/ principal, such as
# "{{ inventory_dir }}/keytabs/{{ inventory_hostname }}.keytab". Each peer needs its own. It can be
# encrypted with ansible-vault.
p2pnfs_keytab: ""

# Entries for /etc/fstab, which are also mounted. Each has src (HOST:/EXPORT), path, and optionally
# opts, and "state: absent" to unmount and remove it. A changed entry applies at the next mount.
# Each gets nosuid and nodev, and ro if the inventory shows that its export is read-only.
p2pnfs_mounts: []

# The nconnect of mounts whose opts have none, or 0 for what "p2pnfs config defaults" prints on the
# host. Linux uses the value of a server's first mount for all its mounts.
p2pnfs_nconnect: 0

# On a peer, the NFS client's read-ahead for this cluster's mounts, or 0 for the kernel's.
p2pnfs_read_ahead_kib: 512

# The longest wait for a peer to drain, and for a daemon to serve, in seconds.
p2pnfs_timeout_seconds: 120
