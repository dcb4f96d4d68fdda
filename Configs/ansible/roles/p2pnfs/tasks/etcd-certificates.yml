# Each host keeps the key of etcd's CA, so that any of them can be replaced. That key gives nothing
# that the host's own certificate does not. Nothing renews the certificates, so they last 100 years.
- name: Create the directory for etcd's certificates
  ansible.builtin.file:
    path: "{{ p2pnfs_etcd_directory }}"
    state: directory
    mode: "0755"

- name: Look for etcd's CA
  ansible.builtin.stat:
    path: "{{ p2pnfs_etcd_directory }}/ca.crt"
  register: p2pnfs_ca

- name: Share one CA
  vars:
    p2pnfs_ca_holders: >-
      {{ ansible_play_hosts | map('extract', hostvars) | selectattr('p2pnfs_ca.stat.exists')
         | map(attribute='inventory_hostname') | list }}
    p2pnfs_ca_source: "{{ (p2pnfs_ca_holders + ansible_play_hosts) | first }}"
  block:
    - name: Check that no other host can have a CA
      ansible.builtin.assert:
        that: >-
          p2pnfs_ca_holders | length > 0
          or (p2pnfs_servers + p2pnfs_etcd_members) is subset(ansible_play_hosts)
        fail_msg: No host of this run has etcd's CA. Run the playbook without --limit.
        quiet: true

    - name: Create etcd's CA
      ansible.builtin.shell:
        cmd: |
          set -e
          umask 077
          openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 \
            -subj '/CN=p2pnfs etcd CA' -keyout ca.key -out ca.new
          mv ca.new ca.crt
        chdir: "{{ p2pnfs_etcd_directory }}"
        creates: ca.crt
      when: inventory_hostname == p2pnfs_ca_source

    - name: Read etcd's CA
      ansible.builtin.slurp:
        src: "{{ p2pnfs_etcd_directory }}/{{ item }}"
      loop: [ca.key, ca.crt]
      when: inventory_hostname == p2pnfs_ca_source
      register: p2pnfs_ca_files
      no_log: true

    - name: Copy etcd's CA
      ansible.builtin.copy:
        content: "{{ item.content | b64decode }}"
        dest: "{{ item.source }}"
        mode: "{{ '0600' if item.item == 'ca.key' else '0644' }}"
      loop: "{{ hostvars[p2pnfs_ca_source].p2pnfs_ca_files.results }}"
      no_log: true
      diff: false

# One certificate serves a member towards clients and other members, and a server towards etcd.
- name: Issue the host's certificate for etcd
  vars:
    p2pnfs_name: "{{ p2pnfs_addresses[inventory_hostname].strip('[]') }}"
    p2pnfs_is_numeric: "{{ p2pnfs_name is match('[0-9.]+$|.*:') }}"
  ansible.builtin.shell:
    cmd: |
      set -e
      name={{ p2pnfs_name | quote }}
      openssl verify -CAfile ca.crt -verify_{{ 'ip' if p2pnfs_is_numeric else 'hostname' }} \
        "$name" host.crt && exit
      umask 077
      [ -s host.key ] || openssl ecparam -name prime256v1 -genkey -noout -out host.key
      openssl req -new -key host.key -subj /CN=p2pnfs -out host.csr
      printf '%s\n' "subjectAltName={{ 'IP' if p2pnfs_is_numeric else 'DNS' }}:$name" \
        extendedKeyUsage=serverAuth,clientAuth >host.ext
      openssl x509 -req -in host.csr -extfile host.ext -CA ca.crt -CAkey ca.key -days 36500 \
        -set_serial "0x$(openssl rand -hex 16)" -out host.new
      chmod 644 host.new
      mv host.new host.crt
      rm host.csr host.ext
      echo issued
    chdir: "{{ p2pnfs_etcd_directory }}"
  register: p2pnfs_certificate
  changed_when: "'issued' in p2pnfs_certificate.stdout"

- name: Let etcd read the host's key
  ansible.builtin.file:
    path: "{{ p2pnfs_etcd_directory }}/host.key"
    group: etcd
    mode: "0640"
  when: p2pnfs_is_etcd_member
