"""Runs the binary without a cluster, and reads its results without it."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from places import Place

BUILT = Path(__file__).resolve().parents[2] / "target/debug/vivat"
BINARY = os.path.abspath(os.environ.get("VIVAT_BINARY", BUILT))
TIMEOUT_S = 120
EXIT_CONFLICT = 4


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.02)


class Vivat:
    """The command, in a local folder and with none of the user's settings."""

    def __init__(self, home: Path, variables: dict[str, str]) -> None:
        self.home = home
        self.failpoints = home / "failpoints"
        self.processes: list[subprocess.Popen[str]] = []
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "TMPDIR": str(home / "temporary"),
            "VIVAT_FAILPOINTS": str(self.failpoints),
            **variables,
        }
        (home / "temporary").mkdir()

    def start(self, words: list[str], under: Sequence[str] = ()) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [*under, BINARY, *words],
            cwd=self.home,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            umask=0o022,
        )
        self.processes.append(process)
        return process

    def run(self, words: list[str], code: int = 0) -> str:
        """Checks the exit code, and returns what the command said."""
        found, said = finish(self.start(words))
        assert found == code, said
        return said

    def race(self, *commands: list[str]) -> list[int]:
        """Holds the jobs before their commits, releases all at once, and returns the exit codes."""
        struck = self.failpoints.with_suffix(".struck")
        struck.write_text("")
        self.failpoints.write_text("commit-begin wait\n")
        rivals = [self.start(words) for words in commands]

        def all_are_held() -> bool:
            for rival in rivals:
                assert rival.poll() is None, finish(rival)
            return len(struck.read_text().splitlines()) == len(rivals)

        wait_until(all_are_held, "all jobs begin to commit")
        self.failpoints.unlink()
        return [finish(rival)[0] for rival in rivals]

    def inputs(self, files: dict[str, bytes], folder: str = "in") -> str:
        (self.home / folder).mkdir(exist_ok=True)
        for name, content in files.items():
            (self.home / folder / name).write_bytes(content)
        return folder

    def end_all(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait(TIMEOUT_S)


def finish(process: subprocess.Popen[str]) -> tuple[int, str]:
    said, _ = process.communicate(timeout=TIMEOUT_S)
    # Pytest shows this if the test fails.
    print(f"$ {process.args!r}\n{said}exit code {process.returncode}")
    return process.returncode, said


def copy(source: str, output: str, *flags: str) -> list[str]:
    return ["each", source, "--output", output, *flags, "--stdout", "{name}", "--", "cat"]


def count(source: str, output: str, *flags: str) -> list[str]:
    return ["run", "word-count", source, "--reducers=1", "--output", output, *flags]


def result(place: Place, name: str = "out") -> dict[str, bytes]:
    """Returns all files of a complete result except its markers, so leftovers show."""
    files = place.files(name)
    assert "_SUCCESS" in files, sorted(files)
    return {path: content for path, content in files.items() if not is_marker(path)}


def is_marker(path: str) -> bool:
    return path in ("_SUCCESS", "_manifest.json") or path.startswith("_job.")
