"""Finds queries with a bad plan, by their processor time without a cluster.

plans.py duckdb TABLES QUERIES        each query beside DuckDB
plans.py old TABLES QUERIES BINARY    each query beside another release
plans.py orders TABLES QUERIES        each query with its lists of tables in three other orders

QUERIES is a folder. The sides of a query run in turn, and must give the same rows. Unlike
`measure sql`, this never runs DataFusion, which lacks the rules that `benches/plans` needs.
"""

import os
import random
import re
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import geometric_mean, median

import goals
import queries as peers
from answers import has_same_rows

BINARY = os.environ.get("VIVAT_BINARY", "vivat")
IS_TINY = os.environ.get("VIVAT_BENCH_TINY") == "1"
RUNS = int(os.environ.get("VIVAT_BENCH_RUNS", "1" if IS_TINY else "3"))
ORDERS = 3
# Below this, the start of a command decides the ratio.
DUCKDB_SECONDS_MIN = 0.1
TABLE = r"\w+(?: \w+)?"
TABLE_LIST = re.compile(rf"(?<=from)\s+({TABLE}(?:,\s*{TABLE})+)\s+(?=where)")

# A side writes the answer of one query to the path.
Side = Callable[[Path], object]


def cpu_seconds() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def vivat(binary: str, tables: str, query: str, answer: Path) -> None:
    flags = [f"--tables={tables}", f"--output={answer}", "--output-format=parquet"]
    # A query that begins with a comment would look like a flag.
    line = [binary, "-q", "sql", *flags, "--", query]
    subprocess.run(line, check=True, stdout=subprocess.DEVNULL)


def read_queries(folder: str) -> Iterator[tuple[str, str]]:
    for path in sorted(Path(folder).glob("*.sql")):
        yield path.stem, path.read_text()


class Report:
    """Measures queries, and remembers their ratios and wrong answers."""

    def __init__(self) -> None:
        self.ratios: dict[str, float] = {}
        self.differing: list[str] = []

    def measure(self, name: str, sides: list[Side]) -> list[float]:
        """Returns the median processor seconds of each side."""
        runs: list[list[float]] = [[] for _ in sides]
        with tempfile.TemporaryDirectory() as folder:
            for run in range(RUNS):
                for number, side in enumerate(sides):
                    began = cpu_seconds()
                    side(Path(folder, f"{run}-{number}.parquet"))
                    runs[number].append(cpu_seconds() - began)
            first, *others = sorted(Path(folder).glob("0-*.parquet"))
            if not all(has_same_rows(first, other) for other in others):
                self.differing.append(name)
        medians = [median(seconds) for seconds in runs]
        print(f"{name:<24}", *(f"{seconds:6.2f} s" for seconds in medians), flush=True)
        return medians

    def finish(self, goal: float) -> None:
        if self.ratios:
            worst = sorted(self.ratios.items(), key=lambda pair: -pair[1])[:10]
            mean = geometric_mean(self.ratios.values())
            print(f"{len(self.ratios)} queries, geometric mean {mean:.2f}; the worst:")
            print(*(f"{name} {ratio:.2f}" for name, ratio in worst), sep=", ")
            goals.at_most("each query", worst[0][1], goal)
        if self.differing:
            sys.exit(f"the answers differ: {' '.join(self.differing)}")


def duckdb(tables: str, queries: str) -> None:
    engine = peers.duckdb(peers.list_tables(tables))
    report = Report()
    for name, query in read_queries(queries):
        sides: list[Side] = [partial(vivat, BINARY, tables, query), partial(engine, query)]
        ours, theirs = report.measure(name, sides)
        if theirs >= DUCKDB_SECONDS_MIN:
            report.ratios[name] = ours / theirs
    report.finish(goal=4.0)


def old(tables: str, queries: str, old_binary: str) -> None:
    report = Report()
    for name, query in read_queries(queries):
        sides: list[Side] = [partial(vivat, it, tables, query) for it in (BINARY, old_binary)]
        ours, theirs = report.measure(name, sides)
        report.ratios[name] = ours / theirs
    report.finish(goal=1.15)


def shuffle_tables(query: str, seed: int) -> str:
    generator = random.Random(seed)

    def shuffle(match: re.Match[str]) -> str:
        tables = match[1].split(",")
        generator.shuffle(tables)
        return f" {', '.join(table.strip() for table in tables)} "

    return TABLE_LIST.sub(shuffle, query)


def orders(tables: str, queries: str) -> None:
    report = Report()
    for name, query in read_queries(queries):
        if TABLE_LIST.search(query):
            shuffled = dict.fromkeys(shuffle_tables(query, seed) for seed in range(24))
            texts = [query, *list(shuffled)[:ORDERS]]
            seconds = report.measure(name, [partial(vivat, BINARY, tables, it) for it in texts])
            report.ratios[name] = max(seconds) / min(seconds)
    report.finish(goal=1.5)


if __name__ == "__main__":
    actions: list[Callable[..., None]] = [duckdb, old, orders]
    {action.__name__: action for action in actions}[sys.argv[1]](*sys.argv[2:])
