"""The nftables rules in Configs/mounts, with each version of nft that hosts may have."""

import pytest
from support import REPOSITORY, debian_root


@pytest.mark.parametrize("suite", ["bullseye", None, "trixie"], ids=["0.9.8", "1.0.6", "1.1.3"])
def test_loading_again_replaces_the_rules_and_keeps_the_owners(network, suite):
    def nft(*arguments, **options):
        # nft reads its standard input through /proc.
        root = ["unshare", "--mount-proc", "--root", debian_root(suite)]
        return network.run([*root, "nft", *arguments], **options).stdout

    def load():
        for name in "mount-port.nft", "quota.rules", "spare-port.rules":
            rules = (REPOSITORY / "Configs/mounts" / name).read_text()
            nft("-f", "-", input=rules.replace('"p2pnfs"', "4000"))

    nft("flush ruleset")
    load()
    nft("add element inet p2pnfs owners { 4001 }")
    before = nft("list ruleset")
    assert "4001" in before and "jump handshake" in before
    load()
    assert nft("list ruleset") == before


FORGER = """
import os, socket
def udp(address=None):
    result = socket.socket(type=socket.SOCK_DGRAM)
    result.bind(address or ("", 0))
    return result
quota = udp()
for user in 4000, 4002:
    os.seteuid(user)
    with udp(("127.80.0.1", 2050)) as listener, udp() as other:
        listener.settimeout(30)
        quota.sendto(b"call", ("127.80.0.1", 111))
        caller = listener.recvfrom(9)[1]
        other.sendto(b"no RPC message", caller)
        for sender in listener, other:
            try:
                print(user, sender.sendto(b"xid.\\0\\0\\0\\1\\0\\0\\0\\0", caller))
            except PermissionError:
                print(user, "dropped")
    os.seteuid(0)
"""


def test_only_the_peers_user_can_reply_to_quota(network):
    rules = "".join((REPOSITORY / "Configs/mounts" / name).read_text()
                    for name in ("mount-port.nft", "quota.rules"))
    script = 'ip link set lo up; nft -f -; exec /usr/bin/python3 -c "$0"'
    replies = network.run(["unshare", "--net", "sh", "-ec", script, FORGER],
                          input=rules.replace('"p2pnfs"', "4000")).stdout.splitlines()
    assert replies == ["4000 12"] * 2 + ["4002 dropped"] * 2
