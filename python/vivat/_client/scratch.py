"""Temporary places for what one job of a script writes and another reads.

A place goes when it is removed, when nothing refers to it, or when the script ends. A second
process, `janitor.py`, knows all places, so they also go if the script is killed.
"""

from __future__ import annotations

import atexit
import json
import os
import re
import secrets
import shutil
import subprocess
import sys
import threading
import weakref
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from tempfile import mkdtemp
from typing import TYPE_CHECKING, Any

from vivat._client.command import binary, writing_scratch
from vivat.errors import NotFound, TimedOut, Unavailable, VivatError

if TYPE_CHECKING:
    from vivat.cluster import Cluster

# A script that ends waits this long for its places to go. The janitor then goes on alone.
_EXIT_SECONDS = 5


class Scratch:
    """A dataset called `PURPOSE-...`, or a folder if there is no cluster. `path` is an output."""

    def __init__(self, cluster: Cluster, purpose: str):
        self._cluster = cluster
        self.name = f"{purpose}-{secrets.token_hex(8)}"
        self.is_dataset = cluster.live_workers() is not None
        self._has_writer = False
        command = None
        if self.is_dataset:
            self.path = self._root = f"vivat://{self.name}"
            words = [binary(), *cluster._flags]
            command = {"words": words, "environment": dict(os.environ), "directory": os.getcwd()}
        else:
            self._root = mkdtemp(prefix=f"vivat-{purpose}-")
            self.path = f"{self._root}/{self.name}"
        _janitor.start()
        _janitor.send("add", self._root, command)
        self._finalizer = weakref.finalize(self, _janitor.send, "remove", self._root)

    @contextmanager
    def writing(self) -> Iterator[str]:
        """Yields the path for a job's output. If the job outlives the block, it gets cancelled."""
        try:
            with writing_scratch():
                yield self.path
        except (TimedOut, Unavailable):
            self._has_writer = self.is_dataset
            raise
        finally:
            if not self._has_writer:
                _janitor.send("written", self._root)

    def keep(self) -> None:
        """Leaves the place to the user, because a job that outlives the script reads it."""
        if self._finalizer.detach():
            _janitor.send("forget", self._root)

    def remove(self) -> None:
        """Removes the place unless it is kept. The janitor takes over if that must wait."""
        if not self._finalizer.alive:
            return
        if not self._has_writer and self._try_removal():
            self.keep()
        else:
            self._finalizer()

    def _try_removal(self) -> bool:
        if not self.is_dataset:
            shutil.rmtree(self._root, ignore_errors=True)
            return True
        try:
            self._cluster.remove(self.name)
        except VivatError as error:
            return isinstance(error, NotFound)
        return True


class Places:
    """The places of one call. `stack` removes them."""

    def __init__(self, cluster: Cluster, stack: ExitStack):
        self._cluster = cluster
        self._stack = stack
        self._places: list[Scratch] = []

    def add(self, purpose: str) -> Scratch:
        """Returns a new place."""
        self._places.append(Scratch(self._cluster, purpose))
        self._stack.callback(self._places[-1].remove)
        return self._places[-1]

    def keep(self) -> None:
        """Leaves all of them to the user."""
        for place in self._places:
            place.keep()


@contextmanager
def guarded(folder: os.PathLike[str]) -> Iterator[None]:
    """Lets the janitor, if one runs, remove a folder if the script is killed within the block."""
    _janitor.send("add", os.fspath(folder))
    try:
        yield
    finally:
        _janitor.send("forget", os.fspath(folder))


def purpose_of(path: str) -> str | None:
    """Returns what a temporary place is for, or `None` for another path."""
    found = re.search(r"(?:^|/)(cache|flow|pieces|side)-[0-9a-f]{16}$", path)
    return found[1] if found else None


class _Janitor:
    """The script's end of the pipe to `janitor.py`."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        # The garbage collector may send a line while this thread holds the lock.
        self._lock = threading.RLock()

    def start(self) -> None:
        with self._lock:
            if self._process is None or self._process.poll() is not None:
                program = os.path.join(os.path.dirname(__file__), "janitor.py")
                self._process = subprocess.Popen(
                    [sys.executable, "-I", "-S", program],
                    bufsize=0,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    # A signal to the script's process group must not reach it.
                    start_new_session=True,
                )

    def send(self, event: str, path: str, command: Any = None) -> None:
        line = json.dumps([event, path, command]).encode() + b"\n"
        with self._lock, suppress(BrokenPipeError):
            while line and self._process and self._process.stdin:
                line = line[self._process.stdin.write(line) :]

    def stop(self) -> None:
        process, self._process = self._process, None
        if process and process.stdin:
            process.stdin.close()
            with suppress(subprocess.TimeoutExpired):
                process.wait(_EXIT_SECONDS)

    def leave_to_parent(self) -> None:
        """Closes the pipe after a fork. A child must neither keep nor remove these places."""
        self._lock = threading.RLock()
        # The janitor is no child of this process, so the wait returns at once.
        self.stop()


_janitor = _Janitor()
atexit.register(_janitor.stop)
os.register_at_fork(after_in_child=_janitor.leave_to_parent)
