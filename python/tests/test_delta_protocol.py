"""Jobs follow the properties and the columns that other tools have given a table."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest
from deltalake import DeltaTable, write_deltalake
from pyarrow import parquet
from slow_cases import slow
from sql_command import sql
from test_delta_vacuum import APPEND, LOG, TABLE, commit, let_days_pass, rows, write

CONVERT = ["--output=lake", "--parts-format=delta", "--overwrite", "--overwrite-schema"]


@pytest.fixture(autouse=True)
def own_folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path))


def set_metadata(**values: Any) -> None:
    """Edits version 0, because deltalake refuses some of what Spark writes."""
    actions = [json.loads(line) for line in commit(0).read_text().splitlines()]
    next(action["metaData"] for action in actions if "metaData" in action).update(values)
    commit(0).write_text("\n".join(map(json.dumps, actions)))


def schema() -> Any:
    return json.loads(DeltaTable(TABLE).schema().to_json())


@pytest.mark.parametrize(
    ("name", "value", "statement", "code"),
    [
        ("delta.appendOnly", "True", "delete from 'lake'", 4),
        slow("delta.appendonly", "yes", "restore 'lake' to version 0", 4),
        ("delta.deletedFileRetentionDuration", "1 Week 3 days", "vacuum 'lake'", 0),
        slow("delta.deletedFileRetentionDuration", "interval 1 day 1 month", "vacuum 'lake'", 4),
    ],
)
def test_property_guards_in_any_spelling(name: str, value: str, statement: str, code: int) -> None:
    write(0)
    write(1)
    set_metadata(configuration={name: value})
    let_days_pass(8)
    sql(statement, code=code)
    assert (rows(0), rows()) == ([0], [1])


@pytest.mark.parametrize(
    "feature", ["checkpointProtection", slow("collations"), slow("icebergCompatV2"), slow("future")]
)
def test_table_with_a_feature_that_vivat_does_not_follow_is_only_read(feature: str) -> None:
    write(0)
    features = [feature, "columnMapping", "domainMetadata"]
    protocol = {"minReaderVersion": 2, "minWriterVersion": 7, "writerFeatures": features}
    commit(1).write_text(json.dumps({"protocol": protocol}))
    assert feature in sql("select 1 as n, 'a' as c", *APPEND, code=4).stderr
    assert feature in sql("vacuum 'lake'", code=4).stderr
    assert sql("select n from 'lake'").stdout.split() == ["n", "0"]


def test_table_of_writer_version_4_takes_appends_until_it_has_a_constraint() -> None:
    stated = {"delta.enableChangeDataFeed": "true", "delta.checkpointInterval": "1"}
    write(0, configuration=stated)
    stated["delta.logRetentionDuration"] = "6 Weeks"
    set_metadata(configuration=stated)
    sql("select 1 as n, 'a' as c", *APPEND)
    assert list(LOG.glob("*1.checkpoint.parquet"))
    assert DeltaTable(TABLE).protocol().min_writer_version == 4

    sql("select 2 as n, 'a' as c, timestamp '2026-01-31' as seen", *APPEND, "--add-columns")
    table = DeltaTable(TABLE)
    assert table.metadata().configuration == stated
    assert sorted(table.load_cdf(1).read_all()["n"].to_pylist()) == [1, 2]
    assert "changeDataFeed" in sql("delete from 'lake'", code=4).stderr
    table.alter.add_constraint({"small": "n < 3"})
    assert "constraints.small" in sql("select 3 as n, 'a' as c", *APPEND, code=4).stderr


def test_change_of_one_type_keeps_the_rest_and_void_stays_out_of_files() -> None:
    key = pa.field("n", pa.int64(), False, {"comment": "the key"})
    columns = [
        key,
        pa.field("s", pa.struct([key])),
        pa.field("l", pa.list_(pa.field("element", pa.struct([key]), False))),
        pa.field("m", pa.map_(pa.string(), pa.field("value", pa.int64(), False))),
    ]
    records = [{"n": 1, "s": {"n": 2}, "l": [{"n": 3}], "m": [("a", 4)]}]
    write_deltalake(TABLE, pa.Table.from_pylist(records, pa.schema(columns)))
    wanted = schema()
    void = {"name": "nothing", "type": "void", "nullable": True, "metadata": {}}
    wanted["fields"][1]["type"]["fields"].insert(0, void)
    wanted["fields"].append(void)
    set_metadata(schemaString=json.dumps(wanted))

    sql("select * replace (cast(n as double) as n) from 'lake'", *CONVERT)
    wanted["fields"][0]["type"] = "double"
    assert schema() == wanted
    assert "has a null" in sql("select null as n", *APPEND, code=2).stderr
    sql("select 5 as n", *APPEND)
    sql("optimize 'lake'")
    assert all("nothing" not in str(parquet.read_schema(file)) for file in TABLE.glob("*.parquet"))
    assert rows() == [1, 5]


def test_refusals_of_update_and_merge_have_commands_that_do_the_same() -> None:
    write(1)
    for statement, wanted in [
        ("update 'lake' set \"n\" = coalesce(n, 0) + 1 where c <> 'it''s'", [2]),
        ("merge into 'lake' t using (select 7 n, c from 'lake') s on t.c = s.c when matched", [7]),
    ]:
        command = sql(statement, code=2).stderr.split("vivat sql ")[1].splitlines()[0]
        sql(*shlex.split(command.replace("KEY", "c")))
        assert rows() == wanted
