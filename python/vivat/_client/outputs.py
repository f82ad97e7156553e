"""Finds the files of a result in a folder, and writes a single file so that it appears whole."""

from __future__ import annotations

import json
import os
import re
import secrets
import stat
import sys
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path

# The empty file that tells which parts a query's folder has.
_COUNT_MARKER = re.compile(r"_job(\..+)\.(\d+)-parts")
_ACL = "system.posix_acl_access"


def files_of(folder: Path, pattern: str) -> list[Path]:
    """Returns the files that a result lists, without those that the user has put beside them.

    A fetched dataset has no list. Its files are those that match `pattern`.
    """
    if (folder / "_manifest.json").is_file():
        manifest = json.loads((folder / "_manifest.json").read_bytes())
        named = [file for record in manifest.get("inputs", []) for file in record["files"]]
        return sorted(folder / file["name"] for file in manifest["parts"] + named)
    for marker in folder.glob("_job.*"):
        if found := _COUNT_MARKER.fullmatch(marker.name):
            return [folder / f"part-{number:05}{found[1]}" for number in range(int(found[2]))]
    return sorted(file for file in folder.glob(pattern) if not file.is_dir())


def files_by_input(folder: Path) -> list[Path]:
    """Returns the files that the inputs of a job have made, in the order of those inputs."""
    records = json.loads((folder / "_manifest.json").read_bytes()).get("inputs", [])
    return [folder / file["name"] for record in records for file in record["files"]]


def write_file(path: Path, pieces: Iterable[bytes]) -> None:
    """Writes under another name, syncs and renames. After an error, the old file is as it was."""
    if (path.exists() and not path.is_file()) or str(path).startswith(("/dev/std", "/dev/fd/")):
        # A pipe or a device cannot be replaced.
        with open(path, "wb") as stream:
            stream.writelines(pieces)
        return
    path = path.resolve()
    temporary = path.with_name(f".{path.name[:40]}.vivat-{secrets.token_hex(4)}")
    # Whoever opens it before it has the old file's rights could read all that follows.
    opener = partial(os.open, mode=0o600 if path.exists() else 0o666)
    try:
        with open(temporary, "xb", opener=opener) as file:
            if path.exists():
                _copy_rights(path, temporary)
            file.writelines(pieces)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def _copy_rights(old: Path, new: Path) -> None:
    """Copies the owner, group, ACL and mode, as far as the user and the file system can."""
    found = old.stat()
    for owner, group in [(found.st_uid, -1), (-1, found.st_gid)]:
        with suppress(OSError):
            os.chown(new, owner, group)
    mode = stat.S_IMODE(found.st_mode)
    if new.stat().st_gid != found.st_gid:
        # Another group gets no more than everybody had.
        mode &= ~stat.S_IRWXG | (mode & stat.S_IRWXO) << 3
    if sys.platform == "linux":
        with suppress(OSError):
            os.removexattr(new, _ACL)
        with suppress(OSError):
            os.setxattr(new, _ACL, os.getxattr(old, _ACL))
    with suppress(OSError):
        new.chmod(mode)


def with_home(name: str | os.PathLike[str]) -> str:
    """Replaces a leading `~`. It stays if only a folder of that name has the path.

    Earlier releases have written there, and the command line says what to do about it.
    """
    typed = os.fspath(name)
    expanded = os.path.expanduser(typed) if typed.partition("/")[0] == "~" else typed
    is_stray = expanded != typed and os.path.exists(typed) and not os.path.exists(expanded)
    return typed if is_stray else expanded
