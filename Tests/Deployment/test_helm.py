"""The Helm chart against a real API server. test_helm_pods.py also runs its pods."""

import json
import re

import pytest
import yaml
from kube import CHART, HELM_3, Cluster, manifest, tool
from support import REPOSITORY, run, wait_until

pytestmark = pytest.mark.quick

TAINT = {"key": "p2pnfs/peer-not-ready", "effect": "NoSchedule"}
GPU = {"key": "gpu", "effect": "NoSchedule"}
FAILOVER = "mds.failover.enabled=true,mds.failover.endpoints={https://e},mds.failover.tlsSecret=e"
VALUES = yaml.safe_load("""
clients: [10.42.0.0/24, "fd00::/64"]
exports:
  models: {volume: {persistentVolumeClaim: {claimName: models}}, claimNamespaces: [default]}
  home:
    filer: filer.example.org:/home
    options: {filer_version: 4.2, access: rw, squash: none, serve: {max_size: 10000000000}}
    storageClass: home
mds: {clusterIP: 10.96.0.9}
peer: {startupTaint: {enabled: true}}
# No kubelet would run the Job.
preflight: {enabled: false}
networkPolicy: {enabled: true}
monitoring:
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
  prometheusRule: {enabled: true}
  dashboard: {enabled: true}
""")


def helm(*arguments, values=VALUES, **options):
    command = [tool(HELM_3, "helm"), *arguments, CHART, "--values", "-"]
    return run(command, input=json.dumps(values), **options)


def render(*arguments, **options):
    text = helm("template", "p2pnfs", *arguments, **options).stdout
    objects = filter(None, yaml.safe_load_all(text))
    return {(item["kind"], item["metadata"]["name"]): item for item in objects}


def definition(kind):
    """Lets the API server store a kind of the Prometheus Operator, without checking its fields."""
    group, plural = "monitoring.coreos.com", kind.lower() + "s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
    spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    name = f"{plural}.{group}"
    return manifest("CustomResourceDefinition", name, "apiextensions.k8s.io/v1", spec=spec)


@pytest.fixture(scope="module")
def cluster(network):
    cluster = Cluster(network)
    linux = {"kubernetes.io/os": "linux"}
    cluster.create(
        manifest("Namespace", "p2pnfs"),
        definition("ServiceMonitor"),
        definition("PrometheusRule"),
        manifest("Node", "control", labels={**linux, "node-role.kubernetes.io/control-plane": ""}),
        manifest("Node", "windows", labels={"kubernetes.io/os": "windows"}),
        manifest("Node", "gpu", labels={**linux, "p2pnfs/size": "large"},
                 spec={"taints": [GPU, TAINT]}),
        manifest("Node", "storage", labels={**linux, "role": "mds"}, spec={"taints": [TAINT]}),
    )
    # The command fails instead of waiting while a new definition has no conditions.
    established = "kubectl wait crd --all --for condition=Established"
    wait_until(lambda: cluster.shell(established, check=False).returncode == 0, "the definitions")
    assert "Warning" not in cluster.install(VALUES).stderr
    return cluster


def peer_nodes(cluster):
    pods = "get pods -l app.kubernetes.io/component=peer"
    return set(cluster.kubectl(pods + " -o jsonpath='{..matchFields[*].values[*]}'").split())


def may_patch(cluster, token, path, metadata, spec):
    """Returns whether the chart's admission policies let the holder of a token make a change."""
    command = f"""curl -sS --cacert ca.crt -X PATCH -H 'Authorization: Bearer {token}' \\
        -H 'Content-Type: application/merge-patch+json' --data @- \\
        https://{cluster.network.address}:6443/api/v1/{path}?dryRun=All"""
    patch = json.dumps({"metadata": dict(metadata), "spec": spec})
    reply = json.loads(cluster.shell(command, input=patch).stdout)
    assert reply["kind"] != "Status" or re.search("(a peer|an MDS) may", reply["message"]), reply
    return reply["kind"] != "Status"


def test_the_chart_passes_lint_and_has_the_version_of_the_programs(programs):
    helm("lint", "--strict")
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    assert version in run([programs / "p2pnfsd", "--version"]).stdout.split()


@pytest.mark.parametrize("setting, message", [
    ("clients=null", "clients is required"),
    ("exports.home.options.acess=rw", "acess"),
    ("peer.config.cache.bytes=10Gi", "bytes"),
    ("exports.models.storageClass=a", "set options.access to rw"),
    ("exports.models.filer=a:/b", "either a volume or a filer"),
    ("exports.home.subPath=a", "takes no subPath"),
    ("mds.failover.enabled=true", "failover needs etcd"),
    ("mds.podSecurityContext.fsGroup=1", "fsGroup"),
    ("peer.updateStrategy.rollingUpdate.maxSurge=1", "maxSurge"),
    ("mds.clusterIP=", "set mds.clusterIP"),
    ("mds.hostNetwork=true", "mds.nodeSelector"),
    ("exports.home.options.sec={sys,krb5p}", "set kerberos.mdsKeytabSecret"),
])
def test_a_wrong_value_is_named(setting, message):
    result = helm("template", "--set", setting, check=False)
    assert result.returncode != 0 and message in result.stderr


