"""Sends folders with links and models from the Hugging Face cache, and lays them out in a task.

A worker never follows a link out of a folder, and workers elsewhere take only single files. So the
script follows the links and sends each file by itself, and the task links them under their names.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vivat._client.command import word_of
from vivat._client.outputs import with_home
from vivat.errors import NotFound, usage

# A job has at most 64 side files. This leaves room for the user's others.
_FILES_MAX = 48
# Where the libraries look for models. A task's home is its working directory.
_HUB = ".cache/huggingface/hub"


def hub_cache() -> Path:
    """Returns the folder of the user's models, as `huggingface_hub` finds it."""
    cache = os.environ.get("XDG_CACHE_HOME") or "~/.cache"
    home = os.environ.get("HF_HOME") or f"{cache}/huggingface"
    hub = os.environ.get("HF_HUB_CACHE") or os.environ.get("HUGGINGFACE_HUB_CACHE")
    return Path(os.path.expandvars(hub or f"{home}/hub")).expanduser().absolute()


def cached_folders() -> list[Path]:
    """Returns the folders of that cache. Its files are left out, because one may be the token."""
    with suppress(OSError):
        folders = (it for it in hub_cache().iterdir() if it.is_dir())
        return sorted(it for it in folders if "--" in it.name or it.name == "blobs")
    return []


@dataclass
class SideFiles:
    """What a job sends beside its functions."""

    # Values for `--side-file`.
    typed: list[str] = field(default_factory=list)
    # The side file behind each path in a task's directory.
    links: dict[str, str] = field(default_factory=dict)

    def add(self, typed: Any, spare: Path, is_near: bool) -> None:
        """Adds a value of `side_file=`. Folders that must be copied go to `spare`."""
        word = word_of(typed)
        name, sign, path = word.partition("=")
        folder = Path(with_home(path if sign else name))
        name = name if sign else folder.absolute().name
        if not folder.is_dir() or (is_near and not _has_outer_links(folder)):
            self.typed.append(word)
            return
        files = dict(_files(folder))
        if len(self.links) + len(files) <= _FILES_MAX:
            self._add_files(name, files)
            return
        if not is_near:
            raise usage(
                f"{folder} has {len(files)} files, and workers elsewhere take {_FILES_MAX}",
                "send an archive, or put the folder on the workers and add --command-reads",
            )
        for inner, file in files.items():
            copy = spare / "folders" / name / inner
            copy.parent.mkdir(parents=True, exist_ok=True)
            try:
                os.link(file, copy)
            except OSError:
                shutil.copy(file, copy)
        self.typed.append(f"{name}={spare / 'folders' / name}")

    def add_model(self, name: str) -> None:
        """Adds the files of a model that are in the cache."""
        folder = hub_cache() / "--".join(["models", *name.split("/")])
        if not (folder / "snapshots").is_dir():
            raise NotFound(
                f"the model {name} is not in {hub_cache()}",
                code="not-found",
                hint=f"load it once in the script, or run `hf download {name}`",
                exit=3,
            )
        # Old snapshots stay behind, unless the model was only ever loaded by its commit.
        named = [file.read_text().strip() for _, file in _files(folder / "refs")]
        for inner in ["refs", *([f"snapshots/{commit}" for commit in named] or ["snapshots"])]:
            self._add_files(f"{_HUB}/{folder.name}/{inner}", dict(_files(folder / inner)))

    def _add_files(self, place: str, files: Mapping[str, Path]) -> None:
        from hashlib import blake2b

        for inner, file in files.items():
            # `reuse` compares the names of side files, so this one tells the path.
            digest = blake2b(os.fsencode(f"{place}/{inner}"), digest_size=8).hexdigest()
            self.links[f"{place}/{inner}"] = f"vivat-file-{digest}"
            self.typed.append(f"vivat-file-{digest}={file}")


def _has_outer_links(folder: Path) -> bool:
    top = folder.resolve()
    links = (it for it in folder.rglob("*") if it.is_symlink() and it.exists())
    return any(not link.resolve().is_relative_to(top) for link in links)


def _files(folder: Path, above: tuple[Path, ...] = ()) -> Iterator[tuple[str, Path]]:
    """Yields the names below a folder, and the files that they lead to."""
    if not folder.is_dir() or folder.resolve() in above:
        return
    for entry in sorted(folder.iterdir()):
        if entry.is_file():
            yield entry.name, entry.resolve()
        for inner, file in _files(entry, (*above, folder.resolve())):
            yield f"{entry.name}/{inner}", file


def link(links: Mapping[str, str], models: tuple[list[str], bool] | None) -> None:
    """Lays out the files in a task's directory.

    `models` has folders of the user's cache that the task may read, and whether it has a network.
    """
    paths = {path: Path(name).resolve() for path, name in links.items()}
    folders, has_network = models or ([], True)
    for folder in map(Path, folders):
        place = f"{_HUB}/{folder.name}"
        if any(path.startswith(f"{place}/") for path in links):
            continue
        if has_network:
            # The library then adds files, so the folders must be the task's own.
            paths.update((f"{place}/{inner}", file) for inner, file in _files(folder))
        else:
            paths[place] = folder
    for path, target in paths.items():
        os.makedirs(os.path.dirname(path), exist_ok=True)
        os.symlink(target, path)
    if not has_network:
        # Otherwise the library would try the network for a while before it takes the cache.
        os.environ.setdefault("HF_HUB_OFFLINE", "1")
