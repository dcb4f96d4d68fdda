# Refuses a cluster that could not fail over, before anything is changed.
- name: Check that there are enough hosts for failover
  ansible.builtin.assert:
    that:
      - p2pnfs_servers | length >= 2
      - p2pnfs_etcd_members | length >= 3
    fail_msg: >-
      p2pnfs_failover needs two servers and three members of etcd. List three hosts in p2pnfs_mds,
      or list two there and three in the group p2pnfs_etcd.
    quiet: true

- name: Check that the servers have no other etcd
  ansible.builtin.assert:
    that: p2pnfs_server_config.failover.endpoints is undefined
    fail_msg: p2pnfs_failover installs an etcd of its own. Remove it, or remove failover.endpoints.
    quiet: true

- name: Check that clients can follow the leader without a service address
  vars:
    p2pnfs_exports: "{{ p2pnfs_server_config.exports | default([]) }}"
  ansible.builtin.assert:
    that:
      - p2pnfs_exports | map(attribute='serve.metadata', default=true) is all
      # In the following cases, serve.metadata is off although no export says so.
      - p2pnfs_exports | map(attribute='serve.peers', default=true) is all
      - >-
        p2pnfs_exports | map(attribute='sec', default='sys')
        | reject('contains', 'sys') | list | length == 0
      - p2pnfs_server_config.layouts | default('files') != 'none'
      - p2pnfs_server_config.kerberos is undefined
      - not p2pnfs_server.p2pnfs_keytab | default('')
    fail_msg: >-
      Only a mount of the node's own peer follows a new leader. Nodes get no such mount with
      Kerberos, with "layouts: none", or if an export sets serve.metadata to false or serve.peers to
      []. In those cases, set up a service address, and name it in the servers' advertise.
    quiet: true
  when: p2pnfs_server_config.advertise is undefined

- name: Set up etcd
  ansible.builtin.include_tasks: etcd.yml
