"""The record of what `measure` has found, and how its rows become tables between the marks of a page.

The record holds the last result of each part with its commit and host. The pages are written from it alone, so a part
that is measured again changes no other.
"""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, TypedDict

BLOCK = re.compile(r"(<!-- (\w+): written by tuning/measure -->\n).*?(<!-- end of \2 -->)", re.S)


class Result(TypedDict):
    commit: str
    host: str
    numbers: object


class Row(NamedTuple):
    table: str
    what: str
    cells: Sequence[str]
    target: str = ""
    # For each cell, whether it meets the target.
    met: Sequence[bool] = ()


class Head(Row):
    """The first row of a table that has a column for each cell. Such a table comes from one part."""


# A row, after the name of the part that gave it.
Measured = tuple[str, Row]
Record = Mapping[str, Result]


def load(path: Path) -> dict[str, Result]:
    record: dict[str, Result] = json.loads(path.read_text())
    return record


def save(path: Path, record: Record) -> None:
    """One line for each part, so that a diff shows which were measured."""
    lines = (f"{json.dumps(part)}: {json.dumps(result)}" for part, result in record.items())
    path.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def markdown(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (head, ["---"] * len(head), *rows))


def source(part: str, record: Record) -> str:
    return f"`{part}` at `{record[part]['commit']}`"


def table(rows: Sequence[Measured], record: Record, with_targets: bool = False) -> str:
    def cells(row: Row) -> Sequence[str]:
        if not with_targets:
            return row.cells
        return [cell if is_met else f"**{cell}**" for cell, is_met in zip(row.cells, row.met, strict=True)]

    def target(text: str) -> list[str]:
        return [text] if with_targets else []

    (part, first), *rest = rows
    if isinstance(first, Head):
        lines = ([row.what, *cells(row), *target(row.target)] for _, row in rest)
        body = markdown([first.what, *first.cells, *target("target")], lines)
        return f"{body}\n\nMeasured by {source(part, record)}."
    lines = ([row.what, " / ".join(cells(row)), *target(row.target), source(part, record)] for part, row in rows)
    return markdown(["what", "figure", *target("target"), "measured by"], lines)


def hosts(record: Record) -> str:
    parts: dict[str, list[str]] = {}
    for part, result in record.items():
        parts.setdefault(result["host"], []).append(f"`{part}`")
    if len(parts) == 1:
        return f"Host: {next(iter(parts))}."
    return "\n".join(f"* Host of {', '.join(names)}: {host}." for host, names in parts.items())


def blocks(rows: Sequence[Measured], record: Record) -> dict[str, str]:
    """The text for each pair of marks, by their name."""
    tables: dict[str, list[Measured]] = {}
    for part, row in rows:
        tables.setdefault(row.table, []).append((part, row))
    targets = [table([(part, row) for part, row in it if row.target or isinstance(row, Head)], record, True)
               for it in tables.values() if any(row.target for _, row in it)]
    figures = {name: table(it, record) for name, it in tables.items()}
    return {"hosts": hosts(record), **figures, "targets": "\n\n".join(targets)}


def write(pages: Sequence[Path], texts: Mapping[str, str]) -> None:
    """Puts each text between the marks of its name. Writes nothing unless texts and marks match."""
    old = {page: page.read_text() for page in pages}
    marked = {found[2] for text in old.values() for found in BLOCK.finditer(text)}
    if marked != set(texts):
        raise ValueError(f"figures without marks, or marks without figures: {', '.join(sorted(marked ^ set(texts)))}")
    for page, text in old.items():
        page.write_text(BLOCK.sub(lambda found: f"{found[1]}\n{texts[found[2]]}\n\n{found[3]}", text))
