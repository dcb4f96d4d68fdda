# The role compares the files with the running daemon instead of using handlers, whose notifications
# are lost when a run fails.
- name: Compare the files with the running daemon
  ansible.builtin.shell: |
    p2pnfs config check {{ p2pnfs_file }} >&2 || exit 78
    cat /etc/p2pnfs/ansible-applied
    p2pnfs config diff {{ p2pnfs_file }}
  register: p2pnfs_difference
  changed_when: false
  # Status 1 means that they differ, and 2 that no daemon replies.
  failed_when: p2pnfs_difference.rc not in [0, 1, 2]

- name: Start, restart or reload the daemon
  vars:
    p2pnfs_restarts: >-
      {{ p2pnfs_difference.rc == 2 or p2pnfs_drop_in is changed
         or p2pnfs_digests.unit not in p2pnfs_difference.stdout
         or p2pnfs_difference.stdout is search(
           '(?m)^[-+] (?!exports|localities|tls[.](?!cert_file))') }}
    p2pnfs_reloads: >-
      {{ p2pnfs_difference.rc == 1 or p2pnfs_digests.secrets not in p2pnfs_difference.stdout }}
  block:
    - name: Prepare for the restart
      ansible.builtin.include_tasks: release.yml
      when: p2pnfs_restarts and p2pnfs_difference.rc != 2

    - name: Run the service
      ansible.builtin.systemd:
        name: "{{ p2pnfs_unit }}"
        enabled: true
        daemon_reload: "{{ p2pnfs_restarts or p2pnfs_export_mounts is changed }}"
        state: >-
          {{ 'restarted' if p2pnfs_restarts else 'reloaded' if p2pnfs_reloads else 'started' }}

    # The MDS admits the peer only when this service has reported the node's rights.
    - name: Serve the node's mounts of the filer through the peer
      ansible.builtin.systemd:
        name: p2pnfs-adopt.service
        enabled: true
        state: started
      when: p2pnfs_role == 'peer' and p2pnfs_adopt | bool

    # A peer that an operator has drained stays so.
    - name: Wait until the daemon serves with this configuration
      ansible.builtin.shell: p2pnfs config diff {{ p2pnfs_file }} >&2 && p2pnfs status --json
      register: p2pnfs_reply
      until: >-
        p2pnfs_reply.rc == 0 and (p2pnfs_status.role == 'mds'
          or p2pnfs_status.detail.service | default('') in ['serving', 'draining', 'off']
          or p2pnfs_status.role == 'standby' and p2pnfs_status.failover.is_serving
            and p2pnfs_status.failover.name in p2pnfs_status.failover.standbys)
      retries: "{{ p2pnfs_timeout_seconds | int // 2 }}"
      delay: 2
      changed_when: false
  rescue:
    - name: Read the daemon's log
      ansible.builtin.command: journalctl --unit {{ p2pnfs_unit }} --lines 20 --output cat
      register: p2pnfs_log
      changed_when: false

    - name: Stop the rollout
      ansible.builtin.fail:
        msg: "{{ p2pnfs_log.stdout_lines + ['Run p2pnfs doctor on ' + inventory_hostname] }}"

- name: Record what is in effect
  ansible.builtin.copy:
    content: "unit {{ p2pnfs_digests.unit }}\nsecrets {{ p2pnfs_digests.secrets }}\n"
    dest: /etc/p2pnfs/ansible-applied
    mode: "0600"
  diff: false