@pytest.mark.parametrize("setting, message", [
    (FAILOVER, ""),
    ("mds.config.lease_secnds=30", "lease_secnds"),
    ("mds.config.lease_seconds=0", "lease_seconds"),
    ("clients={10.0.0.0/33}", "10.0.0.0/33"),
    ("peer.sizes.large.config.cache.memory_byts=1GiB", "memory_byts"),
])
def test_the_preflight_check_names_what_a_daemon_would_refuse(programs, tmp_path, setting, message):
    job = render("--set", f"preflight.enabled=true,{setting}")["Job", "p2pnfs-preflight"]
    container = job["spec"]["template"]["spec"]["containers"][-1]
    environment = {entry["name"]: entry["value"] for entry in container["env"]}
    environment["PATH"] = f"{programs}:/usr/bin:/bin"
    result = run(container["command"], env=environment, cwd=tmp_path, check=False)
    assert result.returncode == (78 if message else 0) and message in result.stderr, result.stderr


def test_the_mds_has_the_capabilities_of_its_systemd_unit():
    unit = (REPOSITORY / "Configs/systemd/p2pnfs-mds.service").read_text()
    needed = re.search("^CapabilityBoundingSet=(.*)", unit, re.M)[1].replace("CAP_", "").split()
    # In a pod, the MDS needs a port below 1024 only to call a filer.
    local = VALUES | {"exports": {"models": VALUES["exports"]["models"]}}
    for values, omitted in (VALUES, set()), (local, {"NET_BIND_SERVICE"}):
        pod = render(values=values)["StatefulSet", "p2pnfs-mds"]["spec"]["template"]["spec"]
        added = pod["containers"][0]["securityContext"]["capabilities"]["add"]
        assert set(added) == set(needed) - omitted


def test_a_filer_needs_no_volume():
    objects = render()
    home, _ = yaml.safe_load(objects["ConfigMap", "p2pnfs-mds"]["data"]["mds.yml"])["exports"]
    assert home["filer"] == "filer.example.org:/home" and "path" not in home
    pod = json.dumps(objects["StatefulSet", "p2pnfs-mds"])
    assert "export-models" in pod and "export-home" not in pod


@pytest.mark.parametrize("options, config, serves_mounts", [
    (None, {}, True),
    ({"serve": {"private": True}}, {}, True),
    ({"serve": {"metadata": True}}, {}, True),
    ({"sec": ["krb5", "sys"]}, {}, True),
    ({"serve": {"metadata": False}}, {}, False),
    ({"serve": {"peers": []}}, {}, False),
    ({"sec": ["krb5"]}, {}, False),
    (None, {"layouts": "none"}, False),
])
def test_only_a_peer_that_serves_mounts_has_a_capability(options, config, serves_mounts):
    export = {"volume": {"emptyDir": {}}}
    objects = render(values={
        "clients": VALUES["clients"],
        "exports": {
            "first": export | ({"options": options} if options else {}),
            "second": export | {"options": {"serve": {"metadata": False}}}},
        "mds": {"config": config},
        "kerberos": {"mdsKeytabSecret": "a", "files": {"krb5.conf": "a", "idmapd.conf": "a"}}})
    peer = objects["DaemonSet", "p2pnfs-peer"]["spec"]["template"]["spec"]["containers"][0]
    added = peer["securityContext"]["capabilities"].get("add")
    assert added == (["SYS_RESOURCE"] if serves_mounts else None)


def test_labels_security_contexts_and_update_strategies_reach_all_pods():
    values = {
        "podLabels": {"team": "a", "app.kubernetes.io/name": "other"},
        "securityContext": {"capabilities": {"add": []}, "readOnlyRootFilesystem": False},
        "podSecurityContext": {"seLinuxOptions": {"type": "spc_t"}},
        "updateStrategy": {"type": "OnDelete"}}
    objects = render(*(
        f"--set-json={role}.{key}={json.dumps(value)}"
        for role in ("mds", "peer") for key, value in values.items()))
    for kind, name in ("StatefulSet", "mds"), ("DaemonSet", "peer"), ("DaemonSet", "peer-large"):
        spec = objects[kind, f"p2pnfs-{name}"]["spec"]
        assert spec["updateStrategy"] == {"type": "OnDelete"}
        pod = spec["template"]
        assert pod["metadata"]["labels"] == spec["selector"]["matchLabels"] | {"team": "a"}
        assert {"seLinuxOptions", "seccompProfile"} <= pod["spec"]["securityContext"].keys()
        context = pod["spec"]["containers"][0]["securityContext"]
        assert context["capabilities"] == {"add": [], "drop": ["ALL"]}
        assert context["readOnlyRootFilesystem"] is context["allowPrivilegeEscalation"] is False


