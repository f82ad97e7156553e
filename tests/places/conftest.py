"""Runs each test over the places that VIVAT_TEST_PLACES names.

docs/development/testing.md has the form of that variable.

A test gets every place by the argument `place`, and some of them by `folder`, `local_folder`,
`twice_mounted`, `bucket` or `team`.
"""

from __future__ import annotations

import os
import secrets
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import mounts
import pytest
from jobs import Vivat, count, finish
from places import Folder, Place

NAMED = os.environ.get("VIVAT_TEST_PLACES") or "local"
NAMES = list(mounts.KINDS) if NAMED == "all" else NAMED.split(",")


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    items[:] = [test for test in items if applies(test.fixturenames, test.callspec.params["top"])]


def applies(fixtures: list[str], name: object) -> bool:
    if "twice_mounted" in fixtures:
        return name in mounts.MOUNTED_TWICE or "=" in str(name)
    if "local_folder" in fixtures:
        return name == "local"
    if "folder" in fixtures:
        return name != "minio"
    return name == "minio" or not {"bucket", "team"} & set(fixtures)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Prints why tests were skipped, in the form that `.ci/run` lists."""
    reports = terminalreporter.stats.get("skipped", [])
    for reason in sorted({report.longrepr[2].removeprefix("Skipped: ") for report in reports}):
        terminalreporter.write_line(f"SKIPPED: {reason}")


@pytest.fixture(scope="session", params=NAMES)
def top(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Place]:
    name = request.param
    with ExitStack() as stack:
        if name in mounts.KINDS:
            yield mounts.KINDS[name](stack, tmp_path_factory.mktemp(name))
            return
        paths = [Path(path).resolve() for path in name.split("=", 1)]
        assert all(map(Path.is_dir, paths)), f"{name} is no folder, nor in {list(mounts.KINDS)}"
        own = Folder(*paths).create_child(f"vivat-test-{secrets.token_hex(4)}")
        stack.callback(shutil.rmtree, own.path, ignore_errors=True)
        yield own


@pytest.fixture
def place(top: Place) -> Place:
    return top.create_child(secrets.token_hex(4))


@pytest.fixture
def folder(place: Place) -> Place:
    return place


@pytest.fixture
def local_folder(place: Place) -> Place:
    return place


@pytest.fixture
def bucket(place: Place) -> Place:
    return place


@pytest.fixture
def twice_mounted(folder: Folder) -> tuple[Folder, Folder]:
    assert folder.second_mount
    return folder, Folder(folder.second_mount)


@pytest.fixture
def vivat(place: Place, tmp_path: Path) -> Iterator[Vivat]:
    command = Vivat(tmp_path, place.environment())
    yield command
    command.end_all()


@pytest.fixture(scope="session")
def failpoints(tmp_path_factory: pytest.TempPathFactory) -> None:
    command = Vivat(tmp_path_factory.mktemp("failpoints"), {})
    command.failpoints.write_text("commit-begin kill\n")
    code, _ = finish(command.start(count(command.inputs({"a": b"word"}), "out")))
    if code == 0:
        pytest.skip("a release build has no failpoints, which rivals and some kills need")
