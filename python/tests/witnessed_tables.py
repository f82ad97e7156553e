"""Runs a query over the same tables with Vivat and with DuckDB."""

from __future__ import annotations

import csv
import io
import os
import random
import re
import subprocess
from pathlib import Path

import pytest

from vivat._client.command import binary

duckdb = pytest.importorskip("duckdb")

TABLE_LIST = re.compile(r"(?<=from)\s+(\w+(?: \w+)?(?:,\s*\w+(?: \w+)?)+)\s+(?=where)")
IN_STAGES = "--split-size=4KiB"


class Tables:
    """A folder of tables, for Vivat and for DuckDB."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.witness = duckdb.connect()
        self.columns: dict[str, list[str]] = {}
        for path in folder.glob("*.parquet"):
            view = self.witness.sql(f"from '{path}'").create_view(path.stem)
            self.columns[path.stem] = view.columns

    def run(self, query: str, rules: str, *flags: str) -> str:
        words = [binary(), "-q", "sql", f"--tables={self.folder}", *flags, query]
        variables = {**os.environ, "VIVAT_PLAN_RULES": rules}
        ran = subprocess.run(words, env=variables, capture_output=True, text=True, check=False)
        assert ran.returncode == 0, f"{ran.stderr}\n{query}"
        return ran.stdout

    def rows(self, query: str, rules: str, *flags: str) -> list[list[str]]:
        _header, *rows = csv.reader(io.StringIO(self.run(query, rules, *flags)))
        return sorted([rounded(value) for value in row] for row in rows)

    def expected(self, query: str) -> list[list[str]]:
        rows = self.witness.sql(query).fetchall()
        return sorted(["" if value is None else str(value) for value in row] for row in rows)

    def choices(self, query: str, rules: str = "") -> str:
        return self.run(f"explain {query}", rules).partition("Choices:")[2]

    def shuffled(self, query: str, seed: int, *, as_chain: bool) -> str:
        dice = random.Random(seed)

        def shuffle(match: re.Match[str]) -> str:
            tables = [table.strip() for table in match[1].split(",")]
            dice.shuffle(tables)
            return f" {self.chain(tables, query) if as_chain else ', '.join(tables)} "

        return TABLE_LIST.sub(shuffle, query)

    def chain(self, tables: list[str], query: str) -> str:
        """Joins each table on the query's equalities between it and the tables before it."""
        equalities = re.findall(r"([\w.]+) = ([\w.]+)", query)
        text = ""
        known: set[str] = set()
        for table in tables:
            name, *alias = table.split()
            own = {".".join([*alias, column]) for column in self.columns.get(name, [])}
            on = [" = ".join(pair) for pair in equalities if own & {*pair} and known & {*pair}]
            text = f"{text} join {table} on {' and '.join(on) or 'true'}" if text else table
            known |= own
        return text


def rounded(value: str) -> str:
    """Drops the digits of a float that depend on the order of a sum."""
    return f"{float(value):.9g}" if re.fullmatch(r"-?\d+\.\d{7,}", value) else value
