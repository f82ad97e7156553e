"""Schedules run each kind of job, once for each due time. zoneinfo and deltalake check them."""

from __future__ import annotations

import shlex
import time
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, Callable
from zoneinfo import ZoneInfo

import pyarrow
import pytest
from deltalake import DeltaTable, write_deltalake
from masters import Masters, started
from pyarrow import parquet
from slow_cases import slow
from waiting import wait_until

# No test meets one of its times.
RARELY = f"--cron=0 0 1 {(datetime.now(timezone.utc).month + 5) % 12 + 1} *"
CONFLICT = 4
DELTA = ("--parts-format=delta", "--append")


@pytest.fixture(scope="module")
def masters(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Masters]:
    with started(tmp_path_factory.mktemp("masters")) as masters:
        yield masters


@pytest.fixture(autouse=True)
def inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    Path("in/a.csv").write_text("id\n1\n")


def column(table: str, name: str) -> list[Any]:
    return sorted(DeltaTable(table).to_pyarrow_dataset().to_table()[name].to_pylist())


def last(masters: Masters, name: str) -> Any:
    return masters.json("schedule", "show", name)["last"] or {"state": None, "due": None}


def seconds(text: str) -> int:
    return int(datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp())


def due_times(zone: ZoneInfo, matches: Callable[[datetime], bool]) -> list[int]:
    """Walks through 2027. A local time is due when the clock first reaches or passes it."""
    step, times = timedelta(minutes=15), []
    now = datetime(2027, 1, 1, tzinfo=timezone.utc)
    reached = now.astimezone(zone).replace(tzinfo=None)
    while now.year == 2027:
        now, is_due = now + step, False
        while reached < now.astimezone(zone).replace(tzinfo=None):
            reached += step
            is_due |= matches(reached)
        if is_due:
            times.append(int(now.timestamp()))
    return times


@pytest.mark.parametrize(
    "zone",
    [
        "Europe/Berlin",
        slow("America/New_York"),
        slow("America/Santiago"),
        slow("Australia/Lord_Howe"),
        slow("Asia/Kathmandu"),
    ],
)
def test_year_of_due_times_agrees_with_zoneinfo(masters: Masters, zone: str) -> None:
    lines: dict[str, Callable[[datetime], bool]] = {
        "0 * * * *": lambda at: at.minute == 0,
        "15,45 0-2,23 * * *": lambda at: at.minute in (15, 45) and at.hour in (0, 1, 2, 23),
        "30 2 31 * SUN": lambda at: f"{at:%H%M}" == "0230" and (at.day == 31 or at.weekday() == 6),
    }
    for line, matches in lines.items():
        job = ("--", "submit", "word-count", "in")
        masters.run("schedule", "put", "year", f"--cron={line}", f"--zone={zone}", *job)
        expected = due_times(ZoneInfo(zone), matches)
        span = ("--from=2027-01-01T00:00Z", f"--next={len(expected)}")
        shown = masters.json("schedule", "show", "year", *span)["next_times"]
        assert list(map(seconds, shown)) == expected, line
    masters.run("schedule", "rm", "year", "--yes")


@pytest.mark.parametrize(
    ("line", "exit", "advice"),
    [
        ("--cron '61 * * * *' -- submit word-count in", 2, "minute"),
        ("--cron '0 0 30 2 *' -- submit word-count in", 2, "day"),
        ("--after nothing -- submit word-count in", 3, "nothing"),
        ("--zone Mars/Base -- submit word-count in", 2, "Mars/Base"),
        ("-- sql 'select 1'", 2, "--output"),
        ("-- each in -- cat", 2, "--output"),
        ("-- sql 'select 1' --output a.csv --output-format csv", 2, "--parts-format"),
        ("-- sql \"optimize 't'; vacuum 't'\"", 2, "--after"),
        ("-- sql 'selec {due:%Y}' --output out", 2, "selec {due:%Y}"),
        ("-- run word-count in", 2, "submit"),
        ("-- python3 job.py", 2, "each"),
        ("-- submit word-count -", 2, "data put"),
        ("-- submit word-count in --key k", 2, "--key"),
        ("-- submit word-count in --cluster embedded", 2, "before"),
        ("-- submit word-count in --output {due:%J}", 2, "%J"),
        ("-- submit word-count in --split-size {due:%Y}", 2, "placeholder"),
        ("-- submit word-count in --wrong", 2, "--wrong"),
        ("-- submit word-count in --notify 'echo {due}'", 2, "--notify"),
        ("-- submit group-by {due:%F} -pkey=id -paggregate=count", 3, "--format"),
        ("-- submit word-count missing", 3, "missing"),
    ],
)
def test_put_refuses_with_advice(masters: Masters, line: str, exit: int, advice: str) -> None:
    trigger = [] if line.startswith(("--cron", "--after")) else [RARELY]
    ended = masters.run("schedule", "put", "wrong", *trigger, *shlex.split(line), exit=exit)
    assert advice in ended.stderr


