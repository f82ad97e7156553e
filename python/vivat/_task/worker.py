"""Runs one task of a Python job: `python JOB.zip map|reduce|merge|serve NUMBER`.

It is a command of the program `exec`, which reads and writes lines, or it serves the inputs of
`each`. Output of user functions goes to standard error, which is the log of the attempt.
"""

from __future__ import annotations

import gc
import io
import marshal
import os
import sys
from collections.abc import Iterable
from typing import IO, Callable

from vivat import counters, randomness
from vivat._task import heartbeat, loading, reports, version_remarks
from vivat._task.ending import leave
from vivat._task.task import Task
from vivat._task.tracebacks import Reading, tell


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
        left_files = reports.LeftFiles(own)
        _place(own, content)
        settings = marshal.loads(content("settings"))
        version_remarks.start(settings)
        if settings.get("links") or settings.get("models"):
            from vivat._packing import side_files

            side_files.link(settings.get("links", {}), settings.get("models"))
        randomness.start(*settings.get("seeds", ("", {})))
        loading.prepare_children()
        plan = loading.load(content)
        # Everything loaded so far lives until exit, so the garbage collector can skip it.
        gc.freeze()
        gc.enable()
        heartbeat.start()
        if role == "serve":
            from vivat._task.serving import serve

            def run(data: IO[bytes], name: str) -> Iterable[bytes]:
                reading.records(())
                # The folder of the script's own values has another name each time.
                known = os.path.basename(name) if settings.get("is_local") else name
                if known != name:
                    reports.name_input(known)
                yield from Task(plan, reading, data, name).serve(step, known)
                left_files.report()
                version_remarks.count()

            names_files = plan.names_files(step)
            serve(source, out, run, lambda error: tell(error, reading, origins), names_files)
        else:
            out.writelines(getattr(Task(plan, reading, source), role)(step))
            left_files.report()
            version_remarks.count()
    except BaseException as error:
        if os.getpid() != this:
            # A function forked, and this is the child exiting. It must not write the task's output.
            os._exit(0 if isinstance(error, SystemExit) and not error.code else 1)
        # This includes `SystemExit`: a task that ends early with code 0 would lose records.
        tell(error, reading, origins)
        counters.report()
        leave(1)
    randomness.report()
    counters.report()
    out.close()
    finish()
    leave(0)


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
    if os.environ.pop("VIVAT_REQUIREMENTS", None):
        import site

        packages = os.path.realpath("environment")
        sys.path.insert(1, packages)
        site.addsitedir(packages)
        # Functions may start the programs of their packages.
        for name, folder in (("PATH", f"{packages}/bin"), ("PYTHONPATH", packages)):
            os.environ[name] = os.pathsep.join(filter(None, [folder, os.environ.get(name)]))
    sys.path.insert(0, os.getcwd())
