"""Users see what their functions print, and hear of files that go astray."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

import pytest

import vivat


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in "abcdefgh":
        Path(f"{name}.txt").write_text(f"{name}\n")


@pytest.mark.filterwarnings("error::vivat.Remark")
def test_prints_appear_with_their_input(capsys: pytest.CaptureFixture[str]) -> None:
    def say(value: Any) -> None:
        tempfile.mkstemp()
        print("saw", value)

    vivat.files("*.txt").map(say).collect()
    lines = sorted(capsys.readouterr().err.splitlines())
    assert lines == [f"{name}.txt: saw {name}" for name in "abcdefgh"]

    with pytest.raises(vivat.JobFailed):
        vivat.items([7]).map(say).map(lambda _: 1 / 0).collect()
    assert capsys.readouterr() == ("", "item 7: saw 7\n")

    vivat.items([7]).map(say).collect(quiet=True)
    assert capsys.readouterr() == ("", "")


def test_logs_left_files_and_misleading_names_get_remarks(cluster: vivat.Cluster) -> None:
    def plot(value: Any) -> dict[str, Any]:
        Path("plots").mkdir()
        Path("plots/1.svg").touch()
        print("plotted")
        return {"value": value}

    for flow in cluster.items([1]), cluster.files("a.txt"):
        with pytest.warns(vivat.Remark) as warned:
            saved = flow.map(plot).save("rows.tsv", overwrite=True)
        [receipt] = saved.job["receipts"]
        assert "1 line" in receipt["text"] and "vivat job logs job-" in receipt["text"]
        said = " ".join(str(one.message) for one in warned)
        assert "vivat job logs" not in said
        for words in "plots/1.svg", "has JSON":
            assert words in said
