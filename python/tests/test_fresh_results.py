"""A flow loses no rows, and with `reuse` it gives what a fresh run gives."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from pyarrow import parquet

import vivat
from vivat._flows.item_files import with_versions


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()


def test_column_goes_with_the_last_input_that_had_it(cluster: vivat.Cluster) -> None:
    def row(line: str) -> Any:
        vivat.count("calls")
        return json.loads(line)

    def save(**files: Any) -> tuple[int, list[str]]:
        for name, record in files.items():
            Path("in", name).write_text(json.dumps(record))
        saved = cluster.files("in").map(row).save("out", "csv", reuse=True)
        return saved.job["counters"].get("python.calls", 0), list(saved.records()[0])

    assert save(a={"n": 1}, b={"n": 2, "typo": 1}, c={"odd": 1}) == (3, ["n", "typo", "odd"])
    assert save() == (0, ["n", "typo", "odd"])
    Path("in/c").unlink()
    assert save() == (2, ["n", "typo"])
    assert save(b={"n": 3, "typo": 1}) == (1, ["n", "typo"])
    assert save(b={"n": 3}) == (2, ["n"])


def test_files_that_a_flow_does_not_name_keep_their_rows_until_they_are_gone() -> None:
    def save(source: str) -> list[str]:
        flow = vivat.files(source).map(lambda line: {"line": line})
        return [row["line"] for row in flow.save("out", "jsonl", reuse=True).records()]

    for name in "ab":
        Path("in", name).write_text(name)
    assert save("in") == save("in/b") == ["a", "b"]
    Path("in/a").unlink()
    assert save("in") == ["b"]


def test_temporary_result_replaces_the_one_that_a_flow_has_read_before() -> None:
    flows = [vivat.rows(vivat.sql(f"select {number} as n")) for number in (1, 2)]
    saved = [flow.save("out", "jsonl", reuse=True).records() for flow in flows]
    assert saved == [[{"n": "1"}], [{"n": "2"}]]


def test_item_runs_again_if_its_file_has_changed() -> None:
    paths = [Path("in", name).resolve() for name in ("b", "a")]
    for path in paths:
        path.write_text(path.name)
    flow = vivat.items(paths).map(lambda path: {"text": path.read_text()})
    flow.save("out.jsonl", reuse=True)
    paths[1].write_text("c")
    saved = flow.save("out.jsonl", reuse=True, keep_others=True)
    assert saved.records() == [{"text": "b"}, {"text": "c"}]
    assert saved.job["input_counts"]["reused"] == 1


def test_paths_are_found_in_fields_and_other_texts_are_data() -> None:
    file = Path("in/a").resolve()
    file.write_text("a")
    paths = {"text": str(file), "field": [(1, {"path": file})], "folder": str(file.parent)}
    slices = {**paths, "data": ["/", ".", "in", "\0", "x" * 5000, 1]}
    before = with_versions(slices)
    assert with_versions(slices) == before
    file.write_text("changed")
    assert before.keys() & with_versions(slices).keys() == {"data"}


def test_results_of_hidden_names_are_not_hidden() -> None:
    Path("in/a/_drafts").mkdir(parents=True)
    names = [".env", "_index.md", "in/a/_drafts/post"]
    for name in names:
        Path(name).write_text(name)
    flow = vivat.files([*names[:2], "in/*/_drafts/*"]).map(lambda line: {"line": line})
    flow.save("out.parquet")
    assert sorted(parquet.read_table("out.parquet")["line"].to_pylist()) == names


def test_wide_rows_are_skipped_up_to_the_limit(cluster: vivat.Cluster) -> None:
    Path("t.csv").write_text('a,b\n1,2\n7,8,9\n4,"5,\n6",\n7,8,9\n')
    flow = cluster.rows("t.csv", max_attempts=1)
    with pytest.warns(vivat.Remark, match="2 "):
        assert flow.collect(skip_bad_records=2) == [{"a": "1", "b": "2"}, {"a": "4", "b": "5,\n6"}]
    with pytest.raises(vivat.VivatError, match="3 fields"):
        flow.collect(skip_bad_records=1)
