"""Loads into Delta tables, and queries over them. All sides run in turn, as whole processes.

lake.py load DIR                   1 GiB of CSV into 30 partitions, beside Polars with deltalake
lake.py nothing-new DIR            a load that finds nothing new among 100,000 files
lake.py tpch DIR TABLES QUERIES    the queries over Delta tables, and over Parquet
lake.py year DIR                   2,000 hourly loads into a stand-in for S3, with daily upkeep
lake.py rewrite DIR                `delete` and `optimize` over 1 GiB of Parquet, beside deltalake
lake.py merge DIR                  merges of 1 % and of 30 % into the same, beside deltalake
lake.py large-merge DIR            ten million changes into 50 million rows, within 1 GiB
lake.py deleted-keys DIR           merges into a table that remembers ten million deleted keys

`load` and the last four also give the processor time and peak memory of all processes of a side.
For the cluster those include masters and client. Memory is sampled, and leaves out mapped files.

With VIVAT_BENCH_TINY=1 the inputs are tiny.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta, timezone
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

import goals

BINARY = os.environ.get("VIVAT_BINARY", "vivat")
IS_TINY = os.environ.get("VIVAT_BENCH_TINY") == "1"
RUNS = int(os.environ.get("VIVAT_BENCH_RUNS", "1" if IS_TINY else "3"))
SHRINK = 1_000 if IS_TINY else 1
FILES, ROWS_PER_FILE = 8, 1_250_000 // SHRINK
SMALL_FILES, SMALL_ROWS = 64, 480_000 // SHRINK
KIT = Path(__file__).resolve().parents[2] / "tests/kit"
SAMPLE_SECONDS = 0.05
APPEND = ["--only-new=raw", "--parts-format=delta", "--append"]
MERGE = ["from 'changes.parquet'", "--output=lake", "--parts-format=delta", "--merge-on=id"]
# The rows of all days are in every file, so they must move to their partitions.
REQUESTS = """
    select timestamp '2026-01-01' + to_seconds((hash(n, 1) % (30 * 86400))::bigint) as time,
        '10.' || hash(n, 2) % 200 || '.' || hash(n, 3) % 250 || '.' || hash(n, 4) % 250 as client,
        ['GET', 'GET', 'GET', 'POST'][1 + (hash(n, 5) % 4)::int] as method,
        '/shop/items/' || hash(n, 6) % 100000 || '?page=' || hash(n, 7) % 20 as url,
        [200, 200, 200, 304, 404, 500][1 + (hash(n, 8) % 6)::int] as status,
        hash(n, 9) % 100000 as bytes, (hash(n, 10) % 5000) / 1000 as seconds,
        'Mozilla/5.0 build ' || hash(n, 11) % 500 as agent, n as id
    from range({first}, {end}) rows(n)
