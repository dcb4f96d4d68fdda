"""sbom.py VERSION BUILD DIRECTORY PROGRAM...: lists the third-party code in the programs.

BUILD is SwiftPM's build directory. The script writes sbom.cdx.json (CycloneDX 1.5) and
THIRD-PARTY-NOTICES into DIRECTORY, and prints the SPDX expression of all licenses. Scanners cannot
do this, because Swift programs do not record their packages or the C libraries copied into those.
"""

import json
import os
import re
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

TEXTS = Path(__file__).with_name("licenses")
APACHE = Path("/usr/share/common-licenses/Apache-2.0")
SWIFT_LICENSE = "Apache-2.0 WITH Swift-exception"
RUNTIME = ["swift", "swift-corelibs-libdispatch", "swift-corelibs-foundation", "swift-foundation"]


@dataclass
class Component:
    name: str
    # None if the source does not record it.
    version: str | None
    license: str
    notices: list[Path]
    # The package URL without the version.
    purl: str
    # The name of the component that contains this one.
    parent: str = "p2pnfs"

    @property
    def reference(self):
        return self.name if self.parent == "p2pnfs" else f"{self.parent}/{self.name}"

    def cyclonedx(self):
        entry = {"type": "library", "bom-ref": self.reference, "name": self.name,
                 "purl": self.purl, "licenses": [{"expression": self.license}]}
        if self.version:
            entry |= {"version": self.version, "purl": f"{self.purl}@{self.version}"}
        return entry


def output(*command):
    return subprocess.check_output(command, text=True)


def version_in(path, pattern):
    return ".".join(re.findall(pattern, path.read_text())) or sys.exit(
        f"{path} no longer states its version; update {__file__}.")


def license_of(path):
    for phrase, name in [("Runtime Library Exception", SWIFT_LICENSE),
                         ("Apache License", "Apache-2.0"),
                         ("Permission is hereby granted, free of charge", "MIT")]:
        if phrase in path.read_text():
            return name
    sys.exit(f"{path} is an unknown license; review it and add it to {__file__}.")


def swift_packages(build, programs):
    """Yields the packages that are linked. SwiftPM also resolves some that are not."""
    modules = {module for program in programs
               for path in build.glob(f"*/{Path(program).name}.product/Objects.LinkFileList")
               for module in re.findall(r"/(\w+)\.build/", path.read_text())}
    if not modules:
        sys.exit(f"{build} has no build of the programs; run Tools/package without --binaries.")
    workspace = json.loads((build / "workspace-state.json").read_text())
    for package in workspace["object"]["dependencies"]:
        source, origin = build / "checkouts" / package["subpath"], package["packageRef"]
        if modules & {source.stem, *(path.name for path in source.glob("Sources/*"))}:
            notices = [*sorted(source.glob("LICENSE*")), *sorted(source.glob("NOTICE*"))]
            yield Component(
                source.name, package["state"]["checkoutState"]["version"], license_of(notices[0]),
                notices, "pkg:swift/" + origin["location"].split("://")[1].removesuffix(".git"))


def vendored_libraries(checkouts):
    for parent, module in ("swift-crypto", "CCryptoBoringSSL"), ("swift-nio-ssl", "CNIOBoringSSL"):
        revision = version_in(checkouts / f"{parent}/Sources/{module}/hash.txt", r"revision (\w+)")
        yield Component(
            "BoringSSL", revision, "Apache-2.0", [APACHE], "pkg:github/google/boringssl", parent)
    llhttp = checkouts / "swift-nio/Sources/CNIOLLHTTP"
    yield Component(
        "llhttp", version_in(llhttp / "include/c_nio_llhttp.h", r"define LLHTTP_VERSION_\w+ (\d+)"),
        "MIT", [llhttp / "LICENSE"], "pkg:github/nodejs/llhttp", "swift-nio")
    xkcp = checkouts / "swift-crypto/Sources/CXKCP/vendored-sources.txt"
    yield Component(
        "XKCP", version_in(xkcp, r"-g(\w+)\)"), "CC0-1.0", [], "pkg:github/xkcp/xkcp",
        "swift-crypto")
    yield Component(
        "libyaml", None, "MIT", [TEXTS / "libyaml.txt"], "pkg:github/yaml/libyaml", "Yams")


def swift_runtime():
    toolchain = json.loads(output("swift", "-print-target-info"))
    version = re.search(r"Swift version (\S+)", toolchain["compilerVersion"])[1]
    root = Path(toolchain["paths"]["runtimeResourcePath"]).parents[1]
    for name in RUNTIME:
        yield Component(name, version, SWIFT_LICENSE, [root / "share/swift/LICENSE.txt"],
                        f"pkg:github/swiftlang/{name}")
    header = root / "lib/swift_static/_foundation_unicode/uvernum.h"
    yield Component("ICU", version_in(header, r'define U_ICU_VERSION "(.*)"'), "Unicode-3.0",
                    [TEXTS / "icu.txt"], "pkg:github/unicode-org/icu", "swift-foundation")


def notices(components):
    """Returns each distinct license or notice once, below the components that it applies to."""
    users = {}
    for component in components:
        for path in component.notices:
            users.setdefault(path.read_text().strip("\n"), []).append(component.reference)
    lines = ["The p2pnfs programs contain the following software.", ""]
    lines += [f"{each.reference}: {each.license}" for each in components]
    for text, names in users.items():
        lines += ["", "=" * 79, *names, "=" * 79, "", text]
    return "\n".join(lines) + "\n"


def main(version, build, directory, *programs):
    shared = sorted(set(re.findall(r"NEEDED +(\S+)", output("objdump", "-p", *programs))))
    components = [
        *swift_packages(Path(build), programs), *vendored_libraries(Path(build, "checkouts")),
        *swift_runtime()]
    created = time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"]))
    document = {
        "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
        "metadata": {
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", created),
            "component": {
                "type": "application", "bom-ref": "p2pnfs", "name": "p2pnfs", "version": version,
                "description": " ".join(os.environ["P2PNFS_DESCRIPTION"].split()),
                "licenses": [{"expression": "Apache-2.0"}],
                "properties": [{"name": "p2pnfs:shared-library", "value": each} for each in shared],
            },
        },
        "components": [each.cyclonedx() for each in components],
        "dependencies": [
            {"ref": parent,
             "dependsOn": [each.reference for each in components if each.parent == parent]}
            for parent in sorted({each.parent for each in components})],
    }
    Path(directory, "sbom.cdx.json").write_text(json.dumps(document, indent=2) + "\n")
    Path(directory, "THIRD-PARTY-NOTICES").write_text(notices(components))
    print(" AND ".join(sorted({each.license for each in components})))


if __name__ == "__main__":
    main(*sys.argv[1:])
