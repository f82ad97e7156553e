"""Runs the `vivat` command. This package is built on its JSON output."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
import traceback
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from itertools import takewhile
from pathlib import Path
from threading import Thread, current_thread, main_thread
from typing import IO, Any, Callable

from vivat._client.echo import Echo
from vivat._client.secret_names import secrets_in
from vivat._records.record_remarks import warn_of_records
from vivat.errors import InputsFailed, NotFound, Remark, UsageError, VivatError, error_of, usage

# How long a command may clean up after an interrupt.
_CLEANING_SECONDS = 10
# Prints the boot id on macOS, where all processes see the same files.
_MACOS_BOOT = ("/usr/sbin/sysctl", "-n", "kern.bootsessionuuid")
# The error of a job that is done, but has left out inputs. It is only a warning.
_INPUTS_FAILED = "inputs-failed"
_NAMED_MAX = 10
_holds_failed_inputs = ContextVar("holds_failed_inputs", default=False)
_writes_scratch = ContextVar("writes_scratch", default=False)
# Keywords that are not flags.
_KEYWORDS = ("columns", "divide", "models", "progress", "python", "requirements")

# What every command gets. The last one ends a job without a cluster if this process is killed.
_VARIABLES = {"NO_COLOR": "1", "VIVAT_PROGRESS": "json", "VIVAT_END_WITH_SCRIPT": "1"}

# A callback for job updates, in the form that `vivat job watch -o ndjson` prints it.
Changes = Callable[[Mapping[str, Any]], None]


def binary() -> str:
    """Returns the path of the command: the one that came with this package, or the one in PATH."""
    named = os.environ.get("VIVAT_BINARY")
    if named:
        return named
    schemes = [sysconfig.get_path("scripts"), sysconfig.get_path("scripts", f"{os.name}_user")]
    beside = [Path(directory) / "vivat" for directory in schemes]
    found = next((str(path) for path in beside if path.is_file()), None) or shutil.which("vivat")
    if found is None:
        raise NotFound(
            "the command vivat is not installed",
            code="not-found",
            hint="install the wheel of vivat, which has it, or name it in VIVAT_BINARY",
            exit=3,
        )
    return found


class Command:
    """The `vivat` command, with the flags that select the cluster."""

    def __init__(self, flags: Sequence[str] = (), variables: Mapping[str, str] | None = None):
        self._flags = list(flags)
        self._variables = variables or {}

    def text(self, *words: str, form: str = "table") -> str:
        """Runs a command and returns its output: readable text, or a job file."""
        return self._finish(form, words).decode()

    def json(self, *words: str, changes: Changes | None = None) -> Any:
        """Runs a command and returns its answer. `changes` is called with each job update."""
        said = self._finish("json", words, changes)
        return json.loads(said) if said.strip() else None

    @contextmanager
    def stream(self, *words: str) -> Iterator[IO[bytes]]:
        """Runs a command and yields its stdout. If the command fails, raises on exit."""
        said: list[bytes] = []
        with self._started("json", words) as process:
            assert process.stdout is not None and process.stderr is not None
            reader = _reader(process.stderr, said)
            yield process.stdout
            # The caller may stop reading early. The command tolerates a closed pipe.
            process.stdout.close()
            reader.join()
        if process.returncode:
            raise _error(process.returncode, b"".join(said).decode(errors="replace"), b"")

    def _finish(self, form: str, words: Sequence[str], changes: Changes | None = None) -> bytes:
        printed: list[bytes] = []
        said, echo = "", Echo()
        with self._started(form, words) as process:
            assert process.stdout is not None and process.stderr is not None
            reader = _reader(process.stdout, printed)
            # Read updates on this thread: a notebook only shows output from the cell's thread.
            for line in process.stderr:
                if line.startswith(b'{"log"'):
                    echo.show(json.loads(line)["log"])
                elif not line.startswith(b'{"at"'):
                    said += line.decode(errors="replace")
                elif changes is not None:
                    changes(json.loads(line))
            reader.join()
        # Only the commands that wait for a job have updates.
        job = _job(b"".join(printed)) if changes is not None else None
        warn_of_remarks(job or {})
        warn_of_records(job or {}, user_depth())
        if process.returncode:
            error = _error(process.returncode, said, b"".join(printed))
            if error.code != _INPUTS_FAILED:
                try:
                    raise self._in_python(error, words) if isinstance(error, UsageError) else error
                finally:
                    # A cycle through this frame would keep the callers' caches on the disk.
                    del error
            if not _holds_failed_inputs.get():
                warnings.warn(error.message, InputsFailed, stacklevel=user_depth())
        return b"".join(printed)

    def _in_python(self, error: UsageError, words: Sequence[str]) -> UsageError:
        """Returns an error that speaks of keywords instead of flags."""
        if wrong := re.match(r"unexpected argument '--([\w-]+)", error.message):
            command = words[: 2 if words[0] in ("job", "data") else 1]
            flags = re.findall(r"(?m)^ +(?:-\w, )?--([a-z-]+)", self.text("help", *command))
            known = [flag.replace("-", "_") for flag in flags]
            return unknown_keyword(wrong[1].replace("-", "_"), [*known, *_KEYWORDS])
        flag = re.compile(r"'--([a-z-]+)(?: <|\[=)[^']*'")
        message = flag.sub(lambda it: it[1].replace("-", "_") + "=", error.message)
        return error if message == error.message else usage(message)

    @contextmanager
    def _started(self, form: str, words: Sequence[str]) -> Iterator[subprocess.Popen[bytes]]:
        """Starts a command, and waits for it when the context exits."""
        process = subprocess.Popen(
            [binary(), *self._flags, "--print", form, *words],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            # An interrupt reaches the command once, through `_end`.
            start_new_session=True,
            env={**os.environ, **self._variables, **_VARIABLES},
        )
        with cleaning_up(), process:
            try:
                yield process
            except BaseException:
                _end(process)
                raise


@contextmanager
def cleaning_up() -> Iterator[None]:
    """Lets SIGTERM and SIGHUP end the script by an exception, so that jobs and files go with it.

    A script's own handlers stay.
    """

    def leave(number: int, _: object) -> None:
        raise SystemExit(128 + number)

    numbers = (signal.SIGTERM, signal.SIGHUP) if current_thread() is main_thread() else ()
    unhandled = [number for number in numbers if signal.getsignal(number) == signal.SIG_DFL]
    for number in unhandled:
        signal.signal(number, leave)
    try:
        yield
    finally:
        for number in unhandled if current_thread() is main_thread() else ():
            signal.signal(number, signal.SIG_DFL)


@contextmanager
def _switched_on(flag: ContextVar[bool]) -> Iterator[None]:
    token = flag.set(True)
    try:
        yield
    finally:
        flag.reset(token)


def holding_failed_inputs() -> AbstractContextManager[None]:
    """Leaves the warning of failed inputs to the caller, who knows better names for them."""
    return _switched_on(_holds_failed_inputs)


def warn_of_failed_inputs(failures: Sequence[Mapping[str, Any]], total: int) -> None:
    """Issues that warning."""
    lines = [f"{len(failures)} of {total} inputs failed, and the result lacks them"]
    lines += [f"  {failure['input']}: {failure['cause']}" for failure in failures[:_NAMED_MAX]]
    if len(failures) > _NAMED_MAX:
        lines.append(f"  and {len(failures) - _NAMED_MAX} more")
    warnings.warn("\n".join(lines), InputsFailed, stacklevel=user_depth())


def writing_scratch() -> AbstractContextManager[None]:
    """Surrounds jobs whose results are temporary, so that too few copies need no warning."""
    return _switched_on(_writes_scratch)


def warn_of_remarks(job: Mapping[str, Any]) -> None:
    """Issues a warning for each remark of a job."""
    for remark in job.get("remarks", ()):
        if remark["kind"] != "short-blocks" or not _writes_scratch.get():
            warnings.warn(Remark(remark["text"], remark["kind"]), stacklevel=user_depth())


def user_depth() -> int:
    """Returns how many frames of this package there are up to the user's line."""

    def is_inner(frame: Any) -> bool:
        return str(frame.f_globals.get("__name__")).partition(".")[0] in ("vivat", "contextlib")

    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()))
    return len(list(takewhile(is_inner, frames)))


