"""Packs a job's requirements into a program that installs them with pip."""

from __future__ import annotations

import os
import re
import sys
import zipfile
from collections.abc import Iterable
from pathlib import Path

from vivat.errors import NotFound

# The version is in it because workers keep what was installed by the hash of this program.
_MAIN = """\
# Python {version}
import glob, importlib.util, os, subprocess, sys, zipfile
zipfile.ZipFile(sys.path[0]).extractall()
os.mkdir("environment")
if importlib.util.find_spec("pip") is None:
    import ensurepip
    bundled = glob.glob(os.path.join(ensurepip.__path__[0], "_bundled", "pip-*.whl"))
    os.environ["PYTHONPATH"] = os.pathsep.join(bundled)
flags = "--no-input --no-cache-dir --disable-pip-version-check --target environment".split()
sys.exit(subprocess.call([sys.executable, "-m", "pip", "install", *flags, "-r", {name!r}]))
"""
# Lines that name a local folder of wheels, or one file.
_LOCAL = re.compile(
    r"((?:--find-links|-f|--constraint|-c|--requirement|-r)[= ]\s*|(?=.*\.whl$))(.+)"
)


def pack(requirements: str | os.PathLike[str] | Iterable[str], archive: Path) -> None:
    """Writes the program, with the local files that the lines or the file name."""
    name, base = "requirements.txt", Path()
    if isinstance(requirements, (str, os.PathLike)):
        file = _existing(Path(requirements))
        name = "pylock.toml" if file.name.startswith("pylock.") else name
        requirements, base = file.read_text("utf-8-sig").splitlines(), file.parent
    with zipfile.ZipFile(archive, "w") as packed:
        lines = []
        for number, line in enumerate(map(os.fspath, requirements)):
            local = _LOCAL.fullmatch(line.strip())
            if local and "://" not in line and not line.lstrip().startswith("#"):
                path = _existing(base / local[2])
                for file in sorted(path.iterdir()) if path.is_dir() else [path]:
                    if file.is_file():
                        packed.writestr(zipfile.ZipInfo(f"{number}/{file.name}"), file.read_bytes())
                line = f"{local[1]}./{number}/{'' if path.is_dir() else path.name}"
            lines.append(f"{line}\n")
        packed.writestr(zipfile.ZipInfo(name), "".join(lines))
        main = _MAIN.format(version=sys.version_info[:2], name=name)
        packed.writestr(zipfile.ZipInfo("__main__.py"), main)


def _existing(path: Path) -> Path:
    if not path.exists():
        hint = "requirements is a list of packages, or the path of a file that lists them"
        raise NotFound(f"{path} does not exist", code="not-found", hint=hint, exit=3)
    return path
