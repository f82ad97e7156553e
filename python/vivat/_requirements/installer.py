"""Installs a job's packages into the folder `environment`. It runs on a worker, once.

It is the main program of the archive that `requirements.py` packs, so it imports nothing of this
package. Workers pass on its status and its last line, whose first words the command line knows.

Any edit of this file changes the archive, so workers install again and `reuse` keeps no result.
"""

from __future__ import annotations

import csv
import glob
import importlib.util
import json
import os
import re
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

FOLDER = "environment"
PLAN = "plan.json"
_FAILURE = "vivat-installer: cannot install"
_STAGE = "stage"
_LIST = "requirements.txt"
_FLAGS = "--no-input --no-cache-dir --disable-pip-version-check --no-warn-conflicts"
_NAMES_SHOWN = 4
_LINE_SHOWN = 120
# Python reads the `.pth` files only of folders that `site` knows.
_SITE = "import os, site\nsite.addsitedir(os.path.dirname(__file__))\n"
_OFFLINE = re.compile("NewConnectionError|NameResolutionError|ConnectTimeoutError|ProxyError")
# Where pip's output names the package at fault, the surest first.
_CULPRITS = (
    r"Could not find a version that satisfies the requirement \S+ \(from (?!versions)([\w.-]+)",
    r"(?m)^ERROR: No matching distribution found for ([\w.-]+)",
    r"(?m)^ +([\w.-]+)\S* from \S+.*:\n +Expected",
    r"(?:Failed building wheel for|ERROR: Package '|Invalid requirement: '|Cannot install) ?"
    r"([\w.-]+)",
)


class Installed(NamedTuple):
    """An installed package."""

    version: str
    # Its folder `NAME-VERSION.dist-info`.
    metadata: str

    def files(self) -> list[str]:
        """Returns its files, relative to the folder that it is installed in."""
        with suppress(OSError), open(f"{self.metadata}/RECORD", encoding="utf-8") as record:
            return [row[0] for row in csv.reader(record) if row]
        return []


class _PipFailed(Exception):
    """Its text names the line and the reason."""


def normalized(name: str) -> str:
    """Returns the spelling of a package or an extra by which pip compares them."""
    return re.sub(r"[-_.]+", "-", name).lower()


def without_passwords(line: str) -> str:
    """Returns a line for a message."""
    return re.sub(r"://[^/\s]*@", "://****@", line)


def installed(folders: Iterable[str] = ()) -> dict[str, Installed]:
    """Returns the packages in these folders, or else those that this Python imports."""
    # `importlib.metadata` would open a file for each package.
    found: dict[str, Installed] = {}
    for folder in folders or sys.path:
        with suppress(OSError):
            for entry in os.listdir(folder or "."):
                if parts := re.fullmatch(r"(.+?)-(\d[^-]*)(-py.*)?\.(dist|egg)-info", entry):
                    package = Installed(parts[2], os.path.join(folder, entry))
                    found.setdefault(normalized(parts[1]), package)
    return found


def main() -> None:
    """Runs the plan in the archive."""
    with zipfile.ZipFile(sys.path[0]) as archive:
        archive.extractall()
        plan = json.loads(archive.read(PLAN))
    for path in plan["executables"]:
        os.chmod(path, 0o755)
    os.mkdir(FOLDER)
    _prepare_pip()

    names = plan["names"]
    more = f" and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else ""
    _set_status(f"installing packages: {', '.join(names[:_NAMES_SHOWN])}{more}")
    try:
        for batch in plan["batches"]:
            _install(plan, batch["lines"], batch["flags"])
        for name, choices in plan["needed"].items():
            _install_needed(plan, name, choices)
    except _PipFailed as error:
        sys.exit(f"{_FAILURE} {without_passwords(str(error))}")

    if glob.glob(f"{FOLDER}/*.pth"):
        with open(f"{FOLDER}/sitecustomize.py", "a", encoding="utf-8") as file:
            file.write(f"\n{_SITE}")
    _set_status("")


def _set_status(text: str) -> None:
    print(f"reporter:status:{text}", file=sys.stderr, flush=True)


def _prepare_pip() -> None:
    if importlib.util.find_spec("pip") is None:
        spec = importlib.util.find_spec("ensurepip")
        bundled = spec and glob.glob(f"{os.path.dirname(spec.origin or '')}/_bundled/pip-*.whl")
        bundled = bundled or glob.glob("/usr/share/python-wheels/pip-*.whl")
        if not bundled:
            sys.exit(f"{_FAILURE} packages: {sys.executable} has neither pip nor ensurepip")
        os.environ["PYTHONPATH"] = os.pathsep.join(bundled)
    # The worker's pip.conf may ask for the first two, which do not go with --target.
    os.environ.update(PIP_USER="0", PIP_REQUIRE_VIRTUALENV="0", PIP_ROOT_USER_ACTION="ignore")