def test_put_warns_of_names_and_times_that_mislead(masters: Masters) -> None:
    job = ("submit", "grep", "in/a.csv", "./in/a.csv", "-ppattern={previous}")
    when = ("--cron=0,1 0 1 1 *", "--zone=Asia/Tokyo")
    put = masters.json("schedule", "put", "odd", *when, "--", *job, "--output={due:%F}/{due:HH}")
    masters.run("schedule", "rm", "odd", "--yes")
    kinds = {"output-exists", "no-placeholder", "fixed-inputs", "day-in-utc"}
    assert kinds <= {remark["kind"] for remark in put["remarks"]}


def test_each_run_lists_the_folder_of_tables(masters: Masters) -> None:
    write_deltalake("in/d", pyarrow.table({"n": [5]}))
    write_deltalake("in/d", pyarrow.table({"n": [10]}), mode="overwrite")
    query = ("sql", "select sum(id * n) as n from a, d", "--tables=in", "--parts-format=csv")
    masters.run("schedule", "put", "tables", RARELY, "--", *query, "--output=vivat://tables")
    Path("in/a.2.csv").write_text("id\n2\n")
    masters.run("schedule", "run", "tables", "--wait")
    assert masters.run("data", "cat", "tables").stdout == "n\n30\n"


def test_load_is_followed_by_a_summary_and_upkeep(masters: Masters) -> None:
    load = ("sql", "from raw", "--table=raw=in", "--only-new=raw", "--output=lake", *DELTA)
    masters.run("schedule", "put", "load", RARELY, "--zone=Asia/Tokyo", "--", *load)
    Path("sum.sql").write_text("select {due:%Y} + sum(id) as n, '{due} {x}' as due from 'lake'")
    summary = ("sql", "-fsum.sql", "--output=vivat://sum-{due:%F}", "--parts-format=csv")
    masters.run("schedule", "put", "sum", "--after=load", "--", *summary)
    masters.run("schedule", "put", "compact", "--after=sum", "--", "sql", "optimize 'lake'")
    vacuum = ("sql", "vacuum 'lake' retain 0 hours", "--yes")
    masters.run("schedule", "put", "vacuum", "--after=compact", "--", *vacuum)
    masters.run(*load)
    Path("in/b.csv").write_text("id\n2\n")

    job = masters.json("schedule", "run", "load", "--due=2020-02-03T04:00", "--wait")
    assert job["schedule"] == {"name": "load", "due": "2020-02-02T19:00:00Z"}
    wait_until(lambda: last(masters, "vacuum")["state"] == "succeeded", "the vacuum", 180)
    printed = masters.run("data", "cat", "sum-2020-02-03").stdout
    assert printed == "n,due\n2023,2020-02-03T04:00:00+09:00 {x}\n"
    assert (column("lake", "id"), len(DeltaTable("lake").file_uris())) == ([1, 2], 1)

    # The summary of that day exists.
    masters.run("schedule", "run", "load", "--due=2020-02-03T05:00", "--wait")
    wait_until(lambda: last(masters, "sum")["state"] == "refused", "the refusal")
    assert "sum-2020-02-03" in masters.run("schedule", "ls").stderr


