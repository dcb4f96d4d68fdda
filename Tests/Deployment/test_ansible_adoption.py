"""The playbook's p2pnfs_adopt, on a site with a Linux filer."""

from pathlib import Path

import adopted_site
from guests import Guest
from support import Network
from test_ansible import Site, ansible, changed  # noqa: F401


def test_the_playbook_adopts_a_site(network: Network, programs: Path, deb: Path) -> None:
    filer, server, node = (Guest(network, name) for name in ("filer", "server", "node"))
    adopted_site.Site(filer, server, [node], deb)
    site = Site(network, programs, deb, [server], [node])
    site.variables |= {"p2pnfs_package": "", "p2pnfs_adopt": True}
    site.mds["exports"] = [{"filer": "filer", "filer_version": 4.2}]
    site.play()
    adopted_site.wait_for_route(node, "p2pnfs")
    assert node.output("cksum </sw/tool") == filer.output("cksum </sw/tool")
    assert changed(site.play()) == []