"""
POLARS = """
import polars
rows = polars.scan_csv("raw/*.csv", try_parse_dates=True)
rows = rows.with_columns(day=polars.col("time").dt.date())
rows.sink_delta("lake", mode="append", delta_write_options={"partition_by": "day"})
"""


def vivat(*words: str) -> str:
    return subprocess.check_output([BINARY, "-q", *words], text=True)


def seconds(side: Callable[[], object]) -> float:
    began = time.monotonic()
    side()
    return time.monotonic() - began


class Usage(NamedTuple):
    seconds: float
    cpu_seconds: float
    peak_bytes: int


def usage(side: Callable[[], object]) -> Usage:
    """Runs a side, and watches all processes below this one."""
    import psutil

    def total(measure: Callable[[psutil.Process], float]) -> float:
        amount = 0.0
        for process in psutil.Process().children(recursive=True):
            with suppress(psutil.NoSuchProcess):
                amount += measure(process)
        return amount

    def cpu_seconds() -> float:
        ended = os.times().children_user + os.times().children_system
        return ended + total(lambda process: sum(process.cpu_times()[:4]))

    def own_bytes(process: psutil.Process) -> float:
        memory = process.memory_info()
        return memory.rss - memory.shared

    before, peak = cpu_seconds(), 0.0
    with ThreadPoolExecutor() as pool:
        running = pool.submit(seconds, side)
        while wait([running], SAMPLE_SECONDS).not_done:
            peak = max(peak, total(own_bytes))
    return Usage(running.result(), cpu_seconds() - before, int(peak))


@contextmanager
def cluster() -> Iterator[list[str]]:
    """Yields the flags for three masters and one worker of two slots."""
    words = [BINARY, "dev", "--workers=1", "--slots=2", "--port=0"]
    Path("worker.toml").write_text('[worker]\nmemory = "1GiB"\n')
    variables = {**os.environ, "VIVAT_CONFIG": os.path.abspath("worker.toml")}
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True, env=variables) as dev:
        try:
            line = next(line for line in dev.stdout or () if line.startswith("export "))
            told = re.findall(r"VIVAT_(\w+)=(\S+)", line)
            yield [f"--{name.lower()}={value}" for name, value in told]
        finally:
            dev.terminate()
            dev.communicate()


def load() -> None:
    import duckdb
    from deltalake import DeltaTable

    Path("raw").mkdir(exist_ok=True)
    for number in range(FILES):
        rows = REQUESTS.format(first=number * ROWS_PER_FILE, end=(number + 1) * ROWS_PER_FILE)
        if not Path(f"raw/{number}.csv").exists():
            duckdb.sql(f"copy ({rows}) to 'raw/{number}.csv'")
    size = sum(file.stat().st_size for file in Path("raw").iterdir())

    query = "select *, cast(time as date) as day from raw"
    line = ["sql", query, "--table=raw=raw", *APPEND, "--output=lake", "--partition-by=day"]

    def in_cluster() -> Usage:
        with cluster() as flags:
            return usage(partial(vivat, *line, *flags))

    sides = {
        "Polars": lambda: usage(partial(subprocess.check_call, [sys.executable, "-c", POLARS])),
        "cluster": in_cluster,
        "alone": lambda: usage(partial(vivat, *line)),
    }
    runs: dict[str, list[Usage]] = {name: [] for name in sides}
    sizes = {}
    for _ in range(RUNS):
        for name, side in sides.items():
            shutil.rmtree("lake", ignore_errors=True)
            runs[name].append(side())
            assert DeltaTable("lake").count() == FILES * ROWS_PER_FILE, f"{name} has other rows"
            sizes[name] = [file.stat().st_size for file in Path("lake").glob("day=*/*")]

    print(f"{size / 2**30:.2f} GiB")
    compare(runs, sizes, "Polars")


def compare(runs: dict[str, list[Usage]], sizes: dict[str, list[int]], peer: str) -> None:
    """Prints each side beside the peer. `sizes` are those of the files that it has written."""
    times = {name: median(run.seconds for run in own) for name, own in runs.items()}
    for name, own in runs.items():
        print(
            f"{name}: {times[name]:.2f} s, {times[name] / times[peer]:.2f} x {peer}, "
            f"{median(run.cpu_seconds for run in own):.2f} s of CPU, "
            f"peak {max(run.peak_bytes for run in own) >> 20} MiB, "
            f"{len(sizes[name])} files of {sum(sizes[name]) >> 20} MiB"
        )
        if name != peer:
            goals.at_most("ratio", times[name] / times[peer], 1)


def nothing_new() -> None:
    count = 100_000 // SHRINK
    for number in range(count):
        folder = Path(f"many/{number % 100}")
        folder.mkdir(parents=True, exist_ok=True)
        (folder / f"{number}.csv").write_text(f"n\n{number}\n")
    shutil.rmtree("lake", ignore_errors=True)
    side = partial(vivat, "sql", "from raw", "--table=raw=many", *APPEND, "--output=lake")
    first = seconds(side)
    again = median(seconds(side) for _ in range(RUNS))
    assert vivat("sql", "select count(*) n from 'lake'") == f"n\n{count}\n"
    print(f"{count:,} files: loaded in {first:.2f} s, nothing new in {again:.2f} s")
    goals.at_most("seconds with nothing new", again, 5)


def tpch(tables: str, queries: str) -> None:
    """Both sides have the same files. Their times are the sums of each query's median."""
    for table in Path(tables).glob("*.parquet"):
        delta, plain = Path("delta", table.stem), Path("plain", table.stem)
        if not plain.exists():
            vivat("sql", f"from '{table}'", f"--output={delta}", "--parts-format=delta")
            shutil.copytree(delta, plain, ignore=shutil.ignore_patterns("_*"))

    sums = {"delta": 0.0, "plain": 0.0}
    for query in sorted(Path(queries).glob("*.sql")):
        sides = {name: partial(vivat, "sql", f"-f{query}", f"--tables={name}") for name in sums}
        assert sides["delta"]() == sides["plain"](), f"{query.name} has two answers"
        runs = [{name: seconds(side) for name, side in sides.items()} for _ in range(RUNS)]
        for name in sums:
            sums[name] += median(run[name] for run in runs)
    ratio = sums["delta"] / sums["plain"]
    print(f"Delta {sums['delta']:.2f} s, Parquet {sums['plain']:.2f} s, ratio {ratio:.2f}")
    goals.at_most("ratio", ratio, 1.15)


