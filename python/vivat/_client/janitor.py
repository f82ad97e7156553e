"""A program that removes a script's temporary folders and datasets, even if the script is killed.

Each line of standard input is JSON, `[EVENT, PATH, COMMAND]`. When the input ends, the script has
ended, and all known paths are removed. This file runs by itself, and imports nothing of Vivat.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from threading import Semaphore, Thread
from typing import Any

_NOT_FOUND, _CONFLICT, _UNAVAILABLE = 3, 4, 5
# How many seconds a removal is repeated after each exit code: the script's last command may still
# submit the job that writes the dataset, a job may still read it, or the masters may come back.
_RETRY_SECONDS = {_NOT_FOUND: 120, _CONFLICT: 24 * 3600, _UNAVAILABLE: 120}
_PAUSE_SECONDS_MAX = 30
_COMMAND_SECONDS_MAX = 120
_commands = Semaphore(4)


class _Leftover:
    """A folder or a dataset. `command` has the words, environment and directory of `vivat`."""

    def __init__(self, path: str, command: dict[str, Any]):
        self._path = path
        self._command = command
        self.has_writer = True

    def remove(self) -> None:
        if self._command:
            self._remove_dataset()
            return
        shutil.rmtree(self._path, ignore_errors=True)
        if self.has_writer:
            # A job ends with its script, but may make the folder again until then.
            time.sleep(1)
            shutil.rmtree(self._path, ignore_errors=True)

    def _remove_dataset(self) -> None:
        began, pause = time.monotonic(), 1
        while True:
            if self.has_writer:
                self._cancel_writer()
            code, _ = self._run("data", "rm", self._path.removeprefix("vivat://"), "--yes")
            is_gone = code == _NOT_FOUND and not self.has_writer
            if is_gone or time.monotonic() - began >= _RETRY_SECONDS.get(code, 0):
                return
            time.sleep(pause)
            pause = min(2 * pause, _PAUSE_SECONDS_MAX)

    def _cancel_writer(self) -> None:
        code, printed = self._run("job", "list", "--limit=1000")
        for job in [] if code else json.loads(printed):
            if job["output"] != self._path:
                continue
            self.has_writer = job["state"] not in ("succeeded", "failed", "cancelled")
            if self.has_writer:
                self._run("job", "cancel", job["job_id"])
            return

    def _run(self, *words: str) -> tuple[int, bytes]:
        directory = self._command["directory"]
        with _commands, suppress(subprocess.TimeoutExpired):
            ended = subprocess.run(
                [*self._command["words"], "--print=json", *words],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                env=self._command["environment"],
                cwd=directory if os.path.isdir(directory) else "/",
                timeout=_COMMAND_SECONDS_MAX,
            )
            return ended.returncode, ended.stdout
        return _UNAVAILABLE, b""


def _main() -> None:
    known: dict[str, _Leftover] = {}
    for line in sys.stdin:
        try:
            event, path, command = json.loads(line)
        except ValueError:
            # The script was killed amid this line.
            continue
        if event == "add":
            known[path] = _Leftover(path, command)
        elif event == "written" and path in known:
            known[path].has_writer = False
        elif (leftover := known.pop(path, None)) and event == "remove":
            Thread(target=leftover.remove).start()
    for leftover in known.values():
        Thread(target=leftover.remove).start()


if __name__ == "__main__":
    _main()
