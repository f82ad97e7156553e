"""A worker as a service: its unit, its control group, and its own user."""

from __future__ import annotations

import json
import os
import plistlib
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from conftest import started

import vivat
from vivat._client.command import binary

NOBODY = 65534
INSTALL = ["service", "install", "--cluster=127.0.0.1:1"]


def run(folder: Path, *words: str, **variables: str) -> str:
    environment = {**os.environ, **variables}
    ran = subprocess.run([binary(), *words], cwd=folder, env=environment, capture_output=True)
    assert ran.returncode == 0, ran.stderr.decode()
    return ran.stdout.decode()


def test_unit_escapes_each_path_as_its_setting_needs(tmp_path: Path) -> None:
    here = tmp_path / 'my "$data" 5%z '
    (here / "w").mkdir(parents=True)
    unit = run(here, *INSTALL, "--dry-run", "--dir=w", "--files=f")
    escaped = str(here).replace("%", "%%")
    assert f"\nWorkingDirectory={escaped}/\n" in unit
    lists = [line for line in unit.splitlines() if line.startswith("ReadWritePaths=")]
    paths = [shlex.split(line.partition("=")[2]) for line in lists]
    assert paths == [[f"{escaped}/w"], [f"-{escaped}/f"]]
    with pytest.raises(AssertionError, match="it has a line end"):
        run(here, *INSTALL, "--dry-run", "--files=a\nb")


def test_installing_restarts_the_worker(tmp_path: Path) -> None:
    (tmp_path / "systemctl").write_text('#!/bin/sh\necho "$2" >>calls\n')
    (tmp_path / "systemctl").chmod(0o755)
    run(tmp_path, *INSTALL, "--user", PATH=str(tmp_path))
    assert (tmp_path / "calls").read_text().split()[1:] == ["daemon-reload", "enable", "restart"]


def test_launchd_gives_the_worker_a_search_path(tmp_path: Path) -> None:
    text = run(tmp_path, *INSTALL, "--user", "--dry-run", VIVAT_LAUNCHD="1", PATH="/r&d:.:/bin")
    if text.startswith("[Unit]"):
        pytest.skip("this build uses launchd only on macOS")
    path = plistlib.loads(text.encode())["EnvironmentVariables"]["PATH"]
    assert path.startswith("/r&d:/bin:/opt/homebrew/bin:")


def test_default_memory_of_commands_follows_a_group_of_version_1(tmp_path: Path) -> None:
    if not shutil.which("unshare") or subprocess.run(["unshare", "-m", "true"]).returncode:
        pytest.skip("only root can give a process mounts of its own")
    script = (
        "mount -t tmpfs none $0 && mkdir $0/memory && "
        f'echo {1 << 30} >$0/memory/memory.limit_in_bytes && exec "$@"'
    )
    limited = ["unshare", "-m", "sh", "-c", script, "/sys/fs/cgroup"]
    with contextmanager(started)(tmp_path / "dir", *limited) as cluster:
        [worker] = cluster.live_workers() or []
    assert worker["settings"]["command_memory_bytes"] == 384 << 20


@pytest.fixture
def foreign() -> Iterator[tuple[vivat.Cluster, Path]]:
    """Starts a cluster as another user. Also yields a folder that this user may only read."""
    if os.geteuid() or not shutil.which("setpriv"):
        pytest.skip("it needs root and setpriv to start a worker as another user")
    # That user cannot search pytest's folders, and may not reach the binary.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        folder, home = Path(name), Path(name, "home")
        folder.chmod(0o755)
        home.mkdir()
        os.chown(home, NOBODY, NOBODY)
        try:
            os.link(binary(), folder / "vivat")
        except OSError:
            shutil.copy(binary(), folder / "vivat")
        user = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
        script = f'cd {home} && exec env -i HOME={home} PATH=/usr/bin:/bin ../vivat "$@"'
        with contextmanager(started)(home / "dir", *user, "sh", "-c", script) as cluster:
            yield cluster, folder


def test_only_what_another_users_worker_cannot_open_is_copied(
    foreign: tuple[vivat.Cluster, Path],
) -> None:
    cluster, folder = foreign
    (folder / "in").mkdir()
    table = folder / "in/a.csv"
    table.write_text("n\na\n")

    def ask(*words: str) -> str:
        return run(folder, *cluster._flags, *words)

    assert ask("run", "word-count", "in", "--reducers=1") == "a\t1\nn\t1\n"
    assert ask("sql", f"from '{table}'") == "n\na\n"
    assert len(list(cluster.run("word-count", str(table)))) == 2
    for output, writer in [("out", 0), ("home/out", NOBODY)]:
        words = ["word-count", "in", f"--output={output}", "--overwrite"]
        ask("run", *words)
        assert (folder / output).stat().st_uid == writer
        assert not json.loads(ask("job", "plan", *words, "-o", "json"))["brought_over"]

    table.chmod(0o600)
    assert ask("each", "in", "--", "cat") == "n\na\n"


def test_side_folder_with_a_private_file_stays_in_place(
    foreign: tuple[vivat.Cluster, Path],
) -> None:
    cluster, folder = foreign
    (folder / "lists").mkdir()
    (folder / "lists/open").write_text("a\n")
    (folder / "lists/private").touch(0o600)
    command = ["--side-file=all=lists", "--", "cat", "-", "all/open"]
    assert run(folder, *cluster._flags, "each", "lists/open", *command) == "a\na\n"

    # The upload of a private input leaves the folder where it is.
    (folder / "secret").write_text("b\n")
    (folder / "secret").chmod(0o600)
    assert run(folder, *cluster._flags, "each", "secret", *command) == "b\na\n"


def test_input_that_is_also_a_side_folder_skips_the_earlier_result(
    foreign: tuple[vivat.Cluster, Path],
) -> None:
    cluster, folder = foreign
    (folder / "in").mkdir()
    (folder / "in/words").write_text("a\n")
    words = ["run", "word-count", "in", "--side-file=all=in", "--output=in/out", "--overwrite"]
    for _ in range(2):
        run(folder, *cluster._flags, *words)
        assert "".join(part.read_text() for part in folder.glob("in/out/part-*")) == "a\t1\n"


def test_workers_elsewhere_get_a_side_folder_only_by_its_url(
    far_cluster: vivat.Cluster, tmp_path: Path
) -> None:
    lists = tmp_path / "lists"
    lists.mkdir()
    (lists / "words").write_text("a\n")

    def count(side: str) -> str:
        words = ["run", "word-count", "lists/words", f"--side-file=all={side}"]
        return run(tmp_path, *far_cluster._flags, *words)

    with pytest.raises(AssertionError, match=r"(?s)it is a folder.*file:///PATH"):
        count("lists")
    assert count(lists.as_uri()) == "a\t1\n"
