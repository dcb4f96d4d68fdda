"""manual.py VERSION DIRECTORY PROGRAM...: writes manual pages into DIRECTORY/manN.

The text is the programs' own: ArgumentParser's description of each command, and `p2pnfs config
explain` for the configuration files.
"""

import gzip
import itertools
import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

ROLES = {"mds": "metadata server", "peer": "peer"}
MAIN_PAGES = ["p2pnfs", "p2pnfs-mds.yml", "p2pnfs-peer.yml", "p2pnfsd"]


def output(*command):
    return subprocess.check_output(command, encoding="utf-8")


def section(page):
    return 8 if page == "p2pnfsd" else 5 if page.endswith(".yml") else 1


def escape(text):
    """Quotes one line for roff, so that commands can be copied from the rendered page."""
    special = {"\\": r"\e", "-": r"\-", "'": r"\(aq", "`": r"\(ga", "~": r"\(ti", "^": r"\(ha"}
    text = text.replace("…", "...")
    text = "".join(special.get(c, c if c.isascii() else rf"\[u{ord(c):04X}]") for c in text)
    return r"\&" + text if text.startswith(".") else text


def bold(text):
    return rf"\fB{escape(text)}\fR"


def reference(page):
    return f"{bold(page)}({section(page)})"


def prose(text, paragraph=".PP"):
    """Fills the paragraphs of a help text, and keeps its indented lines as they are."""
    for index, block in enumerate(re.split(r"\n{2,}", text.strip("\n"))):
        if index:
            yield paragraph
        for indented, lines in itertools.groupby(block.splitlines(), lambda line: line[0] == " "):
            lines = [escape(line.rstrip()) for line in lines]
            yield from [".nf", *lines, ".fi"] if indented else lines


def spelling(argument):
    names = ", ".join(
        bold(("--" if name["kind"] == "long" else "-") + name["name"])
        for name in argument.get("names", []))
    if argument["kind"] == "flag":
        return names
    repeats = "..." if argument["isRepeating"] else ""
    return rf"{names} \fI{escape(argument['valueName'])}\fR{repeats}".strip()


def explanation(argument):
    parts = [argument.get("abstract"), argument.get("discussion")]
    if argument["kind"] != "flag":
        if values := argument.get("allValues"):
            parts.append(f"Values: {', '.join(values)}.")
        if default := argument.get("defaultValue"):
            parts.append(f"Default: {default}.")
    return prose("\n".join(filter(None, parts)), ".IP")


def command_pages(command, parents=()):
    """Yields the name, summary, body and related pages of a command and of its subcommands."""
    words = (*parents, command["commandName"])
    name = "-".join(words)
    arguments = [each for each in command.get("arguments", []) if each["shouldDisplay"]]
    children = [each for each in command.get("subcommands", [])
                if each["shouldDisplay"] and each["commandName"] != "help"]
    body = [".SH SYNOPSIS", bold(" ".join(words)), r"[\fIoptions\fR]"]
    for argument in arguments:
        if not argument["isOptional"]:
            body.append(spelling(argument))
        elif argument["kind"] == "positional":
            body.append(f"[{spelling(argument)}]")
    if children:
        body.append(r"[\fIcommand\fR]")
    body += [".SH DESCRIPTION", *prose(f"{command['abstract']}\n\n{command.get('discussion', '')}")]
    if children:
        body.append(".SH COMMANDS")
    for child in children:
        body += [".TP", reference(f"{name}-{child['commandName']}"), *prose(child["abstract"])]
        if child["commandName"] == command.get("defaultSubcommand"):
            body.append("This is the default command.")
        yield from command_pages(child, words)
    body.append(".SH OPTIONS")
    for argument in arguments:
        body += [".TP", spelling(argument), *explanation(argument)]
    yield name, command["abstract"], body, ["-".join(parents)] if parents else MAIN_PAGES


def configuration_pages(program):
    keys = [line.split() for line in output(program, "config", "explain").splitlines()]
    texts = {}
    # The query "." matches all nested keys.
    for query in {"." if "." in key else key for _, key in keys}:
        text = output(program, "config", "explain", query)
        parts = re.split(r"(?m)^(\S+) \(role: (\w+)\)\n", text)
        texts.update(zip(zip(parts[2::3], parts[1::3]), parts[3::3]))
    for role, title in ROLES.items():
        body = [".SH SYNOPSIS", f"/etc/p2pnfs/{role}.yml", ".SH DESCRIPTION", *prose(
            "The file is in YAML format. A name such as log.level means the key level in the "
            "section log. Sizes are bytes, or have a unit: KiB, MiB and GiB are powers of 1024, "
            "and MB and GB are powers of 1000.\n\n"
            "These commands print an example, validate the file and apply it:\n"
            f"  p2pnfs config example {role}\n"
            f"  p2pnfs config check /etc/p2pnfs/{role}.yml\n"
            f"  systemctl reload p2pnfs-{role}"), ".SH SETTINGS"]
        for key in (key for owner, key in keys if owner == role):
            body += [".TP", bold(key), *prose(texts[role, key], ".IP")]
        yield f"p2pnfs-{role}.yml", f"Configuration of a p2pnfs {title}", body, MAIN_PAGES


def main(version, directory, *programs):
    date = time.strftime("%Y-%m-%d", time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"])))
    pages = list(configuration_pages(Path(programs[0]).with_name("p2pnfs")))
    for program in programs:
        pages += command_pages(json.loads(output(program, "--experimental-dump-help"))["command"])
    for name, summary, body, related in pages:
        lines = [
            f'.TH {name.upper()} {section(name)} {date} "p2pnfs {version}" "p2pnfs Manual"',
            ".nh", ".ad l", ".SH NAME", escape(f"{name} - {summary.rstrip('.')}"), *body,
            ".SH SEE ALSO", ", ".join(reference(page) for page in related if page != name),
            ".PP", "The guides are in /usr/share/doc/p2pnfs/docs.", ""]
        path = Path(directory, f"man{section(name)}", f"{name}.{section(name)}.gz")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(gzip.compress("\n".join(lines).encode(), mtime=0))


if __name__ == "__main__":
    main(*sys.argv[1:])
