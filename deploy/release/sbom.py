"""Lists what is linked into the binaries: sbom.py SBOM NOTICES CARGO_OPTION...

SBOM is written in CycloneDX 1.5, and NOTICES gets the licence texts that the crates come with.
Cargo.lock also names crates for tests and other systems, so the list is that of `cargo tree`, with
the options of the build. Neither file has a time or a path in it.
"""

import json
import os
import re
import subprocess
import sys
import tomllib
from collections import defaultdict
from pathlib import Path

LICENCE_FILE = re.compile(
    r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|c|h)$)", re.IGNORECASE
)


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def purl(package):
    kind = "cargo" if package["source"] else "generic"
    return f"pkg:{kind}/{package['name']}@{package['version'].replace('+', '%2B')}"


def linked_crates(options):
    """Returns the direct dependencies of each crate, as (name, version). `None` has the programs."""
    edges = defaultdict(set)
    path = [None]
    tree = output("cargo", "tree", "--edges=normal,no-proc-macro", "--prefix=depth", *options)
    for line in filter(None, tree.splitlines()):
        depth, name, version = re.match(r"(\d+)(\S+) v(\S+)", line).groups()
        path[int(depth) + 1 :] = [(name, version)]
        edges[path[-2]].add(path[-1])
        edges.setdefault(path[-1], set())
    return edges


def toolchain():
    """Returns the libraries that the compilers link, in the form of Cargo's packages."""
    libraries = [
        ("rust-std", output(os.environ.get("RUSTC", "rustc"), "--version").split()[1], "MIT OR Apache-2.0"),
        ("glibc", output("getconf", "GNU_LIBC_VERSION").split()[1], "LGPL-2.1-or-later"),
        (
            "libgcc",
            output("gcc", "-dumpfullversion").strip(),
            "GPL-3.0-or-later WITH GCC-exception-3.1",
        ),
    ]
    return [
        {"name": n, "version": v, "license": terms, "source": None} for n, v, terms in libraries
    ]


def component(package, checksum=None):
    entry = {"type": "library", "bom-ref": purl(package), "purl": purl(package)}
    entry |= {"name": package["name"], "version": package["version"]}
    if package["license"]:
        # Old crates write "MIT/Apache-2.0".
        entry["licenses"] = [{"expression": re.sub(" */ *", " OR ", package["license"])}]
    if checksum:
        entry["hashes"] = [{"alg": "SHA-256", "content": checksum}]
    return entry


def bill(crates, edges, libraries):
    locked = tomllib.loads(Path("Cargo.lock").read_text())["package"]
    checksums = {(entry["name"], entry["version"]): entry.get("checksum") for entry in locked}
    release = crates[min(edges[None])] | {"name": "palisade"}
    needs = {purl(crates[key]): [purl(crates[it]) for it in sorted(edges[key])] for key in crates}
    needs[purl(release)] = [purl(crates[key]) for key in sorted(edges[None])]
    needs[purl(release)] += map(purl, libraries)
    components = [component(package, checksums[key]) for key, package in crates.items()]
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": component(release) | {"type": "application"}},
        "components": components + [component(library) for library in libraries],
        "dependencies": [{"ref": ref, "dependsOn": others} for ref, others in needs.items()],
    }


def notices(crates, libraries):
    """Returns a list of all foreign code, and then each distinct licence text with its crates."""
    foreign = [package for package in crates.values() if package["source"]]
    users = defaultdict(list)
    for package in foreign:
        # Crates with C code keep its licence in a subfolder.
        for file in sorted(Path(package["manifest_path"]).parent.rglob("*")):
            if LICENCE_FILE.match(file.name) and file.is_file():
                text = file.read_text("utf-8", errors="replace").strip()
                users[text].append(f"{package['name']} {package['version']}")
    parts = ["Palisade's binaries contain the following software.\n"]
    for package in libraries + foreign:
        parts.append(f"{package['name']} {package['version']}: {package['license']}")
    for text, names in users.items():
        parts += ["", "=" * 80, *dict.fromkeys(names), "=" * 80, text]
    return "\n".join(parts) + "\n"


def main(sbom_path, notices_path, *options):
    edges = linked_crates(options)
    platform = "--filter-platform=" + options[options.index("--target") + 1]
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", platform))
    packages = {(package["name"], package["version"]): package for package in metadata["packages"]}
    crates = {key: packages[key] for key in sorted(filter(None, edges))}
    libraries = toolchain()
    Path(sbom_path).write_text(json.dumps(bill(crates, edges, libraries), indent=1) + "\n", "utf-8")
    Path(notices_path).write_text(notices(crates, libraries), "utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
