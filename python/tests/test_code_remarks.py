"""Code that gives other answers on workers gets a warning, and other code gets none."""

from __future__ import annotations

import importlib
import sys
import warnings
from pathlib import Path
from typing import Any

import pytest

from vivat._packing.packing import pack
from vivat.plan import Mapping, Plan

RULES = """
import functools
def score(n, factor=11): return n * factor + 22
@functools.cache
def cached(): return 33
class Rule:
    @staticmethod
    def apply(): return [44 for _ in "a"]
    def __hash__(self): return hash("rule")
TABLE = {"a": lambda: 55}
"""


def remarks(function: Any) -> list[str]:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        pack(Plan((Mapping(function),)), hash_seed="12345")
    return [getattr(warning.message, "kind", "") for warning in caught]


def test_an_edit_warns_until_the_reload(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    file = tmp_path / "edited_rules.py"
    file.write_text(RULES)
    monkeypatch.syspath_prepend(tmp_path)
    rules = importlib.import_module("edited_rules")
    file.write_text(f"# A comment moves all lines.\n{RULES}")
    assert remarks(rules.score) == []
    for number in ("11", "22", "33", "44", "55"):
        file.write_text(RULES.replace(number, "7"))
        assert remarks(rules.score) == ["edited-module"], number
    file.write_text(RULES.replace("22", "hash(n)"))
    assert remarks(importlib.reload(rules).score) == ["hash-seed"]


def test_only_the_builtin_hash_warns() -> None:
    for text in ("hash", "lambda words: min(hash(word) for word in words)"):
        assert remarks(eval(text, {})) == ["hash-seed"]
    for text in ("lambda row: row.hash + row['hash']", "lambda hash: hash"):
        assert remarks(eval(text, {})) == []
