"""What the tests share: the binary, sample files, and a cluster of this machine."""

from __future__ import annotations

import os
import re
import resource
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

import vivat
from vivat._client.command import binary

ROOT = Path(__file__).resolve().parents[2]
BOOKS = str(ROOT / "data/input/*.txt")


def pytest_configure() -> None:
    built = ROOT / "target/debug/vivat"
    if "VIVAT_BINARY" not in os.environ and built.is_file():
        os.environ["VIVAT_BINARY"] = str(built)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Prints skipped tests in the form that `.ci/run` lists."""
    for report in terminalreporter.stats.get("skipped", []):
        _file, _line, reason = report.longrepr
        terminalreporter.write_line(f"SKIPPED: {reason} ({report.nodeid})")


def processor_seconds() -> float:
    """Returns the time of this process, and of the children that it has waited for."""
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


class CostClock:
    """Records processor time for `.ci/run`, each second under one name."""

    def __init__(self) -> None:
        self.charged_seconds = 0.0

    def charge(self, name: str) -> None:
        """Records the time since the last call."""
        now = processor_seconds()
        if path := os.environ.get("CI_COSTS"):
            with open(path, "a") as costs:
                costs.write(f"test\t{name}\t{now - self.charged_seconds:.2f}\n")
        self.charged_seconds = now


COST_CLOCK = CostClock()


def pytest_collection_finish() -> None:
    COST_CLOCK.charge("(importing and collecting the tests of Python)")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    result = yield
    COST_CLOCK.charge(item.nodeid)
    return result


@pytest.fixture(autouse=True)
def no_cluster(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Hides the clusters that the user's own settings name, and keeps temporary files apart."""
    for name in ("VIVAT_CLUSTER", "VIVAT_CONTEXT", "VIVAT_IDENTITY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    # Files of submitted jobs stay in it.
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[vivat.Cluster]:
    """Starts a secured cluster of one master and one worker."""
    yield from started(tmp_path_factory.mktemp("cluster") / "dir")
    COST_CLOCK.charge("(the cluster that the tests of Python share)")


@pytest.fixture
def far_cluster(tmp_path: Path) -> Iterator[vivat.Cluster]:
    """Starts one with mounts of its own, so that its worker counts as another machine."""
    if not shutil.which("unshare") or subprocess.run(["unshare", "-m", "true"]).returncode:
        pytest.skip("only root can give a process mounts of its own")
    yield from started(tmp_path / "far", "unshare", "-m")


def started(directory: Path, *before: str, workers: int = 1) -> Iterator[vivat.Cluster]:
    words = ["dev", "--masters=1", "--slots=2", "--port=0", f"--dir={directory}"]
    words.append(f"--workers={workers}")
    process = subprocess.Popen([*before, binary(), *words], stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    try:
        line = next(line for line in process.stdout if line.startswith("export "))
        told = dict(re.findall(r"VIVAT_(\w+)=(\S+)", line))
        yield vivat.connect(told["CLUSTER"], identity=told.get("IDENTITY"))
    finally:
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=60)