def _install_needed(plan: Any, name: str, choices: Sequence[str]) -> None:
    """Installs the first choice that pip finds, unless the job or the worker has the package."""
    if name in installed([FOLDER]) or has_usable(name, choices[-1]):
        return
    for choice in choices[:-1]:
        with suppress(_PipFailed):
            return _install(plan, [choice], [])
    try:
        _install(plan, choices[-1:], [])
    except _PipFailed as error:
        raise _PipFailed(f"{error} (Vivat has added it, because the job needs it)") from None


def has_usable(name: str, line: str) -> bool:
    """Returns true if this Python has a package, of the major version that a `>=` asks for."""
    package = installed().get(name)
    if package is None:
        return importlib.util.find_spec(name) is not None
    return int(re.split(r"\D", package.version)[0]) >= int(line.partition(">=")[2] or 0)


def _install(plan: Any, lines: Sequence[str], flags: Sequence[str]) -> None:
    """Runs pip. Packages of earlier runs keep their versions."""
    listed = [*plan["options"], *lines]
    with open(_LIST, "w", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in listed)
    if "--no-deps" not in flags and (present := installed([FOLDER])):
        with open("installed.txt", "w", encoding="utf-8") as file:
            file.writelines(f"{name}=={package.version}\n" for name, package in present.items())
        flags = [*flags, "--constraint=installed.txt"]

    output = _failure_of_pip(flags)
    if output is not None:
        # Without an index, the worker's own build tools may still do.
        lacks_tools = re.search("build dependencies.* did not run successfully", output)
        if not lacks_tools or _failure_of_pip([*flags, "--no-build-isolation"]) is not None:
            raise _PipFailed(f"{_wrong_line(output, listed)}: {_reason(output)}")
    _merge()


def _failure_of_pip(flags: Sequence[str]) -> str | None:
    """Runs pip, and logs its output as it comes. Returns the output if pip fails."""
    words = [sys.executable, "-m", "pip", "install", *_FLAGS.split(), *flags]
    words += ["--target", _STAGE, "-r", _LIST]
    said = []
    with subprocess.Popen(
        words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    ) as pip:
        for line in pip.stdout or ():
            said.append(line)
            print(line.rstrip(), file=sys.stderr, flush=True)
    return "".join(said) if pip.returncode else None


def _merge() -> None:
    """Moves new packages into the environment. pip would skip folders that exist, like `bin`."""
    present = installed([FOLDER])
    repeated = [package for name, package in installed([_STAGE]).items() if name in present]
    skipped = {path for package in repeated for path in package.files()}
    for folder, _, names in os.walk(_STAGE):
        for name in names:
            path = os.path.relpath(os.path.join(folder, name), _STAGE)
            target = os.path.join(FOLDER, path)
            if path not in skipped and not os.path.lexists(target):
                os.makedirs(os.path.dirname(target), exist_ok=True)
                os.rename(os.path.join(_STAGE, path), target)
    shutil.rmtree(_STAGE, ignore_errors=True)


def _wrong_line(output: str, listed: Sequence[str]) -> str:
    """Returns the line that pip has failed on, as far as its output tells."""
    lines = [re.sub(r"\./local/\d+/|\s+--hash.*", "", line)[:_LINE_SHOWN] for line in listed]
    if found := re.search(rf"\(from line (\d+) of {_LIST}", output):
        return f"`{lines[int(found[1]) - 1]}`"
    if found := re.search(r"Invalid requirement: (-.*)", output):
        return f"`{found[1]}`"
    # pip tells only the marker, below its message or in it.
    about_marker = output.partition("InvalidMarker: ")[2]
    for line in lines:
        if ";" in line and line.partition(";")[2].strip() in about_marker:
            return f"`{line}`"

    packages = [line for line in lines if not line.startswith("-")]
    names = [name for pattern in _CULPRITS for name in re.findall(pattern, output)]
    if "did not run successfully" in output:
        names += re.findall(r"(?m)^(?:Collecting|Processing) (?:\S*/)?([\w.-]+)", output)[-1:]
    for name in map(normalized, names):
        for line in packages:
            if re.match(rf"{name}(-\d|[^\w-]|$)", normalized(line)):
                return f"`{line}`"
    return f"`{packages[0]}`" if len(packages) == 1 else "the requirements"


def _reason(output: str) -> str:
    if "DO NOT MATCH THE HASHES" in output:
        return "its file has another hash than the requirements name"
    if conflict := re.search(r"The conflict is caused by:\n((?: +.*\n)+)", output):
        return f"versions conflict: {'; '.join(map(str.strip, conflict[1].splitlines()))}"
    errors = re.findall(r"(?m)^ *(?:ERROR: |(?=[\w.]+Error: )|[\w.]+InvalidMarker: )(.+)", output)
    missing = [error for error in errors if error.startswith("No matching distribution")]
    reason: str = (missing or errors or output.splitlines() or ["pip was killed"])[-1]
    if _OFFLINE.search(output):
        return f"the index cannot be reached, for which workers need --command-network on: {reason}"
    return re.sub(rf" \(from line \d+ of {_LIST}\)", "", reason)


if __name__ == "__main__":
    main()
