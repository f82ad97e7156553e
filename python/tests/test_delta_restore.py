"""A restore gives deltalake the rows of an earlier version, and loads go on from there."""

from __future__ import annotations

from datetime import datetime, timezone
from pathlib import Path

import pytest
from deltalake import CommitProperties, DeltaTable, Transaction
from masters import started
from sql_command import sql
from test_delta_vacuum import AT_ONCE, LOAD, TABLE, files, held, rows, write

import vivat

pytestmark = pytest.mark.filterwarnings("ignore::vivat.Remark")
RESTORE = "restore 'lake' to version 0"


@pytest.fixture(autouse=True)
def two_versions(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    write(0)
    write(1, commit_properties=CommitProperties(app_transactions=[Transaction("theirs", 7)]))


def test_files_that_were_loaded_since_count_as_new_again() -> None:
    # The fourth load absorbs the ledger of the first, and the fifth no longer needs it.
    for number in range(2, 7):
        Path(f"{number}.csv").write_text(f"n,c,more\n{number},,{'x' * (number - 2)}\n")
        sql(*LOAD, "--add-columns", "--yes")
    before = files()
    assert "4 loaded files count as new" in sql("explain restore 'lake' to version 2").stdout
    assert files() == before

    said = sql("RESTORE TABLE delta.`lake` VERSION AS OF 2", "-q").stderr
    assert "2 rows instead of 6" in said and "restore 'lake' to version 6" in said
    assert rows() == [1, 2] and len(DeltaTable(TABLE).schema().fields) == 2
    assert "no new version" in sql("restore 'lake' to version 2").stderr
    assert "RESTORE" not in sql(*LOAD, "--add-columns").stderr
    assert rows() == [1, 2, 3, 4, 5, 6]

    *_, created = DeltaTable(TABLE).history()
    first = datetime.fromtimestamp(created["timestamp"] / 1e3, timezone.utc)
    assert vivat.execute(f"restore 'lake' to timestamp '{first}'")["restore"]["new_inputs"] == 5
    assert rows() == [0] and DeltaTable(TABLE).transaction_version("theirs") == 7

    for ledger in TABLE.glob("_vivat/loads/*"):
        ledger.unlink()
    assert "--yes" in sql("restore 'lake' to version 3", code=4).stderr
    sql("restore 'lake' to version 3", "--yes")
    assert rows() == [1, 2, 3]


@pytest.mark.parametrize("rival", ["append", "vacuum"])
def test_restore_loses_to_new_rows_but_keeps_its_files_from_a_vacuum(rival: str) -> None:
    job = held("version-write wait", RESTORE)
    try:
        if rival == "append":
            write(2, "append")
        else:
            assert "deleted 0 data files" in sql(*AT_ONCE).stderr
    finally:
        Path("orders").write_text("")
        code = job.wait(120)
    assert (code, rows()) == ((4, [1, 2]) if rival == "append" else (0, [0]))


def test_vacuum_decides_again_after_a_restore() -> None:
    job = held("table-sweep wait", *AT_ONCE)
    try:
        sql(RESTORE)
    finally:
        Path("orders").write_text("")
        code = job.wait(120)
    assert (code, rows()) == (0, [0])
    assert "deleted 1 of its files" in sql("restore 'lake' to version 1", code=4).stderr


def test_restore_refuses_what_a_vacuum_is_about_to_delete() -> None:
    assert held("table-sweep kill 1", *AT_ONCE).wait(120) != 0
    assert "a vacuum is deleting" in sql(RESTORE, code=4).stderr
    assert "the newest is 1" in sql("restore 'lake' to version 2", code=2).stderr


def test_retry_of_a_restore_that_has_committed_tells_what_it_did(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    Path("orders").write_text("table-sweep error once\n")
    monkeypatch.setenv("VIVAT_FAILPOINTS", str(tmp_path / "orders"))
    with started(tmp_path) as cluster:
        first = cluster.run("sql", RESTORE, "--max-attempts=1", exit=None)
        if first.returncode == 0 and not Path("orders.struck").exists():
            pytest.skip("this binary has no failpoints")
        assert first.returncode == 1, first.stderr
        said = (
            cluster.run("job", "retry", "job-1").stderr + cluster.run("job", "wait", "job-1").stderr
        )
    assert "has restored version 0" in said and "to version 1" in said, said
    assert DeltaTable(TABLE).version() == 2
