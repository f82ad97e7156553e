"""Writes the tables of the manual that the code knows: `python manual_tables.py [PAGE...]`.

A table stands between a comment like `<!-- table: flags each --stdout --reuse -->` and an empty
line. The first word after `table:` is one of `KINDS`. A value before the name of a constant, as in
64 (`STEPS_MAX`), comes from the Rust sources.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Sequence
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TABLE = re.compile(r"(?m)^(<!-- table: ([^>]*) -->\n)(?:\|.*\n)*")
LIMIT = re.compile(r"(\d[\d,]*(?: (?:bytes|[KMG]iB|s|min|hours))?)((?: [a-z]+)? \(`([A-Z_]+)`\))")
UNITS = {
    "BYTES": [(1 << 30, " GiB"), (1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")],
    "MS": [(3_600_000, " hours"), (60_000, " min"), (1000, " s")],
}


def vivat(*words: str) -> str:
    binary = os.environ.get("VIVAT_BINARY", str(ROOT / "target/debug/vivat"))
    return subprocess.check_output([binary, *words], text=True)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in rows]
    assert lines, f"the table of {header[0]} is empty"
    return "\n".join([f"| {' | '.join(header)} |", "|---" * len(header) + "|", *lines, ""])


def flags(words: list[str]) -> str:
    """Takes a command, and those of its flags that the table has."""
    names = [word for word in words if word.startswith("--")]
    text = vivat(*words[: -len(names)], "--help")
    text = re.sub(r"\n {9,}(?=\S)", "  ", text)
    found = re.findall(r"(?m)^ +(?:-\w, )?((--[\w-]+)(?:\[=\S+| \S+)?) {2,}(.*)", text)
    known = {name: (usage, meaning) for usage, name, meaning in found}

    def row(name: str) -> tuple[str, str]:
        usage, meaning = known[name]
        usage = re.sub(r"\[=<BOOL>\]|[<>]", "", usage)
        return f"`{usage}`", re.sub(r" *\[env: .*?\]", "", " ".join(meaning.split()))

    return table(["Flag", "Meaning"], map(row, names))


def parameters(words: list[str]) -> str:
    """Takes a program, and perhaps only some of its parameters."""
    shown = json.loads(vivat("program", "show", words[0], "-o", "json"))["parameters"]
    known = {parameter["name"]: parameter for parameter in shown}
    rows = (
        (f"`{name}`", f"`{default}`" if default else "", known[name]["help"])
        for name in words[1:] or known
        for default in [known[name]["default"]]
    )
    return table(["Parameter", "Default", "Meaning"], rows)


def exit_codes(_: list[str]) -> str:
    text = (ROOT / "cli/view/src/failure.rs").read_text().partition("pub mod exit {")[2]
    found = re.findall(r"((?: +/// .*\n)+) +pub const \w+: u8 = (\d+);", text.partition("}")[0])
    rows = [(code, " ".join(comment.replace("///", "").split())) for comment, code in found]
    return table(["Code", "Meaning"], [("0", "Done."), *rows])


def metric_helps(process: str) -> dict[str, str]:
    """Returns the help texts of a master's or worker's metrics, by the names in its source."""
    text = (ROOT / process / "src/metrics.rs").read_text().partition("#[cfg(test)]")[0]
    text = re.sub(r"\\\n +", "", text)
    helps: dict[str, str] = {}
    variable = ""
    # A name stands before its text, or before the variable `help` that has the text.
    pattern = r'let help =\s+"(.+)";|"(\w+)",\s+(?:"([A-Z\d][^"]*)"|help\b)'
    for assigned, name, literal in re.findall(pattern, text):
        variable = assigned or variable
        if name:
            helps[name] = literal or variable
    return helps


def metrics(words: list[str]) -> str:
    """Takes `master` or `worker`, and its metrics as served, like `joinings_total{verdict}`.

    Metrics with the same help text differ only in their unit, and share a row.
    """
    process, *served = words
    helps = metric_helps(process)
    rows: dict[str, list[str]] = {}
    for metric in served:
        name = metric.partition("{")[0].removesuffix("_total")
        meaning = helps.get(name) or helps[re.sub(r"_(seconds|us|bytes)$", "", name)]
        rows.setdefault(meaning, []).append(f"`vivat_{process}_{metric}`")
    return table(["Metric", "Meaning"], ((", ".join(names), text) for text, names in rows.items()))


KINDS = {"flags": flags, "parameters": parameters, "exit-codes": exit_codes, "metrics": metrics}


@cache
def constants() -> dict[str, set[str]]:
    """Returns the expressions of the product's constants, by their names."""
    found: dict[str, set[str]] = {}
    for folder in ("shared", "master", "worker", "engine", "files", "sql", "cli"):
        for path in (ROOT / folder).glob("**/*.rs"):
            text = "" if "test" in str(path.relative_to(ROOT)) else path.read_text()
            for name, value in re.findall(r"const ([A-Z_]+): \w+ =\s+([^;]+);", text):
                found.setdefault(name, set()).add(value)
    return found


def values_of(name: str) -> set[int]:
    """Returns the values of the constants with this name. Several crates may have one."""
    values = set()
    for expression in constants()[name]:
        expression = re.sub(r" as \w+|\w+::", "", expression).replace("/", "//")
        if expression != name:
            inner = {other: max(values_of(other)) for other in re.findall(r"[A-Z]\w+", expression)}
            values.add(int(eval(expression, inner)))
    return values


def limit(found: re.Match[str]) -> str:
    name = found[3]
    units = next((units for word, units in UNITS.items() if word in name.split("_")), [(1, "")])
    texts = {
        next(f"{value // size:,}{unit}" for size, unit in units if value % size == 0)
        for value in values_of(name)
    }
    return found[0] if found[1] in texts else min(texts) + found[2]


def with_tables(page: str) -> str:
    """Returns a page with the tables and limits of today's code."""

    def filled(found: re.Match[str]) -> str:
        kind, *words = found[2].split()
        return found[1] + KINDS[kind](words)

    return LIMIT.sub(limit, TABLE.sub(filled, page))


def pages() -> list[Path]:
    return sorted((ROOT / "docs").glob("*.md"))


if __name__ == "__main__":
    for path in map(Path, sys.argv[1:] or pages()):
        path.write_text(with_tables(path.read_text()))
