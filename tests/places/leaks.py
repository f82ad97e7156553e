"""Collects all that a cluster stores and shows, for a search for the values of secrets."""

from __future__ import annotations

import html
import re
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

from cluster import Cluster, free_addresses
from jobs import BINARY, TIMEOUT_S, wait_until


def collect(cluster: Cluster) -> dict[str, bytes]:
    """Returns the content of each place by its name."""
    top = cluster.top
    (top / "reports").mkdir()
    logs = []
    jobs = [job["job_id"] for job in cluster.view("job", "list", "--limit=1000")]
    for job in jobs:
        logs.append(cluster.run("admin", "job", "logs", job))
        cluster.run("admin", "job", "report", job, f"--html={top}/reports/{job}.html")
    cluster.run("admin", "cluster", "snapshot", "save", f"{top}/backup")
    return {
        "pages": read_pages(cluster, jobs),
        "the master's directory": read_folder(top / "master"),
        "the workers' directories": read_folder(top / "workers"),
        "a backup": (top / "backup").read_bytes(),
        "logs of processes": read_folder(top / "logs"),
        "logs of jobs": "\n".join(logs).encode(),
        "reports": read_folder(top / "reports"),
        "output of clients": "\n".join(cluster.printed).encode(),
    }


def read_folder(folder: Path) -> bytes:
    contents = []
    for path in filter(Path.is_file, folder.rglob("*")):
        # Workers delete the files of jobs that have ended.
        with suppress(FileNotFoundError):
            contents.append(path.read_bytes())
    return b"\n".join(contents)


def read_pages(cluster: Cluster, jobs: list[str]) -> bytes:
    """Follows the links of the web UI, except those that only sort or filter."""
    (address,) = free_addresses(1)
    command = [BINARY, "ui", f"--listen={address}", "--no-browser", "--identity=admin.pem"]
    cluster.start("ui", command)
    wait_until(lambda: address in (cluster.top / "logs/ui").read_text(), "the UI listens")

    pages: dict[str, bytes] = {}
    pending = {"/", *(f"/jobs/{job}" for job in jobs)}
    while pending:
        path = pending.pop()
        with closing(HTTPConnection(address, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", path)
            pages[path] = connection.getresponse().read()
        links = re.findall(r'href="(/[^"?#]*(?:\?download=\w+)?)"', pages[path].decode())
        pending |= set(map(html.unescape, links)) - pages.keys()
    assert any(path.endswith("?download=log") for path in pages), sorted(pages)
    return b"\n".join(pages.values())