def test_a_peer_mounts_no_directory_from_which_its_node_runs_commands():
    volumes = render()["DaemonSet", "p2pnfs-peer"]["spec"]["template"]["spec"]["volumes"]
    paths = {volume["hostPath"]["path"] for volume in volumes if "hostPath" in volume}
    assert paths == {"/var/cache/p2pnfs", "/run/p2pnfs.default", "/sys/devices/virtual/bdi"}


def test_only_the_volumes_of_a_read_only_export_are_mounted_read_only():
    objects = render("--set", "exports.home.claimNamespaces={default}")
    options = {name.split(".")[2]: set(item["spec"]["mountOptions"])
               for (kind, name), item in objects.items() if kind == "PersistentVolume"}
    assert options["models"] == options["home"] | {"ro"} and "ro" not in options["home"]
    assert options["home"] >= {"nosuid", "nodev", "nconnect=8"}


def test_only_the_mds_gets_its_kerberos_key_and_the_users():
    values = "mdsKeytabSecret=mds-keytab", "sssdHostPath=/pipes", "files.passwd=alice"
    objects = render(*(f"--set=kerberos.{value}" for value in values))
    mds = json.dumps(objects["StatefulSet", "p2pnfs-mds"])
    for text in "mds-keytab", "/pipes", "/etc/passwd", "/etc/nsswitch.conf":
        assert f'"{text}"' in mds
    assert objects["DaemonSet", "p2pnfs-peer"] == render()["DaemonSet", "p2pnfs-peer"]


def test_a_kerberos_peer_looks_up_its_name_as_its_node_does():
    peer = render("--set", "kerberos.peerKeytabHostPath=/a")["DaemonSet", "p2pnfs-peer"]
    assert peer["spec"]["template"]["spec"]["dnsPolicy"] == "Default"


def test_with_existing_secrets_the_output_is_reproducible():
    own = "--set", "existingSecrets.key=a,existingSecrets.tokens=b,preflight.enabled=true"
    assert render(*own) == render(*own)


def test_alerts_and_dashboard_are_those_of_configs_grafana():
    objects, source = render(), REPOSITORY / "Configs/grafana"
    alerts = (source / "alerts.yml").read_text()
    assert objects["PrometheusRule", "p2pnfs"]["spec"] == yaml.safe_load(alerts)
    dashboard = objects["ConfigMap", "p2pnfs-dashboard"]["data"]["p2pnfs.json"]
    assert json.loads(dashboard) == json.loads((source / "dashboard.json").read_text())
    label = objects["ServiceMonitor", "p2pnfs"]["spec"]["jobLabel"]
    jobs = {item["metadata"]["labels"].get(label) for item in objects.values()}
    assert jobs >= set(re.findall('job="(.*?)"', alerts))


def test_the_daemon_accepts_the_installed_configuration_and_secrets(cluster, programs, tmp_path):
    files = {**cluster.secret("p2pnfs-key"), **cluster.secret("p2pnfs-tokens")}
    files["mds.yml"] = cluster.get("configmap p2pnfs-mds")["data"]["mds.yml"]
    assert yaml.safe_load(files["mds.yml"])["placement"] == {"max_distance": "node"}
    for name, text in files.items():
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(text.replace("/run/p2pnfs", str(tmp_path)))
    run([programs / "p2pnfsd", "--check", "--config", tmp_path / "mds.yml"])


def test_peers_are_placed_on_linux_workers_even_with_taints(cluster):
    wait_until(lambda: peer_nodes(cluster) == {"gpu", "storage"}, "the peers' pods")


def test_each_node_gets_one_peer_with_the_requests_of_its_size(cluster):
    fields = "{range .items[*]}{..matchFields[*].values[*]}={.spec.containers[0]..cpu} {end}"
    pods = f"get pods -l app.kubernetes.io/component=peer -o jsonpath='{fields}'"
    wait_until(lambda: sorted(cluster.kubectl(pods).split()) == ["gpu=4", "storage=200m"], "pods")


