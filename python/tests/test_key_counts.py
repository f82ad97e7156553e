"""A worker may count the texts of `counts()`. The answer stays that of a `Counter`."""

from __future__ import annotations

import random
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

import vivat
from vivat._task import key_counts
from vivat.shuffles import Counting
from vivat.sinks import Everything

ODD = ["", "é", "a\tb", "a\nb", "é\n", "a\r", "\x01a", "\x7f", "\udc80", 1, None, b"a", ("a",)]
ODD += ["a\0b", "é\0"]


def test_each_record_is_either_printed_or_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_counts, "_TEXTS_AT_ONCE", 3)
    monkeypatch.setattr(key_counts, "_SHARED_CHARACTERS_MAX", 5)
    records = random.Random(1).choices([*ODD, *"abc" * 10], k=3000)
    rest, counting = iter(records), Counting()
    lines = b"".join(line for _ in records for line in key_counts.handed_over(rest, counting))
    printed = lines.decode().replace("\0", "\n").split("\n")[:-1]
    assert set(printed) == {"", "é", *"abc"}
    assert Counter(printed) + Counter(dict(counting.drain())) == Counter(records)


def test_counts_of_the_worker_and_of_the_task_add_up(tmp_path: Path) -> None:
    def keys(_: str) -> list[Any]:
        return [*map(str, range(5000)), "", "é"] * 12 + ODD

    (tmp_path / "in").write_text("a\nb\n")
    result = vivat.files(tmp_path / "in").flat_map(keys).counts()._run(Everything(), {})
    expected = Counter(keys("a") + keys("b"))
    assert dict(result.values()) == expected
    # Both have sent their count of a key.
    assert result.job["counters"]["map.output.records"] > len(expected)
