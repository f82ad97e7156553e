"""A task succeeds only if it came to its end, whatever ends its process. No cluster is needed."""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
import sys
import threading
from dataclasses import replace
from pathlib import Path
from typing import Any, Callable

import pytest

import vivat
from vivat._packing.packing import pack
from vivat.sinks import Text


def run(function: Callable[[str], Any], directory: Path) -> subprocess.CompletedProcess[str]:
    """Runs a function over three lines, as a worker does."""
    plan = vivat.files("lines.txt").map(function)._plan
    (directory / "job.zip").write_bytes(pack(replace(plan, sink=Text())))
    words = [sys.executable, "job.zip", "map", "0"]
    return subprocess.run(words, input="a\nb\nc\n", capture_output=True, text=True, cwd=directory)


def exit_at_b(line: str) -> str:
    if line == "b":
        os._exit(0)
    return line


def exit_in_a_library(line: str) -> None:
    ctypes.CDLL(None).exit(0)


def exit_in_a_thread(line: str) -> None:
    thread = threading.Thread(target=os._exit, args=(0,))
    thread.start()
    thread.join()


def test_exit_of_a_function_is_told_with_its_line_and_record(tmp_path: Path) -> None:
    ended = run(exit_at_b, tmp_path)
    assert ended.returncode == 1
    assert "At the record 'b'" in ended.stderr and "in exit_at_b" in ended.stderr


@pytest.mark.parametrize("function", [exit_in_a_library, exit_in_a_thread])
def test_exit_that_nothing_in_python_sees_fails_the_task(function: Any, tmp_path: Path) -> None:
    ended = run(function, tmp_path)
    assert ended.returncode == 1 and "ended the Python process" in ended.stderr


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSEGV])
def test_signal_that_ends_a_task_reaches_the_worker(number: int, tmp_path: Path) -> None:
    ended = run(lambda line: os.kill(os.getpid(), number), tmp_path)
    assert ended.returncode == -number


def test_children_of_a_function_end_as_they_like(tmp_path: Path) -> None:
    def child(line: str) -> int:
        made = os.fork()
        if made == 0:
            sys.exit(0) if line == "b" else os._exit(0)
        return os.waitpid(made, 0)[1]

    ended = run(child, tmp_path)
    assert (ended.returncode, ended.stdout) == (0, "0\n0\n0\n")
