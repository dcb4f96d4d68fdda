"""Runs one libtorrent node of 'Tools/bench storm --bittorrent'.

    torrent-node.py create DIRECTORY
    torrent-node.py seed|download DIRECTORY NAME ADDRESS OTHER-ADDRESS...

The node NAME keeps the files below DIRECTORY/NAME/data. 'create' hashes those of the node 'mds' that
DIRECTORY/paths.json lists. A node connects to all others, but downloads only from the time in
DIRECTORY/start, in nanoseconds on the monotonic clock. It keeps DIRECTORY/NAME/status.json current,
and seeds until it is killed.
"""
import json
import os
import select
import sys
import time
from pathlib import Path
from typing import Any

import libtorrent

PORT: int = 6881
POLL_SECONDS: float = 0.1


def create(directory: Path) -> None:
    files: Any = libtorrent.file_storage()
    for path in json.loads((directory / "paths.json").read_bytes()):
        files.add_file(f"data/{path}", (directory / "mds/data" / path).stat().st_size)
    # libtorrent chooses the size of a piece. Its default format would hash each one twice, and pad the files.
    torrent: Any = libtorrent.create_torrent(files, 0, libtorrent.create_torrent.v1_only)
    libtorrent.set_piece_hashes(torrent, str(directory / "mds"))
    (directory / "torrent").write_bytes(libtorrent.bencode(torrent.generate()))


def settings(address: str) -> dict[str, Any]:
    """Returns the preset for high rates from libtorrent's tuning guide, adapted to a closed LAN."""
    return {
        **libtorrent.high_performance_seed(),
        "listen_interfaces": f"{address}:{PORT}",
        "alert_mask": libtorrent.alert_category.status | libtorrent.alert_category.error,
        # The node must contact nothing but the addresses that it is given.
        "enable_dht": False,
        "dht_bootstrap_nodes": "",
        "enable_lsd": False,
        "enable_upnp": False,
        "enable_natpmp": False,
        # uTP yields to other traffic by design, and encryption costs CPU time.
        "enable_outgoing_utp": False,
        "enable_incoming_utp": False,
        "out_enc_policy": libtorrent.enc_policy.disabled,
        # The connections are made while the nodes start, and are idle until the storm begins.
        "close_redundant_connections": False,
        "inactivity_timeout": 3600,
        "min_reconnect_time": 1,
        "max_failcount": 30,
    }


class Node:
    """A session with one torrent, which requests nothing until `download` is called."""

    def __init__(self, directory: Path, name: str, address: str) -> None:
        self.directory: Path = directory
        self.folder: Path = directory / name
        self.session: Any = libtorrent.session(settings(address))
        self.alerts, writer = os.pipe2(os.O_NONBLOCK)
        self.session.set_alert_fd(writer)
        parameters: Any = libtorrent.add_torrent_params()
        parameters.ti = libtorrent.torrent_info(str(directory / "torrent"))
        parameters.save_path = str(self.folder)
        parameters.flags = libtorrent.torrent_flags.upload_mode
        self.torrent: Any = self.session.add_torrent(parameters)
        self.seconds: float | None = None

    def poll(self) -> Any:
        """Waits for an event or for POLL_SECONDS, and returns the torrent's status. Exits after an error."""
        if select.select([self.alerts], [], [], POLL_SECONDS)[0]:
            os.read(self.alerts, 4096)
        for alert in self.session.pop_alerts():
            if isinstance(alert, (libtorrent.listen_failed_alert, libtorrent.torrent_error_alert,
                                  libtorrent.file_error_alert)):
                sys.exit(alert.message())
        return self.torrent.status(0)

    def publish(self, status: Any) -> None:
        draft: Path = self.folder / "status.new"
        draft.write_text(json.dumps({"version": libtorrent.__version__, "connections": status.num_peers,
                                     "bytes": status.total_done, "seconds": self.seconds}))
        draft.replace(self.folder / "status.json")

    def join(self, others: list[str], is_seed: bool) -> None:
        """Waits until libtorrent has checked the node's files, and gives it the other nodes' addresses."""
        states: Any = libtorrent.torrent_status
        while (status := self.poll()).state in (states.checking_resume_data, states.checking_files):
            pass
        if is_seed and not status.is_seeding:
            sys.exit("The files do not match the torrent. Choose files that do not change.")
        for other in others:
            self.torrent.connect_peer((other, PORT))
        self.publish(status)
        print("ready role=torrent", flush=True)

    def wait_for_start(self) -> float:
        """Returns the start time in seconds, once it has come."""
        path: Path = self.directory / "start"
        while not path.exists():
            self.publish(self.poll())
        start: float = int(path.read_text()) / 1e9
        time.sleep(max(0, start - time.monotonic()))
        return start

    def download(self, start: float) -> None:
        self.torrent.unset_flags(libtorrent.torrent_flags.upload_mode)
        while not (status := self.poll()).is_seeding:
            self.publish(status)
        self.seconds = time.monotonic() - start
        self.publish(status)


def run(directory: Path, name: str, address: str, others: list[str], is_seed: bool) -> None:
    node: Node = Node(directory, name, address)
    node.join(others, is_seed)
    start: float = node.wait_for_start()
    if not is_seed:
        node.download(start)
    while True:
        node.poll()


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["create", root]:
            create(Path(root))
        case ["seed" | "download" as role, root, node_name, own_address, *addresses]:
            run(Path(root), node_name, own_address, addresses, is_seed=role == "seed")
        case _:
            sys.exit(__doc__)