def test_explicit_memory_and_resources_apply_to_both_sizes():
    def sizes(*arguments):
        objects = render(*arguments)
        for name in "p2pnfs-peer", "p2pnfs-peer-large":
            pod = objects["DaemonSet", name]["spec"]["template"]["spec"]
            cache = json.loads(pod["initContainers"][0]["env"][-1]["value"])["cache"]
            yield cache.get("memory_bytes"), pod["containers"][0]["resources"]["requests"]["memory"]

    assert list(sizes()) == [("256MiB", "768Mi"), (None, "6Gi")]
    own = "peer.config.cache.memory_bytes=1GiB,peer.resources.requests.memory=3Gi"
    assert list(sizes("--set", own)) == [("1GiB", "3Gi")] * 2


def test_the_claim_is_bound_to_a_volume_that_names_the_service(cluster):
    claim = "-n default pvc/p2pnfs-models"
    cluster.kubectl(f"wait {claim} --for jsonpath={{.status.phase}}=Bound --timeout 3m")
    volume = cluster.get("pv " + cluster.get(claim)["spec"]["volumeName"])
    assert volume["spec"]["nfs"] == {"server": "10.96.0.9", "path": "/models"}
    objects = render("--namespace=p2pnfs", "--set=csi.forClaims=true")
    volume = objects["PersistentVolume", volume["metadata"]["name"]]
    server = "p2pnfs-mds.p2pnfs.svc.cluster.local"
    assert volume["spec"]["csi"]["volumeAttributes"] == {"server": server, "share": "/models"}
    assert cluster.get("storageclass home")["parameters"] == {"server": server, "share": "/home"}


def test_a_peer_can_only_remove_the_startup_taint_from_its_own_node(cluster):
    token = cluster.kubectl(
        "create token p2pnfs-peer --bound-object-kind Node --bound-object-name gpu").strip()

    def is_allowed(node, without=(TAINT,), metadata=(), **spec):
        taints = cluster.get(f"node {node}")["spec"]["taints"]
        spec["taints"] = [taint for taint in taints if taint not in without]
        return may_patch(cluster, token, f"nodes/{node}", metadata, spec)

    wait_until(lambda: not is_allowed("storage"), "the admission policy")
    # The controller manager changes other taints meanwhile.
    wait_until(lambda: is_allowed("gpu"), "the removal of the taint")
    assert not is_allowed("gpu", without=(TAINT, GPU))
    assert not is_allowed("gpu", unschedulable=True)
    assert not is_allowed("gpu", metadata={"labels": {"role": "mds"}})
    assert not is_allowed("gpu", metadata={"labels": None})


def test_a_single_mds_cannot_get_standbys_in_one_step(cluster):
    result = cluster.install(VALUES, f"--set '{FAILOVER}'", check=False)
    assert "mds.failover.replicas=1 first" in result.stderr


def test_peers_leave_the_nodes_of_an_mds_on_the_host_network(cluster):
    settings = "mds.hostNetwork=true,mds.nodeSelector.role=mds,networkPolicy.enabled=false"
    cluster.install(VALUES, "--set peer.runOnControlPlane=true," + settings)
    wait_until(lambda: peer_nodes(cluster) == {"gpu", "control"}, "the peers' pods")


def test_an_mds_can_only_point_its_service_at_its_own_pod(cluster):
    # A token ends with its pod, and the upgrade replaces that of the StatefulSet.
    cluster.kubectl("run leader --image none --overrides "
                    """'{"spec": {"serviceAccountName": "p2pnfs-mds"}}'""")
    cluster.install(VALUES, f"--set '{FAILOVER},mds.failover.replicas=1'")
    token = cluster.kubectl(
        "create token p2pnfs-mds --bound-object-kind Pod --bound-object-name leader").strip()

    def is_allowed(pod, metadata=(), **spec):
        spec["selector"] = {"statefulset.kubernetes.io/pod-name": pod}
        return may_patch(cluster, token, "namespaces/p2pnfs/services/p2pnfs-mds", metadata, spec)

    wait_until(lambda: not is_allowed("other"), "the admission policy")
    assert is_allowed("leader")
    assert not is_allowed(None)
    assert not is_allowed("leader", externalIPs=["192.0.2.1"])
    assert not is_allowed("leader", type="NodePort")
    assert not is_allowed("leader", metadata={"annotations": {"a": "b"}})


def test_secrets_survive_upgrade_rollback_and_uninstall(cluster):
    tokens = cluster.secret("p2pnfs-tokens")
    cluster.kubectl("""patch secret p2pnfs-key -p '{"stringData": {"key": "rotated"}}'""")
    cluster.install(VALUES, "--reuse-values --set image.tag=next")
    cluster.shell("helm rollback p2pnfs 1 && helm uninstall p2pnfs")
    assert cluster.secret("p2pnfs-key") == {"key": "rotated"}
    assert cluster.secret("p2pnfs-tokens") == tokens
