"""`explain` writes its plan only to a new output."""

from __future__ import annotations

import subprocess
from pathlib import Path

import duckdb
import pytest

from vivat.command import binary


@pytest.mark.parametrize(("flag", "files"), [("--parts-format", "/part*"), ("--output-format", "")])
def test_plan_replaces_no_result(tmp_path: Path, flag: str, files: str) -> None:
    def write(query: str, name: str) -> subprocess.CompletedProcess[str]:
        words = [binary(), "sql", query, f"--output={name}", f"{flag}=parquet", "--overwrite"]
        return subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=False)

    write("explain select 2 n", "plan").check_returncode()
    assert duckdb.read_parquet(f"{tmp_path}/plan{files}").columns == ["plan"]

    write("select 1 n", "result").check_returncode()
    refused = write("explain select 2 n", "result")
    assert duckdb.read_parquet(f"{tmp_path}/result{files}").fetchall() == [(1,)]
    assert refused.returncode == 4
    assert "`explain` replaces no output" in refused.stderr
