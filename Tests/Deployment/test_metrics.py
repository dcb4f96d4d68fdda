"""The metrics of real daemons, their reference page, the Grafana queries and `p2pnfs top`."""

import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest
import yaml
from guests import Guest
from support import REPOSITORY, need_packages, run, wait_until

ADMIN = {"MDS": "127.0.0.1:9701", "peer": "127.0.0.1:9702", "standby": "127.0.0.1:9703"}
FILE_BYTES = 1 << 20
# The labels of metrics that have no sample until something fails, or without a filer.
RARE_LABELS = {
    "p2pnfs_culprit_delay_seconds": {"kind", "limit", "name"},
    "p2pnfs_culprit_rate_ratio": {"kind", "limit", "name"},
    "p2pnfs_peer_connection_failures_total": {"peer"},
} | {
    f"p2pnfs_filer_{name}": {"export_id"}
    for name in (
        "max_state_age_seconds",
        "outage_seconds",
        "rate_bytes_per_second",
        "read_bytes_total",
        "requests_total",
        "round_trip_seconds",
        "served_bytes_total",
        "served_requests_total",
        "wait_seconds_total",
        "written_bytes_total",
    )
}
INTRODUCTION = """\
# Metrics reference

Use this page to look up a metric on `/metrics`. [Monitoring](../operate/monitoring.md) explains how to collect
them and how NFS requests are counted.

- A name has the same type, labels and meaning in every role that exports it.
- Counters start at 0 when the serving process starts. `process_*` describes that process, without
  its supervisor. Histograms have buckets from 50 µs to 10 s.
- Series for an operation, a status or a problem appear when it first occurs. An MDS has gossip
  metrics only with a cluster key, and most of them only after a peer has registered.
- An MDS has `p2pnfs_failover_*` only with a `failover` section.

This page is generated from running daemons. To update it, run
`P2PNFS_UPDATE=1 Tools/test-deployment -k test_reference`.
"""


class Cluster:
    """An MDS with two exports, a peer, and a standby that cannot reach etcd."""

    def __init__(self, network, programs):
        self.network, self.programs, self.processes = network, programs, {}
        self.directory = directory = network.directory
        for name in "data", "scratch", "state", "standby", "cache":
            (directory / name).mkdir(mode=0o755)
        for name in "data/file", "scratch/file":
            (directory / name).write_bytes(os.urandom(FILE_BYTES))
            (directory / name).chmod(0o644)
        for name in "key", "token":
            self.p2pnfs(f"key new --output {directory / name}")
        options = {"clients": [network.cidr], "access": "rw", "squash": "none"}
        # The tests count the calls of clients that mount the MDS and use layouts.
        options["serve"] = {"metadata": False}
        self.exports = [
            {"path": f"{directory}/{name}", "pseudo": f"/{name}", **options}
            for name in ("data", "scratch")
        ]
        # The Linux client runs on a host without a peer.
        mds = {"role": "mds", "exports": self.exports, "placement": {"max_distance": "any"}}
        cache = {"path": f"{directory}/cache", "bytes": "256MiB"}
        failover = {"cluster": "test", "endpoints": ["http://127.0.0.1:1"]}
        self.settings = {
            "MDS": {**mds, "state_dir": f"{directory}/state"},
            "peer": {"role": "peer", "mds": network.address, "cache": cache},
            "standby": {**mds, "state_dir": f"{directory}/standby", "failover": failover},
        }
        for index, (role, settings) in enumerate(self.settings.items()):
            gossip = f"{network.address}:{7946 + index}"
            settings["listen"] = f"{network.address}:{2049 + index}"
            settings["gossip"] = {"listen": gossip, "key_file": f"{directory}/key"}
            settings["admin"] = {"listen": ADMIN[role], "read_token_file": f"{directory}/token"}
            process = network.spawn([programs / "p2pnfsd", "--config", self.configure(role)],
                                    start_new_session=True)
            network.callback(os.killpg, process.pid, signal.SIGKILL)
            self.processes[role] = process
        wait_until(lambda: 'data_servers{state="serving"} 1' in self.get("MDS"), "the peer")
        wait_until(lambda: "p2pnfs_problems_total{" in self.get("standby"), "a problem")
        for role in "MDS", "peer":
            wait_until(lambda: 'gossip_members{state="alive"} 1' in self.get(role), "gossip")
        # The MDS issues no layout for a file that has only just changed.
        wait_until(lambda: self.read("layout", check=False).returncode == 0, "a layout")

    def configure(self, role):
        path = self.directory / f"{role}.yml"
        path.write_text(json.dumps(self.settings[role]))
        return path

    def p2pnfs(self, arguments, **options):
        return self.network.run([self.programs / "p2pnfs", *arguments.split()], **options)

    def read(self, route, size=4096, **options):
        target = f"{self.network.address} data/file --route {route} --size {size}"
        return self.p2pnfs(f"bench read {target} --seconds 0.2", **options)

    def get(self, role, path="/metrics", anonymous=False):
        token = (self.directory / "token").read_text().strip()
        header = [] if anonymous else ["-H", f"Authorization: Bearer {token}"]
        return self.curl(*header, ADMIN[role] + path)

    def curl(self, *arguments):
        return self.network.run(["curl", "-s", "--noproxy", "*", *arguments], check=False).stdout

    def json(self, role, path):
        return json.loads(self.get(role, path))

    def value(self, role, prefix):
        """The sum of the samples that begin with `prefix`."""
        lines = self.get(role).splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(prefix))