def unknown_keyword(name: str, known: Sequence[str]) -> UsageError:
    """Returns the error for a keyword that does not exist."""
    from difflib import get_close_matches

    close = get_close_matches(name, known, 1, 0.55)
    advice = f"did you mean {close[0]!r}?" if close else f"there are {', '.join(sorted(known))}"
    if name == "mode" and "overwrite" in known:
        # Spark, Polars and deltalake have it.
        advice = "write append=True or overwrite=True"
    return usage(f"unexpected keyword argument {name!r}: {advice}")


def _reader(pipe: IO[bytes], said: list[bytes]) -> Thread:
    """Starts a thread that drains a pipe, so that the command never blocks on it."""
    thread = Thread(target=lambda: said.append(pipe.read()), daemon=True)
    thread.start()
    return thread


def _end(process: subprocess.Popen[bytes]) -> None:
    """Ends a command as Ctrl-C does, so that it cleans up."""
    if process.poll() is None:
        process.send_signal(signal.SIGINT)
    try:
        process.wait(_CLEANING_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def _error(status: int, said: str, printed: bytes) -> VivatError:
    for line in reversed(said.splitlines()):
        if line.startswith('{"error"'):
            return error_of(json.loads(line)["error"], _job(printed))
    # Commands that print plain text also print their errors as plain text.
    message, _, hint = said.strip().removeprefix("error: ").partition("\n  hint: ")
    message = message or f"vivat ended with code {status}"
    return error_of({"code": "failed", "message": message, "hint": hint, "exit": status})


def _job(printed: bytes) -> Mapping[str, Any] | None:
    try:
        job = json.loads(printed)
    except ValueError:
        return None
    return job if isinstance(job, dict) and "job_id" in job else None


def words_of(options: Mapping[str, Any]) -> list[str]:
    """Returns options as flags: `split_size="64MiB"` is `--split-size=64MiB`."""
    words = []
    for name, value in options.items():
        flag = "--" + name.replace("_", "-")
        if name == "speculation" and isinstance(value, bool):
            value = "on" if value else "off"
        elif name == "secret":
            value = secrets_in(options)
        if value is None or value is False:
            continue
        if value is True:
            words.append(flag)
            continue
        values = value if isinstance(value, (list, tuple)) else [value]
        words += [f"{flag}={word_of(one)}" for one in values]
    return words


def word_of(value: Any) -> str:
    """Returns a flag's value: `{"gpu": 1, "cores": 2}` is `gpu=1,cores=2`."""
    if isinstance(value, Mapping):
        return ",".join(f"{name}={amount}" for name, amount in value.items())
    return str(value)


def words_of_parameters(parameters: Mapping[str, Any]) -> list[str]:
    """Returns a program's parameters as flags. They have the names of `vivat program show`.

    Dotted names such as `env.NAME` may also be given as a dict: `{"env": {"NAME": "value"}}`.
    """
    words = []
    for name, value in parameters.items():
        if value is None:
            continue
        if isinstance(value, Mapping):
            words += words_of_parameters({f"{name}.{key}": one for key, one in value.items()})
            continue
        if isinstance(value, bool):
            value = str(value).lower()
        elif isinstance(value, (list, tuple)):
            # The words of a command may have commas and spaces.
            is_command = name in ("mapper", "combiner", "reducer", "command", "setup")
            texts = list(map(str, value))
            value = json.dumps(texts) if is_command else ",".join(texts)
        words.append(f"--param={name}={value}")
    return words


def this_host() -> str | None:
    """Returns this machine's id as workers report it: boot id and mount namespace."""
    with suppress(OSError):
        boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        return f"{boot}/{os.stat('/proc/self/ns/mnt').st_ino}"
    with suppress(OSError):
        return subprocess.run(_MACOS_BOOT, capture_output=True, text=True).stdout.strip() or None
    return None
