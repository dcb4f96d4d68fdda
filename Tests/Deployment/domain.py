"""An Active Directory domain with Debian's Samba as its controller and name server."""

from support import Container, debian_root, wait_until

MEMBER_PACKAGES = ("adcli", "sssd-ad", "libnss-sss", "krb5-user")
PASSWORD = "Secret-123"

# What `realm join` writes, except for the last line.
_SSSD = """[sssd]
domains = example.org
services = nss
[domain/example.org]
id_provider = ad
ldap_id_mapping = True
use_fully_qualified_names = True
dyndns_update = False
"""

_KRB5 = """includedir /var/lib/sss/pubconf/krb5.include.d
[libdefaults]
default_realm = EXAMPLE.ORG
udp_preference_limit = 0
"""


class Domain:
    """The domain example.org."""

    def __init__(self, network, users):
        self._network = network
        self.controller = self.container("dc")
        self._name(self.controller)
        self.controller.run(f"""
            rm /etc/samba/smb.conf
            samba-tool domain provision --realm EXAMPLE.ORG --domain EXAMPLE \
              --adminpass {PASSWORD} --host-ip {self.controller.address} \
              --option 'vfs objects = dfs_samba4 acl_xattr xattr_tdb' \
              --option 'prefork children = 1' --option 'tls enabled = no'
            sed -i -e '/dns forwarder/d' \
              -e '/global/a log level = 0 auth_audit:3@/var/log/logins' /etc/samba/smb.conf
            for user in {" ".join(users)}; do samba-tool user add $user {PASSWORD}; done""")
        self.start()
        self._dns("zonecreate", "0.42.10.in-addr.arpa")

    def container(self, name):
        root = debian_root("trixie", ("samba-ad-dc", "samba-ad-provision", *MEMBER_PACKAGES))
        masks = [f"systemd.mask={unit}.service" for unit in ("smbd", "nmbd", "winbind")]
        return Container(self._network, name, *masks, root=root)

    def start(self):
        self.controller.run("systemctl restart samba-ad-dc")
        wait_until(lambda: self.controller.succeeds(f"echo {PASSWORD} | kinit Administrator"))
        # LDAP can start much later than the KDC.
        wait_until(lambda: self.controller.output("ss -Hltn sport = :389"), "LDAP")

    def stop(self):
        self.controller.run("systemctl stop samba-ad-dc")

    def logins(self, host):
        """The number of entries for the account of `host` in the controller's audit log."""
        lines = self.controller.output("cat /var/log/logins").lower().splitlines()
        return sum("auth:" in line and f"{host.name}$" in line for line in lines)

    def join(self, host):
        self._dns("add", f"example.org {host.name} A {host.address}")
        number = host.address.split(".")[-1]
        self._dns("add", f"0.42.10.in-addr.arpa {number} PTR {host.name}.example.org")
        self._name(host)
        host.write("/etc/sssd/sssd.conf", _SSSD, "600")
        host.run(f"""printf {PASSWORD} | adcli join --stdin-password example.org
            systemctl restart sssd""")
        wait_until(lambda: host.succeeds("id administrator@example.org"), "SSSD")

    def _name(self, host):
        host.write("/etc/krb5.conf", _KRB5)
        host.run(f"""hostname {host.name}.example.org
            sed -i 's/ {host.name}$/&.example.org&/' /etc/hosts
            echo nameserver {self.controller.address} >/etc/resolv.conf""")

    def _dns(self, verb, words):
        self.controller.run(f"samba-tool dns {verb} dc {words} -U Administrator%{PASSWORD}")
