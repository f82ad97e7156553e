"""Runs `vivat sql` as a user types it."""

from __future__ import annotations

import shlex
import subprocess

from vivat._client.command import binary


def sql(*words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
    """Runs it, and checks its exit code."""
    ended = subprocess.run(
        [binary(), "sql", *words], input="", capture_output=True, text=True, timeout=300
    )
    assert ended.returncode == code, (words, ended.stderr)
    return ended


def sql_text(*words: str, code: int = 0) -> str:
    """Returns all that it prints."""
    ended = sql(*words, code=code)
    return ended.stdout + ended.stderr


def sql_line(line: str, code: int = 0) -> str:
    """Splits the words as a shell does, and returns the messages."""
    return sql(*shlex.split(line), code=code).stderr
