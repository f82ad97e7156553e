"""Jobs over an object store that answers late send few requests, and many of them at once."""

from __future__ import annotations

import io
import itertools
import os
import random
import subprocess
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pyarrow
import pytest
from distant_store import Answer, DistantStore, error
from pyarrow import parquet
from slow_cases import slow

from vivat._client.command import binary

MIB = 1 << 20
FILES = 120
AT_ONCE_MIN = 6
ALL_ROWS = ["n", *map(str, range(FILES))]


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[DistantStore]:
    with DistantStore(delay_seconds=0.15) as running:
        for name, value in running.environment().items():
            monkeypatch.setenv(name, value)
        for number in range(FILES):
            running.put(f"csv/{number:03}.csv", f"n,s\n{number},x\n".encode())
            running.put(f"parquet/{number:03}.parquet", encoded(pyarrow.table({"n": [number]})))
        yield running


def encoded(table: pyarrow.Table) -> bytes:
    file = io.BytesIO()
    parquet.write_table(table, file, row_group_size=100)
    return file.getvalue()


def run(*words: str) -> subprocess.CompletedProcess[str]:
    # The number of requests depends on that of the slots.
    cores = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
    line = ["taskset", "-c", cores, binary(), *words]
    return subprocess.run(line, capture_output=True, text=True, check=False)


def lines(*words: str) -> list[str]:
    ended = run(*words)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout.splitlines()


@pytest.mark.parametrize("folder", ["csv", "parquet"])
def test_plan_and_task_fetch_each_small_object_once(store: DistantStore, folder: str) -> None:
    assert lines("sql", f"select n from 's3://b/{folder}/'") == ALL_ROWS
    assert store.requests["GET"] <= 2 * FILES
    assert store.most_open["GET"] >= AT_ONCE_MIN


def test_row_groups_are_fetched_ahead_without_other_columns(store: DistantStore) -> None:
    rows, dice = range(3_000), random.Random(1)
    noise = [dice.randbytes(3_000) for _ in rows]
    data = encoded(pyarrow.table({"a": rows, "b": rows, "noise": noise}))
    store.put("one.parquet", data)
    assert lines("sql", "select sum(a + b) from 's3://b/one.parquet'")[1] == str(2 * sum(rows))
    assert store.requests["GET"] <= 30 + 8
    assert store.most_open["GET"] >= AT_ONCE_MIN
    assert store.sent_bytes < len(data) / 3


@pytest.mark.parametrize("query", ["explain select sum(n) from {}", "select s from {} limit 1"])
def test_plan_and_limit_fetch_little_of_a_large_object(store: DistantStore, query: str) -> None:
    store.put("large.csv", b"n,s,empty\n" + b"1,text,\n" * 3_000_000)
    assert lines("sql", query.format("'s3://b/large.csv'"))
    assert store.sent_bytes <= 1 << 20


def test_each_reads_and_writes_several_objects_at_once(store: DistantStore) -> None:
    line = ["each", "s3://b/csv/", "--output=s3://b/out", "--reuse", "--", "cp", "{}", "{out}"]
    lines(*line)
    for number in range(FILES):
        assert store.objects[f"out/{number:03}.csv"] == store.objects[f"csv/{number:03}.csv"]
    assert min(store.most_open[kind] for kind in ("GET", "COPY")) >= AT_ONCE_MIN
    assert store.most_open["PUT"] > 2

    store.requests.clear()
    store.delay_seconds = 0
    lines(*line)
    assert store.requests["COPY"] == 0


def test_result_that_the_store_refuses_fails_the_job(store: DistantStore) -> None:
    def refuse(kind: str, key: str, answer: Answer) -> Answer:
        is_refused = kind == "PUT" and key.endswith("/1")
        return error(403, "AccessDenied") if is_refused else answer

    store.delay_seconds, store.tamper = 0, refuse
    ended = run("each", "s3://b/csv/", "--output=s3://b/out", "--", "cp", "{}", "{out}")
    assert "AccessDenied" in ended.stderr
    assert "out/_SUCCESS" not in store.objects


