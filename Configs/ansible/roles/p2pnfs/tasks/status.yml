- name: Read the daemon's status
  ansible.builtin.command: p2pnfs status --json
  register: p2pnfs_reply
  check_mode: false
  changed_when: false
  failed_when: false
