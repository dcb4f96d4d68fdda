"""Shared by the Slurm hooks in this directory. It needs Python 3.9 and no other modules."""

import configparser
import json
import os
import re
import subprocess
import syslog

SETTINGS = "/etc/p2pnfs/slurm.ini"
# Slurm starts its hooks without a search path.
os.environ["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/opt/slurm/bin"
syslog.openlog("p2pnfs-slurm")


def log(message):
    """Writes one line to the system log, because Slurm discards the output of its hooks."""
    syslog.syslog(syslog.LOG_NOTICE, ascii(" ".join(message.split())[:1000])[1:-1])


def run(*command, timeout=10, check=True):
    """Returns the output of a command. Raises an exception if it fails or exceeds its seconds."""
    result = subprocess.run(command, capture_output=True, text=True, timeout=timeout)
    if check and result.returncode != 0:
        raise RuntimeError(result.stderr or f"{command[0]} exited with {result.returncode}")
    return result.stdout


def read_settings():
    settings = configparser.ConfigParser(interpolation=None)
    with open(SETTINGS) as file:
        settings.read_file(file)
    return settings


class Server:
    """The admin API of the MDS that leads."""

    def __init__(self, settings):
        mds, errors = settings["mds"], []
        for address in mds["admin"].split():
            self.options = ["--admin", address, "--token-file", mds["token_file"]]
            if mds.get("ca_file"):
                self.options += ["--admin-ca", mds["ca_file"]]
            try:
                self.peers = json.loads(self.run("peers", "--json"))["peers"]
                return
            except (RuntimeError, subprocess.TimeoutExpired) as error:
                errors.append(f"{address}: {error}")
        raise RuntimeError("no MDS lists its peers: " + "; ".join(errors))

    def run(self, command, *arguments, **options):
        return run("p2pnfs", command, *self.options, *arguments, **options)

    def peers_on(self, host_list):
        """Returns the value of --peers for a Slurm host list, such as node[1-4].

        It leaves out peers that do not serve, which would run the job whenever they return.
        """
        hosts = run("scontrol", "show", "hostnames", host_list).split()
        nodes = {host.split(".")[0] for host in hosts}
        names = [peer["name"] for peer in self.peers if peer["state"] == "serving"]
        # A peer that has lost its cache directory joins again with a suffix.
        serving = {re.sub("-[0-9a-f]{8}$", "", name).split(".")[0]: name for name in names}
        serving |= {name.split(".")[0]: name for name in names}
        found = [serving[node] for node in sorted(nodes) if node in serving]
        if not found:
            raise RuntimeError(f"no peer serves on {host_list}; see 'p2pnfs peers'")
        if missing := nodes - serving.keys():
            log(f"skipping nodes without a serving peer: {' '.join(sorted(missing))}")
        return ",".join(found)
