"""What functions find around them: models, the sandbox and its limits, GPUs, and packages."""

from __future__ import annotations

import ctypes
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import ROOT

import vivat
from vivat._client.command import binary

POOLS = """
import functools, multiprocessing, vivat

@functools.cache
def square(number):
    return number * number

def squares(method):
    with multiprocessing.get_context(method).Pool(1) as pool:
        return sum(pool.map_async(square, range(4)).get(60))

print(vivat.items({methods}).map(squares).collect())
"""


def landlock_version() -> int:
    return int(ctypes.CDLL(None).syscall(444, None, 0, 1)) if sys.platform == "linux" else 0


needs_sockets = pytest.mark.skipif(landlock_version() < 9, reason="Landlock cannot confine sockets")


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "here").mkdir()
    (tmp_path / "here/input").touch()
    monkeypatch.chdir(tmp_path / "here")


@pytest.fixture
def snapshot(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Makes a cache of Hugging Face with one model, and a token in it."""
    model = tmp_path / "hub/models--own--tiny"
    for name, text in {"blobs/9f": "42", "refs/main": "c0", "../token": "secret"}.items():
        (model / name).parent.mkdir(parents=True, exist_ok=True)
        (model / name).write_text(text)
    (model / "snapshots/c0/onnx").mkdir(parents=True)
    (model / "snapshots/c0/onnx/weights").symlink_to("../../../blobs/9f")
    monkeypatch.setenv("HF_HUB_CACHE", str(model.parent))
    return model / "snapshots/c0"


def test_model_loads_by_name_and_the_token_stays_closed(
    cluster: vivat.Cluster, snapshot: Path
) -> None:
    token = snapshot.parents[2] / "token"

    def load(_: int) -> Any:
        model = Path.home() / ".cache/huggingface/hub/models--own--tiny"
        folder = model / "snapshots" / (model / "refs/main").read_text()
        is_open = subprocess.run(["cat", token]).returncode == 0
        return (folder / "onnx/weights").read_text(), is_open

    expected = [("42", not landlock_version())]
    assert vivat.items([0]).map(load).collect() == expected
    assert vivat.items([0]).map(load).collect(param="network=true") == expected
    assert cluster.items([0], models="own/tiny").map(load).collect() == expected
    with pytest.raises(vivat.NotFound, match="hf download own/other"):
        cluster.items([0], models="own/other").collect()


@pytest.mark.parametrize("files", [0, 70])
def test_links_of_a_folder_come_along(cluster: vivat.Cluster, snapshot: Path, files: int) -> None:
    for number in range(files):
        (snapshot / str(number)).touch()
    flow = cluster.items(["m/onnx/weights"], side_file=f"m={snapshot}")
    assert flow.map(lambda name: Path(name).read_text()).collect() == ["42"]


def test_workers_elsewhere_get_models_and_folders_and_their_result_one_schema(
    far_cluster: vivat.Cluster, snapshot: Path
) -> None:
    def share(folder: str) -> Any:
        weights = int(Path(folder, "onnx/weights").read_text())
        return {"share": weights if folder == "c0" else weights / 8}

    folders = ["c0", ".cache/huggingface/hub/models--own--tiny/snapshots/c0"]
    flow = far_cluster.items(folders, python=sys.executable, models="own/tiny", side_file=snapshot)
    saved = flow.map(share).save("out", "parquet")
    assert repr(saved.records()) == repr([{"share": 42.0}, {"share": 5.25}])


def test_pools_find_the_functions_of_the_script(monkeypatch: pytest.MonkeyPatch) -> None:
    methods = ["fork", "spawn", "forkserver"][: 3 if landlock_version() >= 9 else 2]
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "python"))
    # The path of a socket below it would be too long.
    monkeypatch.setenv("TMPDIR", tempfile.mkdtemp("long" * 10))
    said = subprocess.check_output([sys.executable, "-c", POOLS.format(methods=methods)], text=True)
    assert said == f"{[14] * len(methods)}\n"


@pytest.fixture
def services() -> Iterator[list[str]]:
    """Listens as a service of the machine: in a folder that commands read, and by a bare name."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        addresses = [f"{folder}/service", f"\0{folder}"]
        with socket.socket(socket.AF_UNIX) as named, socket.socket(socket.AF_UNIX) as abstract:
            for listener, address in zip((named, abstract), addresses):
                listener.bind(address)
                listener.listen()
            yield addresses


@needs_sockets
def test_sockets_reach_only_those_of_the_task(services: list[str]) -> None:
    def reached(addresses: list[str]) -> list[bool]:
        found = []
        with socket.socket(socket.AF_UNIX) as own:
            own.bind("own")
            own.listen()
            for address in ["own", *addresses]:
                with socket.socket(socket.AF_UNIX) as client:
                    found.append(client.connect_ex(address) == 0)
        return [os.path.exists(addresses[0]), *found]

    flow = vivat.items([services], side_file=os.path.dirname(services[0])).map(reached)
    assert flow.collect() == [[True, True, False, False]]
    assert reached(services) == [True] * 4


def each(script: str, *flags: str, inputs: int = 1) -> subprocess.CompletedProcess[str]:
    names = [f"input-{number}" for number in range(inputs)]
    for name in names:
        Path(name).touch()
    words = [binary(), "each", *names, "--max-attempts=1", *flags, "--", "sh", "-c", script]
    return subprocess.run(words, capture_output=True, text=True)


def test_tmp_is_the_commands_own_and_empty_for_each_input() -> None:
    if "vivat" not in each("grep ' /tmp ' /proc/self/mounts").stdout:
        pytest.skip("commands get no mounts of their own")
    with tempfile.NamedTemporaryFile(dir="/tmp") as others:
        own = f"{others.name}-own"
        tries = f"test ! -e {others.name} -a ! -e {own} && ! touch $0/new && echo x | tee {own}"
        ran = each(tries.replace("$0", os.getcwd()), inputs=8)
        assert ran.stdout == "x\n" * 8, ran.stderr
        assert not os.path.exists(own) and not os.path.exists("new")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has memfd_create")
def test_files_in_memory_count_towards_the_limit() -> None:
    def fill(mebibytes: int) -> int:
        file = os.memfd_create("own")
        written = sum(os.write(file, bytes(1 << 20)) for _ in range(mebibytes))
        if mebibytes > 1:
            # The worker ends it long before.
            threading.Event().wait(60)
        return written

    assert vivat.items([1]).map(fill).collect() == [1 << 20]
    with pytest.raises(vivat.JobFailed, match="bytes in memory"):
        vivat.items([300], param="memory=200MiB").map(fill).collect()


@pytest.mark.skipif(not landlock_version() or os.geteuid(), reason="it needs Landlock and root")
def test_threads_get_names_and_nothing_else_in_proc_or_sys_can_be_written() -> None:
    def opened(paths: list[str]) -> Any:
        name = Path(f"/proc/self/task/{threading.get_native_id()}/comm")
        name.write_text("named")
        # Opening for appending changes nothing.
        tries = [subprocess.run(["sh", "-c", f": >> {path}"]).returncode for path in paths]
        return name.read_text(), bool(os.listdir("/sys/module")), all(tries)

    paths = [f"/proc/{os.getpid()}/oom_score_adj", "/proc/sys/kernel/domainname"]
    paths += map(str, sorted(Path("/sys/module").glob("*/uevent"))[:1])
    assert vivat.items([paths]).map(opened).collect() == [("named\n", True, True)]


@pytest.mark.skipif(not landlock_version() or os.geteuid(), reason="it needs Landlock and root")
def test_device_opens_no_other_process_of_a_worker_that_is_not_root() -> None:
    # That user cannot search pytest's folders, and may not reach the binary.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as home:
        os.chown(home, 65534, 65534)
        shutil.copy(binary(), f"{home}/vivat")
        Path(home, "input").touch()
        variables = {"PATH": "/usr/bin:/bin", "HOME": home, "VIVAT_RESOURCES": "card=1"}
        variables["VIVAT_DEVICES"] = "card=/dev/null"
        user: dict[str, Any] = {"user": 65534, "group": 65534, "cwd": home, "env": variables}
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE, **user) as other:
            # Opening for appending changes nothing.
            tries = f"(: >> /proc/{other.pid}/oom_score_adj) && echo open || echo closed"
            words = ["./vivat", "each", "input", "--needs=card=1", "--", "sh", "-c", tries]
            ran = subprocess.run(words, capture_output=True, text=True, **user)
    assert ran.stdout == "closed\n", ran.stderr


