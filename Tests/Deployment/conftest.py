"""Fixtures that all deployment tests share. Run the tests with Tools/test-deployment."""

import os
import tempfile
from pathlib import Path

import pytest
from support import REPOSITORY, Network, run


@pytest.fixture(scope="session")
def programs():
    """The directory with p2pnfsd, p2pnfs and p2pnfs-tune."""
    return Path(os.environ["P2PNFS_BINARIES"])


@pytest.fixture(scope="session")
def deb(programs):
    """An uncompressed Debian package of the programs, or the package that P2PNFS_DEB names."""
    if "P2PNFS_DEB" in os.environ:
        yield Path(os.environ["P2PNFS_DEB"]).resolve()
        return
    with tempfile.TemporaryDirectory(prefix="p2pnfs-deb-") as output:
        options = ["--binaries", programs, "--fast", "--format", "deb", "--output", output]
        run([REPOSITORY / "Tools/package", *options])
        yield next(Path(output).glob("*.deb"))


@pytest.fixture(scope="module")
def network():
    """A private network. It is removed with its hosts after the last test of the file."""
    if os.geteuid() != 0:
        pytest.skip("creating a network needs root")
    with Network() as network:
        yield network
