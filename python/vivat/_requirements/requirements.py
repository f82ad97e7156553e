"""Packs a job's requirements into a program that installs them with pip.

Workers keep what was installed by the hash of that program. So it has no times, no paths of this
machine and no line numbers.

The command line has a copy of this file and of all that it imports (`cli/requirements.rs`), and
calls `main` for its flag `--requirements`.
"""

from __future__ import annotations

import hashlib
import html
import json
import os
import pkgutil
import re
import subprocess
import sys
import zipfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Union

from vivat._requirements import installer, package_versions, pip_with_rules
from vivat._requirements.project_files import is_project
from vivat._requirements.pyprojects import Choice, add_project
from vivat._requirements.requirement_files import Reader, split_path
from vivat._requirements.requirement_lines import (
    LINKS,
    Packages,
    all_of,
    brackets,
    negated,
    parse,
    with_marker,
)
from vivat.errors import NotFound, VivatError, usage

Requirements = Union[str, os.PathLike[str], Iterable[Union[str, os.PathLike[str]]]]

# What will do if the client's version of a package that Vivat adds is not to be had.
RANGES = {"pyarrow": "pyarrow>=14", "mrjob": "mrjob==0.7.4", "setuptools": "setuptools<81"}
# Shorter values occur by chance.
_SECRET_BYTES_MIN = 8
_LOG_LINES_SHOWN = 20
_EXTRAS_DEPTH_MAX = 4
_INSTALL_SECONDS_MAX = 2 * 3600


def read(requirements: Requirements, base: Path = Path()) -> Packages:
    """Reads a path, or a list of lines and paths."""
    if isinstance(requirements, Mapping) and requirements:
        meant = [_line_of(name, str(version or "")) for name, version in requirements.items()]
        raise usage("requirements takes a list, not a mapping", f"write requirements={meant}")
    with _reading(base) as reader:
        if isinstance(requirements, str) and (line := parse(requirements)) and line.versions:
            reader.add_line(requirements, "requirements")
        elif isinstance(requirements, (str, os.PathLike)):
            _add_only_path(reader, os.fspath(requirements))
        else:
            lines = [
                line if isinstance(line, str) else os.path.join(".", line) for line in requirements
            ]
            reader.add_text("\n".join(lines), "requirements")
    return reader.packages


def _line_of(name: str, version: str) -> str:
    if version[:1].isdigit():
        return f"{name}=={version}"
    return f"{name}{version}" if parse(f"{name} {version}") else name


def _add_only_path(reader: Reader, text: str) -> None:
    try:
        reader.add_path(text, "requirements")
    except NotFound as error:
        # A file that this one includes has another origin.
        if not error.message.startswith("requirements: "):
            raise
        hint = 'name packages in a list, like requirements=["pillow==11.0.0", "pandas"]'
        message = f"{error.message}; it was taken for a file or folder"
        raise NotFound(message, code=error.code, hint=hint, exit=error.exit) from None


@contextmanager
def _reading(base: Path) -> Iterator[Reader]:
    packages = Packages()
    try:
        yield Reader(packages, base)
        _add_extras_of_projects(packages)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise usage(f"cannot read the requirements: {error}") from None
    _add_project_dependencies(packages)
    packages.lines = list(_without_projects(packages, packages.lines))
    packages.locked = list(_without_projects(packages, packages.locked))
    if found := re.search(r"://[^/\s:]*:(?!\$\{)[^/\s]+@([\w.-]+)", packages.text()):
        packages.remarks["plain-secret"] = (
            f"the requirements have a password for {found[1]}, which travels with the job: "
            "put it into the workers' pip.conf instead"
        )


def _add_extras_of_projects(packages: Packages) -> None:
    """Lets a line like `tools[plots]` choose that extra of the local project `tools`."""
    done: set[str] = set()
    # An extra may have such lines, too. In a cycle their markers would grow for ever.
    for _ in range(_EXTRAS_DEPTH_MAX if packages.projects else 0):
        lines = [line for line in packages.lines + packages.project_dependencies if "[" in line]
        for found in filter(None, (parse(line) for line in lines if line not in done)):
            known = packages.local_projects.get(found.name, [])
            if any(not one.marker and {*found.extras} <= {*one.extras} for one in known):
                continue
            for project in list(known):
                marker = all_of(project.marker, found.marker)
                if not {*found.extras} <= {*project.extras}:
                    add_project(packages, project.folder, Choice(found.extras), marker)
        done.update(lines)


