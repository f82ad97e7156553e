"""A cluster whose masters a test can kill, and that forgets jobs as soon as the test wants."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from waiting import wait_until

from vivat._client.command import binary


class Masters:
    """Masters and one worker on loopback, without certificates."""

    def __init__(self, directory: Path, count: int, finished_jobs: int):
        self._directory, self._finished_jobs = directory, finished_jobs
        with ExitStack() as stack:
            servers = (socket.create_server(("127.0.0.1", 0)) for _ in range(2 * count))
            ports = [stack.enter_context(server).getsockname()[1] for server in servers]
        addresses = [f"127.0.0.1:{port}" for port in ports]
        self._listen, self._raft = addresses[:count], addresses[count:]
        self.address = ",".join(self._listen)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def spawn(self, name: str, *words: str) -> None:
        with open(self._directory / f"{name}.log", "ab") as log:
            line = [binary(), *words, f"--dir={self._directory / name}", "--identity=none"]
            self.processes[name] = subprocess.Popen(line, stdout=log, stderr=log)

    def start(self, seat: int) -> None:
        peers = ",".join(f"{number}={address}" for number, address in enumerate(self._raft))
        places = (f"--listen={self._listen[seat]}", f"--raft={self._raft[seat]}", "--http=none")
        bound = f"--finished-jobs={self._finished_jobs}"
        self.spawn(str(seat), "master", f"--id={seat}", f"--peers={peers}", bound, *places)

    def kill(self, name: int | str) -> None:
        process = self.processes.pop(str(name))
        process.kill()
        process.wait()

    def run(self, *words: str, exit: int | None = 0) -> subprocess.CompletedProcess[str]:
        line = [binary(), f"--cluster={self.address}", "--identity=none", *words]
        ended = subprocess.run(line, input="a b\n", capture_output=True, text=True, timeout=300)
        assert exit in (None, ended.returncode), (words, ended.returncode, ended.stderr)
        return ended

    def json(self, *words: str) -> Any:
        return json.loads(self.run("-ojson", *words).stdout)

    def leader(self) -> int:
        """Waits for a leader, and returns its seat."""
        status: dict[str, Any] = {}

        def has_leader() -> bool:
            printed = self.run("-ojson", "cluster", "status", exit=None).stdout
            status.update(json.loads(printed or "{}"))
            return status.get("leader_id") is not None

        wait_until(has_leader, "a leader")
        return int(status["leader_id"])


@contextmanager
def started(
    directory: Path, *worker_flags: str, count: int = 1, finished_jobs: int = 1000
) -> Iterator[Masters]:
    masters = Masters(directory, count, finished_jobs)
    try:
        for seat in range(count):
            masters.start(seat)
        flags = (f"--cluster={masters.address}", "--listen=127.0.0.1:0", "--slots=2")
        masters.spawn("worker", "worker", *flags, *worker_flags)
        masters.leader()
        wait_until(lambda: masters.json("node", "list"), "the worker")
        wait_until(lambda: masters.json("cluster", "status")["level"] >= 5, "the level")
        yield masters
    finally:
        for name in list(masters.processes):
            masters.kill(name)
