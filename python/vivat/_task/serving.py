"""Serves one input after another for the program `each`.

A frame is its kind in one byte, a length in four, and that many bytes. The worker sends `I` with
the names, `D` with data, and `E`. The answer is `F` with the result's name, `D`, and `K` or `X`.
"""

from __future__ import annotations

import io
import json
import struct
from collections.abc import Iterable
from typing import IO, Any, Callable

from vivat import counters, randomness

_HEAD = struct.Struct("<cI")
_PIECE_BYTES = 1 << 20


class NextFile(bytes):
    """Begins another result of an input. Its bytes replace the last suffix of the usual name."""


class NamedFile(bytes):
    """Begins a result that a function has named. Its bytes are that name."""


class FileMode(bytes):
    """The permissions of the result that has just begun: four bytes, little-endian."""


class _Input(io.RawIOBase):
    """The data of one input."""

    def __init__(self, source: IO[bytes]):
        self._source: Any = source
        self._kind, self._left = b"D", 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not self._left and self._kind == b"D":
            self._kind, self._left = _HEAD.unpack(self._source.read(_HEAD.size))
        count: int = self._source.readinto(memoryview(buffer)[: self._left])
        self._left -= count
        return count


def serve(
    source: IO[bytes],
    out: IO[bytes],
    run: Callable[[IO[bytes], str], Iterable[bytes]],
    tell: Callable[[BaseException], None],
    names_files: bool = False,
) -> None:
    """Calls `run` with each input and its name, and `tell` with what that raises.

    With `names_files`, an input has only the results that begin with a `NamedFile`.
    """
    send = _send_files if names_files else _send_result
    spare = bytearray(_PIECE_BYTES)
    while head := source.read(_HEAD.size):
        names = json.loads(source.read(_HEAD.unpack(head)[1]))
        data, end = _Input(source), (b"K", b"")
        try:
            send(out, names["result"], run(io.BufferedReader(data), names["input"]))
        except Exception as error:
            # The process stays, with the model that it has loaded.
            tell(error)
            end = (b"X", b"raised an exception")
        while data.readinto(spare):
            pass
        randomness.report()
        counters.report()
        _send(out, *end)
        out.flush()


def _send_files(out: IO[bytes], usual_name: str, pieces: Iterable[bytes]) -> None:
    """Sends named results. Only workers of 0.4.0 have a usual name, and they know no modes."""
    if usual_name.endswith((".gz", ".zst")):
        # Such a worker would compress all results into one file.
        raise ValueError("a worker of release 0.4.0 cannot take this name: upgrade the worker")
    for piece in pieces:
        if not isinstance(piece, FileMode):
            _send(out, b"F" if isinstance(piece, NamedFile) else b"D", piece)
        elif not usual_name:
            _send(out, b"M", piece)


def _send_result(out: IO[bytes], name: str, pieces: Iterable[bytes]) -> None:
    held, has_begun, stem = bytearray(), False, name.rpartition(".")[0]

    def flush(data: bytes | bytearray) -> None:
        nonlocal has_begun
        if not has_begun:
            _send(out, b"F", name.encode())
            has_begun = True
        for at in range(0, len(data), _PIECE_BYTES):
            _send(out, b"D", data[at : at + _PIECE_BYTES])
        held.clear()

    for piece in pieces:
        if isinstance(piece, NextFile):
            if held:
                flush(held)
            # Other tools skip files whose names begin with these.
            shown = f"file{stem}" if stem.startswith(("_", ".")) else stem
            name, has_begun = shown + piece.decode(), False
        elif not held and len(piece) >= _PIECE_BYTES:
            flush(piece)
        else:
            held += piece
            if len(held) >= _PIECE_BYTES:
                flush(held)
    # No reader takes a Parquet file without bytes.
    if held or not name.endswith(".parquet"):
        flush(held)


def _send(out: IO[bytes], kind: bytes, data: bytes | bytearray) -> None:
    out.write(_HEAD.pack(kind, len(data)))
    out.write(data)
