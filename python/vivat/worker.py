"""Runs one task of a Python job: `python JOB.zip map|reduce STEP`.

It is a command of the program `exec`: it reads lines on standard input and writes lines on standard
output. Output of user functions goes to standard error, which is the log of the attempt.
"""

from __future__ import annotations

import contextlib
import errno
import gc
import importlib
import io
import itertools
import linecache
import marshal
import os
import pickle
import sys
import traceback
from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import IO, Any, Callable

from vivat import codec, counters
from vivat.errors import TRACEBACK_MARK
from vivat.plan import Plan, applied
from vivat.shuffles import Grouping, Shuffle
from vivat.sinks import Between, Sink

_READ_BYTES = 1 << 20
# Rows of a table that are read at once.
_ROWS = 1000
# Keys and values that a map holds before it writes them.
_HELD_MAX = 500_000
_GROUP_BYTES_MAX = 8 << 20
_RECORD_SHOWN = 300
# The caller gets the last 4 KiB of the log, which must hold the record and the traceback.
_TRACEBACK_BYTES_MAX = 2600
_LINE_SHOWN = 300
# The modules of this package that call functions of the user.
_CALLERS = ("plan.py", "shuffles.py", "sinks.py", "worker.py")
# The worker sets this variable if standard input carries several files as frames. Each file is a
# JSON line with its environment variables, then its bytes in chunks. Each chunk follows a line with
# its length; length 0 ends the file.
_FRAMES = "VIVAT_FRAMES"


def main(content: Callable[[str], bytes], finish: Callable[[], None]) -> None:
    """Runs the task that the arguments name. `content` returns a file of the archive.

    `finish` is called when everything is written.
    """
    role, step = sys.argv[1], int(sys.argv[2])
    this = os.getpid()
    source, out = _own_pipes()
    reading = Reading()
    own = marshal.loads(content("own"))
    # Tracebacks should show the module's original path, not the path of the copy.
    origins = {os.path.abspath(name): file for name, file in own.items()}
    try:
        _place(own, content)
        plan = pickle.loads(content("plan"))
        for name, changed in marshal.loads(content("state")).items():
            with contextlib.suppress(ImportError):
                _restore(vars(importlib.import_module(name)), changed)
        # Everything loaded so far lives until exit, so the garbage collector can skip it.
        gc.freeze()
        gc.enable()
        getattr(Task(plan, reading, source, out), role)(step)
    except BaseException as error:
        if os.getpid() != this:
            # A function forked, and this is the child exiting. It must not write the task's output.
            os._exit(0 if isinstance(error, SystemExit) and not error.code else 1)
        # This includes `SystemExit`: a task that ends early with code 0 would lose records.
        _tell(error, reading, origins)
        sys.exit(1)
    finally:
        counters.report()
    out.close()
    finish()


class Log(io.TextIOWrapper):
    """Standard output and error of functions. Lines appear in the log as they are printed."""

    # Whether the last line is unterminated. A report must start on a new line.
    is_open = False

    def __init__(self) -> None:
        raw = os.fdopen(os.dup(2), "wb")
        # Escape invalid UTF-8, so that functions can print lines from any file.
        super().__init__(raw, "utf-8", "backslashreplace", line_buffering=True)

    def write(self, text: str) -> int:
        self.is_open = not text.endswith("\n") if text else self.is_open
        return super().write(text)


def _own_pipes() -> tuple[IO[bytes], IO[bytes]]:
    """Returns the input and output of the task.

    User functions and their subprocesses can neither read this input nor write to this output.
    """
    source, out = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb", 1 << 16)
    nothing = os.open(os.devnull, os.O_RDONLY)
    os.dup2(nothing, 0)
    os.close(nothing)
    os.dup2(2, 1)
    sys.stdout = sys.stderr = Log()
    return source, out


def _place(names: Iterable[str], content: Callable[[str], bytes]) -> None:
    """Unpacks the user's modules and their data files into the working directory."""
    for name in names:
        # A side file of the job may have the same name, and wins.
        if not os.path.lexists(name):
            os.makedirs(os.path.dirname(name) or ".", exist_ok=True)
            with open(name, "wb") as file:
                file.write(content(f"own/{name}"))
    sys.dont_write_bytecode = True
    sys.path.insert(0, os.getcwd())


def _restore(variables: dict[str, Any], changed: Mapping[str, Any]) -> None:
    """Sets a module's variables to the values that they had in the submitting process."""
    for name, value in changed.items():
        old: Any = variables.get(name)
        if isinstance(value, (dict, set)) and type(old) is type(value):
            # Other modules may have imported the same object.
            old.clear()
            old.update(value)
        elif isinstance(value, list) and isinstance(old, list):
            old[:] = value
        else:
            variables[name] = value


