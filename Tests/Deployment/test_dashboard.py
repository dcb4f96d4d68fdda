"""The dashboard in Chromium, served by real daemons on the loopback interface.

With P2PNFS_SCREENSHOTS=DIR, each test leaves a picture of its last page in DIR.
"""

import contextlib
import http.client
import http.server
import json
import os
import socket
import subprocess
import threading

import pytest
from support import need_packages, run, wait_until


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


class Site(contextlib.ExitStack):
    """Daemons that share a directory, a cluster key and an admin token."""

    def __init__(self, programs, directory):
        super().__init__()
        self.programs, self.directory = programs, directory
        self.processes, self.admin, self.nfs = {}, {}, {}
        (directory / "export").mkdir(mode=0o755)
        (directory / "export/model").write_bytes(os.urandom(1 << 20))
        (directory / "export/model").chmod(0o644)
        for name in "key", "token":
            run([programs / "p2pnfs", "key", "new", "--output", directory / name])
        self.token = (directory / "token").read_text().strip()

    def spawn(self, *command):
        process = self.enter_context(subprocess.Popen(command, cwd=self.directory))
        self.callback(process.terminate)
        return process

    def start(self, name, **settings):
        self.admin[name], self.nfs[name] = free_address(), free_address()
        common = {
            "listen": self.nfs[name],
            "locality": {"node": name},
            "gossip": {"listen": free_address(), "key_file": f"{self.directory}/key"},
            "admin": {"listen": self.admin[name], "token_file": f"{self.directory}/token"},
        }
        file = self.directory / f"{name}.yml"
        file.write_text(json.dumps(common | settings))
        self.processes[name] = self.spawn(self.programs / "p2pnfsd", "--config", file)
        wait_until(lambda: self.command(name, "status", check=False).returncode == 0, name)

    def start_mds(self, name, **settings):
        export = {"path": f"{self.directory}/export", "pseudo": "/", "clients": ["127.0.0.1"]}
        # With serve.metadata, the peer would take port 2049 of the machine that runs the tests.
        settings["exports"] = [export | {"secure": False, "serve": {"metadata": False}}]
        self.start(name, role="mds", state_dir=f"{self.directory}/{name}", **settings)

    def command(self, name, *arguments, **options):
        return run([self.programs / "p2pnfs", *arguments, "--admin", self.admin[name]], **options)


class Page:
    def __init__(self, driver):
        self.driver = driver

    def open(self, address, token=None):
        self.driver.get("about:blank")
        self.driver.get(f"http://{address}/" + (f"#token={token}" if token else ""))

    def texts(self, selector):
        """The text of the visible elements that match, read in one step between refreshes."""
        script = """return [...document.querySelectorAll(arguments[0])]
            .filter(found => found.checkVisibility()).map(found => found.textContent)"""
        return self.driver.execute_script(script, selector)

    def expect(self, selector, text):
        wait_until(lambda: text in " ".join(self.texts(selector)), f"{text!r} in {selector}")

    def type(self, selector, keys):
        self.driver.find_element("css selector", selector).send_keys(keys)

    def names(self):
        return self.texts("#peers td:first-child")

    def await_refresh(self):
        before = self.texts("#uptime")
        wait_until(lambda: self.texts("#uptime") != before, "a refresh")


@pytest.fixture(scope="module")
def driver():
    need_packages("chromium", "chromium-driver", "python3-selenium")
    from selenium import webdriver
    from selenium.webdriver.chrome.service import Service

    options = webdriver.ChromeOptions()
    for argument in "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage":
        options.add_argument(argument)
    with webdriver.Chrome(service=Service("/usr/bin/chromedriver"), options=options) as driver:
        yield driver


@pytest.fixture
def page(driver, request):
    driver.set_window_size(1280, 2600)
    yield Page(driver)
    if directory := os.environ.get("P2PNFS_SCREENSHOTS"):
        driver.save_screenshot(f"{directory}/{request.node.name}.png")
    assert [entry for entry in driver.get_log("browser") if entry["source"] != "network"] == []


