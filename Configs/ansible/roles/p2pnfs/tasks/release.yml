# Moves the clients away from a daemon that is about to restart.
- name: Find out what the daemon serves
  ansible.builtin.import_tasks: status.yml

# Do not drain a peer that serves mounts. They wait for the restart anyway, and a mount that is
# created during the drain would use the MDS permanently.
- name: Drain the peer
  ansible.builtin.command: p2pnfs drain --wait --timeout {{ p2pnfs_timeout_seconds }}
  when:
    - p2pnfs_status.detail.service | default('') == 'serving'
    - not p2pnfs_status.detail.serves_mounts
  register: p2pnfs_drain
  changed_when: true
  # Clients that have not left in time read from the MDS when the peer stops.
  ignore_errors: true

# This fails, and so ends the run, if no standby can take over.
- name: Hand over to a standby
  ansible.builtin.command: p2pnfs failover
  when: p2pnfs_status.failover.role | default('') == 'leader'
  changed_when: true
