# Runs on the members of etcd and on the servers, all at once, because a member starts only with a
# quorum.
- name: Look for an existing etcd
  ansible.builtin.shell: |
    if ! command -v apt-get >/dev/null; then echo unsupported
    elif grep -qs p2pnfs_failover /etc/default/etcd; then
      [ ! -d /var/lib/etcd/default/member ] || echo joined
      grep ^ETCD_INITIAL_CLUSTER_STATE= /etc/default/etcd
    elif [ -d /var/lib/etcd/default/member ] || [ -n "$(ss -Hltn sport = :2379)" ]; then
      echo foreign
    fi
  register: p2pnfs_etcd_found
  check_mode: false
  changed_when: false

- name: Check that etcd can be installed
  ansible.builtin.assert:
    that:
      - "'unsupported' not in p2pnfs_etcd_found.stdout_lines"
      - not (p2pnfs_is_etcd_member and 'foreign' in p2pnfs_etcd_found.stdout_lines)
    fail_msg: >-
      p2pnfs_failover needs Debian or Ubuntu, and members that have no other etcd. To use another
      etcd, add a failover section to p2pnfs_config instead.
    quiet: true

# The package would start a cluster of one member.
- name: Install etcd and OpenSSL
  ansible.builtin.apt:
    name: "{{ ['openssl', 'etcd-client'] + (['etcd-server'] if p2pnfs_is_etcd_member else []) }}"
    policy_rc_d: 101

- name: Configure and start etcd
  when: not ansible_check_mode
  block:
    - name: Check the version of etcd
      ansible.builtin.shell: |
        version=$(dpkg-query --show --showformat '${Version}' etcd-client)
        dpkg --compare-versions "$version" ge 3.4 && exit
        echo "Failover needs etcd 3.4 or later, and this distribution has $version." >&2
        exit 1
      changed_when: false

    - name: Make the certificates
      ansible.builtin.import_tasks: etcd-certificates.yml

    - name: Configure the member
      ansible.builtin.template:
        src: etcd.j2
        dest: /etc/default/etcd
        mode: "0644"
      when: p2pnfs_is_etcd_member

    # A restart returns when the member serves again, so the quorum lasts.
    - name: Start or restart the member # noqa: command-instead-of-module
      ansible.builtin.shell: |
        set -e
        cd {{ p2pnfs_etcd_directory }}
        if ! systemctl is-active --quiet etcd; then
          systemctl enable etcd
          systemctl restart --no-block etcd
        elif [ /etc/default/etcd -nt applied ] || [ host.crt -nt applied ]; then
          systemctl restart etcd
        else
          exit 0
        fi
        touch applied
        echo started
      when: p2pnfs_is_etcd_member
      throttle: 1
      register: p2pnfs_etcd_start
      changed_when: "'started' in p2pnfs_etcd_start.stdout"

- name: Wait for etcd
  when: p2pnfs_is_etcd_member and not ansible_check_mode
  block:
    - name: Wait until the member has a quorum
      ansible.builtin.command:
        cmd: >-
          etcdctl --endpoints https://{{ p2pnfs_addresses[inventory_hostname] }}:2379
          --cacert ca.crt --cert host.crt --key host.key endpoint health
        chdir: "{{ p2pnfs_etcd_directory }}"
      register: p2pnfs_etcd_health
      until: p2pnfs_etcd_health.rc == 0
      retries: "{{ p2pnfs_timeout_seconds | int // 5 }}"
      delay: 2
      changed_when: false
  rescue:
    - name: Read etcd's log
      ansible.builtin.command: journalctl --unit etcd --lines 20 --output cat
      register: p2pnfs_log
      changed_when: false

    - name: Stop the rollout
      ansible.builtin.fail:
        msg: "{{ p2pnfs_log.stdout_lines + [p2pnfs_advice] }}"
      vars:
        p2pnfs_advice: >-
          etcd has no quorum on {{ inventory_hostname }}. Open TCP ports 2379 and 2380. A new or
          reinstalled member needs "etcdctl member add" first; see the failover guide.
