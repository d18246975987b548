"""Writes the license notices of all libraries that are compiled into the programs, each text once.

    cargo metadata --locked --format-version 1 | python3 broker/server/package/libraries.py [PACKAGE...]

The default package is `broker-server`. Fails if it has no license text for a library.
"""

import json
import re
import sys
from pathlib import Path
from typing import Any

Package = dict[str, Any]

LICENSE_FILE = re.compile(r"(LICEN[CS]E|COPYING|COPYRIGHT|NOTICE)(?!.*GPL)")
# Folders of bundled C libraries that are not compiled.
UNUSED_FOLDERS = {"contrib", "examples", "packaging", "programs", "tests"}
# For a library without a license file. The standard text is taken from another library; the first license that applies is used.
STANDARD_TEXTS = {
    "Apache-2.0": r"Apache License\s+Version 2\.0, January 2004.*?END OF TERMS AND CONDITIONS",
    "MIT": r"Permission is hereby granted, free of charge.*?DEALINGS\s+IN\s+THE\s+SOFTWARE\.",
    "MPL-2.0": r"Mozilla Public License Version 2\.0\n.*",
}
STANDARD_LIBRARY = "The Rust standard library (MIT OR Apache-2.0), copyright The Rust Project Contributors"
DASHBOARD_FILES = {"licenses.txt": "The dashboard's JavaScript libraries", "license-inter.txt": "The font Inter"}


def compiled_in(metadata: dict[str, Any], roots: list[str]) -> list[Package]:
    """The packages that `roots` need at run time, with those of the workspace."""
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    ids = {package["name"]: package["id"] for package in metadata["packages"]}
    waiting = [ids[root] for root in roots]
    found = set()
    while waiting:
        package = waiting.pop()
        if package in found:
            continue
        found.add(package)
        needs = nodes[package]["deps"]
        waiting += [need["pkg"] for need in needs if any(kind["kind"] is None for kind in need["dep_kinds"])]
    return [package for package in metadata["packages"] if package["id"] in found]


def license_files(folder: Path) -> list[Path]:
    """A library's license files, and those of the code that it bundles."""
    files = [path for path in folder.rglob("[LCN]*") if LICENSE_FILE.match(path.name) and path.is_file()]
    return sorted(path for path in files if UNUSED_FOLDERS.isdisjoint(path.relative_to(folder).parts))


def title_of(package: Package) -> str:
    title = f"{package['name']} {package['version']} ({package['license'] or 'see below'})"
    if "MPL" not in (package["license"] or ""):
        return title
    return f"{title}, unmodified; its source is the crate of this version, and at {package['repository']}"


def standard_text(expression: str, texts: list[str]) -> str:
    """The text of one of the licenses that `expression` offers."""
    choices = re.split(r" OR |\s*/\s*", expression)
    for name, pattern in STANDARD_TEXTS.items():
        if name in choices and "AND" not in expression.split():
            for text in texts:
                if found := re.search(pattern, text, re.DOTALL):
                    return found[0]
    sys.exit(f"libraries.py: a library has no license file, and there is no standard text for {expression!r}")


def main() -> None:
    titles: dict[str, list[str]] = {}
    without_file = []

    def add(text: str, title: str) -> None:
        titles.setdefault(text.strip(), []).append(title)

    for package in compiled_in(json.load(sys.stdin), sys.argv[1:] or ["broker-server"]):
        folder = Path(package["manifest_path"]).parent
        if package["source"]:
            files = license_files(folder)
            for path in files:
                add(path.read_text("utf-8", "replace"), title_of(package))
            if not files:
                without_file.append(package)
        elif package["name"] == "broker-dashboard":
            for name, title in DASHBOARD_FILES.items():
                add((folder / "dist/assets" / name).read_text("utf-8"), title)
    texts = list(titles)
    for package in without_file:
        authors = ", ".join(package["authors"]) or "its authors"
        add(standard_text(package["license"] or "", texts), f"{title_of(package)}, copyright {authors}")
    add(standard_text("Apache-2.0", texts), STANDARD_LIBRARY)
    for text, names in titles.items():
        print("\n".join(dict.fromkeys(names)), text, "=" * 72, sep="\n\n")


if __name__ == "__main__":
    main()
