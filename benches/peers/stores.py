"""Jobs over a stand-in for S3 that answers after 30 ms, and sends 80 MB/s on each connection.

stores.py questions    a group-by over three shapes of a table, beside Polars
stores.py jobs         a word count and `each` over small objects, with and without the delay
stores.py growth       a query over 1,000 and 10,000 objects
stores.py commit       a Delta commit of 1,024 tasks, beside a rival that appends every 3 s

With VIVAT_BENCH_TINY=1 the inputs are tiny.
"""

import io
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

import goals

sys.path.append(str(Path(__file__).parents[2] / "tests/kit"))
from distant_store import Answer, DistantStore

BINARY = os.environ.get("VIVAT_BINARY", "vivat")
IS_TINY = os.environ.get("VIVAT_BENCH_TINY") == "1"
RUNS = 1 if IS_TINY else 3
SHRINK = 100 if IS_TINY else 1
SUMMED = ["c2", "c5", "c8", "c11"]
RIVAL_SECONDS = 3
Side = Callable[[], Any]


def vivat(*words: str) -> list[str]:
    return subprocess.check_output([BINARY, "-q", *words], text=True).splitlines()


def compare(
    store: DistantStore, title: str, sides: dict[str, Side], goal: Callable[[float], float]
) -> None:
    """Runs two sides in turn, which must give one answer, and prints their medians.

    `goal` returns the seconds that the first side may take, given those of the second.
    """
    times: dict[str, list[float]] = {name: [] for name in sides}
    requests, answers = {}, []
    for _ in range(RUNS):
        for name, side in sides.items():
            store.requests.clear()
            began = time.monotonic()
            answers.append(side())
            times[name].append(time.monotonic() - began)
            requests[name] = sum(store.requests.values())
            assert answers[-1] == answers[0], f"{name} gives another answer"
    first, second = map(median, times.values())
    each = (f"{name} {median(times[name]):.2f} s, {requests[name]} requests" for name in sides)
    print(f"{title}: {'; '.join(each)}; ratio {first / second:.2f}")
    goals.at_most("seconds", first, goal(second))


def questions(store: DistantStore) -> None:
    try:
        import numpy
        import polars
    except ImportError:
        print("SKIPPED: polars is not installed")
        return

    def with_vivat(url: str) -> list[str]:
        sums = ", ".join(f"sum({name})" for name in SUMMED)
        return vivat("sql", f"select k, {sums} from '{url}' group by k order by k")[1:]

    def with_polars(url: str) -> list[str]:
        scan = polars.scan_csv if url.endswith("csv") else polars.scan_parquet
        groups = scan(url).group_by("k").agg(polars.col(SUMMED).sum()).sort("k").collect()
        return groups.write_csv().splitlines()[1:]

    rows, dice = 1_000_000 // SHRINK, numpy.random.default_rng(1)
    columns = {f"c{number}": dice.integers(10_000, size=rows) for number in range(12)}
    table = polars.DataFrame({"k": dice.integers(20, size=rows), **columns})
    shapes = [(400, rows // 400, "parquet"), (1, rows, "parquet"), (200, rows // 400, "csv")]
    for files, size, suffix in shapes:
        for number in range(files):
            part, file = table.slice(number * size, size), io.BytesIO()
            if suffix == "csv":
                part.write_csv(file)
            else:
                part.write_parquet(file, row_group_size=rows // 50)
            store.put(f"{files}/{number}.{suffix}", file.getvalue())
        url = f"s3://b/{files}/{'*' if files > 1 else 0}.{suffix}"
        sides = {"Vivat": partial(with_vivat, url), "Polars": partial(with_polars, url)}
        compare(store, f"{files} {suffix}", sides, lambda seconds: 1.5 * seconds + 0.2)


def fill(store: DistantStore, count: int) -> str:
    for number in range(count // SHRINK):
        store.put(f"{count}/{number}.csv", b"word,n\n" + b"ash,1\nelm,2\n" * 50)
    return f"s3://b/{count}/"


def jobs(store: DistantStore) -> None:
    def after(delay_seconds: float, *words: str) -> list[str]:
        store.delay_seconds = delay_seconds
        return vivat(*words)

    copy = ["--output=s3://b/out", "--overwrite", "--", "cp", "{}", "{out}"]
    for line in (["run", "word-count", fill(store, 2_000)], ["each", fill(store, 500), *copy]):
        sides = {"30 ms": partial(after, 0.03, *line), "none": partial(after, 0, *line)}
        compare(store, " ".join(line[:2]), sides, lambda seconds: seconds + 5)


def growth(store: DistantStore) -> None:
    queries = {count: f"select avg(n) from '{fill(store, count)}'" for count in (10_000, 1_000)}
    sides = {f"{count:,}": partial(vivat, "sql", query) for count, query in queries.items()}
    compare(store, "objects", sides, lambda seconds: 12 * seconds)


def append_as_rival(store: DistantStore, stop: threading.Event) -> None:
    """Adds the first version's file under new names. It has no delay, so it loses no race."""
    first, _ = store.objects[f"lake/_delta_log/{0:020}.json"]
    added = next(action["add"] for action in map(json.loads, first.splitlines()) if "add" in action)
    while not stop.wait(RIVAL_SECONDS):
        with store.lock:
            log = [key for key in store.objects if key.startswith("lake/_delta_log/")]
            version = sum(key.endswith(".json") for key in log)
            store.objects[f"lake/{version}.parquet"] = store.objects[f"lake/{added['path']}"]
            action = {"add": {**added, "path": f"{version}.parquet"}}
            store.put(f"lake/_delta_log/{version:020}.json", json.dumps(action).encode())


def commit(store: DistantStore) -> None:
    """Measures from the last task's journal to the end of the command."""
    tasks, began = 1_024 // SHRINK, 0.0

    def watch(kind: str, key: str, answer: Answer) -> Answer:
        nonlocal began
        if kind == "PUT" and "_pending/" in key:
            began = time.monotonic()
            store.requests.clear()
        return answer

    flags = ["--output=s3://b/lake", "--parts-format=delta", "--append"]
    vivat("sql", "select 0 n", *flags)
    store.tamper, stop = watch, threading.Event()
    threading.Thread(target=append_as_rival, args=(store, stop), daemon=True).start()
    query = f"select 1 n from range({tasks})"
    job = json.loads("".join(vivat("sql", query, f"--parts={tasks}", *flags, "-o", "json")))
    seconds, requests = time.monotonic() - began, dict(store.requests)
    stop.set()

    assert job["attempts"]["failed"] == 0 and job["reduce"]["total"] == tasks
    own, rivals = vivat("sql", "select sum(n), sum(1 - n) - 1 from 's3://b/lake'")[1].split(",")
    assert int(own) == tasks
    print(f"commit of {tasks:,} tasks: {seconds:.2f} s, {requests}; {rivals} appends of the rival")
    goals.at_most("seconds", seconds, 3)


if __name__ == "__main__":
    with DistantStore() as running:
        os.environ.update(running.environment())
        {run.__name__: run for run in (questions, jobs, growth, commit)}[sys.argv[1]](running)
