"""A job reads all of its input, and each record once, or it fails."""

from __future__ import annotations

import gzip
import os
import shlex
import subprocess
import warnings
from pathlib import Path

import pyarrow
import pytest
from deltalake import DeltaTable
from distant_store import DistantStore
from pyarrow import parquet
from slow_cases import slow

import vivat
from vivat._client.command import binary

CUT = {
    "cut.csv": b"id,amount,city\n1,100,Oslo\n2,250,Rome\n3,1",
    "cut.jsonl": b'{"id":1,"amount":100}\n{"id":2,"amount":250}\n{"id":3,"amount":1',
}
REQUEST = '192.0.2.1 - - [10/Oct/2026:13:55:36 +0000] "GET /a HTTP/1.1" 200 5\n'
SUM = "run group-by {} -p key=\"'all'\" -p 'aggregate=sum(amount)' --reducers=1"
QUERY = "sql \"select sum(amount) from '{}'\""


@pytest.fixture(autouse=True)
def folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    for name, content in CUT.items():
        Path(name).write_bytes(content)


def run(line: str, code: int = 0, piped: str = "") -> str:
    """Returns the result, or the messages of a command that fails."""
    ended = subprocess.run(
        [binary(), *shlex.split(line)], input=piped, capture_output=True, text=True, timeout=300
    )
    assert ended.returncode == code, (line, ended.stdout, ended.stderr)
    return ended.stderr if code else ended.stdout


@pytest.mark.parametrize("name", CUT)
@pytest.mark.parametrize("job", [QUERY, SUM, SUM + " --sequential"])
def test_cut_file_gives_a_total_only_while_it_may_grow_or_if_skipping_is_allowed(
    job: str, name: str
) -> None:
    line = job.format(name)
    assert run(line).endswith("350\n")
    assert "it is cut off" in run(f"{line} --output=out --overwrite", code=1)
    os.utime(name, (0, 0))
    assert "--skip-bad-records 1" in run(line, code=1)
    assert run(f"{line} --skip-bad-records 1").endswith("350\n")