class Reading:
    """Tracks the current record or key, for error reports."""

    def __init__(self) -> None:
        self._batch: Sequence[Any] = ()
        self._rest: Any = None
        self._key: Any = None

    def records(self, batch: Sequence[Any]) -> Iterator[Any]:
        """Returns an iterator over records."""
        self._batch, self._rest = batch, iter(batch)
        return self._rest  # type: ignore[no-any-return]

    def keys(self, keys: Iterable[Any]) -> Iterator[Any]:
        """Yields keys, with their values."""
        self._rest = None
        for pair in keys:
            self._key = pair
            yield pair

    def latest(self) -> str:
        """Returns what was read last."""
        if self._rest is not None:
            read = len(self._batch) - self._rest.__length_hint__()
            return f"the record {_shown(self._batch[read - 1])}" if read else ""
        return f"the key {_shown(self._key[0])}" if self._key else ""


class Task:
    """One task."""

    def __init__(self, plan: Plan, reading: Reading, source: IO[bytes], out: IO[bytes]):
        self._plan = plan
        self._reading = reading
        self._source = source
        self._out = out
        for name, lines in plan.sources.items():
            linecache.cache[name] = (sum(map(len, lines)), None, lines, name)
        for name, kind in plan.classes.items():
            # cloudpickle loses the qualified name of a class.
            kind.__qualname__ = name
            setattr(sys.modules["__main__"], name, kind)

    def map(self, step: int) -> None:
        """Maps a split and sends its records to the shuffle, or to the result if there is none."""
        batches: Iterable[Sequence[Any]]
        if self._plan.reads_rows and step == 0:
            batches = _rows(self._source)
        elif os.environ.get("VIVAT_WHOLE_FILES") and step == 0:
            batches = [[self._source.read().decode("utf-8", "surrogateescape")]]
        else:
            records_of = _records_of_lines if step else _texts_of_lines
            batches = map(records_of, _pieces_of_files(self._source))
        operations = () if step else self._plan.operations
        if self._plan.steps:
            self._collect(batches, operations, self._plan.steps[step].shuffle)
            return
        sink = self._sink(step)
        for batch in batches:
            records = applied(operations, self._reading.records(batch))
            self._out.writelines(sink.add(records))
            if sink.is_full():
                break
        self._out.writelines(sink.finish())

    def _collect(self, batches: Iterable[Any], operations: Any, shuffle: Shuffle) -> None:
        for batch in batches:
            if shuffle.add(applied(operations, self._reading.records(batch))) > _HELD_MAX:
                self._send(shuffle)
        self._send(shuffle)

    def _send(self, shuffle: Shuffle) -> None:
        pairs = self._reading.keys(shuffle.drain())
        lines = _lines_of_group if isinstance(shuffle, Grouping) else codec.pair_line
        self._out.writelines(itertools.starmap(lines, pairs))

    def reduce(self, step: int) -> None:
        """Reduces the values of each key in a partition to records."""
        this = self._plan.steps[step]
        sink = self._sink(step)
        keys = self._reading.keys(_groups(self._source))
        merged = (record for pair in keys for record in this.shuffle.merged(*pair))
        self._out.writelines(sink.add(applied(this.operations, merged)))
        self._out.writelines(sink.finish())

    def _sink(self, step: int) -> Sink:
        is_last = step + 1 >= len(self._plan.steps)
        return self._plan.sink if is_last and self._plan.sink else Between()


