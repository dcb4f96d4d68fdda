"""plot-distance.py FOLDER COMMAND...: writes the tables and the plot of docs/reference/benchmarks.md.

COMMAND runs `p2pnfs-bench distance`. Results that are already in FOLDER are not measured again.
"""

import json
import pathlib
import re
import subprocess
import sys

from matplotlib import pyplot

PAGE = pathlib.Path("docs/reference/benchmarks.md")
PLOT = "docs/images/distance.svg"
TABLE_MILLISECONDS = 30
JOBS = {
    "import": "import numpy",
    "list": "`ls -lR` of 900 files",
    "cat": "`cat` of 300 small files",
    "dd": "`dd` of 96 MiB",
    "map": "96 MiB through a mapping",
    "tar": "`tar x` of 50 files",
    "output": "read 32 MiB that another node wrote",
}
SETUPS = {
    "direct": ("direct mount", "s--", "tab:gray"),
    "reexport": ("the kernel's re-export", "^--", "tab:green"),
    "far": ("MDS at the storage", "o-", "tab:orange"),
    "near": ("MDS near the nodes", "o-", "tab:blue"),
}
TABLE = f"--round-trips {TABLE_MILLISECONDS} --jobs {' '.join(JOBS)} --stages first second --setups"
CURVE = "--round-trips 2 100 --jobs import --stages first --setups"
RUNS = {
    "table-controls": f"{TABLE} direct reexport",
    "curve-controls": f"{CURVE} direct reexport",
    "table-p2pnfs": f"{TABLE} far near",
    "curve-p2pnfs": f"{CURVE} far near",
}


def measure(folder, command):
    """Returns the cost of each run by its job, setup, stage and round-trip time."""
    costs = {}
    for name, options in RUNS.items():
        path = pathlib.Path(folder, name + ".json")
        if not path.exists():
            partial = path.with_suffix(".new")
            subprocess.run([*command, *options.split(), "--json", partial], check=True)
            partial.rename(path)
        for row in json.loads(path.read_text()):
            costs[row["job"], row["setup"], row["stage"], row["link"]["roundTripMilliseconds"]] = row["cost"]
    return costs


def write_table(costs: dict, stage: str) -> None:
    title = f"job on a {stage} node"
    setups = [setup for setup in SETUPS if ("import", setup, stage, TABLE_MILLISECONDS) in costs]
    rows = [[title, *(SETUPS[setup][0] for setup in setups)]]
    for job, label in JOBS.items():
        keys = [(job, setup, stage, TABLE_MILLISECONDS) for setup in setups]
        if all(key in costs for key in keys):
            rows.append([label, *(f"{costs[key]['roundTrips']:,}" for key in keys)])
    lines = [f"| {' | '.join(row)} |\n" for row in rows]
    lines.insert(1, "|---" * len(rows[0]) + "|\n")
    text, count = re.subn(rf"^\| {title} \|.*\n(\|.*\n)*", "".join(lines), PAGE.read_text(), flags=re.M)
    assert count == 1, f"{PAGE} must have one table whose first column is '{title}'"
    PAGE.write_text(text)


def write_plot(costs):
    pyplot.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "distance"})
    figure, axes = pyplot.subplots(figsize=(8, 4.5), layout="constrained")
    for setup, (name, style, colour) in SETUPS.items():
        points = sorted(
            (key[3], cost["seconds"]) for key, cost in costs.items() if key[:3] == ("import", setup, "first"))
        axes.plot(*zip(*points), style, color=colour, label=name)
    axes.set(xlabel="round trip to the storage in milliseconds", ylabel="seconds for the first import of numpy")
    axes.set(xlim=(0, None), ylim=(0, None))
    axes.grid(alpha=0.3)
    axes.legend()
    figure.savefig(PLOT, metadata={"Date": None, "Creator": None})


def main(folder, *command):
    costs = measure(folder, command)
    write_table(costs, "first")
    write_table(costs, "second")
    write_plot(costs)


main(*sys.argv[1:])
