- name: Copy the package
  ansible.builtin.copy:
    src: "{{ p2pnfs_package }}"
    dest: "{{ p2pnfs_package_copy }}"
    mode: "0644"
  diff: false

- name: Compare it with the installed version # noqa: command-instead-of-shell
  ansible.builtin.shell: "{{ p2pnfs_version_test[p2pnfs_format] }}"
  register: p2pnfs_version
  check_mode: false
  changed_when: p2pnfs_version.rc != 0
  failed_when: false

- name: Install the package, which restarts a running daemon
  when: p2pnfs_version.rc != 0 and not ansible_check_mode
  block:
    - name: Prepare for the upgrade
      ansible.builtin.import_tasks: release.yml

    - name: Install the Debian package
      ansible.builtin.apt:
        deb: "{{ p2pnfs_package_copy }}"
        allow_downgrade: true
        policy_rc_d: 0
      when: p2pnfs_format == 'deb'

    - name: Install the RPM
      ansible.builtin.dnf:
        name: "{{ p2pnfs_package_copy }}"
        allow_downgrade: true
        disable_gpg_check: true
      when: p2pnfs_format == 'rpm'
  rescue:
    - name: Return the peer to service
      ansible.builtin.command: p2pnfs undrain
      when: p2pnfs_drain.rc is defined
      changed_when: true

    - name: Stop the rollout
      ansible.builtin.fail:
        msg: The package was not installed; see the error above.