def write_original() -> None:
    """Writes a table of 64 files with deltalake."""
    import duckdb
    from deltalake import write_deltalake

    shutil.rmtree("original", ignore_errors=True)
    for number in range(SMALL_FILES):
        rows = REQUESTS.format(first=number * SMALL_ROWS, end=(number + 1) * SMALL_ROWS)
        write_deltalake("original", duckdb.sql(rows).to_arrow_table(), mode="append")
    size = sum(file.stat().st_size for file in Path("original").glob("*.parquet"))
    print(f"{size / 2**30:.2f} GiB")


def change_original(words: list[str], call: str) -> None:
    """Changes copies of that table with `vivat sql`, and with a call of deltalake.

    The cluster's worker has 1 GiB, and runs before the clock.
    """
    import duckdb
    from deltalake import DeltaTable

    def in_cluster() -> Usage:
        with cluster() as flags:
            return usage(partial(vivat, "sql", *words, *flags))

    def in_python() -> Usage:
        modules = "deltalake, pyarrow.parquet" if "pyarrow" in call else "deltalake"
        script = f"import {modules}; deltalake.DeltaTable('lake').{call}"
        return usage(partial(subprocess.check_call, [sys.executable, "-c", script]))

    def alone() -> Usage:
        return usage(partial(vivat, "sql", *words))

    sides = {"deltalake": in_python, "Vivat": alone, "Vivat on a cluster": in_cluster}
    runs: dict[str, list[Usage]] = {name: [] for name in sides}
    sizes, answers = {}, set()
    for _ in range(RUNS):
        for name, side in sides.items():
            shutil.rmtree("lake", ignore_errors=True)
            shutil.copytree("original", "lake", copy_function=os.link)
            runs[name].append(side())
            files = DeltaTable("lake", version=SMALL_FILES).file_uris()
            sizes[name] = [os.path.getsize(file) for file in files]
            sums = duckdb.read_parquet(files).aggregate("count(*), sum(hash(id, status))")
            answers.add(sums.fetchall()[0])
    assert len(answers) == 1, f"the sides have other rows: {answers}"
    compare(runs, sizes, "deltalake")


def rewrite() -> None:
    """Each file has rows to delete."""
    write_original()
    for statement, call in {
        "delete from 'lake' where bytes % 100 = 7": "delete('bytes % 100 = 7')",
        "optimize 'lake'": "optimize.compact()",
    }.items():
        print(statement)
        change_original([statement], call)


def merge() -> None:
    """Changes rows in each file, and then only the latest ones. A tenth of the keys are new."""
    import duckdb

    write_original()
    rows = SMALL_FILES * SMALL_ROWS
    call = (
        "merge(pyarrow.parquet.read_table('changes.parquet'), 't.id = s.id', source_alias='s', "
        "target_alias='t', streamed_exec=False)"
        ".when_matched_update_all().when_not_matched_insert_all().execute()"
    )
    for name, condition in {
        "1 % in all files": "hash(id) % 100 < 1",
        "30 % in all files": "hash(id) % 100 < 30",
        "the latest 1 %": f"id >= {rows - rows // 100}",
    }.items():
        duckdb.sql(
            f"select * replace (status + 1 as status, if(id % 10 = 0, id + {rows}, id) as id) "
            f"from 'original/*.parquet' where {condition}"
        ).write_parquet("changes.parquet")
        print(name)
        change_original(MERGE, call)