def test_cut_shows_in_a_count_a_pipe_a_compressed_file_and_a_bucket(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert "it is cut off" in run(SUM.format("-"), code=1, piped=CUT["cut.csv"].decode())
    Path("cut.gz").write_bytes(gzip.compress(CUT["cut.csv"]))
    os.utime("cut.gz", (0, 0))
    assert "it is cut off" in run("sql \"select count(*) from 'cut.gz'\"", code=1)
    with DistantStore(delay_seconds=0) as store:
        for variable, value in store.environment().items():
            monkeypatch.setenv(variable, value)
        for name, content in CUT.items():
            store.put(name, content)
            assert "it is cut off" in run(QUERY.format(f"s3://b/{name}"), code=1)


@pytest.mark.filterwarnings("ignore::vivat.Remark")
@pytest.mark.parametrize("name", ["cut.csv", slow("cut.jsonl")])
def test_cut_file_fails_flows_and_replaces_no_table(name: str) -> None:
    vivat.write_sql("select 7 as id", "lake", "delta")
    assert vivat.rows(name).count() == 2
    with pytest.raises(vivat.VivatError, match="it is cut off"):
        vivat.table(name).save("lake", "delta", overwrite=True)
    with pytest.raises(vivat.VivatError, match="it is cut off"):
        vivat.write_sql(
            "select id from t", "lake", "delta", tables={"t": vivat.rows(name)}, merge_on="id"
        )
    assert DeltaTable("lake").version() == 0

    os.utime(name, (0, 0))
    for flow in vivat.rows(name), vivat.rows(name, keep_going=False).map(str), vivat.table(name):
        with pytest.raises(vivat.VivatError, match="it is cut off"):
            flow.collect()
    with pytest.raises(vivat.VivatError, match="it is cut off"):
        vivat.rows(name).save("out", "jsonl", reuse=True)


@pytest.mark.parametrize(
    "job",
    [
        "sql \"select count(*) from 'a.log'\" --split-size=4KiB",
        "run url-count a.log --split-size=4KiB",
        slow("run url-count a.log --sequential"),
        slow("run group-by a.log -p key=url"),
        slow("run group-by a.log -p key=url --sequential"),
    ],
)
def test_log_whose_format_has_changed_fails_until_skipping_is_allowed(job: str) -> None:
    Path("a.log").write_text(REQUEST * 200 + "2026-10-10T14:00:00Z 192.0.2.1 GET /b 500\n" * 900)
    said = run(job, code=1)
    assert "900 of its 1,100 lines" in said and "--skip-bad-records 900" in said
    assert run(f"{job} --skip-bad-records 900").endswith("200\n")


def test_folder_leaves_out_only_markers() -> None:
    data = ["_DSC1.JPG", "__init__.py", "_drafts/a", "_metadata.csv", "_pending_orders.csv"]
    markers = ["_SUCCESS", "_metadata", "_temporary/0/a", "_committed_17", "__pycache__/a", ".a"]
    for name in data + markers:
        Path("in", name).parent.mkdir(parents=True, exist_ok=True)
        Path("in", name).write_text(f"{name}\n")
    assert run("each in -- cat").split() == data


def test_pattern_inside_an_iceberg_table_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("t/data/day=1").mkdir(parents=True)
    names = [f"t/data/day=1/00000-{number}-a.parquet" for number in range(2)]
    for name in names:
        parquet.write_table(pyarrow.table({"amount": [1]}), name)
    assert run(QUERY.format("t/data")).endswith("2\n")

    Path("t/metadata").mkdir()
    Path("t/metadata/00001-a.metadata.json").write_text("{}")
    for pattern in "t/data", "t/**/*.parquet", "t/data/day=1/*":
        assert "an Iceberg table" in run(QUERY.format(pattern), code=1)
    assert run(QUERY.format(names[0])).endswith("1\n")
    with DistantStore(delay_seconds=0) as store:
        for variable, value in store.environment().items():
            monkeypatch.setenv(variable, value)
        for file in Path("t").rglob("*.*"):
            store.put(str(file), file.read_bytes())
        assert "an Iceberg table" in run(QUERY.format("s3://b/t/data/*/*.parquet"), code=1)


def test_tilde_is_the_home_folder_everywhere(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    home = tmp_path / "home"
    home.mkdir()
    monkeypatch.setenv("HOME", str(home))
    run("sql \"copy (select 1 as amount) to '~/a.csv'\"")
    (home / "query.sql").write_text("from read_csv(['~/a.csv', '~/*.csv'])")
    assert run("sql --file=~/query.sql") == "amount\n1\n1\n"
    Path("job.toml").write_text(
        'input = "~/a.csv"\noutput = "~/words"\n[[step]]\nprogram = "distinct"\n'
    )
    run("run job.toml")
    vivat.table("~/a.csv").save("~/rows", "jsonl").save("~/rows.csv")
    assert vivat.write_sql("from '~/rows'", "~/lake", "delta").records() == [{"amount": 1}]
    assert {"words", "rows", "rows.csv", "lake"} <= set(os.listdir(home))
    assert not Path("~").exists()

    # Earlier releases have written such a table.
    run("sql 'select 1 as a' --output=./~/old --parts-format=delta")
    append = "sql 'select 2 as a' --output=~/old --parts-format=delta --append"
    assert "write ./~/old" in run(append, code=2)
    Path("~/old.sql").write_text("select 1")
    assert "write ./~/old.sql" in run("sql --file=~/old.sql", code=2)


@pytest.mark.parametrize("flags", ["--output-format=csv", "", slow("--sequential")])
def test_result_is_not_counted_again_beside_other_files(flags: str) -> None:
    Path("sales").mkdir()
    Path("sales/1.csv").write_text("shop,amount\nOslo,10\n")
    line = (
        "run group-by {} -p key=shop -p 'aggregate=amount = sum(amount)' --reducers=1 "
        f"--output=sales/total.csv --overwrite {flags}"
    ).format
    run(line("sales/1.csv"))
    assert "own earlier result" in run(line("sales/1.csv sales/total.csv"), code=1)
    run(line("sales/*.csv"))
    run(line("sales/total.csv"))
    assert run(QUERY.format("sales/total.csv")).endswith("\n10\n")

    both = "from 'sales/1.csv' union all from 'sales/total.csv'"
    run(f'sql "{both}" --output=sales/total.csv --overwrite {flags.replace("--sequential", "")}')
    assert run(QUERY.format("sales/total.csv")).endswith("\n20\n")
    keyed = f'sql "{both}" --output=sales/total.csv --overwrite --key=monday'
    assert "its own input" in run(f"{keyed} {flags.replace('--sequential', '')}", code=2)


def test_texts_that_become_one_number_are_told_only_for_a_column_in_use() -> None:
    Path("sales.csv").write_text("item,amount\n1.1,2\n1.10,3\n")
    with pytest.warns(vivat.Remark, match="are one value"):
        vivat.sql("select distinct item from 'sales.csv'")
    with warnings.catch_warnings():
        warnings.simplefilter("error", vivat.Remark)
        assert vivat.sql("select sum(amount) n from 'sales.csv'").records() == [{"n": 5}]
