"""Scripts of earlier releases keep their answers and their imports."""

from __future__ import annotations

import importlib
import os
import pkgutil
import random
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy
import pandas
import pyarrow
import pytest

import vivat
from vivat._flows.repeating import flow_fingerprint
from vivat._records import group_frames

# Release 0.6.0 has none of these.
NEWER_MODULES = {"vivat._flows.querying", "vivat._requirements.version_ranges"}
NEWER_MODULES |= {"vivat._requirements.indexes", "vivat._requirements.pip_with_rules"}
NEWER_MODULES |= {"vivat._client.masking"}
SALES = pyarrow.table({"shop": ["a", "a", "a", "b"], "qty": [1, None, 2, 7]})
NARROW = pyarrow.table(
    {"cents": pyarrow.array([990_000], "int32"), "qty": pyarrow.array([20_000], "int32")}
)


@pytest.fixture(autouse=True)
def in_own_folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)


def test_each_moved_module_has_its_old_path() -> None:
    moved = {module.name for module in pkgutil.walk_packages(vivat.__path__, "vivat.")}
    moved = {path for path in moved if path.count(".") == 2} - NEWER_MODULES
    assert len(moved) == 74
    for path in moved:
        name = path.rpartition(".")[2]
        assert importlib.import_module(f"vivat.{name}") is sys.modules[path] is getattr(vivat, name)
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("vivat.typo")


def test_import_loads_no_module_of_the_package() -> None:
    code = "import sys, vivat; print([name for name in sys.modules if 'vivat.' in name])"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
    assert subprocess.check_output([sys.executable, "-c", code], env=environment) == b"[]\n"


def test_only_public_and_pickled_modules_are_at_the_top() -> None:
    public = "cluster compat counters errors flow job mapreduce result"
    pickled = "batches combining folders groups joining origins pickling pieces plain plan"
    pickled += " randomness shuffles sinks uniting"
    found = {module.name for module in pkgutil.iter_modules(vivat.__path__) if not module.ispkg}
    assert found == {*public.split(), *pickled.split()}


def test_frames_with_nan_are_those_of_arrow() -> None:
    table = pyarrow.table(
        {
            "integer": [1, None, 2, 3, None, None],
            "exact": [2**60, None, 2**53 + 1, 0, None, None],
            "flag": [True, None, False, True, None, None],
            "text": ["a", None, "b", "c", None, None],
            "list": [[1, None], None, [2], [], None, None],
            "struct": [{"a": 1}, {"a": None}, {"a": 2}, {"a": 3}, None, None],
        }
    )
    for start, frame in group_frames.frames_of(table, [(0, 2), (2, 2), (4, 2)], "nan"):
        group = table.take([start, start + 1])
        pandas.testing.assert_frame_equal(frame, group.to_pandas())


def test_frame_with_nan_keeps_the_values_of_a_map() -> None:
    maps = pyarrow.array([[("a", 1)], [("a", None)]], pyarrow.map_("string", "int64"))
    ((_, frame),) = group_frames.frames_of(pyarrow.table({"map": maps}), [("a", 2)], "nan")
    assert frame["map"].tolist() == [[("a", 1)], [("a", None)]]


@pytest.mark.parametrize("values", [[2**53 + 1, None], [[2**53 + 1], [None]]])
def test_nan_refuses_an_integer_that_a_float_cannot_hold(values: list[Any]) -> None:
    with pytest.raises(ValueError, match=f"'id' has a null, and {2**53 + 1}.*nullable"):
        list(group_frames.frames_of(pyarrow.table({"id": values}), [("a", 2)], "nan"))


@pytest.mark.filterwarnings("error::vivat.Remark")
def test_nullable_column_is_told_once_and_in_the_error() -> None:
    def large(rows: Any) -> list[str]:
        return numpy.where(rows.qty > 1, "yes", "no").tolist()

    shops = vivat.table(SALES, reducers=1).key_by("shop")
    assert sorted(shops.map_groups(large, nulls="nan").collect()) == ["no", "no", "yes", "yes"]
    assert sorted(shops.map_groups(len, nulls="nullable").collect()) == [1, 3]
    with pytest.warns(vivat.Remark) as told:
        assert sorted(shops.map_groups(len).collect()) == [1, 3]
    (remark,) = (warning.message for warning in told if warning.category is vivat.Remark)
    assert remark.kind == "nullable-columns" and "'qty'" in str(remark)
    with pytest.raises(vivat.FunctionFailed, match=r"""'qty' has a null.*nulls="nan\""""):
        shops.map_groups(large).collect()


def test_only_nan_makes_another_job_for_a_key() -> None:
    keyed = vivat.rows("a.csv").key_by("shop")
    flows = [keyed.map_groups(len, nulls=nulls) for nulls in (None, "nullable", "nan")]
    default, nullable, nan = (flow_fingerprint(flow, {}) for flow in flows)
    assert default == nullable != nan
    with pytest.raises(vivat.UsageError, match='"nan" or "nullable"'):
        keyed.map_groups(len, nulls="NaN")


def test_query_keeps_narrow_types_until_they_overflow() -> None:
    sold = vivat.table(NARROW).map(dict).save("sold", "parquet")
    assert vivat.sql("select cents + qty from sold", sold=sold).arrow().schema.types == ["int32"]
    total = vivat.sql("select cents * qty as total from sold", sold=sold)
    assert total.records() == [{"total": 19_800_000_000}]
    with pytest.raises(vivat.UsageError, match="overflow"):
        vivat.sql("select value * value from large", large=vivat.items([{"value": 2**62}]))


def test_key_finds_the_query_that_has_run_with_wide_types(cluster: vivat.Cluster) -> None:
    def append() -> vivat.Result:
        tables = {"sold": cluster.table(NARROW).map(dict)}
        query = "select cents * qty as total from sold"
        return cluster.write_sql(query, "lake", "delta", tables=tables, append=True, key="narrow")

    first = append()
    jobs = len(cluster.jobs(limit=10_000))
    assert append().job["job_id"] == first.job["job_id"]
    assert len(cluster.jobs(limit=10_000)) == jobs
    assert first.records() == [{"total": 19_800_000_000}]


def test_text_of_a_query_says_to_call_records() -> None:
    result = vivat.sql("select 'pen' as item")
    for read in (result.text, result.lines, lambda: list(result)):
        with pytest.raises(vivat.UsageError, match=r"call records\(\)"):
            read()
    result.save("a.csv")
    assert Path("a.csv").read_text() == "item\npen\n"


def test_list_of_rows_is_saved_as_one_file_unless_a_keyword_needs_more() -> None:
    rows = [{"id": number} for number in range(1500)]
    assert vivat.items(rows).save("all", "parquet").records() == rows
    assert len(list(Path("all").glob("*.parquet"))) == 1
    for keyword in ("reuse", "keep_going"):
        vivat.items(rows[:3]).save(keyword, "jsonl", **{keyword: True})
        assert len(list(Path(keyword).glob("*.jsonl"))) == 3


@pytest.mark.filterwarnings("ignore:a flow with the random function")
def test_seeded_function_draws_the_same_numbers_if_its_items_share_files() -> None:
    draws = vivat.items(range(30)).map(lambda _: random.random())
    random.seed(1)
    collected = draws.collect()
    random.seed(1)
    assert draws.save("draws", "jsonl", max_running=1).records() == collected
    assert len(list(Path("draws").glob("*.jsonl"))) == 4
