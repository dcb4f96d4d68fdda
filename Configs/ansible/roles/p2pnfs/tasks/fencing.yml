# A site may have fencing that the role cannot see, so this does not end the run.
- name: Probe the filers
  ansible.builtin.command: p2pnfs doctor --json --no-disk
  register: p2pnfs_doctor
  changed_when: false
  failed_when: not p2pnfs_doctor.stdout

- name: Warn of the exports that need fencing
  ansible.builtin.debug:
    msg: "WARNING: {{ item.text }}; {{ item.remedy }}"
  loop: "{{ p2pnfs_doctor.stdout | from_json | selectattr('text', 'search', 'needs fencing') }}"
  loop_control:
    label: fencing
