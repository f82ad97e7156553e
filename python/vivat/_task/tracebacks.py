"""Reports the exception of a function: where it was raised, at which record, and what may help."""

from __future__ import annotations

import errno
import os
import re
import sys
import traceback
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from vivat import counters
from vivat._records.record_remarks import nullable_advice
from vivat._task import version_remarks
from vivat.errors import TRACEBACK_MARK

_RECORD_SHOWN = 300
# The caller gets the last 4 KiB of the log, which must hold the record and the traceback.
_TRACEBACK_BYTES_MAX = 2600
_LINE_SHOWN = 300
_CAUSES_MAX = 10
# The last is how a name fails to resolve without a network.
_DENIED = (errno.EACCES, errno.EPERM, errno.EROFS, -3)
# Common modules whose packages have other names.
_PACKAGES = {
    "PIL": "pillow",
    "bs4": "beautifulsoup4",
    "cv2": "opencv-python-headless",
    "dateutil": "python-dateutil",
    "skimage": "scikit-image",
    "sklearn": "scikit-learn",
    "yaml": "pyyaml",
}
# The modules of this package that call functions of the user.
_CALLERS = (
    "plan.py",
    "shuffles.py",
    "sinks.py",
    "_task/worker.py",
    "_task/task.py",
    "batches.py",
    "mapreduce.py",
    "groups.py",
    "joining.py",
)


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
            # Taking a key may have read records.
            self._key, self._rest = pair, None
            yield pair

    def latest(self) -> str:
        """Returns what was read last."""
        if self._rest is not None:
            read = len(self._batch) - self._rest.__length_hint__()
            return f"the record {_shown(self._batch[read - 1])}" if read else ""
        return f"the key {_shown(self._key[0])}" if self._key else ""


def _shown(value: Any) -> str:
    try:
        text = repr(value)
    except Exception:
        # A failing `repr` must not hide the error that is being reported.
        text = f"of class {type(value).__name__}"
    return text if len(text) <= _RECORD_SHOWN else text[:_RECORD_SHOWN] + "..."


def tell(error: BaseException, reading: Reading, origins: Mapping[str, str]) -> None:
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
    for advice in filter(None, [_advice(error), nullable_advice()]):
        print(advice, file=sys.stderr)
    if differences := version_remarks.differences():
        print(f"The worker has {', '.join(differences)}.", file=sys.stderr)
    # The error comes last: the cluster repeats the last line where there is room for only one.
    print(short, file=sys.stderr)


def _frames_of_user(stack: Sequence[traceback.FrameSummary]) -> list[traceback.FrameSummary]:
    """Drops the frames of this package and of libraries between it and the user's code."""
    package = os.path.dirname(os.path.dirname(tell.__code__.co_filename)) + os.sep
    callers = {os.path.join(package, name) for name in _CALLERS}
    calls = [place for place, frame in enumerate(stack, 1) if frame.filename in callers]
    inner = stack[max(calls, default=0) :]
    return [
        frame
        for frame in inner
        if not frame.filename.startswith(package) and "cloudpickle" not in frame.filename
    ]


def _advice(error: BaseException) -> str:
    if isinstance(error, ModuleNotFoundError):
        top = (error.name or "").partition(".")[0]
        package = repr(_PACKAGES[top]) if top in _PACKAGES else "..."
        return (
            f"The worker's Python lacks {error.name!r}. "
            f"Name its package in requirements=[{package}], "
            "install it on the workers, or choose an interpreter that has it with python=..."
        )
    if any(type(it).__module__.startswith("huggingface_hub") for it in _causes(error)):
        return (
            "Functions load models from your Hugging Face cache, so load it once in the script "
            "first. On a cluster, models='NAME' sends it along."
        )
    if isinstance(error, TypeError) and "unhashable type" in str(error):
        return "Keys and counted records must be hashable: a tuple is, a list or dict is not."
    if isinstance(error, TypeError) and "decimal.Decimal" in str(error):
        return (
            "Decimals do not mix with floats. Convert them with float(), or give floats=True to "
            "map_groups or map_batches."
        )
    if isinstance(error, (FileNotFoundError, NotADirectoryError)):
        return (
            "Functions run in a sandbox with a directory of their own, perhaps on another machine. "
            "side_file='PATH' sends a file along; open it by its name alone."
        )
    if any(isinstance(it, OSError) and it.errno in _DENIED for it in _causes(error)):
        return (
            "Functions are confined by the sandbox: they write to their working directory, read "
            "other files only with side_file=... or the worker's --command-reads, and have a "
            "network only with param='network=true'. Old kernels need --command-sockets on for "
            "Unix sockets."
        )
    return ""


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    for _ in range(_CAUSES_MAX):
        if error is not None:
            yield error
            error = error.__cause__ or error.__context__


def _without_library_frames(text: str) -> str:
    """Keeps only the last frame of each run in libraries. The user's frames lie between those."""
    standard = re.escape(os.path.dirname(os.__file__))
    frame = rf'  File "(?:{standard}|[^"\n]*/(?:site|dist)-packages)/.*\n(?:    .*\n)*'
    return re.sub(f"(?m)^(?:{frame})+(?={frame})", "  ... (frames of libraries)\n", text)


def _shortened(text: str) -> str:
    """Returns the start and the end of a traceback: the user's function, and the error."""
    if len(text) > _TRACEBACK_BYTES_MAX:
        text = _without_library_frames(text)
    lines = text.splitlines()
    cut = [line if len(line) <= _LINE_SHOWN else f"{line[:_LINE_SHOWN]}..." for line in lines]
    data = "\n".join(cut).encode("utf-8", "backslashreplace")
    if len(data) > _TRACEBACK_BYTES_MAX:
        begin = data[: _TRACEBACK_BYTES_MAX // 3].rpartition(b"\n")[0]
        end = data[-_TRACEBACK_BYTES_MAX // 2 :].partition(b"\n")[2]
        data = begin + b"\n  ... (the log has all of it)\n" + end
    return data.decode("utf-8", "ignore")