def _lines_of_group(key: Any, values: Any) -> bytes:
    """Divides the values of a frequent key among several lines, because lines have a limit."""
    line = codec.pair_line(key, values)
    if len(line) <= _GROUP_BYTES_MAX or len(values) < 2:
        return line
    step = max(1, len(values) * _GROUP_BYTES_MAX // len(line) // 2)
    starts = range(0, len(values), step)
    return b"".join(_lines_of_group(key, values[start : start + step]) for start in starts)


def _pieces_of_files(source: IO[bytes]) -> Iterator[bytes]:
    """Yields the input in chunks of whole lines. A chunk never spans two files."""
    if os.environ.pop(_FRAMES, None) is None:
        yield from _pieces(source.read)
        return
    import json

    while variables := source.readline():
        # Earlier records are done, so the environment can now describe the next file.
        os.environ.update(json.loads(variables))
        yield from _pieces(lambda _: source.read(int(source.readline())))


def _pieces(read: Callable[[int], bytes]) -> Iterator[bytes]:
    rest = b""
    while piece := read(_READ_BYTES):
        end = piece.rfind(b"\n") + 1
        if end:
            yield rest + piece[:end]
            rest = piece[end:]
        else:
            rest += piece
    if rest:
        yield rest + b"\n"


def _texts_of_lines(lines: bytes) -> list[str]:
    # `splitlines` would also split at characters that are not line ends in a file.
    return lines[:-1].decode("utf-8", "surrogateescape").split("\n")


def _records_of_lines(lines: bytes) -> list[Any]:
    return [record for line in lines.splitlines() for record in codec.unpacked(line)]


def _rows(source: IO[bytes]) -> Iterator[list[dict[str, str]]]:
    """Yields a table's rows in batches. The input has no header line."""
    import csv
    import json

    from vivat.tables import distinct

    names = distinct(json.loads(os.environ["VIVAT_COLUMNS"]))
    csv.field_size_limit(sys.maxsize)
    rows = csv.reader(io.TextIOWrapper(source, "utf-8", "surrogateescape", newline=""))
    while batch := list(itertools.islice(rows, _ROWS)):
        yield [_row(names, row) for row in batch]


def _row(names: Sequence[str], row: list[str]) -> dict[str, str]:
    if len(row) > len(names):
        raise ValueError(f"a row has {len(row)} fields, and the table {len(names)} columns: {row}")
    return dict(itertools.zip_longest(names, row, fillvalue=""))


def _groups(lines: Iterable[bytes]) -> Iterator[tuple[Any, Iterator[Any]]]:
    """Yields each key with its values."""
    for _, group in itertools.groupby(codec.pairs(lines), itemgetter(0)):
        # The first pair supplies the key. Put it back, because it also holds a value.
        first = next(group)
        pairs = itertools.chain((first,), group)  # noqa: B031
        yield codec.key_of(*first), itertools.starmap(codec.value_of, pairs)


def _shown(value: Any) -> str:
    try:
        text = repr(value)
    except Exception:
        # A failing `repr` must not hide the error that is being reported.
        text = f"of class {type(value).__name__}"
    return text if len(text) <= _RECORD_SHOWN else text[:_RECORD_SHOWN] + "..."


def _tell(error: BaseException, reading: Reading, origins: Mapping[str, str]) -> None:
    """Prints a traceback that begins in the user's functions."""
    told = traceback.TracebackException.from_exception(error)
    cause: Any = told
    while cause is not None:
        own = _frames_of_user(cause.stack)
        for frame in own:
            frame.filename = origins.get(frame.filename, frame.filename)
        cause.stack = traceback.StackSummary.from_list(own)
        cause = cause.__cause__ or cause.__context__
    text = "".join(told.format()).rstrip()
    short = _shortened(text)
    if short != text:
        print(text, file=sys.stderr)
    counters.begin_line()
    print(TRACEBACK_MARK, file=sys.stderr)
    if latest := reading.latest():
        print(f"At {latest}:", file=sys.stderr)
    if advice := _advice(error):
        print(advice, file=sys.stderr)
    # The error comes last: the cluster repeats the last line where there is room for only one.
    print(short, file=sys.stderr)


def _frames_of_user(stack: Sequence[traceback.FrameSummary]) -> list[traceback.FrameSummary]:
    """Drops the frames of this package and of libraries between it and the user's code."""
    package = os.path.dirname(main.__code__.co_filename)
    callers = {os.path.join(package, name) for name in _CALLERS}
    calls = [place for place, frame in enumerate(stack, 1) if frame.filename in callers]
    inner = stack[max(calls, default=0) :]
    return [frame for frame in inner if os.path.dirname(frame.filename) != package]


def _advice(error: BaseException) -> str:
    if isinstance(error, TypeError) and "unhashable type" in str(error):
        return "Keys and counted records must be hashable: a tuple is, a list or dict is not."
    if isinstance(error, (FileNotFoundError, NotADirectoryError)):
        return (
            "Functions run in a directory of their own, perhaps on another machine. "
            "side_file='PATH' sends a file along; open it by its name alone."
        )
    if isinstance(error, OSError) and error.errno in (errno.EACCES, errno.EPERM, errno.EROFS):
        return (
            "Functions are confined: they write to their working directory, start no pools of "
            "processes, and have a network only with param='network=true'."
        )
    return ""


def _shortened(text: str) -> str:
    """Returns the start and the end of a traceback: the user's function, and the error."""
    lines = text.splitlines()
    cut = [line if len(line) <= _LINE_SHOWN else f"{line[:_LINE_SHOWN]}..." for line in lines]
    data = "\n".join(cut).encode("utf-8", "backslashreplace")
    if len(data) > _TRACEBACK_BYTES_MAX:
        begin = data[: _TRACEBACK_BYTES_MAX // 3].rpartition(b"\n")[0]
        end = data[-_TRACEBACK_BYTES_MAX // 2 :].partition(b"\n")[2]
        data = begin + b"\n  ... (the log has all of it)\n" + end
    return data.decode("utf-8", "ignore")