def test_each_keeps_its_script_and_reuses_results(masters: Masters) -> None:
    def uploads() -> int:
        return masters.run("data", "ls", "-oname").stdout.count("upload-")

    before = uploads()
    Path("last.sh").write_text('tail -n 1 "$1"\n')
    each = ("each", "in", "--output=vivat://lasts", "--reuse", "--stdout={stem}")
    masters.run("schedule", "put", "each", RARELY, "--", *each, "--", "sh", "last.sh", "{}")
    Path("last.sh").unlink()
    masters.run("schedule", "run", "each", "--wait")
    Path("in/b.csv").write_text("id\n2\n")
    counts = masters.json("schedule", "run", "each", "--wait")["input_counts"]
    assert (counts["reused"], counts["succeeded"]) == (1, 1)
    assert masters.run("data", "cat", "lasts").stdout == "1\n2\n"

    assert uploads() == before + 1
    masters.run("schedule", "rm", "each", exit=2)
    masters.run("schedule", "rm", "each", "--yes")
    masters.run("schedule", "show", "each", exit=3)
    wait_until(lambda: uploads() == before, "the script to be removed")


def test_job_file_has_placeholders_and_finds_the_format_behind_them(masters: Masters) -> None:
    Path("day-01").mkdir()
    parquet.write_table(pyarrow.table({"year": [2019, 2020, 2020]}), "day-01/t.parquet")
    Path("job.toml").write_text(
        'input = "day-{previous:%d}"\noutput = "out-{due:%Y}"\n[[step]]\nprogram = "group-by"\n'
        'params = {key = "year", aggregate = "count", where = "year = {due:%Y}"}\n'
    )
    masters.run("schedule", "put", "file", RARELY, "--", "submit", "job.toml")
    job = masters.json("schedule", "run", "file", "--due=2020-05-05", "--wait")
    assert (job["name"], job["output"]) == ("file", "out-2020")
    assert masters.run("job", "output", job["job_id"]).stdout == "year,count\n2020,2\n"


def test_files_that_workers_cannot_open_are_refused(tmp_path: Path) -> None:
    put = ("schedule", "put", "far", RARELY, "--", "submit", "word-count")
    Path("opened").mkdir()
    with started(tmp_path, f"--files={tmp_path}/opened") as masters:
        assert "vivat data put" in masters.run(*put, "in", exit=2).stderr
        masters.run("data", "put", "in", "in")
        masters.run(*put, "vivat://in", "--output=out", exit=2)
        assert "--overwrite" in masters.run(*put, "vivat://in", "--output=vivat://out").stderr


@pytest.mark.parametrize("killing_seconds", [5, slow(180)])
def test_each_due_time_is_appended_once_while_leaders_die(
    tmp_path: Path, killing_seconds: int
) -> None:
    query = ("--", "sql", "select {due:%s} as due, {previous:%s} as previous", *DELTA)
    with started(tmp_path, count=3, finished_jobs=1) as masters:
        # The follower must exist before the first run.
        masters.run("schedule", "put", "first", RARELY, *query, "--output=first")
        masters.run("schedule", "put", "second", "--after=first", *query, "--output=second")
        often = ("--cron=*/2 * * * * *", "--missed=all", *query, "--output=first")
        put = masters.json("schedule", "put", "first", *often)
        begin = seconds(put["runs"][0]["due"] if put["runs"] else put["next_due"])

        rounds = killing_seconds // 5
        for number in range(rounds):
            time.sleep(max(0, begin + 5 * number + number % 7 / 7 - time.time()))
            leader = masters.leader()
            masters.kill(leader)
            masters.start(leader)
            if number == rounds // 2:
                masters.leader()
                for seat in range(3):
                    masters.kill(seat)
                # Two due times pass without any master.
                time.sleep(4)
                for seat in range(3):
                    masters.start(seat)
        end = time.time()
        masters.leader()
        assert masters.json("cluster", "status")["term"] > rounds

        def has_caught_up() -> bool:
            time.sleep(0.2)
            return seconds(last(masters, "first")["due"] or put["next_due"]) >= end

        def has_ended() -> bool:
            time.sleep(0.2)
            first, second = (schedule["last"] for schedule in masters.json("schedule", "ls"))
            return bool(second and (second["due"], second["state"]) == (first["due"], "succeeded"))

        wait_until(has_caught_up, "the missed runs", 120 + 3 * killing_seconds)
        masters.run("schedule", "pause", "first")
        wait_until(has_ended, "the last runs", 120 + killing_seconds)
        expected = list(range(begin, seconds(last(masters, "first")["due"]) + 1, 2))
        for table in ("first", "second"):
            assert column(table, "due") == expected
            assert column(table, "previous") == [due - 2 for due in expected]

        wait_until(lambda: time.time() > expected[-1] + 2, "a due time in the pause")
        skipped = masters.json("schedule", "resume", "first")["skipped"]
        assert seconds(skipped["first"][0]) == expected[-1] + 2


