# An example inventory. roles/p2pnfs/defaults/main.yml describes every variable.
all:
  vars:
    p2pnfs_package: "{{ inventory_dir }}/p2pnfs.deb"
    # Create the file with "p2pnfs key new --output key". It can be encrypted with ansible-vault.
    p2pnfs_key: "{{ lookup('file', inventory_dir + '/key') }}"
    # With three hosts in p2pnfs_mds, and exports of a filer:
    # p2pnfs_failover: true

p2pnfs_mds:
  hosts:
    mds.example.org:
  vars:
    p2pnfs_config:
      exports:
        - path: /srv/images
          pseudo: /images
          clients: [10.0.0.0/8]
        # A filer needs no mount. "filer_version: 3" also starts statd, which its locks need.
        # - filer: filer.example.org:/data
        #   filer_version: 4.2
        #   clients: [10.0.0.0/8]

p2pnfs_peers:
  hosts:
    node[1:2].example.org:
  vars:
    p2pnfs_config:
      mds: mds.example.org
      cache:
        bytes: 100GiB
    p2pnfs_mounts:
      - src: mds.example.org:/images
        path: /mnt/images
