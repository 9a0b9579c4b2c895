#!/usr/bin/env python3
"""Prints the licences and notices of what is linked into these packages of the workspace, each distinct text once."""

import argparse
import html
import json
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

PREFACE = """The licences and notices of the code of others in Margay's programs

Each part is listed with the numbers of its texts, which follow the list. The crates are used unchanged. Their sources
are in Cargo's default registry, from which `cargo info NAME@VERSION` downloads them.

All licence files of a crate are here, also those of alternatives and of files that are not compiled. Where code offers
the GPL or LGPL beside MIT or BSD terms, as liburing and Zstandard do, Margay takes the MIT or BSD terms.
"""
LICENCE = re.compile(r"(un)?licen[cs]e|copying", re.IGNORECASE)
NOTICE = re.compile(r"copyright|notice|authors|patents", re.IGNORECASE)


class Part(NamedTuple):
    about: list[str]
    # By where each is from.
    texts: dict[str, str]


def output(*words: str) -> str:
    return subprocess.run(words, check=True, encoding="utf-8", stdout=subprocess.PIPE).stdout


def read(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="backslashreplace")


def standard_texts(owner: str, expression: str, rust: Path) -> dict[str, str]:
    """Rust comes with SPDX's texts of the usual licences."""
    names = sorted(set(re.findall(r"[\w.-]+", expression)) - {"AND", "OR", "WITH"})
    files = [rust / f"licenses/{name}.txt" for name in names]
    if not files or not all(file.is_file() for file in files):
        sys.exit(f"{owner} has no licence file, and {rust}/licenses lacks a text for what it declares: '{expression}'")
    return {f"standard text of {file.stem}": read(file) for file in files}


def crate(package: dict[str, Any], rust: Path) -> Part:
    folder, name = Path(package["manifest_path"]).parent, f"{package['name']} {package['version']}"
    about = [f"{name}: {package['license'] or 'see its texts'}", *filter(None, [package["repository"]])]
    declared = [folder / package["license_file"]] if package["license_file"] else []
    # At any depth, for the code that it bundles.
    found = [file for file in sorted(folder.rglob("*"))
             if (LICENCE.match(file.name) or NOTICE.match(file.name)) and file.is_file() and file.suffix != ".rs"]
    # Some crates hold only the target of a symbolic link, such as `../LICENSE`.
    files = [file for file in declared + found if len(read(file).split()) > 1]
    texts = {str(file.relative_to(folder)): read(file) for file in files}
    if not any(file in declared or file.parent == folder and LICENCE.match(file.name) for file in files):
        about.append("It is published without a licence text of its own. Standard texts stand in for what it declares.")
        about += [f"Author in its manifest: {author}" for author in package["authors"]]
        texts |= standard_texts(name, package["license"] or "", rust)
        library = folder / "src/lib.rs"
        head = re.match(r"(//(?![/!]).*\n)+", read(library)) if library.is_file() else None
        if head and "copyright" in head[0].lower():
            texts["head of src/lib.rs"] = head[0]
    return Part(about, texts)


def crates(programs: list[str], rust: Path) -> Iterator[Part]:
    # `cargo metadata` alone would count the features that only tests turn on.
    tree = output("cargo", "tree", "--locked", "--edges", "normal,no-proc-macro", "--prefix", "none",
                  "--color", "never", *(f"--package={program}" for program in programs))
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version", "1",
                                 "--filter-platform", output("rustc", "--print", "host-tuple").strip()))
    packages = {(package["name"], package["version"]): package for package in metadata["packages"]}
    for key in sorted(linked):
        if packages[key]["id"] not in metadata["workspace_members"]:
            yield crate(packages[key], rust)


def standard_library(rust: Path) -> Iterator[Part]:
    def plain(markup: str) -> list[str]:
        return [line.strip() for line in html.unescape(re.sub(r"<[^>]*>", "", markup)).splitlines() if line.strip()]

    page, name = rust / "COPYRIGHT-library.html", f"The standard library of {output('rustc', '--version').strip()}"
    if not page.is_file():
        sys.exit(f"the notices of the standard library are not in {page}: use a toolchain from rustup")
    found = re.search(r'(<h2 id="longer-version".*?)<h2 id="out-of-tree.*?<h3>(.*<pre>.*)', read(page), re.DOTALL)
    if not found:
        sys.exit(f"{page} has a form that {__file__} does not know")
    own = "\n".join(plain(found[1])[1:])
    yield Part([name], {page.name: own} | standard_texts(name, " ".join(re.findall("License: (.*)", own)), rust))
    libraries = Path(output("rustc", "--print", "target-libdir").strip())
    for section in found[2].split("<h3>"):
        title, *about = plain(section.split("<b>Notices:")[0])
        title = title.split()[-1]
        library = re.split(r"-\d+\.", title)[0].replace("-", "_")
        # The page is for all platforms.
        if any(libraries.glob(f"lib{library}-*.rlib")):
            texts = re.findall(r"<summary><code>(.*?)</code>.*?<pre>(.*?)</pre>", section, re.DOTALL)
            yield Part([f"{title}, in the standard library", *about], {file: html.unescape(it) for file, it in texts})


def c_library() -> Part:
    files = [Path("/usr/share/common-licenses/LGPL-2.1"), Path("/usr/share/doc/libc6-dev/copyright")]
    lacking = [f"The host that built this lacks {file}." for file in files if not file.is_file()]
    for line in lacking:
        print(f"warning: the notices of the C library are incomplete. {line}", file=sys.stderr)
    return Part(["The GNU C library: LGPL-2.1-or-later", *lacking],
                {file.name: read(file) for file in files if file.is_file()})


def document(parts: Iterable[Part]) -> str:
    """Texts that differ only in white space count as one."""
    numbers: dict[str, int] = {}
    entries, texts = [PREFACE], []
    for part in parts:
        lines = list(part.about)
        for origin, text in part.texts.items():
            words = " ".join(text.split())
            if words not in numbers:
                numbers[words] = len(numbers) + 1
                texts.append(f"======== Text {numbers[words]} ========\n\n" + text.rstrip().lstrip("\n") + "\n")
            lines.append(f"Text {numbers[words]}: {origin}")
        entries.append("\n    ".join(lines) + "\n")
    return "\n".join(entries + texts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("packages", nargs="+")
    packages = parser.parse_args().packages
    rust = Path(output("rustc", "--print", "sysroot").strip(), "share/doc/rust")
    sys.stdout.buffer.write(document([c_library(), *standard_library(rust), *crates(packages, rust)]).encode())


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(str(error))
