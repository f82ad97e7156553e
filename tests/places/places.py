"""A folder and a prefix of a bucket behind one interface. Nothing here asks Vivat."""

from __future__ import annotations

import fcntl
import os
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Union

from real_store import BUCKET, Store


@dataclass(frozen=True)
class Folder:
    path: Path
    # The same folder as another machine would see it.
    second_mount: Path | None = None
    # The same folder on the server's disk, where no cache of a mount hides anything.
    on_server: Path | None = None

    def create_child(self, name: str) -> Folder:
        views = [view and view / name for view in (self.second_mount, self.on_server)]
        for view in filter(None, [self.path / name, *views]):
            view.mkdir(exist_ok=True)
        return Folder(self.path / name, *views)

    def environment(self) -> dict[str, str]:
        return {}

    def url(self, name: str) -> str:
        return str(self.path / name)

    def write(self, files: dict[str, bytes]) -> None:
        for name, content in files.items():
            (self.path / name).parent.mkdir(parents=True, exist_ok=True)
            (self.path / name).write_bytes(content)

    def files(self, folder: str) -> dict[str, bytes]:
        top = (self.on_server or self.path) / folder
        paths = [path for path in top.rglob("*") if path.is_file()]
        return {str(path.relative_to(top)): path.read_bytes() for path in paths}

    def top_names(self) -> set[str]:
        return set(os.listdir(self.on_server or self.path))

    def ignores_case(self) -> bool:
        probe = self.path / "probe"
        probe.write_bytes(b"probe")
        is_found = (self.path / "PROBE").exists()
        probe.unlink()
        return is_found

    def has_links(self) -> bool:
        probe, link = self.path / "probe", self.path / "link"
        probe.write_bytes(b"probe")
        try:
            os.link(probe, link)
        except OSError:
            return False
        finally:
            probe.unlink()
        link.unlink()
        return True

    def renames_folders_in_use(self) -> bool:
        self.write({"probe/before/file": b"probe"})
        probe = self.path / "probe"
        try:
            with (probe / "before/file").open():
                (probe / "before").rename(probe / "after")
        except PermissionError:
            return False
        finally:
            shutil.rmtree(probe)
        return True

    def reads_changes_of(self, other: Folder) -> bool:
        other.write({"probe": b"old"})
        (self.path / "probe").stat()
        other.write({"probe": b"longer"})
        try:
            return (self.path / "probe").read_bytes() == b"longer"
        except OSError:
            return False
        finally:
            (other.path / "probe").unlink()

    def shares_locks_with(self, other: Folder) -> bool:
        probe = self.path / "probe"
        try:
            with probe.open("w") as here, (other.path / "probe").open("w") as there:
                for file in (here, there):
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except (BlockingIOError, PermissionError):
            return True
        finally:
            probe.unlink()
        return False


@dataclass(frozen=True)
class Prefix:
    store: Store
    prefix: str = ""

    def create_child(self, name: str) -> Prefix:
        return Prefix(self.store, f"{self.prefix}{name}/")

    def environment(self) -> dict[str, str]:
        return self.store.environment()

    def url(self, name: str) -> str:
        return f"s3://{BUCKET}/{self.prefix}{name}"

    def write(self, files: dict[str, bytes]) -> None:
        for name, content in files.items():
            self.store.put(self.prefix + name, content)

    def files(self, folder: str) -> dict[str, bytes]:
        top = f"{self.prefix}{folder}/"
        return {key.removeprefix(top): self.store.get(key) for key in self.store.keys(top)}

    def top_names(self) -> set[str]:
        keys = self.store.keys(self.prefix)
        return {key.removeprefix(self.prefix).split("/")[0] for key in keys}

    def ignores_case(self) -> bool:
        return False


Place = Union[Folder, Prefix]
