"""A Kerberos realm with a real KDC in a private network."""

import subprocess
import tempfile
from pathlib import Path

from support import need_packages, wait_until


class Realm:
    """The realm EXAMPLE.ORG with the user alice. A network can have one realm."""

    uid = 4321

    def __init__(self, network):
        need_packages("krb5-kdc", "krb5-admin-server", "krb5-user")
        self._network, self._directory = network, Path(tempfile.mkdtemp(dir=network.directory))
        # The files that a member has in /etc.
        self.files = {
            "krb5.conf": "[libdefaults]\ndefault_realm = EXAMPLE.ORG\n"
            f"[realms]\nEXAMPLE.ORG = {{\nkdc = {network.address}\n}}\n",
            "idmapd.conf": "[General]\nDomain = example.org\nLocal-Realms = EXAMPLE.ORG\n",
        }
        (self._directory / "krb5.conf").write_text(self.files["krb5.conf"])
        (self._directory / "kdc.conf").write_text(f"""[realms]
            EXAMPLE.ORG = {{
              database_name = {self._directory}/database
              key_stash_file = {self._directory}/stash
            }}""")
        self._setup = f"cd {self._directory}; export KRB5_CONFIG=krb5.conf KRB5_KDC_PROFILE=kdc.conf"
        self._run("kdb5_util create -s -P master; kadmin.local addprinc -pw secret alice")
        network.spawn(f"{self._setup}; exec krb5kdc -n", stderr=subprocess.DEVNULL)
        kinit = "echo secret | kinit -c ticket alice"
        wait_until(lambda: self._run(kinit, check=False).returncode == 0, "the KDC")

    def _run(self, script, **options):
        return self._network.run(f"{self._setup}; {script}", **options)

    def add_key(self, principal, keytab):
        """Gives `principal` a new key, and adds that to the file `keytab`."""
        self._run(f"""
            kadmin.local getprinc {principal} || kadmin.local addprinc -randkey {principal}
            kadmin.local ktadd -k {keytab} {principal}""")

    def join(self, host, names):
        """Gives `host` the realm's files, a machine key, alice, and host names by address."""
        for name, text in self.files.items():
            host.write(f"/etc/{name}", text)
        names = {"127.0.0.1": "localhost", host.address: f"{host.name}.example.org", **names}
        lines = [f"{address} {name} {name.split('.')[0]}\n" for address, name in names.items()]
        host.write("/etc/hosts", "".join(lines))
        keytab = self._directory / f"{host.name}.keytab"
        self.add_key(f"host/{host.name}.example.org", keytab)
        host.copy(keytab, "/etc/krb5.keytab", "600")
        host.run(f"useradd --uid {self.uid} alice")

    def as_alice(self, host, command):
        """Runs `command` with a cache that has no service tickets, and returns its output."""
        cache = f"/tmp/krb5cc_{self.uid}"
        host.copy(self._directory / "ticket", cache, "600")
        return host.output(f"chown alice {cache}; runuser -u alice -- {command}")
