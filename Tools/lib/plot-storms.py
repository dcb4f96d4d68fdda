"""plot-storms.py TUNE OUTPUT: plots the time of a storm against the number of nodes."""

import json
import subprocess
import sys
import tempfile

import yaml
from matplotlib import pyplot

SCENARIO = "Tests/Tools/SimulationTests/Scenarios/storm-1000-{}gbit.yml"
# A single node reads straight from the MDS, which these CPU costs do not describe.
NODES = [2, 4, 8, 16, 40, 120, 400, 1000]
FILE_BYTES = 1 << 30
# A packet has 1,448 bytes of data and 66 of headers.
PAYLOAD_SHARE = 1448 / 1514


def simulate(tune, gbit, cores, nodes):
    """Returns the makespan of the scenario with other numbers of cores and nodes, in seconds."""
    with open(SCENARIO.format(gbit)) as file:
        scenario = yaml.safe_load(file)
    rack = min(nodes, scenario["topology"]["peers"])
    scenario["topology"].update(peers=rack, racks=nodes // rack)
    scenario["topology"]["cpu"]["cores"] = cores
    scenario["files"] = {"list": [{"name": "image", "size": f"{FILE_BYTES >> 20}MiB"}]}
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        yaml.safe_dump(scenario, file)
        file.flush()
        output = subprocess.check_output([tune, "simulate", "--json", file.name])
    report = json.loads(output)[0]["report"]
    seconds = report["makespanSeconds"]
    print(f"{gbit} Gbit/s, {nodes} nodes with {cores} cores: {seconds:.2f} s", flush=True)
    return seconds


def main(tune, output):
    pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "storms"})
    figure, axes = pyplot.subplots(figsize=(8, 4.5), layout="constrained")
    for gbit, colour in [(10, "tab:blue"), (100, "tab:orange")]:
        plain = [nodes * FILE_BYTES * 8 / (gbit * 1e9 * PAYLOAD_SHARE) for nodes in NODES]
        axes.loglog(NODES, plain, "--", color=colour, label=f"{gbit} Gbit/s, plain NFS (link limit)")
        for cores, style in [(2, "s:"), (64, "o-")]:
            peers = [simulate(tune, gbit, cores, nodes) for nodes in NODES]
            label = f"{gbit} Gbit/s, p2pnfs with {cores} free cores per machine"
            axes.loglog(NODES, peers, style, color=colour, label=label, markersize=4)
    axes.set_title("Projection: all nodes start at once with empty caches, and read far ahead")
    axes.set(xlabel="nodes that read the same 1 GiB", ylabel="seconds until all have finished")
    for axis in [axes.xaxis, axes.yaxis]:
        axis.set_major_formatter("{x:g}")
    axes.grid(alpha=0.3)
    axes.legend()
    figure.savefig(output, metadata={"Date": None, "Creator": None})


main(*sys.argv[1:])
