- name: Check the variables
  ansible.builtin.assert:
    that:
      - p2pnfs_role in ['mds', 'peer']
      - p2pnfs_format in ['', 'deb', 'rpm']
      - p2pnfs_key | length > 0 or p2pnfs_settings.tls.cert_file is defined
      - p2pnfs_key.splitlines() | reject('match', ' *([A-Za-z0-9+/]{43}= *|#.*)?$') | list == []
      - not ('p2pnfs_mds' in group_names and 'p2pnfs_peers' in group_names)
    fail_msg: Correct the variable in the failed assertion; see the role's defaults/main.yml.
    quiet: true

# The holder of a service's key can act as any user towards that service. Comparing with two peers
# is enough to detect a value that was set for the whole group.
- name: Check that the peer does not share its keytab
  ansible.builtin.assert:
    that: p2pnfs_keytab != hostvars[item].p2pnfs_keytab | default('')
    fail_msg: A peer needs its own p2pnfs_keytab, but {{ item }} has the same one.
    quiet: true
  loop: "{{ groups.p2pnfs_mds | d([]) + (groups.p2pnfs_peers | d([]))[:2] if p2pnfs_keytab else [] }}"
  when: p2pnfs_role == 'peer' and item != inventory_hostname

- name: Install the package
  ansible.builtin.include_tasks: install.yml
  when: p2pnfs_package | length > 0

- name: Write the configuration
  ansible.builtin.import_tasks: configure.yml

- name: Put the configuration into effect
  ansible.builtin.include_tasks: apply.yml
  when: not ansible_check_mode

# A service address is not among the peer's servers.
- name: Set the read-ahead of the cluster's mounts
  ansible.builtin.shell: >-
    sh "$(dirname "$(realpath "$(command -v p2pnfs)")")/../share/p2pnfs/mounts/read-ahead.sh"
    {{ [p2pnfs_read_ahead_kib, p2pnfs_settings.mds] | flatten | map('quote') | join(' ') }}
    {{ p2pnfs_mounts | map(attribute='src') | map('regex_replace', ':/.*', '') | unique
    | map('quote') | join(' ') }}
  when: p2pnfs_role == 'peer'
  register: p2pnfs_read_ahead
  changed_when: "'Wrote' in p2pnfs_read_ahead.stdout"

- name: Mount the exports
  ansible.builtin.include_tasks: mounts.yml
  when: p2pnfs_mounts | length > 0

- name: Find out whether failover needs fencing
  ansible.builtin.include_tasks: fencing.yml
  when: p2pnfs_role == 'mds' and p2pnfs_fails_over and not ansible_check_mode
