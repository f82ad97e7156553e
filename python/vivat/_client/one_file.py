"""Writes a result as one file, in the format that the file's suffix promises."""

from __future__ import annotations

import csv
import io
import re
import warnings
import zlib
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import chain
from pathlib import Path
from tempfile import TemporaryDirectory

from vivat._client.command import Command, user_depth
from vivat._client.outputs import write_file
from vivat.errors import Remark, usage

_SUFFIXES = re.compile(r"(?:\.(\w+))??(?:\.(gz|zst|bz2|xz|lz4|zip))?$")
_FORMATS = {"csv": "csv", "tsv": "tsv", "jsonl": "jsonl", "ndjson": "jsonl", "parquet": "parquet"}
# Their readers would take none of those formats.
_OTHERS = {"arrow", "avro", "feather", "orc", "xls", "xlsx"}
_HINT = "end the name with .csv, .tsv, .jsonl or .parquet; the first three take .gz or .zst"
_JSON_LINE = re.compile(rb'\{"[^\t]*\}|\[[^\t]*\]')
_PIECE_BYTES = 1 << 20


def promised(path: Path) -> tuple[str, str]:
    """Returns the last suffix of a name that is not a compression, and the compression."""
    found = _SUFFIXES.search(path.name.lower())
    assert found is not None
    return found[1] or "", found[2] or ""


def warn_of_json(path: Path, first_line: bytes) -> None:
    """Warns if a name promises a table with delimiters, and its lines are JSON."""
    if promised(path)[0] in ("csv", "tsv") and _JSON_LINE.fullmatch(first_line.rstrip()):
        text = (
            f"{path.name} has JSON, despite its name: tuples give fields with tabs, and "
            'format="csv" makes a table of dicts'
        )
        warnings.warn(Remark(text, "misnamed-output"), stacklevel=user_depth())


def save(path: Path, format: str, pieces: Iterable[bytes]) -> None:
    """Writes bytes in `format`, which is `text` unless they are a table."""
    suffix, compression = promised(path)
    wanted = _FORMATS.get(suffix, format)
    is_refused = suffix in _OTHERS or (format == "parquet" and suffix in ("json", "txt"))
    if is_refused or compression not in ("", "gz", "zst") or (wanted == "parquet" and compression):
        raise usage(f"save() cannot write {path.name}", _HINT)
    if format == "text" and wanted == "parquet":
        raise usage("lines without a header are no table", "use arrow(columns) and write that")
    if format == "text":
        lines = iter(pieces)
        first = next(lines, b"")
        warn_of_json(path, first)
        pieces = chain([first], lines)
    with ExitStack() as stack:
        plain = wanted.replace("tsv", "csv")
        if format not in (plain, "text"):
            folder = Path(stack.enter_context(TemporaryDirectory(prefix="vivat-result-")))
            made = stack.enter_context(open(_converted(pieces, format, plain, folder), "rb"))
            pieces = made if plain == "csv" else iter(partial(made.read, _PIECE_BYTES), b"")
        if wanted == "tsv" and format != "text":
            pieces = _with_tabs(pieces)
        write_file(path, _compressed(pieces, compression))


def _converted(pieces: Iterable[bytes], format: str, wanted: str, folder: Path) -> Path:
    given, made = folder / f"given.{format}", folder / f"made.{wanted}"
    with open(given, "wb") as file:
        file.writelines(pieces)
    words = [f"--table=given={given}", f"--format={format}", f"--output-format={wanted}"]
    words += ["--delimiter=,", "--skip-lines=0"] if format == "csv" else []
    Command(["--cluster=embedded"]).json("sql", "select * from given", *words, f"--output={made}")
    return made


def _with_tabs(lines: Iterable[bytes]) -> Iterator[bytes]:
    text = io.StringIO()
    writer = csv.writer(text, delimiter="\t")
    for row in csv.reader(line.decode(errors="surrogateescape") for line in lines):
        text.seek(text.truncate(0))
        # Only with its own line end does the writer quote both of its characters.
        writer.writerow(row)
        yield (text.getvalue()[:-2] + "\n").encode(errors="surrogateescape")


def _compressed(pieces: Iterable[bytes], compression: str) -> Iterator[bytes]:
    if compression == "gz":
        packer = zlib.compressobj(wbits=zlib.MAX_WBITS + 16)
        yield from map(packer.compress, pieces)
        yield packer.flush()
    elif compression == "zst":
        import pyarrow

        # A file may have any number of frames.
        held = bytearray()
        for piece in pieces:
            held += piece
            if len(held) >= _PIECE_BYTES:
                yield pyarrow.compress(bytes(held), "zstd", asbytes=True)
                held.clear()
        yield pyarrow.compress(bytes(held), "zstd", asbytes=True)
    else:
        yield from pieces
