"""A line or call that is repeated with its key ends as the first one did."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pyarrow
import pytest
from deltalake import DeltaTable
from masters import Masters, started
from slow_cases import slow
from waiting import wait_until

import vivat

APPEND = ("sql", "from 'in/t.csv'", "--output=lake", "--parts-format=delta", "--append")


@pytest.fixture(scope="module")
def near(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Masters]:
    with started(tmp_path_factory.mktemp("near")) as masters:
        yield masters


@pytest.fixture(scope="module")
def far(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Masters]:
    """Starts a cluster to which commands upload their files."""
    opened = tmp_path_factory.mktemp("opened")
    with started(tmp_path_factory.mktemp("far"), f"--files={opened}") as masters:
        yield masters


@pytest.fixture(autouse=True)
def inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    Path("in/t.csv").write_text("id\n1\n2\n")


def jobs(masters: Masters) -> list[str]:
    return masters.run("job", "list", "-oname").stdout.split()


def rows(table: str) -> int:
    return sum(DeltaTable(table).get_add_actions().column("num_records").to_pylist())


@pytest.mark.parametrize(
    ("where", "line", "exit"),
    [
        ("near", "run word-count in", 0),
        slow("near", "run word-count -", 0),
        slow("near", "run word-count in --reducers auto --output out", 0),
        slow("near", "sql 'select random()'", 0),
        slow("near", "sql 'from t' --table t=in --output-format jsonl", 0),
        ("near", "sql 'from t' --table t=in --output-format csv --output out.csv", 0),
        slow("near", "each in --output vivat://copies --reuse --stdout {name} -- cat {}", 0),
        ("near", "each in --max-attempts 1 -- false", 1),
        slow("near", "each in - --keep-going --max-attempts 1 -- grep id", 8),
        slow("far", "each in -- cat", 0),
        ("far", "run word-count in --output out", 0),
        ("far", "submit word-count in --output out --wait", 0),
        slow("far", "sql 'select id, 1 from t' --table t=in --output out --partition-by id", 0),
    ],
)
def test_repeated_line_needs_no_input_and_makes_no_job(
    request: pytest.FixtureRequest, where: str, line: str, exit: int
) -> None:
    masters = request.getfixturevalue(where)
    command, *rest = shlex.split(line)
    words = (command, f"--key={line}", *rest)
    first = masters.run(*words, exit=exit)
    known = jobs(masters)
    shutil.rmtree("in")

    second = masters.run(*words, exit=exit)
    assert (second.stdout, jobs(masters)) == (first.stdout, known)
    assert first.stdout or "--output " in line or exit == 1
    assert (f"vivat job retry {known[0]}" in second.stderr) == (exit == 1)


def test_key_refuses_another_request_but_not_another_way_to_wait(near: Masters) -> None:
    query = ("sql", "select sum(id) as n from 'in/t.csv'", "--key=sum")
    job = near.run(*query, "--detach").stdout.strip()
    assert near.run(*query, "--timeout=1h").stdout == "n\n3\n"
    for other in ("--priority=1", "--no-header", "--output=out", "--output-format=jsonl"):
        assert job in near.run(*query, other, exit=4).stderr

    near.run("data", "rm", job, "--yes")
    assert "cannot be printed" in near.run(*query, exit=3).stderr


def test_new_files_and_other_defaults_make_no_other_request(near: Masters) -> None:
    query = ("sql", "select sum(id) as n from t", "--tables=in", "--key=tables")
    assert near.run(*query).stdout == "n\n3\n"
    Path("in/t.2.csv").write_text("id\n4\n")
    Path("other.toml").write_text("[sql]\npriority = 7\n")
    assert near.run(*query, "--config=other.toml").stdout == "n\n3\n"


def test_repeated_line_fetches_what_is_left_and_spares_a_newer_file(near: Masters) -> None:
    flags = ("--output=out.csv", "--output-format=csv", "--overwrite", "--key=file")
    line = ("sql", "from 'late.csv'", *flags)
    near.run(*line, exit=3)
    Path("late.csv").write_text("n\n1\n")
    near.run("job", "retry", jobs(near)[0], "--wait")
    Path("out.csv").write_text("older")
    near.run(*line)
    assert Path("out.csv").read_text() == "n\n1\n"

    Path("out.csv").write_text("newer")
    near.run(*line)
    assert Path("out.csv").read_text() == "newer"


def test_repeated_calls_of_python_make_no_job(near: Masters) -> None:
    cluster = vivat.Cluster(near.address)
    lines = cluster.files("in", reducers=1)

    def calls() -> list[object]:
        frame = {"frame": pyarrow.table({"n": [1]})}
        cluster.write_sql("from frame", "lake", "delta", tables=frame, append=True, key="frame")
        return [
            list(cluster.run("word-count", "in", key="run").lines()),
            lines.union(lines).count(key="count"),
            list(lines.map(str.upper).save("out", "text", reuse=True, key="save").lines()),
        ]

    first, known = calls(), jobs(near)
    assert first[1:] == [6, ["ID", "1", "2"]]
    assert (calls(), jobs(near), rows("lake")) == (first, known, 1)
    with pytest.raises(vivat.Conflict):
        lines.union(lines).count(key="count", encoding="windows-1252")
    with pytest.raises(vivat.Conflict):
        lines.map(str.lower).save("out", "text", reuse=True, key="save")


@pytest.mark.slow
def test_forgotten_job_is_run_again_only_if_it_failed_or_differs(tmp_path: Path) -> None:
    delete = ("sql", "delete from 'lake' where id = 1", "--key=delete")
    printed = ("run", "word-count", "in", "--key=printed")
    unfetched = ("sql", "from 'u.csv'", "--output=o.csv", "--output-format=csv", "--key=u")
    late = ("run", "word-count", "late.txt", "--key=late")
    with started(tmp_path, finished_jobs=1) as masters:
        flow = vivat.Cluster(masters.address).items([{"id": 1}])
        masters.run(*APPEND, "--key=monday")
        masters.run(*delete)
        flow.save("lake", "delta", append=True, key="flow")
        flow.save("saved", "jsonl", key="saved")
        submitted = flow.submit(key="submitted").wait()
        words = masters.run(*printed).stdout
        masters.run(*unfetched, exit=3)
        Path("u.csv").write_text("n\n1\n")
        masters.run("job", "retry", jobs(masters)[0], "--wait")
        masters.run(*late, exit=3)
        last = masters.run("submit", "word-count", "in", "--wait").stdout.strip()
        wait_until(lambda: jobs(masters) == [last], "the jobs to be forgotten")

        assert "not run again" in masters.run("-q", *APPEND, "--key=monday").stderr
        assert masters.run(*APPEND, "--key=monday", "--detach").stdout == "job-1\n"
        assert masters.json(*delete)["is_forgotten"]
        assert masters.run(*printed).stdout == words
        masters.run("data", "rm", masters.json(*printed)["job_id"], "--yes")
        assert "cannot be printed" in masters.run("-q", *printed, exit=3).stderr
        assert "vivat data get" in masters.run(*unfetched, exit=3).stderr
        with pytest.warns(vivat.Remark, match="not run again") as remarks:
            flow.save("lake", "delta", append=True, key="flow")
            assert flow.save("saved", "jsonl", key="saved").records() == [{"id": 1}]
            assert flow.submit(key="submitted").wait().id == submitted.id
        assert (len(remarks), jobs(masters), rows("lake")) == (3, [last], 2)

        Path("late.txt").write_text("word\n")
        assert masters.run(*late).stdout == "word\t1\n"
        masters.run(*APPEND, "--key=monday", "--comment=another")
        assert rows("lake") == 4
