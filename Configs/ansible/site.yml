# Installs, configures and upgrades a cluster: ansible-playbook -i inventory.yml site.yml
# The first batch with a failed host ends the run. See docs/deploy/hosts.md.
- name: Prepare for failover
  hosts: "{{ ['p2pnfs_mds'] + ['p2pnfs_etcd'] | select('in', groups | default({})) | list }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check the inventory, and set up etcd
      ansible.builtin.import_role:
        name: p2pnfs
        tasks_from: failover
      when: p2pnfs_fails_over

- name: Order the metadata servers
  hosts: p2pnfs_mds
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Ask each server for its role
      ansible.builtin.import_role:
        name: p2pnfs
        tasks_from: status

    # A single server that is being converted to failover must import its state before another one
    # starts. A leader comes last, so that it hands over only once.
    - name: Group the servers by role
      ansible.builtin.group_by:
        key: p2pnfs_is_{{ (p2pnfs_status.failover | default(p2pnfs_status)).role | d('down') }}
      changed_when: false

- name: Set up the metadata servers
  hosts: >-
    {{ ['p2pnfs_is_mds', 'p2pnfs_is_down', 'p2pnfs_is_standby', 'p2pnfs_is_leader']
       | select('in', groups | default({})) | list + ['p2pnfs_mds'] }}
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  roles:
    - role: p2pnfs
      p2pnfs_role: mds

- name: Set up the peers
  hosts: p2pnfs_peers
  become: true
  gather_facts: false
  # One peer goes first, so that a bad setting or package affects only that one.
  serial: [1, "{{ p2pnfs_batch | default(10) }}"]
  any_errors_fatal: true
  roles:
    - role: p2pnfs
      p2pnfs_role: peer
