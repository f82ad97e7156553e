"""A vacuum leaves whole what deltalake may still read, and a log stays small."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest
from sql_command import sql
from waiting import wait_until

from vivat._client.command import binary

deltalake = pytest.importorskip("deltalake")
pa = pytest.importorskip("pyarrow")
parquet = pytest.importorskip("pyarrow.parquet")

TABLE = Path("lake")
LOG = TABLE / "_delta_log"
APPEND = ["--output=lake", "--parts-format=delta", "--append"]
LOAD = ["from raw", "--table=raw=*.csv", "--only-new=raw", *APPEND]
AT_ONCE = ["vacuum 'lake' retain 0 hours", "--yes"]


@pytest.fixture(autouse=True)
def own_folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path))


def write(number: int, mode: str = "overwrite", **options: Any) -> None:
    table = pa.table({"n": [number], "c": ["a/b %20:ä"]})
    deltalake.write_deltalake(TABLE, table, mode=mode, partition_by="c", **options)


def rows(version: int | None = None) -> list[int]:
    query = deltalake.QueryBuilder().register("t", deltalake.DeltaTable(TABLE, version=version))
    return sorted(query.execute("select n from t").read_all()["n"].to_pylist())


def files() -> set[Path]:
    return {path for path in TABLE.rglob("*") if path.is_file()}


def commit(version: int) -> Path:
    return LOG / f"{version:020}.json"


def let_days_pass(days: int) -> None:
    for path in files():
        then = path.stat().st_mtime - days * 86_400
        os.utime(path, (then, then))


def plant(name: str) -> Path:
    path = TABLE / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("x")
    return path


def held(order: str, *words: str) -> subprocess.Popen[bytes]:
    """Starts a statement, and returns when it has carried out the order for a failpoint."""
    Path("orders").write_text(order + "\n")
    variables = {**os.environ, "VIVAT_FAILPOINTS": os.path.abspath("orders")}
    job = subprocess.Popen([binary(), "sql", *words, "--timeout=2m"], env=variables)
    wait_until(lambda: job.poll() is not None or Path("orders.struck").exists(), "the fault", 150)
    if job.poll() == 0 and not Path("orders.struck").exists():
        pytest.skip("this binary has no failpoints")
    return job


def test_vacuum_deletes_only_expired_and_abandoned_data_files() -> None:
    write(0)
    doomed = {*TABLE.glob("c=*/*"), plant("c=gone/abandoned.parquet")}
    write(1)
    for name in ["NOTES", "backup/a.parquet", "c=1/_manifest.json", "c=1/a.parquet"]:
        plant(name)
    outside = plant("../outside/a.parquet")
    os.utime(outside, (0, 0))
    (TABLE / "c=link").symlink_to(outside.parent.resolve())
    sql("select 1 as n", "--output=lake/q1")
    assert "inside the Delta table" in sql("copy (select 1) to 'lake/q.parquet'", code=2).stderr
    let_days_pass(8)
    write(2)
    running = plant("running.parquet")
    before = files()

    assert "--yes" in sql(AT_ONCE[0], code=2).stderr
    assert {TABLE / name for name in sql("vacuum 'lake' dry run").stdout.splitlines()} == doomed
    assert files() == before

    assert "deleted 2 data files" in sql("vacuum 'lake'").stderr
    assert files() == before - doomed and outside.exists() and not (TABLE / "c=gone").exists()
    assert (rows(1), rows(2)) == ([1], [2])

    told = json.loads(sql(*AT_ONCE, "-o", "json").stdout)["vacuum"]
    assert (told["files"], told["oldest_version"], told["uncommitted_files"]) == (1, 2, 1)
    assert running.exists() and rows() == [2]
    assert "a vacuum deletes" in sql("from read('lake', version => 1)", code=3).stderr


def test_deletion_vector_stays_as_long_as_a_kept_version_has_it() -> None:
    write(0, configuration={"delta.enableDeletionVectors": "true"})
    actions = map(json.loads, commit(0).read_text().splitlines())
    file = next(action["add"] for action in actions if "add" in action)
    vectors = []
    for version in (1, 2, 3):
        # In Z85 as in hexadecimal, a small number is a digit after zeros.
        vectors.append(plant(f"ab/deletion_vector_00000000-0000-0000-0000-{version:012}.bin"))
        place = {"storageType": "u", "pathOrInlineDv": f"ab{version:020}", "offset": 1}
        old, file = file, {**file, "deletionVector": {**place, "sizeInBytes": 1, "cardinality": 1}}
        let_days_pass(8)
        commit(version).write_text(f"{json.dumps({'remove': old})}\n{json.dumps({'add': file})}\n")
    before = files()

    sql("vacuum 'lake'")
    assert files() == before - {vectors[0]}


@pytest.mark.parametrize("damage", ["", '{"add":', None])
def test_vacuum_deletes_nothing_if_a_commit_is_damaged_or_missing(damage: str | None) -> None:
    write(0)
    write(1)
    write(2, "append")
    if damage is None:
        commit(1).unlink()
    else:
        commit(1).write_text(damage)
    let_days_pass(40)
    before = files()

    sql(*AT_ONCE, code=4)
    assert files() == before


def test_log_and_checkpoints_stay_small_and_loads_go_on() -> None:
    theirs = deltalake.CommitProperties(app_transactions=[deltalake.Transaction("theirs", 7)])
    write(0, configuration={"delta.checkpointInterval": "6"}, commit_properties=theirs)
    for number in range(1, 13):
        Path(f"{number}.csv").write_text(f"n,c\n{number},a\n")
        sql(*LOAD, "--yes")
        if number == 8:
            let_days_pass(31)
    checkpoint = parquet.read_table(LOG / f"{12:020}.checkpoint.parquet")
    assert len(checkpoint["txn"].drop_null()) == 10 + len(["theirs", "vivat-loads"])
    assert json.loads((LOG / "_last_checkpoint").read_text())["size"] == len(checkpoint)

    assert held("table-sweep kill 3", "vacuum 'lake'").wait(120) != 0
    sql("vacuum 'lake'")
    assert min(LOG.glob("*.json")) == commit(6)
    assert (rows(6), rows()) == (list(range(7)), list(range(13)))
    assert deltalake.DeltaTable(TABLE).transaction_version("theirs") == 7
    sql(*AT_ONCE)
    assert "no new files, 12 loaded before" in sql(*LOAD).stderr


def test_commit_does_not_land_below_a_log_that_was_cleaned_meanwhile() -> None:
    write(0, configuration={"delta.logRetentionDuration": "interval 0 seconds"})
    job = held("version-write wait", "select 9 as n, 'a' as c", *APPEND)
    try:
        write(1, "append")
        write(2, "append")
        deltalake.DeltaTable(TABLE).create_checkpoint()
        sql(*AT_ONCE)
        assert not commit(1).exists()
    finally:
        Path("orders").write_text("")
        code = job.wait(120)
    assert (code, rows()) == (0, [0, 1, 2, 9]) and not commit(1).exists()


def test_history_has_the_commits_that_deltalake_shows() -> None:
    write(0)
    sql("select 1 as n, 'a' as c", *APPEND)
    deltalake.DeltaTable(TABLE).delete("n = 0")
    history = deltalake.DeltaTable(TABLE).history()

    sql("describe history 'lake' limit 2", "--output=history")
    ours = parquet.read_table("history").to_pylist()
    assert len(ours) == 2
    for row, theirs in zip(ours, history):
        assert (row["version"], row["operation"]) == (theirs["version"], theirs["operation"])
        assert round(row["timestamp"].timestamp() * 1000) == theirs["timestamp"]
        assert json.loads(row["operationParameters"]) == theirs["operationParameters"]
    assert "only a Delta table" in sql("describe history 'history'", code=1).stderr


def test_append_advises_optimize_until_that_has_run() -> None:
    table = pa.table({"n": range(32), "c": range(32)})
    for _ in range(3):
        deltalake.write_deltalake(TABLE, table, mode="append", partition_by="c")
    append = ["select 1 as n, 1 as c", *APPEND]

    said = sql(*append).stderr
    assert "96 small files" in said
    sql(said.split('"')[1])
    assert "small files" not in sql(*append).stderr
    assert len(rows()) == 98


@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_erased_value_leaves_the_log_of_a_quiet_table(has_checkpoint: bool) -> None:
    deltalake.write_deltalake(TABLE, pa.table({"n": [1, 2], "mail": ["ann@x.org", "bob@x.org"]}))
    if has_checkpoint:
        deltalake.DeltaTable(TABLE).create_checkpoint()
    sql("delete from 'lake' where mail = 'ann@x.org'")
    let_days_pass(400)

    assert held("table-sweep kill 3", "vacuum 'lake'").wait(120) != 0
    sql("vacuum 'lake'")
    assert not [path for path in files() if b"ann@" in path.read_bytes()]
    assert "ann@" not in str(parquet.read_table(LOG / f"{1:020}.checkpoint.parquet").to_pylist())
    assert [entry["operation"] for entry in deltalake.DeltaTable(TABLE).history()] == ["VACUUM END"]
    assert rows(1) == rows() == [2]


def test_ledger_has_no_value_of_the_loaded_rows() -> None:
    values = ["17.03.1984", "5.432,10", "Ingrid", "4/3/84"]
    rows = '17.03.1984,"5.432,10",Ingrid,4/3/84\n18.05.1990,"3.077,20",7,5/6/90\n'
    Path("a.csv").write_text(f"born,pay,code,day\n{rows}")
    sql(*LOAD)
    (ledger,) = TABLE.glob("_vivat/loads/*")
    (source,) = json.loads(ledger.read_text())["ledger"]["sources"]
    packed = pa.BufferReader(bytes.fromhex(source["columns"]))
    stored = pa.CompressedInputStream(packed, "zstd").read()
    assert b"born" in stored
    assert [value for value in values if value.encode() in stored] == []


@pytest.mark.parametrize(
    "change",
    [
        ["select 3 as n, 'new' as c", "--output=lake", "--parts-format=delta", "--overwrite"],
        ["optimize 'lake'"],
        ["delete from 'lake' where n = 1"],
    ],
)
def test_new_files_of_a_table_get_the_modes_of_its_old_ones(change: list[str]) -> None:
    for numbers in ([1, 2], [4, 5]):
        table = pa.table({"n": numbers, "c": ["a", "a"]})
        deltalake.write_deltalake(TABLE, table, mode="append", partition_by="c")
    old = files()
    for path in old:
        path.chmod(0o640 if path.parent == LOG else 0o600)

    subprocess.run([binary(), "sql", *change], check=True)
    new = files() - old
    data = {path for path in new if path.suffix == ".parquet"}
    assert {path.stat().st_mode & 0o777 for path in data} == {0o600}
    assert {path.stat().st_mode & 0o777 for path in new - data} == {0o640}