@pytest.fixture(scope="module")
def cluster(network, programs):
    need_packages("curl")
    return Cluster(network, programs)


@pytest.fixture(scope="module")
def families(cluster):
    """The type, help text and label names of each metric, by name and role."""
    found = {}
    for role in ADMIN:
        for block in cluster.get(role).split("# HELP ")[1:]:
            heading, kind, *samples = block.splitlines()
            name, text = heading.split(" ", 1)
            labels = set(re.findall(r'[{,](\w+)="', "".join(samples))) - {"le"}
            assert role not in found.setdefault(name, {}), f"{name} occurs twice"
            found[name][role] = (kind.split()[-1], text, labels)
    return found


@pytest.fixture(scope="module")
def prometheus():
    """The directory with Debian's prometheus and promtool. Installing them would start a server."""
    cache = REPOSITORY / ".build-prometheus"
    cache.mkdir(exist_ok=True)
    if not (cache / "root").exists():
        run("""
            download() { apt-get download prometheus $(apt-cache pkgnames promtool); }
            download || { apt-get update; download; }
            for package in *.deb; do dpkg --extract "$package" partial; rm "$package"; done
            mv partial root""", cwd=cache)
    return cache / "root/usr/bin"


@pytest.mark.quick
def test_a_name_has_one_definition_in_all_roles(families):
    for name, roles in families.items():
        assert len({(kind, text) for kind, text, _ in roles.values()}) == 1, name
        assert len({frozenset(labels) for *_, labels in roles.values() if labels}) <= 1, name


@pytest.mark.quick
def test_the_daemons_show_every_metric_in_the_source(families):
    source = "".join(path.read_text() for path in REPOSITORY.glob("Sources/**/*.swift"))
    declared = set(re.findall(r'(?:name: |metric\(\s*)"((?:p2pnfs|process)_\w+)"', source))
    for kind, name in re.findall(r'\.(single|family|counter|gauge)\(\s*"(\w+)",', source):
        declared.add(f"p2pnfs_{name}_total" if kind == "counter" else f"p2pnfs_{name}")
    assert declared == set(families)