@pytest.mark.skipif(not landlock_version(), reason="the kernel has no Landlock")
def test_denial_gets_a_hint_with_the_setting() -> None:
    assert "--command-reads" in each("cat /etc/shadow").stderr.partition("hint: the sandbox")[2]
    with tempfile.NamedTemporaryFile(dir="/tmp") as others:
        assert "hint: the sandbox" in each(f"cat {others.name}").stderr
    assert "sandbox" not in each("cat missing").stderr


def test_gpus_are_those_of_the_worker_as_cuda_counts_them(monkeypatch: pytest.MonkeyPatch) -> None:
    if os.path.exists("/proc/driver/nvidia"):
        pytest.skip("this machine's own GPUs would count")
    monkeypatch.setenv("VIVAT_RESOURCES", "gpu=2")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "2,3")
    assert each("echo $CUDA_VISIBLE_DEVICES", "--needs=gpu=2").stdout == "2,3\n"
    device = os.path.abspath("../gpu")
    monkeypatch.setenv("VIVAT_DEVICES", f"gpu={device}{{}}")
    Path(f"{device}2").write_text("two\n")
    assert f"{device}3 does not exist" in each("true").stderr
    Path(f"{device}3").write_text("three\n")
    ran = each(f"echo $CUDA_VISIBLE_DEVICES; cat {device}2 {device}3; true", "--needs=gpu=1")
    assert ran.stdout == ("0\ntwo\n" if landlock_version() else "2\ntwo\nthree\n")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "2")
    assert "gpu=2, but CUDA_VISIBLE_DEVICES=2 has 1" in each("true").stderr


