"""Writes typed files with other programs, and asks the command line about them."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pyarrow as pa
from pyarrow import parquet

from vivat._client.command import binary

FORMATS = ["parquet", "file", "stream"]


def write(path: str, columns: Any, format: str = "parquet", rows: int = 1000, **more: Any) -> None:
    """Writes Parquet, or an Arrow file or stream, in groups of this many rows."""
    table = pa.table(columns)
    Path(path).parent.mkdir(exist_ok=True)
    if format == "parquet":
        parquet.write_table(table, path, row_group_size=rows, **more)
        return
    begin = pa.ipc.new_file if format == "file" else pa.ipc.new_stream
    with begin(path, table.schema, options=pa.ipc.IpcWriteOptions(**more)) as writer:
        writer.write_table(table, max_chunksize=rows)


def lines(*words: str) -> list[str]:
    done = subprocess.run([binary(), *words], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def refusal(*words: str) -> str:
    done = subprocess.run([binary(), *words], capture_output=True, text=True)
    assert done.returncode != 0, done.stdout
    return done.stderr


def result(query: str) -> pa.Table:
    """Writes the result to `out.parquet`, and reads that."""
    Path("out.parquet").unlink(missing_ok=True)
    lines("sql", query, "--output=out.parquet", "--output-format=parquet")
    return parquet.read_table("out.parquet")