def test_failed_time_is_a_gap_until_its_repeat_which_appends_once(masters: Masters) -> None:
    query = ("sql", "select {due:%d} as day, id from 'day-{due:%d}.csv'", "--output=days", *DELTA)
    masters.run("schedule", "put", "days", "--cron=0 0 1 1 *", "--", *query)
    repeat = ("schedule", "run", "days", "--due=2020-01-01")
    failed = masters.json(*repeat)["job_id"]
    wait_until(lambda: last(masters, "days")["state"] == "failed", "the failure")
    assert "--due 2020-01-01T00:00:00Z" in masters.run("schedule", "ls").stderr
    assert "days" in masters.json("cluster", "status")["troubled_schedules"]

    Path("day-01.csv").write_text("id\n7\n")
    masters.run(*repeat, "--wait")
    assert masters.json("schedule", "show", "days")["gaps"] == []
    for twice in (repeat, ("job", "retry", failed)):
        assert "rows again" in masters.run(*twice, exit=CONFLICT).stderr
    assert column("days", "id") == [7]
    masters.run("schedule", "rm", "days", "--yes")


def test_day_is_appended_once_however_its_time_is_typed(masters: Masters) -> None:
    query = ("sql", "select {due:%d} as day", "--output=once", *DELTA)
    masters.run("schedule", "put", "once", "--cron=0 3 1 1 *", "--", *query)
    run = ("schedule", "run", "once")
    masters.run(*run, "--due=2020-01-01T03:00", "--wait")
    refusal = masters.run(*run, "--due=2020-01-01T03:00", exit=CONFLICT).stderr
    assert column("once", "day") == [1]
    advice = refusal.split("`vivat ")[1].split("`")[0]
    masters.run(*shlex.split(advice))
    masters.run(*run, "--due=2020-01-01T03:00", "--wait")
    assert column("once", "day") == [1, 1]

    query = ("sql", "select {due:%Y} as year", "--output=years", *DELTA)
    masters.run("schedule", "put", "once", "--cron=0 3 1 1 *", "--", *query)
    job = masters.json(*run, "--due=2021-01-01", "--wait")
    assert job["schedule"]["due"] == "2021-01-01T03:00:00Z"
    for typed in ("2021-01-01T03:00", "2021-01-01", "2021-07-01"):
        assert "rows again" in masters.run(*run, f"--due={typed}", exit=CONFLICT).stderr
    assert column("years", "year") == [2021]
    masters.run("schedule", "rm", "once", "--yes")


def test_moved_line_appends_its_period_once(masters: Masters) -> None:
    def put(line: str) -> Any:
        job = ("sql", "select {due:%Y} as year", "--output=moved", *DELTA)
        return masters.json("schedule", "put", "moved", f"--cron={line}", "--", *job)["next_due"]

    year, first, last = datetime.now(timezone.utc).year, "0 0 0 1 1 *", "59 59 23 31 12 *"
    put(last)
    put(first)
    wait_until(lambda: Path("moved/_delta_log").exists(), "the run of this year")
    next_year = f"{year + 1}-12-31T23:59:59Z"
    assert [put(last), put(last)] == [next_year, next_year]
    masters.run("schedule", "pause", "moved")
    masters.run("schedule", "resume", "moved")
    shown = masters.json("schedule", "show", "moved")
    assert [shown["next_due"], shown["next_times"][0]] == [next_year, next_year]
    masters.run("schedule", "rm", "moved", "--yes")
