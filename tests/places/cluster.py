"""A cluster of real processes on loopback, with identities and a folder of secrets."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import threading
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from jobs import BINARY, TIMEOUT_S, wait_until

ROOT = Path(__file__).resolve().parents[2]


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in held]


def start_decoy(stack: ExitStack, requests: list[str]) -> str:
    """Returns the URL of a server that notes and refuses all requests."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requests.append(self.requestline)
            self.send_error(403)

        do_HEAD = do_POST = do_PUT = do_GET

    server = stack.enter_context(HTTPServer(("127.0.0.1", 0), Handler))
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    stack.callback(thread.join)
    stack.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"


class Cluster:
    """Begins with one master. Its clients have no keys for any store."""

    def __init__(self, stack: ExitStack, top: Path) -> None:
        self.stack = stack
        self.top = top
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        # All that clients have printed.
        self.printed: list[str] = []
        # Requests for the machine's role, or to the store that a process has without a secret.
        self.stray_requests: list[str] = []
        for name in ("home", "logs", "secrets", "signals", "temporary", "workers"):
            (top / name).mkdir()

        decoy = start_decoy(stack, self.stray_requests)
        address, raft = free_addresses(2)
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(top / "home"),
            "TMPDIR": str(top / "temporary"),
            "PYTHONPATH": str(ROOT / "python"),
            "VIVAT_BINARY": BINARY,
            "VIVAT_CLUSTER": address,
            "AWS_METADATA_ENDPOINT": decoy,
            "AWS_ENDPOINT_URL": decoy,
            "AWS_ALLOW_HTTP": "true",
        }
        self.run("admin", "cluster", "init", f"--dir={top}")
        master = [BINARY, "master", "-v", "--id=0", "--dir=master", "--authority=authority.pem"]
        master += [f"--listen={address}", f"--raft={raft}", f"--peers=0={raft}", "--http=none"]
        self.start("master", master)

    def start(self, name: str, command: list[str], **variables: str) -> None:
        environment = {**self.environment, **variables}
        with (self.top / "logs" / name).open("w") as log:
            process = subprocess.Popen(
                command, cwd=self.top, env=environment, stdout=log, stderr=log
            )
        self.processes[name] = process
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

    def issue(self, identity: str, file: str) -> None:
        words = ["cluster", "identity", "issue", f"--authority={self.top}/authority.pem"]
        self.run("admin", *words, identity, str(self.top / file))

    def add_worker(self, name: str, binary: str, *flags: str, **variables: str) -> str:
        """Returns the worker's id once it has registered."""
        (self.top / "workers" / name).mkdir()
        self.issue(f"worker/{name}", f"workers/{name}/identity.pem")
        command = [binary, "worker", "-v", f"--dir=workers/{name}", "--slots=1", *flags]
        self.start(name, command, **variables)
        process = self.processes[name]

        def ids() -> list[str]:
            assert process.poll() is None, (self.top / "logs" / name).read_text()
            nodes = self.view("node", "list")
            return [node["worker_id"] for node in nodes if node["pid"] == process.pid]

        wait_until(lambda: bool(ids()), f"the worker {name} has registered")
        return ids()[0]

    def call(self, user: str, command: list[str]) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(
            command,
            cwd=self.top / "home",
            env={**self.environment, "VIVAT_IDENTITY": f"{self.top}/{user}.pem"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
        )
        self.printed += [done.stdout, done.stderr]
        return done

    def run(self, user: str, *words: str, code: int = 0) -> str:
        """Checks the exit code of a command of Vivat, and returns its standard output."""
        done = self.call(user, [BINARY, *words])
        assert done.returncode == code, f"{words} exits with {done.returncode}: {done.stderr}"
        return done.stdout.strip()

    def view(self, *words: str) -> Any:
        return json.loads(self.run("admin", *words, "-o", "json"))

    def arguments(self) -> bytes:
        """Returns the command lines of the cluster's processes and of all that they started."""
        parents = {}
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                fields = (folder / "stat").read_text().rpartition(")")[2].split()
                parents[int(folder.name)] = int(fields[1])

        lines = []
        pending = [process.pid for process in self.processes.values()]
        while pending:
            pid = pending.pop()
            pending += [child for child, parent in parents.items() if parent == pid]
            with suppress(OSError):
                lines.append(Path(f"/proc/{pid}/cmdline").read_bytes())
        return b"\n".join(lines)