def test_refused_and_cut_answers_change_no_row(store: DistantStore) -> None:
    numbers = itertools.count()

    def damage(kind: str, key: str, answer: Answer) -> Answer:
        status, headers, body = answer
        faults = {0: error(503, "SlowDown"), 20: (status, headers, body[: len(body) // 2])}
        return faults.get(next(numbers) % 40, answer) if kind == "GET" else answer

    store.delay_seconds, store.tamper = 0.01, damage
    assert lines("sql", "select n from 's3://b/parquet/'") == ALL_ROWS
    assert store.requests["GET"] > 2 * FILES


def test_slow_down_lowers_the_number_of_requests(store: DistantStore) -> None:
    at_once: list[int] = []

    def refuse_at_first(kind: str, key: str, answer: Answer) -> Answer:
        at_once.extend([store.open["GET"]] * (kind == "GET"))
        return error(503, "SlowDown") if 0 < len(at_once) <= 120 else answer

    store.delay_seconds, store.tamper = 0.05, refuse_at_first
    assert lines("sql", "select n from 's3://b/csv/'", "--outage-wait=0") == ALL_ROWS
    assert max(at_once[115:135]) <= 12


def test_object_that_changes_after_the_plan_fails_the_job(store: DistantStore) -> None:
    def replace(kind: str, key: str, answer: Answer) -> Answer:
        if key == "csv/077.csv":
            store.put(key, b"n,s\n99,x\n")
        return answer

    store.delay_seconds, store.tamper = 0, replace
    ended = run("sql", "select sum(n) from 's3://b/csv/'")
    assert ended.returncode == 1
    assert "077.csv" in ended.stderr


def test_wrong_region_is_named(store: DistantStore) -> None:
    store.tamper = lambda kind, key, answer: (301, {"x-amz-bucket-region": "eu-north-1"}, b"")
    assert "AWS_REGION=eu-north-1" in run("sql", "from 's3://b/csv/'").stderr


@pytest.mark.parametrize(
    "line", [["sql", "from 's3://b/csv'"], ["run", "word-count", "s3://b/csv"]]
)
def test_key_that_cannot_be_read_fails_the_job(store: DistantStore, line: list[str]) -> None:
    store.delay_seconds = 0
    store.put("csv/a//b.csv", b"n,s\n1,x\n")
    ended = run(*line)
    assert ended.returncode == 1 and "`csv/a//b.csv` cannot be read" in ended.stderr


def test_pattern_fails_only_for_an_unreadable_key_that_it_means(store: DistantStore) -> None:
    store.delay_seconds = 0
    store.put("csv//notes.txt", b"x\n")
    assert run("run", "word-count", "s3://b/csv/**/000*").returncode == 0
    assert "`csv//notes.txt` cannot be read" in run("run", "word-count", "s3://b/**/n*").stderr


def test_result_that_is_half_replaced_is_no_input(store: DistantStore) -> None:
    def refuse(kind: str, key: str, answer: Answer) -> Answer:
        return error(403, "AccessDenied") if (kind, key) == ("COPY", "out/002.csv") else answer

    store.delay_seconds = 0
    line = ["each", "s3://b/csv/00*", "--output=s3://b/out", "--overwrite", "--", "cp", "{}"]
    lines(*line, "{out}")
    store.tamper = refuse
    assert "old and new files are mixed" in run(*line, "{out}").stderr
    assert "not complete" in run("sql", "from 's3://b/out'").stderr


def commit_file(store: DistantStore, folder: Path, data: bytes) -> int:
    """Returns how many MiB have moved, beside those of the task's upload."""
    store.delay_seconds = 0
    (folder / "a b+c").write_bytes(data)
    lines("each", str(folder / "a b+c"), "--output=s3://b/out", "--", "cp", "{}", "{out}")
    is_equal = store.objects["out/a b+c"][0] == data
    assert is_equal and not store.uploads
    return (store.sent_bytes + store.received_bytes - len(data)) // MIB


def test_full_file_is_copied_within_the_store(store: DistantStore, tmp_path: Path) -> None:
    assert commit_file(store, tmp_path, bytes(257 * MIB)) == 0
    assert store.requests["COPY"] == 1


@pytest.mark.parametrize(("limit_mib", "moved_mib"), [(8, 0), (0, 2 * 17)])
def test_file_above_the_limit_of_a_copy_is_copied_in_pieces_if_the_store_can(
    store: DistantStore, tmp_path: Path, limit_mib: int, moved_mib: int
) -> None:
    store.copy_bytes_max = limit_mib * MIB
    assert commit_file(store, tmp_path, random.Random(1).randbytes(17 * MIB + 1)) == moved_mib


@pytest.mark.parametrize(
    "fault", [error(200, "ServiceUnavailable"), (200, {}, b"  "), error(504, "GatewayTimeout")]
)
@pytest.mark.parametrize(("size", "copies"), [(5, 3), (9 * MIB, 4)])
def test_copy_that_fails_after_it_began_is_repeated(
    store: DistantStore, tmp_path: Path, fault: Answer, size: int, copies: int
) -> None:
    faults = [fault, fault]

    def fail_twice(kind: str, key: str, answer: Answer) -> Answer:
        if kind != "COPY" or not faults:
            return answer
        store.put(key, b"the replaced file")
        return faults.pop()

    store.tamper = fail_twice
    assert commit_file(store, tmp_path, random.Random(1).randbytes(size)) == 0
    assert store.requests["COPY"] == copies


TASKS = 24
ROWS = ["sql", "select value n, value % 2 odd from range(48)", f"--parts={TASKS}"]
DELTA = [*ROWS, "--parts-format=delta", "--append"]


@pytest.mark.parametrize(
    "line",
    [
        DELTA,
        slow([*ROWS, "--partition-by=odd"]),
        ["each", "s3://b/csv/0[01]*", "--", "cp", "{}", "{out}"],
    ],
)
def test_commit_fetches_its_journals_together_and_once(
    store: DistantStore, line: list[str]
) -> None:
    fetched: Counter[str] = Counter()
    at_once = []

    def watch(kind: str, key: str, answer: Answer) -> Answer:
        if kind == "GET" and "_pending/" in key and key.endswith(".json"):
            fetched[key] += 1
            at_once.append(store.open["GET"])
        return answer

    store.delay_seconds, store.tamper = 0.05, watch
    lines(*line[:2], "--output=s3://b/out", *line[2:])
    assert set(fetched.values()) == {1}
    assert max(at_once) >= max(2, len(fetched) // 4)


def test_lost_race_and_sweep_of_a_delta_commit_take_few_requests(store: DistantStore) -> None:
    after_loss: list[str] = []

    def take_version(kind: str, key: str, answer: Answer) -> Answer:
        if after_loss:
            after_loss.append(f"{kind} {key}")
        elif (kind, key) == ("PUT", f"out/_delta_log/{1:020}.json"):
            store.put(key, b'{"commitInfo":{}}\n')
            after_loss.append(key)
            return error(412, "PreconditionFailed")
        return answer

    store.delay_seconds, store.tamper = 0, take_version
    for _ in range(2):
        lines(*DELTA, "--output=s3://b/out")
    assert 1 < len(after_loss) <= TASKS / 2, after_loss
    assert not [key for key in store.objects if "_pending/" in key]
    assert lines("sql", "select count(*) from 's3://b/out'")[1] == "96"


def test_load_fetches_the_versions_of_a_log_together(store: DistantStore) -> None:
    line = ["sql", "select 1 n", "--parts-format=delta", "--append", "--output=s3://b/out"]
    store.delay_seconds = 0
    lines(*line)
    for version in range(1, 30):
        store.put(f"out/_delta_log/{version:020}.json", b'{"commitInfo":{}}\n')
    store.delay_seconds = 0.05
    lines(*line)
    assert store.most_open["GET"] >= AT_ONCE_MIN