@pytest.mark.quick
def test_reference_is_up_to_date(families):
    titles = {
        ("MDS", "peer", "standby"): "Every daemon", ("MDS", "peer"): "The MDS and peers",
        ("MDS",): "The MDS", ("peer",): "Peers", ("standby",): "Failover, on leader and standbys",
    }
    heading = "\n## {}\n\n| metric | type | labels | meaning |\n|---|---|---|---|\n"
    sections = {roles: heading.format(title) for roles, title in titles.items()}
    for name, roles in sorted(families.items()):
        kind, text, _ = next(iter(roles.values()))
        labels = RARE_LABELS.get(name, set()).union(*(labels for *_, labels in roles.values()))
        listed = ", ".join(f"`{label}`" for label in sorted(labels))
        # Every daemon has p2pnfs_problem, but only while it has a problem.
        section = tuple(ADMIN if name == "p2pnfs_problem" else roles)
        sections[section] += f"| `{name}` | {kind} | {listed} | {text} |\n"
    page, expected = REPOSITORY / "docs/reference/metrics.md", INTRODUCTION + "".join(sections.values())
    if "P2PNFS_UPDATE" in os.environ:
        page.write_text(expected)
    assert page.read_text() == expected, "run this test with P2PNFS_UPDATE=1"


@pytest.mark.quick
@pytest.mark.parametrize("role, size", [("MDS", 4096), ("peer", 4096), ("peer", 65536)])
def test_each_read_path_counts_operations_and_bytes(cluster, role, size):
    def totals():
        status = cluster.json(role, "/v1/status")["counters"]
        clients = cluster.json(role, "/v1/traffic")["clients"]
        return [
            status["read_bytes"],
            size * cluster.value(role, "p2pnfs_reads_total"),
            size * cluster.value(role, f"p2pnfs_nfs_operations_total{read}"),
            size * cluster.value(role, f"p2pnfs_nfs_operation_duration_seconds_count{read}"),
            cluster.value(role, f'p2pnfs_export_read_bytes_total{{export_id="{export}"}}'),
            sum(client["usage"]["read_bytes"] for client in clients),
        ]

    read = '{operation="READ"}'
    export = re.search(r'export_id="(\d+)",export="/data"', cluster.get("MDS"))[1]
    before = totals()
    cluster.read("direct" if role == "MDS" else "layout", size)
    growth = [now - earlier for now, earlier in zip(totals(), before)]
    assert growth[0] > 0 and len(set(growth)) == 1, growth


@pytest.mark.quick
def test_anonymous_scrapes_name_no_export(cluster):
    text = cluster.get("MDS", anonymous=True)
    assert "p2pnfs_export_info{" in text and "/data" not in text


@pytest.mark.quick
def test_process_metrics_agree_with_the_kernel(cluster):
    pid = cluster.json("peer", "/v1/status")["detail"]["process"]["pid"]
    age, resident, virtual = map(int, run(f"ps -o etimes=,rss=,vsz= {pid}").stdout.split())
    for name, expected in {
        "start_time_seconds": pytest.approx(time.time() - age, abs=30),
        "resident_memory_bytes": pytest.approx(resident * 1024, rel=0.25),
        "virtual_memory_bytes": pytest.approx(virtual * 1024, rel=0.25),
        "open_fds": pytest.approx(len(os.listdir(f"/proc/{pid}/fd")), abs=8),
        "threads": pytest.approx(len(os.listdir(f"/proc/{pid}/task")), abs=8),
        "max_fds": int(re.search(r"open files +(\d+)", Path(f"/proc/{pid}/limits").read_text())[1]),
    }.items():
        assert cluster.value("peer", f"process_{name}") == expected, name


@pytest.mark.quick
@pytest.mark.parametrize("role, view, expected", [
    ("MDS", "clients", "\n10.42.0.1 "), ("MDS", "exports", "\n/scratch ("),
    ("MDS", "operations --json", '"name":"LAYOUTGET"'), ("MDS", "--json", '"peers":'),
    ("peer", "", "\nREAD "), ("standby", "clients", "no NFS traffic"),
])
def test_top_shows_each_view(cluster, role, view, expected):
    output = cluster.p2pnfs(f"top {view} --once --interval 0.5 --admin {ADMIN[role]}").stdout
    assert expected in output