@pytest.fixture(scope="module")
def site(programs, tmp_path_factory):
    """An MDS, a peer, and a client that keeps reading through the peer."""
    with Site(programs, tmp_path_factory.mktemp("dashboard")) as site:
        site.start_mds("storage")
        cache = {"path": f"{site.directory}/cache", "bytes": "64MiB", "free_space_floor": "1MiB"}
        site.start("node", role="peer", mds=site.nfs["storage"], cache=cache)
        read = [programs / "p2pnfs", "bench", "read", site.nfs["storage"], "model"]
        read += ["--route", "layout", "--size", "64KiB", "--rate", "5", "--seconds"]
        wait_until(lambda: run([*read, "1"], check=False).returncode == 0, "a read from the peer")
        site.spawn(*read, "1800")
        yield site


def enlarge(path, document):
    """Turns the replies of a cluster of one into those of 1,000 peers and clients in 25 racks."""
    addresses = [f"10.1.{n // 40}.{n % 40 + 1}" for n in range(1000)]
    if path == "/v1/cluster" and document["peers"]:
        peer = document["peers"][0] | {"state": "serving", "warnings": [], "zone": "a"}
        document["peers"] = [
            peer
            | {"name": f"node{n}", "address": f"{address}:2049", "rack": f"r{n // 40}"}
            | {"rates": peer["rates"] | {"sent": n * 1e5}}
            for n, address in enumerate(addresses)
        ]
        document["peers"][700]["state"] = "unresponsive"
        document["peers"][500]["warnings"] = ["the cache disk is full or failing"]
        document["flows"] = [
            {"from": f"a/r{n - 1}" if n else "mds", "to": f"a/r{n}", "bytes_per_second": 1e8}
            for n in range(25)
        ]
    elif path == "/v1/clients" and document:
        document = [document[0] | {"address": address, "notes": []} for address in addresses]
        document[900] |= {"name": "<b>markup</b>", "notes": ["asks for no layouts"]}
    elif path == "/v1/status":
        problem = {"kind": "full", "summary": "the disk is full", "remedy": "free some space"}
        document["problems"] = [problem | {"node": f"node{n}", "subject": "/c"} for n in range(32)]
    return document


