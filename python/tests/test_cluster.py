"""Jobs and datasets of a cluster, and jobs without one."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import BOOKS, ROOT

import vivat
from vivat._client.command import Command, this_host
from vivat._client.progress import _in_terminal, line_of

EXPECTED = {
    tuple(line.split("\t"))
    for line in (ROOT / "data/expected/word-count.tsv").read_text().splitlines()
}


def test_program_runs_without_a_cluster() -> None:
    result = vivat.run("word-count", [BOOKS])
    assert set(result.records()) == EXPECTED
    assert result.job["state"] == "succeeded"


def test_tables_are_read_by_their_columns(tmp_path: Path) -> None:
    games = ROOT / "data/input/game-logs.csv"
    params = {"key": "PLAYER_NAME", "aggregate": ["games = count", "points = sum(PTS)"]}
    result = vivat.run("group-by", games, params)
    assert result.is_table
    assert set(result.records()[0]) == {"PLAYER_NAME", "games", "points"}
    pandas = pytest.importorskip("pandas")
    frame = result.pandas()
    assert isinstance(frame, pandas.DataFrame)
    assert frame["games"].sum() == len(games.read_text().splitlines()) - 1
    words = vivat.run("word-count", BOOKS).pandas(["word", "count"])
    assert words["count"].sum() == sum(int(count) for _, count in EXPECTED)


def test_commands_are_texts_or_lists_of_words(tmp_path: Path) -> None:
    (tmp_path / "lines.txt").write_text("a b\n")
    script = "cat > /dev/null; echo $WORD, $1"
    mapper = ["sh", "-c", script, "name", Path("two  words")]
    params = {"mapper": mapper, "reducer": None, "env": {"WORD": "it's"}}
    assert vivat.run("exec", tmp_path / "lines.txt", params).text() == "it's, two words\n"


def test_errors_have_the_codes_and_hints_of_the_command_line(tmp_path: Path) -> None:
    with pytest.raises(vivat.NotFound) as missing:
        vivat.run("word-count", tmp_path / "nothing.txt")
    assert missing.value.code == "input-not-found" and missing.value.exit == 3
    assert "nothing.txt" in str(missing.value) and missing.value.hint in str(missing.value)
    with pytest.raises(vivat.UsageError):
        vivat.run("word-count", BOOKS, reducer=2)
    (tmp_path / "there").mkdir()
    (tmp_path / "there/mine").touch()
    with pytest.raises(vivat.Conflict):
        vivat.run("word-count", BOOKS, output=tmp_path / "there")


def test_job_outlives_its_caller_and_is_found_by_its_key(
    cluster: vivat.Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    code = f"""