@pytest.mark.quick
def test_the_list_of_clients_can_be_limited(cluster):
    traffic = cluster.json("MDS", "/v1/traffic?clients=0")
    assert traffic["clients"] == [] and traffic["client_count"] > 0
    assert "must be the number" in cluster.get("MDS", "/v1/traffic?clients=-1")


@pytest.mark.quick
def test_export_totals_survive_a_reload(cluster):
    cluster.read("direct")
    before = cluster.value("MDS", "p2pnfs_export_read_bytes_total")
    (cluster.directory / "new").mkdir()
    added = {**cluster.exports[0], "path": f"{cluster.directory}/new", "pseudo": "/new"}
    cluster.exports.insert(0, added)
    cluster.configure("MDS")
    cluster.processes["MDS"].send_signal(signal.SIGHUP)
    wait_until(lambda: 'export="/new"' in cluster.get("MDS"), "the reload")
    exports = {e["path"]: e["usage"] for e in cluster.json("MDS", "/v1/traffic")["exports"]}
    assert (exports["/data"]["read_bytes"], exports["/new"]["read_bytes"]) == (before, 0)


def test_promtool_accepts_the_metrics_and_rules(cluster, prometheus):
    for role in ADMIN:
        run([prometheus / "promtool", "check", "metrics"], input=cluster.get(role))
    for kind, name in ("rules", "alerts.yml"), ("config", "scrape.yml"):
        run([prometheus / "promtool", "check", kind, REPOSITORY / "Configs/grafana" / name])


def test_grafana_and_documented_queries_return_data(cluster, prometheus):
    jobs = [
        {"job_name": job, "scrape_interval": "2s", "static_configs": [{"targets": targets}]}
        for job, targets in [
            ("p2pnfs-mds", [ADMIN["MDS"], ADMIN["standby"]]), ("p2pnfs-peer", [ADMIN["peer"]]),
        ]
    ]
    (cluster.directory / "prometheus.yml").write_text(yaml.dump({"scrape_configs": jobs}))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]
    server = cluster.network.spawn([prometheus / "prometheus", *options],
                                   cwd=cluster.directory, stderr=subprocess.DEVNULL)
    panels = json.loads((REPOSITORY / "Configs/grafana/dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    queries += re.findall(r"(?s)```promql(.*?)```", (REPOSITORY / "docs/operate/monitoring.md").read_text())
    for query in queries:
        form = "query=" + query.replace("$__rate_interval", "5m")
        request = ["--data-urlencode", form, "127.0.0.1:9090/api/v1/query"]
        wait_until(lambda: '"value":' in cluster.curl(*request), query)
    server.kill()


def test_counts_equal_those_of_the_linux_client(cluster):
    def served():
        return {
            name: sum(cluster.value(role, f'p2pnfs_nfs_operations_total{{operation="{name}"')
                      for role in ("MDS", "peer"))
            for name in ("READ", "WRITE", "CREATE", "RENAME", "REMOVE", "READDIR", "COMMIT")
        }

    guest = Guest(cluster.network, "client")
    before = served()
    statistics = guest.output(f"""
        mount -t nfs4 -o vers=4.1 {cluster.network.address}:/scratch /mnt; cd /mnt
        dd if=file of=/dev/null bs=4k iflag=direct; cat file >/dev/null
        for n in 1 2 3; do mkdir a; dd if=/dev/zero of=a/b bs=1M count=3; mv a c; rm -r c; done
        cat /proc/self/mountstats""")
    sent = {name: int(re.search(rf"\s{name}: (\d+)", statistics)[1]) for name in before}
    assert {name: count - before[name] for name, count in served().items()} == sent
    mds, peer = (
        client["usage"] for role in ("MDS", "peer")
        for client in cluster.json(role, "/v1/traffic")["clients"]
        if client["address"] == guest.address
    )
    read, written = map(int, re.search(r"\sbytes:(.*)", statistics)[1].split()[4:6])
    assert (mds["read_bytes"] + peer["read_bytes"], mds["written_bytes"]) == (read, written)
    assert peer["read_bytes"] > 0