@pytest.fixture
def large(site, page):
    """The page of the MDS, through a proxy that enlarges the cluster."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            with contextlib.closing(http.client.HTTPConnection(site.admin["storage"])) as mds:
                mds.request("GET", self.path, headers={"Authorization": f"Bearer {site.token}"})
                reply = mds.getresponse()
                body, kind = reply.read(), reply.getheader("Content-Type")
            if kind == "application/json":
                body = json.dumps(enlarge(self.path.split("?")[0], json.loads(body))).encode()
            self.send_response(reply.status)
            self.send_header("Content-Type", kind)
            self.end_headers()
            self.wfile.write(body)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        page.open(f"127.0.0.1:{proxy.server_port}")
        page.expect("#peers h2", "999 of 1,000 serving")
        page.expect("#clients h2", "1,000")
        page.expect("#state", "32 problems")
        yield page
        proxy.shutdown()


def test_only_a_valid_token_opens_the_page(site, page):
    page.open(site.admin["storage"])
    page.expect("#state", "token required")
    page.type("#token", "wrong\n")
    page.expect("#state", "invalid token")
    page.type("#token", site.token + "\n")
    page.expect("h1", "storage")


def test_the_mds_lists_peers_and_clients_separately(site, page):
    page.open(site.admin["storage"], site.token)
    page.expect("#peers h2", "1 of 1 serving")
    page.expect("#clients h2", "Clients: 1")
    assert page.names() == ["node"]


def test_the_chart_has_units_and_a_legend(site, page):
    page.open(site.admin["storage"], site.token)
    page.expect("#chart text", "KiB/s")
    assert len(page.texts("#hero .legend span")) == 2
    page.expect("#spared", " less.")


@pytest.mark.quick
def test_the_savings_are_net_and_outlast_restarts_of_the_peer(programs, tmp_path):
    with Site(programs, tmp_path) as site:
        def status(name):
            return json.loads(site.command(name, "status", "--json").stdout)

        site.start_mds("storage")
        cache = {"path": f"{tmp_path}/cache", "bytes": "64MiB", "free_space_floor": "1MiB"}
        read = [programs / "p2pnfs", "bench", "read", site.nfs["storage"], "model"]
        read += ["--route", "layout", "--size", "1MiB", "--rate", "20", "--seconds", "1"]
        reads = 0
        for _ in range(2):
            site.start("node", role="peer", mds=site.nfs["storage"], cache=cache)
            wait_until(lambda: run(read, check=False).returncode == 0, "a read from the peer")
            reads += status("node")["counters"]["reads"]
            site.processes["node"].terminate()
            site.processes["node"].wait()
        wait_until(lambda: status("storage")["spared"]["requests"]["served"] == reads, timeout=30)
        print(site.command("storage", "status").stdout)
        spared = status("storage")["spared"]
        assert spared["bytes"]["served"] == reads << 20
        assert spared["bytes"]["net"] <= (reads - 1) << 20 and spared["requests"]["net"] < reads


def test_a_peer_shows_its_name_and_the_rates_of_its_clients(site, page):
    page.open(site.admin["node"], site.token)
    page.expect("#clients td", "KiB/s")
    assert page.texts("h1") == ["node"]


def test_problems_and_peers_come_first_and_events_last(large):
    titles = large.texts("h2")
    assert titles[:2] + titles[-1:] == ["Problems", "Peers: 999 of 1,000 serving", "Events"]


def test_rows_that_need_attention_come_first(large):
    assert large.names() == ["node700", "node500", *(f"node{n}" for n in range(8))]
    assert large.texts("#clients td")[:3] == ["10.1.22.21", "<b>markup</b>", "asks for no layouts"]


def test_the_keyboard_filters_sorts_and_turns_pages(large):
    large.type("#peers input", "a/r24 serving")
    large.type("#peers th:nth-child(5) button", "\n")
    large.type("#peers nav button:last-child", "\n")
    assert large.texts("#peers nav span") == ["11–20 of 40"]
    assert large.names() == [f"node{n}" for n in range(989, 979, -1)]


def test_a_group_of_problems_stays_open_across_a_refresh(large):
    assert len(large.texts(".problem .soft")) == 2
    large.type(".problem summary", "\n")
    large.await_refresh()
    assert len(large.texts(".problem .soft")) == 32


def test_the_page_fits_a_narrow_screen(large):
    large.driver.set_window_size(500, 2600)
    script = "return document.documentElement.scrollWidth <= innerWidth && innerWidth <= 500"
    wait_until(lambda: large.driver.execute_script(script), "the page to fit")


def test_the_page_follows_a_leader_that_stands_by_and_then_stops(programs, tmp_path, page):
    need_packages("etcd-server")
    with Site(programs, tmp_path) as site:
        url = f"http://{free_address()}"
        urls = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        site.spawn("etcd", *urls, f"--listen-peer-urls=http://{free_address()}")
        failover = {"cluster": "images", "endpoints": [url], "lease_seconds": 30}
        site.start_mds("first", failover=failover, locality={})
        page.open(site.admin["first"], site.token)
        page.expect("#peers", "No peer has reported")
        assert page.texts("h1") == [socket.gethostname()]
        site.start_mds("second", failover=failover)
        page.expect("#failover", "second")
        site.command("first", "failover")
        page.expect("#state", "standing by")
        assert page.texts("h1, h2") == [socket.gethostname(), "Failover", "Events"]
        site.processes["first"].terminate()
        page.expect(".stale #state", "cannot refresh")
