- name: Look for the NFS mount helper
  ansible.builtin.stat:
    path: /sbin/mount.nfs4
  register: p2pnfs_helper

- name: Install the NFS mount helper
  when: not p2pnfs_helper.stat.exists
  block:
    - name: Find the package manager
      ansible.builtin.setup:
        gather_subset: min

    - name: Install the NFS utilities
      ansible.builtin.package:
        name: "{{ 'nfs-common' if ansible_facts.pkg_mgr == 'apt' else 'nfs-utils' }}"

# The peer is only ordered before the mount. If it were required, its restart would unmount.
- name: Update /etc/fstab
  ansible.builtin.lineinfile:
    path: /etc/fstab
    regexp: '^\s*[^#\s]\S*\s+{{ p2pnfs_mount_point | regex_escape }}/?\s'
    line: >-
      {{ item.src | replace(' ', p2pnfs_space) }} {{ p2pnfs_mount_point }} nfs4
      nosuid,nodev,{{ item.opts | default('noatime') }},x-systemd.after={{ p2pnfs_unit }} 0 0
    state: "{{ item.state | default('present') }}"
    backup: true
  vars:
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