def test_pip_has_the_settings_of_the_worker_and_lists_may_be_nested(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    for folder, name in (
        ("../of-variable", "lantern"),
        ("../of-config", "beacon"),
        ("deep", "own"),
    ):
        Path(folder).mkdir()
        with zipfile.ZipFile(f"{folder}/{name}-1-py3-none-any.whl", "w") as wheel:
            wheel.writestr(f"{name}.py", "")
            for file, text in {
                "METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n",
                "WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
                "RECORD": "",
            }.items():
                wheel.writestr(f"{name}-1.dist-info/{file}", text)
    (tmp_path / "of-variable/lantern").mkdir()
    link = '<a href="../lantern-1-py3-none-any.whl">lantern-1-py3-none-any.whl</a>'
    (tmp_path / "of-variable/lantern/index.html").write_text(link)
    (tmp_path / "config/pip").mkdir(parents=True)
    config = f"[global]\nfind-links = {tmp_path}/of-config\nrequire-virtualenv = true\n"
    (tmp_path / "config/pip/pip.conf").write_text(config)
    for name in [name for name in os.environ if name.startswith("PIP_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PIP_INDEX_URL", f"file://{tmp_path}/of-variable")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    Path("all.txt").write_text("# Ours.\n-r deep/more.txt  # See own.whl\nlantern \\\n  ==1\n")
    Path("deep/more.txt").write_text("-r ../last.txt\nown-1-py3-none-any.whl # Beside it.\n")
    Path("last.txt").write_text("beacon\n")
    flow = vivat.items(["lantern", "beacon", "own"]).map(lambda name: __import__(name).__name__)
    assert flow.collect(requirements="all.txt") == ["lantern", "beacon", "own"]
    Path("last.txt").write_text("-r all.txt\n")
    with pytest.raises(vivat.UsageError, match="includes itself"):
        flow.collect(requirements="all.txt")
