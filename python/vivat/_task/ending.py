"""Distinguishes a task that finished from one whose process merely exited.

The program `exec` treats exit code 0 as success. But any function can call `os._exit(0)`, which
raises no exception. So the worker's command forks, the task runs in the child, and the child writes
a mark to a pipe when it finishes. Without the mark, code 0 is a failure.
"""

from __future__ import annotations

import atexit
import gc
import os
import signal
import sys
import threading

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Callable, NoReturn

_CUT_SHORT = (
    "A function, or a library that it calls, ended the Python process with exit code 0 before the "
    "task had finished. Return to go on with the next record, or raise an exception."
)

_exit = os._exit


def begin() -> Callable[[], None]:
    """Forks, and returns only in the child. Call the returned function when the task is done.

    It must be called before there are threads, and before large modules are imported. Garbage
    collection is off until the task has loaded its functions, because there is no garbage yet.
    """
    gc.disable()
    heard, told = os.pipe()
    task = os.fork()
    if task:
        os.close(told)
        _follow(task, heard)
    os.close(heard)
    _show_exits()
    return lambda: _mark(told)


def leave(code: int) -> NoReturn:
    """Exits, without waiting for threads that functions have left running."""
    if sum(not thread.daemon for thread in threading.enumerate()) > 1:
        atexit._run_exitfuncs()
        sys.stderr.flush()
        _exit(code)
    sys.exit(code)


def _mark(told: int) -> None:
    os.write(told, b".")


def _show_exits() -> None:
    """Makes `os._exit` raise an exception, so that the traceback shows who called it."""
    task = os.getpid()

    def shown(status: int) -> NoReturn:
        # Child processes may exit freely. On another thread the exception would go unnoticed.
        if os.getpid() == task and threading.current_thread() is threading.main_thread():
            raise SystemExit(f"os._exit({status}) would end the task before its last record")
        _exit(status)

    os._exit = shown


def _follow(task: int, heard: int) -> NoReturn:
    """Waits for the task, and exits with the same code or signal."""
    # The worker must notice when the task closes its input or output.
    nothing = os.open(os.devnull, os.O_RDWR)
    os.dup2(nothing, 0)
    os.dup2(nothing, 1)
    code = os.waitstatus_to_exitcode(os.waitpid(task, 0)[1])
    if code < 0:
        if -code != signal.SIGKILL:
            signal.signal(-code, signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    if code == 0 and not _is_marked(heard):
        from vivat.errors import TRACEBACK_MARK

        print(f"{TRACEBACK_MARK}\n{_CUT_SHORT}", file=sys.stderr, flush=True)
        code = 1
    os._exit(code)


def _is_marked(heard: int) -> bool:
    # Leftover processes of the task may still hold the pipe's write end.
    os.set_blocking(heard, False)
    try:
        return bool(os.read(heard, 1))
    except BlockingIOError:
        return False