import vivat
cluster = vivat.connect({cluster.address!r}, identity={cluster.identity!r})
flow = cluster.files({BOOKS!r}).flat_map(lambda line: line.split())
print(flow.counts().submit(key="nightly").id)
"""
    words = [sys.executable, "-c", code]
    first, again = (subprocess.check_output(words, text=True).strip() for _ in range(2))
    job = cluster.job(key="nightly")
    assert job.id == first == again
    counts = dict(job.values(timeout=60))
    assert counts["the"] > 100
    assert job.state == "succeeded" and job.counters()["map.input.records"] > 0
    with pytest.raises(vivat.NotFound):
        cluster.job(key="weekly")


def test_known_key_with_another_job_is_a_conflict(cluster: vivat.Cluster) -> None:
    lines = cluster.files(BOOKS)
    job = lines.map(str.upper).submit(key="edited")
    assert lines.map(str.upper).submit(key="edited").id == job.id
    for other in (lines.map(str.lower), cluster.files([BOOKS, BOOKS]).map(str.upper)):
        with pytest.raises(vivat.Conflict, match=f"belongs to {job.id}") as refused:
            other.submit(key="edited")
        assert refused.value.code == "key-conflict" and "another key" in refused.value.hint
    job.wait(timeout=60)


def test_key_of_several_owners_is_not_guessed(monkeypatch: pytest.MonkeyPatch) -> None:
    listed = [
        {"job_id": "job-3", "key": "nightly", "owner": "ada"},
        {"job_id": "job-2", "key": "nightly", "owner": "bob"},
        {"job_id": "job-1", "key": "weekly", "owner": "bob"},
    ]
    cluster = vivat.Cluster()
    monkeypatch.setattr(cluster, "jobs", lambda **options: listed[options["from"] :])
    assert cluster.job(key="weekly").id == "job-1"
    with pytest.raises(vivat.Conflict, match="job-3 of ada, job-2 of bob"):
        cluster.job(key="nightly")


def test_job_can_be_asked_and_cancelled(cluster: vivat.Cluster) -> None:
    job = cluster.submit("exec", BOOKS, {"mapper": "sleep 600"})
    assert job.id in job.why()
    with pytest.raises(vivat.TimedOut):
        job.wait(timeout=0.2)
    job.cancel()
    with pytest.raises(vivat.Cancelled):
        job.wait()
    ended = cluster.submit("word-count", BOOKS).wait(timeout=60)
    with pytest.raises(vivat.Conflict) as late:
        ended.cancel()
    assert late.value.code == "job-ended" and str(late.value).startswith(ended.id)
    with pytest.raises(vivat.UsageError, match="by its id or its key"):
        cluster.job()


def test_errors_for_people_lose_nothing_but_their_form() -> None:
    with pytest.raises(vivat.VivatError) as failed:
        Command().text("program", "show", "wordcount")
    assert failed.value.message == "unknown program: wordcount"
    assert failed.value.hint.startswith("did you mean `word-count`?") and failed.value.exit == 3


def test_functions_count_and_print_into_the_log(cluster: vivat.Cluster) -> None:
    def look(line: str) -> str:
        vivat.count("lines")
        print("seen")
        return line

    job = cluster.files(BOOKS).map(look).submit()
    lines = job.values(timeout=60)
    assert job.counters()["python.lines"] == len(lines)
    assert "seen" in job.logs()


def test_datasets_are_written_read_and_removed(cluster: vivat.Cluster, tmp_path: Path) -> None:
    (tmp_path / "lines.txt").write_text("a\tb\nc\td\n")
    cluster.put("letters", tmp_path / "lines.txt")
    assert cluster.read("letters").records() == [("a", "b"), ("c", "d")]
    assert [line for line in cluster.files("vivat://letters")] == ["a\tb", "c\td"]
    cluster.files("vivat://letters").map(str.upper).save("vivat://capitals")
    assert cluster.read("capitals").text() == "A\tB\nC\tD\n"
    cluster.remove("letters")
    assert "letters" not in {dataset["name"] for dataset in cluster.datasets()}


def test_machine_without_proc_is_known_by_its_boot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vivat._client.command.Path", lambda _: Path("/no/such"))
    monkeypatch.setattr("vivat._client.command._MACOS_BOOT", ("echo", "7A0C"))
    assert this_host() == "7A0C"
    monkeypatch.setattr("vivat._client.command._MACOS_BOOT", ("/no/such",))
    assert this_host() is None


def test_module_is_imported_without_what_only_some_jobs_need() -> None:
    code = "import sys, vivat; print(*sys.modules)"
    modules = subprocess.run(
        [sys.executable, "-c", code], check=True, capture_output=True, text=True
    )
    assert {"cloudpickle", "subprocess", "pandas"}.isdisjoint(modules.stdout.split())


def test_bar_follows_the_tasks() -> None:
    half = {"completed": 2, "total": 4}
    job = {"job_id": "job-1", "map": {"completed": 4, "total": 4}, "reduce": half, "reason": ""}
    job |= {"state": "running", "step": 0}
    line = line_of(job)
    assert line.count("=") == 25 and line.endswith("] map 4/4, reduce 2/4")
    assert line_of({**job, "step": 1}).endswith("] step 2, map 4/4, reduce 2/4")
    assert line_of({**job, "reason": "WAITING"}).endswith("2/4, WAITING")
    assert line_of({**job, "reason": "no luck (job-1)", "state": "failed"}) == line


def test_progress_stays_on_one_line_of_a_terminal(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    # Some terminals say that they have no columns.
    for columns, shown in [(20, 19), (0, 100)]:
        size = os.terminal_size((columns, 24))
        monkeypatch.setattr("os.get_terminal_size", lambda _, size=size: size)
        _in_terminal("=" * 100)
        assert capfd.readouterr().err.count("=") == shown


def test_changes_are_told_while_a_job_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[str] = []
    monkeypatch.setattr("vivat._client.progress._drawing", lambda: seen.append)
    monkeypatch.setattr("vivat._client.progress._PATIENCE_SECONDS", 0)
    vivat.run("word-count", BOOKS)
    assert any("map 4/4" in line for line in seen) and seen[-1] == ""


def test_only_what_was_read_as_a_table_is_one(cluster: vivat.Cluster, tmp_path: Path) -> None:
    people = tmp_path / "people.csv"
    people.write_text("name,age\nBob,7\nAda,9\n")
    lines = vivat.run("sort", people)
    assert not lines.is_table and sorted(lines.lines()) == ["Ada,9", "Bob,7", "name,age"]
    rows = [{"name": "Ada", "age": "9"}, {"name": "Bob", "age": "7"}]
    by_name = {"order-by": "name"}
    assert vivat.run("sort", people, by_name).records() == rows
    assert cluster.submit("sort", people, by_name).result(timeout=60).records() == rows
    objects = tmp_path / "people"
    objects.write_text("".join(json.dumps(row) + "\n" for row in rows))
    assert vivat.run("sort", objects, by_name, format="ndjson").records() == rows


def test_result_in_another_format_has_the_same_rows(tmp_path: Path) -> None:
    people = tmp_path / "people.csv"
    people.write_text("name,age\nBob,7\nAda,9\n")
    rows = [{"name": "Ada", "age": 9}, {"name": "Bob", "age": 7}]
    lines = vivat.run("sort", people, {"order-by": "name"}, output_format="jsonl")
    assert [json.loads(line) for line in lines.text().splitlines()] == lines.records() == rows
    for module in ("pandas", "polars", "pyarrow"):
        pytest.importorskip(module)
    packed = vivat.run("sort", people, {"order-by": "name"}, output_format="parquet")
    assert packed.records() == rows
    for result in (lines, packed):
        assert result.pandas().to_dict("records") == rows
        assert result.polars().to_dicts() == result.arrow().to_pylist() == rows