def _add_project_dependencies(packages: Packages) -> None:
    """Adds those of local projects, unless a lock file or a list with hashes has their names."""
    with_hashes = [line for line in packages.lines if "--hash" in line]
    pinned = set(map(_name, packages.lines + packages.locked)) - {""}
    if not with_hashes and not packages.locked:
        pinned.clear()
    lacking = [line for line in packages.project_dependencies if _name(line) not in pinned]
    if with_hashes:
        # Such a list should be complete. pip takes no lines without hashes in the same run.
        packages.has_dynamic_project = False
        # Its tool has left out the lines whose markers were false.
        lacking = [line for line in _without_projects(packages, lacking) if ";" not in line]
        if lacking:
            packages.hashed.update(with_hashes)
            text = f"a local project needs {lacking[0]}, which is installed without a hash"
            packages.add_remark("package-sources", text)
    packages.lines += lacking


def _without_projects(packages: Packages, lines: Iterable[str]) -> Iterator[str]:
    """Keeps pip from asking an index for a local project, which may have another of that name."""
    for line in lines:
        found = parse(line) if packages.projects else None
        if not found or found.name not in packages.local_projects:
            yield line
            continue
        # The line still holds on machines that do not get the project.
        elsewhere = [negated(project.marker) for project in packages.local_projects[found.name]]
        if all(elsewhere):
            named = found.name + brackets(found.extras)
            text = f"{named} @ {found.url}" if found.url else named + found.versions
            marker = all_of(found.marker, *filter(None, elsewhere))
            yield with_marker(text, marker) + found.options


def names(packages: Packages) -> list[str]:
    """Returns the names of the packages that the requirements list."""
    listed = filter(None, map(_name, packages.lines + packages.locked))
    return list(dict.fromkeys([*packages.projects.values(), *listed]))


def _name(line: str) -> str:
    found = re.match(r"\./local/\d+/([\w.]+)|(\w[\w.-]*)(?![\w.+:-])", line)
    return installer.normalized(found[1] or found[2]) if found else ""


def pack(packages: Packages, needed: Iterable[str], archive: Path) -> None:
    """Writes the program. It also installs the `needed` packages where they are missing."""
    files, options = dict(packages.files), list(packages.options)
    if packages.links:
        anchors = (f'<a href="{html.escape(link)}"></a>\n' for link in packages.links)
        files[LINKS] = f"<!DOCTYPE html>\n{''.join(anchors)}".encode()
        options.append(f"--find-links ./{LINKS}")
    files["constraints.txt"] = "\n".join(packages.constraints).encode()
    batches = list(_batches(packages))
    if _needs_rules(packages):
        rules = {"bound": packages.bound, "preferred": packages.preferred}
        files[pip_with_rules.RULES] = json.dumps(rules, default=asdict).encode()
        files["pip.py"] = pkgutil.get_data("vivat._requirements", "pip_with_rules.py") or b""
        for batch in batches:
            batch["flags"] = [*batch["flags"], pip_with_rules.FLAG]

    # Jobs that differ only in what they need share an installation if the user has named that.
    certain = {found.name for found in packages.named() if not found.marker}
    choices = {name: _choices(name) for name in needed if name not in certain}
    plan = {
        # Each version of Python gets an installation of its own.
        "python": sys.version_info[:2],
        "names": names(packages) or list(choices),
        "options": options,
        "batches": batches,
        "needed": choices,
        "executables": packages.executables,
    }
    files[installer.PLAN] = json.dumps(plan).encode()
    files["__main__.py"] = pkgutil.get_data("vivat._requirements", "installer.py") or b""
    with zipfile.ZipFile(archive, "w") as packed:
        for inner, content in files.items():
            packed.writestr(zipfile.ZipInfo(inner), content)


def _needs_rules(packages: Packages) -> bool:
    """Returns false if pip's options leave it only the index that all rules name."""
    indexes = [index for _, _, index in packages.bound]
    indexes += [index for preferred in packages.preferred for index in preferred]
    for index in indexes:
        if index.url == LINKS:
            is_alone = not packages.lock_needs_index
        else:
            is_alone = packages.options == ([f"--index-url {index.url}"] if index.url else [])
        if not is_alone:
            return True
    return False


def _choices(name: str) -> list[str]:
    line, own = RANGES.get(name, name), installer.installed().get(name)
    if own and not re.search("<|==", line) and installer.has_usable(name, line):
        return [f"{name}=={own.version}", line]
    return [line]


