"""A search over the ways in which a web server or a store may answer.

A job reads the bytes of one version of the file. It may fail only for one of the `CAUSES`, and
must then name that. curl shows that the server is fair. VIVAT_SEEDS and VIVAT_FIRST_SEED choose the
seeds, and `pytest -s` shows the counts. With VIVAT_RELEASED, a job may not fail where that binary
reads the file.
"""

from __future__ import annotations

import hashlib
import io
import os
import shutil
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from lake_model import DEADLINE_SECONDS
from random_server import OF_ALL, OF_THE_WEB, Server, draw_habits
from seeds import CHOSEN_SEEDS

from vivat._client.command import binary

# Together they have every habit and reader.
GATE_SEEDS = [11, 15, 26, 28, 41, 51, 54, 65, 72, 80, 90, 139, 162]
READERS = ["csv", "split csv", "parquet", "each"]
# Jobs mostly wait for their pauses.
JOBS_AT_ONCE = 6
LONG_RUN_SEEDS = 500
# What a job must say if it fails with one of these habits.
CAUSES = {
    "changes": ["changed"],
    "always breaks": ["broke", "ended too early"],
}


class Case(NamedTuple):
    seed: int
    habits: frozenset[str]
    reader: str
    is_store: bool
    rows: int


def draw(seed: int) -> Case:
    random = Random(seed)
    is_store, reader = random.random() < 0.25, random.choice(READERS)
    habits = draw_habits(random, is_store=is_store)
    # The manual says that such files stay compressed.
    if reader in ("parquet", "each"):
        habits.discard("compresses")
    # A store has a version for each object.
    if is_store and "no valid date" in habits:
        habits.discard("no tag")
    return Case(seed, frozenset(habits), reader, is_store, random.choice([1, 300, 4_000]))


def make_file(case: Case, version: int) -> tuple[bytes, str]:
    """Returns a file, and what a job prints that has read it. Both versions have one size."""
    texts = [hashlib.sha256(b"%d %d" % (version, n)).hexdigest()[:20] for n in range(case.rows)]
    table = pa.table({"n": range(case.rows), "text": [f"t{text}" for text in texts]})
    data = "".join(["n,text\n", *(f"{n},t{text}\n" for n, text in enumerate(texts))]).encode()
    if case.reader != "parquet":
        return data, data.decode()
    pq.write_table(table, file := io.BytesIO(), row_group_size=1_000, compression="none")
    return file.getvalue(), data.decode()


@contextmanager
def serving(case: Case) -> Iterator[tuple[Server, str]]:
    files = [make_file(case, version)[0] for version in (0, 1)]
    with Server(case.seed, set(case.habits), files) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server, f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()


def run_job(case: Case, program: str) -> tuple[subprocess.CompletedProcess[str], Server]:
    with serving(case) as (server, address), TemporaryDirectory() as folder:
        name = "f.parquet" if case.reader == "parquet" else "f.csv"
        url = f"s3://lake/{name}" if case.is_store else f"{address}/{name}"
        words = ["sql", f"from '{url}' order by n", "-q"]
        words += ["--split-size=16KiB"] * (case.reader == "split csv")
        if case.reader == "each":
            words = ["each", url, "-q", "--output=out", "--stdout=copy", "--", "cat", "{}"]
        # Each further attempt would take as long to fail.
        words[1:1] = ["--max-attempts=1"] * bool(case.habits & CAUSES.keys())
        keys = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_ALLOW_HTTP": "true"}
        ended = subprocess.run(
            [program, *words],
            cwd=folder,
            env=os.environ | keys | {"AWS_ENDPOINT_URL": address},
            capture_output=True,
            text=True,
            errors="replace",
            timeout=DEADLINE_SECONDS,
        )
        if case.reader == "each" and ended.returncode == 0:
            with open(f"{folder}/out/copy", errors="replace") as copy:
                ended.stdout = copy.read()
    return ended, server


def is_read_by_curl(case: Case) -> bool:
    with serving(case) as (server, address), TemporaryDirectory() as folder:
        words = ["curl", "-sfL", "--noproxy", "*", "--compressed", "-o", "f", f"{address}/f"]
        for _ in range(5):
            if subprocess.run(words, cwd=folder, timeout=DEADLINE_SECONDS).returncode == 0:
                with open(f"{folder}/f", "rb") as file:
                    return file.read() in server.files
    return False


def find_fault(case: Case, counts: Counter[str]) -> tuple[str, str] | None:
    """Returns the kind of fault, and what has happened."""
    ended, server = run_job(case, binary())
    counts.update(+server.met + Counter([case.reader, "store" if case.is_store else "web"]))
    story = "\n".join([*server.log[-12:], ended.stderr[-600:]])
    right = [make_file(case, version)[1] for version in (0, 1)]
    if server.too_early:
        return "a request came before its time", story
    if ended.returncode == 0:
        counts["outcome: read"] += 1
        return None if ended.stdout in right else ("the bytes are wrong", story)

    counts["outcome: failed"] += 1
    causes = [cause for habit in case.habits for cause in CAUSES.get(habit, [])]
    if not causes:
        return "the job fails", story
    if not any(cause in ended.stderr for cause in causes):
        return "the job does not name the cause", story
    released = os.environ.get("VIVAT_RELEASED")
    # Whether a job sees a change depends on how many requests it takes.
    if released and "changes" not in case.habits and run_job(case, released)[0].stdout in right:
        return "the former release reads the file", story
    return None


def search(seed: int) -> tuple[Counter[str], str | None]:
    case, counts = draw(seed), Counter[str]()
    if shutil.which("curl") and "always breaks" not in case.habits:
        assert is_read_by_curl(case), case
    if not (found := find_fault(case, counts)):
        return counts, None
    for habit in sorted(case.habits):
        smaller = case._replace(habits=case.habits - {habit})
        if (again := find_fault(smaller, Counter())) and again[0] == found[0]:
            case, found = smaller, again
    again_line = f"VIVAT_FIRST_SEED={seed} VIVAT_SEEDS=1 pytest tests/test_web_search.py"
    return counts, f"{found[0]}: {case}\n{found[1]}\nagain: {again_line}"


def test_job_reads_the_right_bytes_or_names_the_cause() -> None:
    seeds = CHOSEN_SEEDS or GATE_SEEDS
    counts: Counter[str] = Counter()
    faults = []
    with ThreadPoolExecutor(JOBS_AT_ONCE) as pool:
        for met, fault in pool.map(search, seeds):
            counts += met
            faults += [fault] if fault else []
    print(*(f"{number:6} {name}" for name, number in sorted(counts.items())), sep="\n")
    if faults:
        pytest.fail("\n\n".join([f"{len(faults)} seeds fail", *faults[:3]]), pytrace=False)
    if len(seeds) >= LONG_RUN_SEEDS:
        wanted = [*OF_ALL, *OF_THE_WEB, *READERS, "store", "web", "outcome: failed"]
        assert [name for name in wanted if not counts[name]] == []


def test_seeds_of_the_gate_have_every_habit_and_reader() -> None:
    met = {name for case in map(draw, GATE_SEEDS) for name in [*case.habits, case.reader]}
    assert met == {*OF_ALL, *OF_THE_WEB, *READERS}
