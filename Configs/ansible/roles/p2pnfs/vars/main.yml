# Values that the role derives. The variables to set are in defaults/main.yml.
p2pnfs_unit: p2pnfs-{{ p2pnfs_role }}.service
p2pnfs_file: /etc/p2pnfs/{{ p2pnfs_role }}.yml
p2pnfs_user: "{{ 'root' if p2pnfs_role == 'mds' else 'p2pnfs' }}"

p2pnfs_base:
  mds: {role: mds, state_dir: /var/lib/p2pnfs}
  peer: {role: peer, cache: {path: /var/cache/p2pnfs}}
p2pnfs_settings: >-
  {{ p2pnfs_base[p2pnfs_role] | combine(
       {'gossip': {'key_file': '/etc/p2pnfs/key'}} if p2pnfs_key else {},
       {'kerberos': {'keytab': '/etc/p2pnfs/krb5.keytab'}} if p2pnfs_keytab else {},
       p2pnfs_failover_settings[p2pnfs_role] if p2pnfs_fails_over else {},
       p2pnfs_config | dict2items | rejectattr('key', 'in', ['mds'] if p2pnfs_fails_over else [])
       | items2dict,
       p2pnfs_host_config, recursive=true) }}
p2pnfs_secret_files: "{{ p2pnfs_secrets | combine({'key': p2pnfs_key} if p2pnfs_key else {}) }}"
p2pnfs_data_directory: >-
  {{ p2pnfs_settings.state_dir if p2pnfs_role == 'mds' else p2pnfs_settings.cache.path }}
p2pnfs_needs_statd: >-
  {{ '3' in p2pnfs_settings.exports | default([]) | selectattr('filer_version', 'defined')
     | map(attribute='filer_version') | map('string') }}

# The inventory's servers. They have the same settings, so the first one stands for all.
p2pnfs_servers: "{{ groups.p2pnfs_mds | default([]) }}"
p2pnfs_server: "{{ hostvars[p2pnfs_servers[0]] if p2pnfs_servers else {} }}"
p2pnfs_server_config: >-
  {{ p2pnfs_server.p2pnfs_config | d({}) | combine(p2pnfs_server.p2pnfs_host_config | d({})) }}
# The names by which an entry of p2pnfs_mounts can refer to them.
p2pnfs_server_names: >-
  {{ [p2pnfs_settings.mds | d([]), [p2pnfs_config.mds | d([]), p2pnfs_servers] if p2pnfs_fails_over else []]
     | flatten | map('regex_replace', ':[0-9]+$', '') | list }}

p2pnfs_fails_over: "{{ p2pnfs_failover | bool or p2pnfs_server.p2pnfs_failover | d(false) | bool }}"
p2pnfs_etcd_members: "{{ groups.p2pnfs_etcd | default(p2pnfs_servers, true) }}"
p2pnfs_is_etcd_member: "{{ inventory_hostname in p2pnfs_etcd_members }}"
p2pnfs_etcd_directory: /etc/p2pnfs-etcd
# The addresses of the servers and the members, as a URL has them.
p2pnfs_addresses: "{{ lookup('template', 'addresses.j2') | from_yaml }}"
p2pnfs_failover_settings:
  mds:
    failover:
      cluster: p2pnfs
      endpoints: >-
        {{ p2pnfs_etcd_members | map('extract', p2pnfs_addresses)
           | map('regex_replace', '^(.+)$', 'https://\1:2379') | list }}
      ca_file: "{{ p2pnfs_etcd_directory }}/ca.crt"
      cert_file: "{{ p2pnfs_etcd_directory }}/host.crt"
      key_file: "{{ p2pnfs_etcd_directory }}/host.key"
  peer:
    mds: >-
      {{ p2pnfs_servers | map('extract', p2pnfs_addresses)
         | product([p2pnfs_server_config.listen | d('') | regex_search(':[0-9]+$') or ':2049'])
         | map('join') | list }}

# The state of the running daemon, or {} if none replies. tasks/status.yml refreshes it.
p2pnfs_status: "{{ p2pnfs_reply.stdout | default('{}', true) | from_json }}"

# Digests of what "p2pnfs config diff" cannot see. The host records them once they are in effect,
# so that the next run completes one that was interrupted.
p2pnfs_digests:
  unit: "{{ lookup('template', 'ansible.conf.j2') | hash('sha256') }}"
  secrets: "{{ p2pnfs_secret_files | dictsort | flatten | join(' ') | hash('sha256') }}"

p2pnfs_format: "{{ p2pnfs_package.split('.') | last }}"
p2pnfs_package_copy: /var/cache/p2pnfs-package.{{ p2pnfs_format }}
p2pnfs_version_test:
  deb: >-
    test "installed $(dpkg-deb --field {{ p2pnfs_package_copy }} Version)"
    = "$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' p2pnfs)"
  rpm: test "$(rpm --query --package {{ p2pnfs_package_copy }})" = "$(rpm --query p2pnfs)"
