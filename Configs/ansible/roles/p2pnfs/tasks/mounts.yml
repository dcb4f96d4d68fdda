- name: Look for the NFS mount helper and the packet filter
  ansible.builtin.stat:
    path: "{{ item }}"
  loop: [/sbin/mount.nfs4, /usr/sbin/nft]
  register: p2pnfs_helpers

- name: Install the missing programs
  vars:
    p2pnfs_lacks_nft: "{{ p2pnfs_role == 'peer' and not p2pnfs_helpers.results[1].stat.exists }}"
  when: not p2pnfs_helpers.results[0].stat.exists or p2pnfs_lacks_nft
  block:
    - name: Find the package manager
      ansible.builtin.setup:
        gather_subset: min

    - name: Install the NFS utilities
      ansible.builtin.package:
        name: "{{ 'nfs-common' if ansible_facts.pkg_mgr == 'apt' else 'nfs-utils' }}"

    - name: Install nftables
      ansible.builtin.package:
        name: nftables
      when: p2pnfs_lacks_nft

    - name: Load the rules that protect the peer's port
      ansible.builtin.systemd:
        name: p2pnfs-port.service
        state: restarted
      when: p2pnfs_lacks_nft and not ansible_check_mode

# It starts at boot only if the host already has /etc/krb5.keytab.
- name: Start rpc.gssd for mounts with Kerberos
  ansible.builtin.systemd:
    name: rpc-gssd.service
    state: started
  when:
    - p2pnfs_mounts | map(attribute='opts', default='') | join(',') is search('sec=[^,]*krb5')
    - not ansible_check_mode

# In check mode, the package may not be installed yet.
- name: Ask for the defaults that fit the host
  ansible.builtin.command: p2pnfs config defaults
  register: p2pnfs_defaults
  check_mode: false
  changed_when: false
  failed_when: p2pnfs_defaults.rc != 0 and not ansible_check_mode

# A standby refuses mounts, and the peer finds the leader. The supervisor holds the socket.
- name: Find the address at which this node mounts its peer # noqa: risky-shell-pipe command-instead-of-module
  ansible.builtin.shell: |
    pid=$(systemctl show --property MainPID --value p2pnfs-peer.service)
    ss -Hltnp 'sport = :2049' | grep "pid=$pid," | grep -o '127[.]80[.][0-9.]*'
  when: p2pnfs_fails_over and p2pnfs_role == 'peer' and p2pnfs_server_config.advertise is undefined
  register: p2pnfs_mount_address
  until: p2pnfs_mount_address.rc == 0 or ansible_check_mode
  retries: 10
  delay: 2
  check_mode: false
  changed_when: false
  failed_when: false

- name: Check that the mounts follow a new leader
  ansible.builtin.assert:
    that: >-
      item.src.split(':/')[0] not in p2pnfs_server_names or item.state | d('') == 'absent'
      or p2pnfs_mount_address.stdout | d('') | length > 0
    fail_msg: >-
      {{ item.src }} would stay with one server. Name the service address if there is one.
      Otherwise this host needs a peer that accepts mounts; run p2pnfs doctor on it.
    quiet: true
  loop: "{{ p2pnfs_mounts }}"
  when: p2pnfs_fails_over and not ansible_check_mode

# The peer is only ordered before the mount. If it were required, its restart would unmount.
- name: Update /etc/fstab
  ansible.builtin.lineinfile:
    path: /etc/fstab
    regexp: '^\s*[^#\s]\S*\s+{{ p2pnfs_mount_point | regex_escape }}/?\s'
    line: >-
      {{ p2pnfs_source | replace(' ', p2pnfs_space) }} {{ p2pnfs_mount_point }} nfs4
      {{ lookup('template', 'access.j2') | trim }}nosuid,nodev,{{
        item.opts | default('noatime') }}{{ p2pnfs_nconnect_option }},x-systemd.after={{ p2pnfs_unit }} 0 0
    state: "{{ item.state | default('present') }}"
    backup: true
  vars:
    p2pnfs_connections: >-
      {{ p2pnfs_nconnect | int or (p2pnfs_defaults.stdout | d('nconnect: 1', true) | from_yaml).nconnect }}
    p2pnfs_nconnect_option: >-
      {{ ',nconnect=' ~ p2pnfs_connections
         if p2pnfs_connections | int > 1 and 'nconnect=' not in item.opts | default('') else '' }}
    p2pnfs_source: >-
      {{ p2pnfs_mount_address.stdout ~ ':/' ~ item.src.split(':/', 1)[1]
         if p2pnfs_mount_address.stdout | d('') and item.src.split(':/')[0] in p2pnfs_server_names
         else item.src }}
    p2pnfs_space: '\040'
    p2pnfs_mount_point: "{{ item.path.rstrip('/') | replace(' ', p2pnfs_space) }}"
  loop: "{{ p2pnfs_mounts }}"
  register: p2pnfs_fstab

- name: Make systemd read /etc/fstab # noqa: no-handler
  ansible.builtin.systemd:
    daemon_reload: true
  when: p2pnfs_fstab is changed

- name: Mount or unmount
  ansible.builtin.shell: |
    path={{ item.path | quote }}
    if findmnt --mountpoint "$path" >/dev/null; then state=present; else state=absent; fi
    [ $state != {{ item.state | default('present') | quote }} ] || exit 0
    echo changed
    if [ $state = present ]; then umount --recursive "$path"
    else mount -o X-mount.mkdir "$path"; fi
  loop: "{{ p2pnfs_mounts }}"
  register: p2pnfs_mount
  changed_when: "'changed' in p2pnfs_mount.stdout"
