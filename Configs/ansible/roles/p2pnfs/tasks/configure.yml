# A directory that others use, such as /scratch, must keep its owner and mode.
- name: Create the directory for the state or the cache
  ansible.builtin.shell: |
    path={{ p2pnfs_data_directory | quote }}
    if [ -e "$path" ]; then
      [ "$(stat --dereference --format %U "$path")" != {{ p2pnfs_user }} ] || exit 0
      if [ -k "$path" ] || [ -n "$(ls --almost-all --ignore lost+found "$path")" ]; then
        echo "$path has other uses; name a new directory below it" >&2
        exit 1
      fi
    fi
    install -d -o {{ p2pnfs_user }} -m 0700 "$path" && echo created
  register: p2pnfs_directory
  changed_when: "'created' in p2pnfs_directory.stdout"

- name: Write the key and other secrets
  ansible.builtin.copy:
    content: "{{ p2pnfs_secret_files[item] | trim }}\n"
    dest: /etc/p2pnfs/{{ item }}
    owner: "{{ p2pnfs_user }}"
    mode: "0600"
  loop: "{{ p2pnfs_secret_files | list }}"
  no_log: true
  diff: false

# The daemon notices a new keytab without a reload.
- name: Write the keytab
  ansible.builtin.copy:
    src: "{{ p2pnfs_keytab }}"
    dest: /etc/p2pnfs/krb5.keytab
    owner: "{{ p2pnfs_user }}"
    mode: "0600"
  when: p2pnfs_keytab | length > 0
  diff: false

- name: Validate and write the configuration
  ansible.builtin.copy:
    content: "# Managed by Ansible.\n{{ p2pnfs_settings | to_nice_yaml(indent=2) }}"
    dest: "{{ p2pnfs_file }}"
    mode: "0644"
    validate: p2pnfs config check %s

- name: Install statd for the locks at an NFSv3 filer
  when: p2pnfs_needs_statd
  block:
    - name: Find the package manager
      ansible.builtin.setup:
        gather_subset: min

    - name: Install the NFS utilities
      ansible.builtin.package:
        name: "{{ 'nfs-common' if ansible_facts.pkg_mgr == 'apt' else 'nfs-utils' }}"

- name: Create the service's drop-in directory
  ansible.builtin.file:
    path: /etc/systemd/system/{{ p2pnfs_unit }}.d
    state: directory
    mode: "0755"

- name: Let the service write to its directories
  ansible.builtin.template:
    src: ansible.conf.j2
    dest: /etc/systemd/system/{{ p2pnfs_unit }}.d/ansible.conf
    mode: "0644"
  register: p2pnfs_drop_in

# This matters only at boot, so it has a file of its own, whose changes need no restart.
# An export with "mountpoint" waits by itself, and must not delay the others.
- name: Start the server only after its exports are mounted
  ansible.builtin.copy:
    content: |
      # Managed by Ansible.
      [Unit]
      {% for export in p2pnfs_settings.exports if 'path' in export and 'mountpoint' not in export %}
      RequiresMountsFor={{ export.path | replace('%', '%%') | to_json(ensure_ascii=false) }}
      {% endfor %}
    dest: /etc/systemd/system/{{ p2pnfs_unit }}.d/ansible-exports.conf
    mode: "0644"
  when: p2pnfs_settings.exports is defined
  register: p2pnfs_export_mounts