def _batches(packages: Packages) -> Iterator[dict[str, list[str]]]:
    """Yields the runs of pip. pip refuses one in which only some lines have hashes."""
    of_lock = ["--no-deps"] if packages.lock_needs_index else ["--no-deps", "--no-index"]
    of_projects = ["--no-deps"]
    if packages.has_other_python:
        of_projects.append("--ignore-requires-python")
    constrained = ["--constraint=constraints.txt"]
    lines, projects = packages.lines, list(packages.projects)
    if packages.has_dynamic_project:
        lines, projects = lines + projects, []
    for batch, flags in (
        ([line for line in packages.locked if "--hash" in line], of_lock),
        ([line for line in packages.locked if "--hash" not in line], of_lock),
        ([line for line in lines if line in packages.hashed], constrained),
        (projects, of_projects),
        ([line for line in lines if line not in packages.hashed], constrained),
    ):
        if batch:
            yield {"lines": list(dict.fromkeys(batch)), "flags": flags}


def main() -> None:
    """Answers the request of the command line, in the folder that Python was started with."""
    folder, request = Path(sys.argv[0]), json.loads(sys.argv[1])
    try:
        if "pack" in request:
            answer = _pack_flags(request, folder / "installer.zip")
        else:
            answer = {"path": str(_install_here(Path(request["install"]).absolute()))}
    except VivatError as error:
        answer = {"message": error.message, "hint": error.hint, "exit": error.exit}
    except (OSError, subprocess.TimeoutExpired) as error:
        answer = {"message": f"cannot prepare the packages here: {error}", "hint": "", "exit": 1}
    (folder / "answer.json").write_text(json.dumps(answer))


def _pack_flags(request: dict[str, list[str]], archive: Path) -> dict[str, Any]:
    with _reading(Path()) as reader:
        for value in request["pack"]:
            path = split_path(value)[0]
            if path and (os.path.isfile(path) or is_project(Path(path))):
                reader.add_path(value, "--requirements")
            else:
                reader.add_line(value.strip(), "--requirements")
    _refuse_secrets(reader.packages, request["secrets"])
    needed = request["needed"]
    if "mrjob" in needed and sys.version_info >= (3, 12):
        # mrjob imports distutils, which only setuptools still has.
        needed = [*needed, "setuptools"]
    pack(reader.packages, needed, archive)

    pins: dict[str, list[str]] = {}
    for requirement in reader.packages.named():
        if pin := re.fullmatch(r"===?\s*([^*,]+)", requirement.versions):
            pins.setdefault(requirement.name, []).append(pin[1])
    if differences := package_versions.pinned_differences(pins):
        reader.packages.remarks["other-versions"] = package_versions.remark(differences)
    return {"path": str(archive), "remarks": reader.packages.remarks}


def _refuse_secrets(packages: Packages, secrets: list[str]) -> None:
    """Refuses to send the variable or the file that a `--secret` names."""
    contents = packages.contents()
    for secret in secrets:
        files = filter(os.path.isfile, [secret, f"{secret}.toml"])
        values = [Path(file).read_bytes().strip() for file in files]
        for value in [*values, os.fsencode(os.environ.get(secret, ""))]:
            if len(value) >= _SECRET_BYTES_MIN and any(value in content for content in contents):
                hint = "move it out of the project's packages, or let Git ignore its file"
                raise usage(f"the requirements would send the secret {secret} along", hint)


def _install_here(archive: Path) -> Path:
    """Installs beside the environments of jobs without a cluster, which delete unused ones."""
    cache = os.environ.get("XDG_CACHE_HOME", "")
    digest = hashlib.sha256(os.fsencode(sys.executable) + archive.read_bytes()).hexdigest()
    place = Path(cache) if os.path.isabs(cache) else Path.home() / ".cache"
    place /= f"vivat/environments/client-{digest}"
    # `parents=True` would give the folders above it the mode of the umask.
    for folder in reversed([place, *place.parents]):
        if not folder.is_dir():
            folder.mkdir(0o700, exist_ok=True)
    place.chmod(0o700)
    (place / "lock").touch(0o600)
    if (place / installer.FOLDER).exists():
        return place / installer.FOLDER

    with TemporaryDirectory(dir=place) as scratch:
        words = [sys.executable, str(archive)]
        ran = subprocess.run(words, cwd=scratch, capture_output=True, timeout=_INSTALL_SECONDS_MAX)
        if ran.returncode:
            log = ran.stderr.decode(errors="replace").splitlines()
            tail = [line for line in log[-_LOG_LINES_SHOWN:-1] if not line.startswith("reporter:")]
            raise VivatError("\n".join(log[-1:] + tail), hint="correct the requirements")
        # Another command may have been faster.
        with suppress(OSError):
            Path(scratch, installer.FOLDER).rename(place / installer.FOLDER)
    return place / installer.FOLDER