def large_merge() -> None:
    """Replaces every fifth row of a table, on a worker with 1 GiB."""
    import duckdb
    from deltalake import DeltaTable, write_deltalake

    rows = 50_000_000 // SHRINK
    shutil.rmtree("lake", ignore_errors=True)
    write_deltalake("lake", duckdb.sql(REQUESTS.format(first=0, end=rows)))
    changes = "select * replace (0 as status) from 'lake/*.parquet' where id % 5 = 0"
    duckdb.sql(changes).write_parquet("changes.parquet")
    with cluster() as flags:
        used = usage(partial(vivat, "sql", *MERGE, *flags))

    table = duckdb.read_parquet(DeltaTable("lake").file_uris())
    found = table.aggregate("count(*), sum(id), count_if((status = 0) = (id % 5 = 0))").fetchall()
    assert found == [(rows, rows * (rows - 1) // 2, rows)], found
    print(f"{used.seconds:.1f} s, {used.cpu_seconds:.1f} s of CPU")
    goals.at_most("peak MiB", used.peak_bytes >> 20, 1024)


def deleted_keys() -> None:
    """Deletes ten million keys on a worker with 1 GiB, and then sends late changes of them."""
    keys = 10_000_000 // SHRINK
    shutil.rmtree("lake", ignore_errors=True)
    flags = [*MERGE[1:], "--newest-by=seq", "--delete-where=op = 'D'"]
    half = keys // 2
    with cluster() as of_cluster:
        for name, (operation, seq, first, end) in {
            "half of the deletes": ("D", 2, 0, half),
            "the other half, which rewrites all": ("D", 2, half, keys),
            "a thousandth more": ("D", 2, keys, keys + keys // 1_000),
            "ten late changes": ("U", 1, 0, 10),
            "a late change of each key": ("U", 1, 0, keys),
            "ten new changes": ("U", 3, 0, 10),
        }.items():
            query = f"select n as id, {seq} as seq, '{operation}' as op"
            query += f" from range({first}, {end}) r(n)"
            used = usage(partial(vivat, "sql", query, *flags, *of_cluster))
            sizes = [file.stat().st_size for file in Path("lake/_vivat/deleted").glob("*.keys")]
            print(
                f"{name}: {used.seconds:.2f} s, {used.cpu_seconds:.2f} s of CPU; "
                f"{len(sizes)} files of {sum(sizes) >> 20} MiB"
            )
            goals.at_most("peak MiB", used.peak_bytes >> 20, 1024)
    assert vivat("sql", "select count(*) n from 'lake'") == "n\n10\n", "deleted keys are back"


def year() -> None:
    """Loads a file each hour. Each day it deletes a customer, compacts, and vacuums.

    The clocks go an hour on with each load, so the default retentions apply. Vivat's own clock
    needs libfaketime for that.
    """
    sys.path.append(str(KIT))
    from distant_store import DistantStore

    loads, day, early = (6, 2, 3) if IS_TINY else (2_000, 24, 50)
    table = "s3://bucket/lake"
    line = ["sql", "from raw", "--table=raw=s3://bucket/raw/*.csv", *APPEND, f"--output={table}"]
    requests, log_bytes = [], []
    if library := next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None):
        os.environ.update(LD_PRELOAD=str(library), DONT_FAKE_MONOTONIC="1", NO_FAKE_STAT="1")
    else:
        print("SKIPPED: without libfaketime, removed files never leave the checkpoints")
    with DistantStore(delay_seconds=0) as store:
        os.environ.update(store.environment())

        def stored(prefix: str) -> list[int]:
            return [len(data) for key, (data, _) in store.objects.items() if key.startswith(prefix)]

        for hour in range(1, loads + 1):
            store.now = datetime.now(timezone.utc) + timedelta(hours=hour)
            os.environ["FAKETIME"] = f"+{hour}h"
            rows = "".join(f"{hour},{customer}\n" for customer in range(100))
            store.put(f"raw/{hour:04}.csv", f"hour,customer\n{rows}".encode())
            store.requests.clear()
            store.sent_bytes = store.received_bytes = 0
            took = seconds(partial(vivat, *line))
            requests.append(sum(store.requests.values()))
            log_bytes.append(sum(stored("lake/_delta_log/")))
            if hour in (early, loads) or hour % 250 == 0:
                print(
                    f"load {hour}: {requests[-1]} requests, "
                    f"{(store.sent_bytes + store.received_bytes) >> 10} KiB, {took:.2f} s; "
                    f"log {log_bytes[-1] >> 10} KiB in {len(stored('lake/_delta_log/'))} files, "
                    f"ledgers {sum(stored('lake/_vivat/')) >> 10} KiB, "
                    f"{len(stored('lake/part-'))} data files",
                    flush=True,
                )
            if hour % day == 0:
                vivat("sql", f"delete from '{table}' where customer = 0")
                vivat("sql", f"optimize '{table}'")
                vivat("sql", f"vacuum '{table}'")
        found = vivat("sql", f"select sum(hour) n from '{table}' where customer > 0")
        assert found == f"n\n{99 * sum(range(loads + 1))}\n", "rows are lost or doubled"

    goals.at_most(f"requests, last load to load {early}", requests[-1] / requests[early - 1], 2)
    half = loads // 2
    goals.at_most("log, second half to first", max(log_bytes[half:]) / max(log_bytes[:half]), 1.25)


if __name__ == "__main__":
    name, folder, *others = sys.argv[1:]
    others = [os.path.abspath(other) for other in others]
    os.makedirs(folder, exist_ok=True)
    os.chdir(folder)
    if name == "tpch":
        tpch(*others)
    else:
        {
            "load": load,
            "nothing-new": nothing_new,
            "year": year,
            "rewrite": rewrite,
            "merge": merge,
            "large-merge": large_merge,
            "deleted-keys": deleted_keys,
        }[name]()
