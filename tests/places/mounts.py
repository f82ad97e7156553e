"""Starts the places. Each gets an empty folder, and a stack that ends what it has started."""

from __future__ import annotations

import os
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
import real_store
from jobs import TIMEOUT_S, wait_until
from places import Folder, Prefix

SFTP_SERVER = "/usr/lib/openssh/sftp-server"


def need_tools(*tools: str) -> None:
    for tool in tools:
        if not shutil.which(tool):
            pytest.skip(f"there is no {tool}")


def need_mounts() -> None:
    need_tools("unshare")
    if subprocess.run(["unshare", "--mount", "true"]).returncode:
        pytest.skip("only root can mount")


def mount(stack: ExitStack, point: Path, *options: str) -> None:
    need_mounts()
    point.mkdir(exist_ok=True)
    if subprocess.run(["mount", *options, point], timeout=TIMEOUT_S).returncode:
        pytest.skip(f"this machine refuses: mount {' '.join(options)}")
    stack.callback(subprocess.run, ["umount", "--lazy", point], check=True)


def mount_fuse(stack: ExitStack, point: Path, command: list[str], **variables: str) -> Path:
    """Runs a file system that stays in the foreground, and takes the mount point last."""
    need_tools(command[0], "fusermount3")
    if not os.access("/dev/fuse", os.W_OK):
        pytest.skip("cannot open /dev/fuse")
    point.mkdir()
    log = point.with_suffix(".log")
    environment = {"PATH": os.environ["PATH"], "HOME": str(point.parent), **variables}
    with log.open("w") as file:
        # Ctrl-C must not reach it before the jobs that use it have ended.
        daemon = subprocess.Popen(
            [*command, point], env=environment, stdout=file, stderr=file, start_new_session=True
        )
    stack.callback(daemon.wait)
    stack.callback(daemon.kill)
    stack.callback(subprocess.run, ["fusermount3", "-uz", point])

    wait_until(lambda: point.is_mount() or daemon.poll() is not None, f"{point} is mounted")
    if "Operation not permitted" in log.read_text():
        pytest.skip("this machine refuses FUSE mounts")
    assert point.is_mount(), log.read_text()
    return point


def mount_twice(stack: ExitStack, top: Path, command: list[str]) -> Folder:
    (top / "server").mkdir()
    first, second = (mount_fuse(stack, top / name, command) for name in ("first", "second"))
    return Folder(first, second, top / "server")


def local(_stack: ExitStack, top: Path) -> Folder:
    return Folder(top)


def overlay(stack: ExitStack, top: Path) -> Folder:
    """Mounts `top/lower` as a container mounts its image."""
    options = "redirect_dir=off"
    for layer in ("lower", "upper", "work"):
        (top / layer).mkdir(exist_ok=True)
        options += f",{layer}dir={top / layer}"
    mount(stack, top / "merged", "-t", "overlay", "overlay", "-o", options)
    return Folder(top / "merged")


def sshfs(stack: ExitStack, top: Path, *options: str) -> Folder:
    """Reaches the server through a pipe, so it needs neither keys nor a network."""
    need_tools(SFTP_SERVER)
    ssh = top / "ssh"
    ssh.write_text(f"#!/bin/sh\nexec {SFTP_SERVER}\n")
    ssh.chmod(0o755)
    command = ["sshfs", "-f", *options, "-o", f"ssh_command={ssh}", f"localhost:{top}/server"]
    return mount_twice(stack, top, command)


def sshfs_uncached(stack: ExitStack, top: Path) -> Folder:
    return sshfs(stack, top, "-o", "dir_cache=no,attr_timeout=0,entry_timeout=0")


def rclone(stack: ExitStack, top: Path) -> Folder:
    return mount_twice(stack, top, ["rclone", "--config=/dev/null", "mount", f"{top}/server"])


def exfat(stack: ExitStack, top: Path) -> Folder:
    """Has no links and no modes, and ignores letter case."""
    need_mounts()
    need_tools("mkfs.exfat", "mount.exfat-fuse")
    image = top / "image"
    with image.open("w") as file:
        file.truncate(128 << 20)
    subprocess.run(["mkfs.exfat", image], check=True, capture_output=True)
    mount(stack, top / "disk", "-t", "exfat-fuse", "-o", "loop", str(image))
    return Folder(top / "disk")


def minio(stack: ExitStack, top: Path) -> Prefix:
    need_tools("minio", "curl")
    return Prefix(stack.enter_context(real_store.started(top)))


def s3fs(stack: ExitStack, top: Path) -> Folder:
    """Mounts a bucket of MinIO. It renames a folder by copying each object."""
    store = minio(stack, top).store
    options = f"url={store.endpoint},use_path_request_style"
    command = ["s3fs", "-f", "-o", options, real_store.BUCKET]
    keys = {"AWSACCESSKEYID": real_store.USER, "AWSSECRETACCESSKEY": store.password}
    return Folder(mount_fuse(stack, top / "bucket", command, **keys))


KINDS = {
    start.__name__: start
    for start in (local, overlay, sshfs, sshfs_uncached, rclone, exfat, minio, s3fs)
}
MOUNTED_TWICE = ("sshfs", "sshfs_uncached", "rclone")
