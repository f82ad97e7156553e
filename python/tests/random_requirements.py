"""Writes random files of pip and uv into the working directory, with the wheels that they name."""

from __future__ import annotations

import hashlib
import json
import zipfile
from collections import Counter
from pathlib import Path
from random import Random

# The lines of each package's metadata. Each has the versions 1 and 2.
PACKAGES = {
    "anvil": [],
    "bell_jar": ["Requires-Dist: anvil"],
    "cog": ["Provides-Extra: fast", "Requires-Dist: drum; extra == 'fast'"],
    "drum": [],
    "easel": ["Requires-Dist: flute; os_name == 'nt'"],
    **{name: [] for name in ("flute", "gong", "harp", "ink", "jug")},
}
MARKERS = [
    "os_name == 'posix'",
    "os_name == 'nt'",
    "python_version >= '3' and sys_platform != 'win32'",
    "python_version < '3' or platform_machine == 'sparc'",
]
OF_BOTH = ["markers", "extras", "spellings", "local project", "wheel paths", "constraints"]
OF_PIP = [
    *("subfolder", "includes", "comments", "continuations", "hashes", "file urls"),
    *("joined options", "blank in folder", "line ends", "encoding", "name of project"),
]
OF_UV = [
    *("groups", "own extras", "included groups", "old dev list", "workspace"),
    *("source with marker", "other python"),
]
# How Vivat gets a project of uv. uv writes the last three.
UV_FORMS = ["pyproject.toml", ".", "uv.lock", "pylock.toml", "exported.txt"]
# Extras and groups draw from the same names.
SETS = ["dev", "plots", "lint"]
BACKEND = """\
import shutil
def build_wheel(folder, *_, **__):
    return shutil.copy("src/{wheel}", folder).rpartition("/")[2]
build_editable = build_wheel
"""


def write(path: str | Path, text: str) -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)


def write_wheel(folder: str | Path, name: str, version: int, metadata: list[str]) -> Path:
    path, info = Path(folder, f"{name}-{version}-py3-none-any.whl"), f"{name}-{version}.dist-info"
    path.parent.mkdir(parents=True, exist_ok=True)
    lines = ["Metadata-Version: 2.1", f"Name: {name}", f"Version: {version}", *metadata]
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr(f"{info}/METADATA", "\n".join(lines) + "\n")
        wheel.writestr(
            f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
        )
        wheel.writestr(f"{info}/RECORD", "")
    return path


def write_project(folder: str, name: str, sets: dict[str, list[str]], tables: str = "") -> None:
    """Writes a project that builds without an index. `sets` has its extras, and "" its own list."""
    metadata = [f"Provides-Extra: {extra}" for extra in sets if extra]
    for extra, lines in sets.items():
        for line in lines:
            package, _, marker = line.partition(";")
            markers = [f"({marker})"] * bool(marker) + [f"extra == '{extra}'"] * bool(extra)
            metadata.append(f"Requires-Dist: {package}; {' and '.join(markers)}".rstrip("; "))
    wheel = write_wheel(f"{folder}/src", name, 7, metadata)
    write(f"{folder}/backend.py", BACKEND.format(wheel=wheel.name))
    text = 'build-system = { requires = [], build-backend = "backend", backend-path = ["."] }\n'
    text += f'[project]\nname = "{name}"\nversion = "7"\nrequires-python = ">=3.9"\n'
    text += f"dependencies = {json.dumps(sets[''])}\n[project.optional-dependencies]\n"
    text += "".join(f"{extra} = {json.dumps(lines)}\n" for extra, lines in sets.items() if extra)
    write(f"{folder}/pyproject.toml", text + tables)


class Files:
    """The files of one seed. `met` counts the ingredients that they have."""

    def __init__(self, seed: int, ingredients: frozenset[str]):
        self.random, self.ingredients = Random(seed), ingredients
        self.met: Counter[str] = Counter()
        self.links = "our wheels" if self.has("blank in folder", 1) else "wheels"
        for name, metadata in PACKAGES.items():
            for version in (1, 2):
                write_wheel(self.links, name, version, metadata)

    def has(self, ingredient: str, chance: float = 0.5) -> bool:
        is_drawn = self.random.random() < chance and ingredient in self.ingredients
        self.met[ingredient] += is_drawn
        return is_drawn

    def marker(self) -> str:
        return f" ; {self.random.choice(MARKERS)}" if self.has("markers", 0.4) else ""

    def package(self, name: str, versions: str) -> str:
        extras = "[fast]" if name == "cog" and self.has("extras", 0.8) else ""
        if self.has("spellings"):
            name = self.random.choice([name.upper(), name.replace("_", "-").title()])
            versions = self.random.choice([f" ({versions})", f" {versions}"]) * bool(versions)
        return f"{name}{extras}{versions}{self.marker()}"

    def packages(self, most: int) -> list[str]:
        names = self.random.sample(sorted(PACKAGES), self.random.randint(most // 2, most))
        return [self.package(name, self.random.choice(["", ">=1"])) for name in names]


class PipFiles(Files):
    """A requirements file, and those that it includes."""

    def write(self) -> str:
        """Returns the path of the first file."""
        self.folder = "requirements/" if self.has("subfolder", 1) else ""
        self.has_hashes = self.has("hashes", 1)
        names = self.random.sample(sorted(PACKAGES), self.random.randint(2, 5))
        # With hashes, pip wants a line for each dependency.
        names += sorted({"anvil", "drum"} - set(names)) if self.has_hashes else []
        lines = list(map(self.line, names))
        if not self.has_hashes and self.has("local project", 1):
            lines += self.project()
        self.random.shuffle(lines)

        if self.has("includes", 1):
            self.save(f"{self.folder}more/base.txt", lines[:2])
            lines[:2] = [self.option("-r", "--requirement", "more/base.txt")]
        if not self.has_hashes and self.has("constraints", 1):
            self.save(f"{self.folder}limits.txt", ["anvil<2", f"drum==1{self.marker()}"])
            lines.append(self.option("-c", "--constraint", "limits.txt"))
        self.save(f"{self.folder}all.txt", [*self.options(), *lines])
        return f"{self.folder}all.txt"

    def option(self, short: str, long: str, value: str) -> str:
        value = f'"{value}"' if " " in value else value
        forms = [short, f"{long} ", f"{long}=", f"{short}\t"]
        return (self.random.choice(forms) if self.has("spellings") else f"{short} ") + value

    def options(self) -> list[str]:
        above = self.random.choice(["", "../"]) * bool(self.folder)
        options = ["--no-index", self.option("-f", "--find-links", above + self.links)]
        if not self.has("joined options", 1):
            return options
        options.append(self.random.choice(["--pre", "--prefer-binary", "-i file:///none"]))
        self.random.shuffle(options)
        return [" ".join(options)]

    def line(self, name: str) -> str:
        version = self.random.randint(1, 2)
        wheel = Path(self.links, f"{name}-{version}-py3-none-any.whl")
        if self.has("wheel paths", 0.4):
            line = f"{self.random.choice(['./', ''])}{wheel}{self.marker()}"
        elif self.has("file urls", 0.4):
            line = f"{self.random.choice([f'{name} @ ', ''])}{wheel.absolute().as_uri()}"
            line += self.marker()
        else:
            is_pinned = self.has_hashes or self.random.random() < 0.5
            line = self.package(name, f"=={version}" if is_pinned else "")
        digest = hashlib.sha256(wheel.read_bytes()).hexdigest()
        return f"{line} --hash=sha256:{digest}" if self.has_hashes else line

    def project(self) -> list[str]:
        folder = self.random.choice([".", "./tools"])
        write_project(folder, "tools", {"": self.packages(2), "plots": self.packages(2)})
        extras = "[plots]" * self.has("extras")
        lines = [self.random.choice([f"-e {folder}{extras}", f"{folder}{extras}{self.marker()}"])]
        if self.has("name of project", 1):
            write_wheel(self.links, "tools", 1, [])
            lines.append(self.random.choice(["tools", "tools[plots]"]))
        return lines

    def save(self, path: str, lines: list[str]) -> None:
        text = ""
        for line in lines:
            if self.has("continuations"):
                line = line.replace(" --hash", " \\\n    --hash").replace(" ; ", " \\\n ; ")
                line += self.random.choice(["", " \\\n", " \\\n# --hash=sha256:00"])
            if self.has("comments"):
                line = self.random.choice(["# Ours.\n", "  # ink \\\n", "\n", ""]) + line
                line += self.random.choice(["  # via jug", "\t#", ""])
            text += f"{line}\n"
        if self.has("line ends"):
            text = self.random.choice([text.replace("\n", "\r\n"), text.rstrip("\n")])
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        encoding = self.random.choice(["utf-8-sig", "utf-16"]) if self.has("encoding") else "utf-8"
        Path(path).write_bytes(text.encode(encoding))


class UvFiles(Files):
    """A project of uv."""

    def write(self) -> tuple[list[str], list[str]]:
        """Returns the names of its extras, and those of its groups."""
        extras, groups = self.sets("extras"), self.sets("groups")
        sets = {"": self.packages(3), **{name: self.packages(2) for name in extras}}
        for first, second in zip(extras, extras[1:]):
            if self.has("own extras", 0.8):
                sets[first].append(f"app[{second}]{self.marker()}")

        of_groups = {name: list(map(json.dumps, self.packages(2))) for name in groups}
        for first, second in zip(groups, groups[1:]):
            if self.has("included groups", 0.8):
                of_groups[first].append(f'{{ include-group = "{second}" }}')
            if extras and self.has("own extras"):
                of_groups[first].append(f'"app[{extras[-1]}]"')
        text = "[dependency-groups]\n"
        text += "".join(f"{name} = [{', '.join(lines)}]\n" for name, lines in of_groups.items())

        text += f'[tool.uv]\nno-index = true\nfind-links = ["{self.links}"]\n'
        if self.has("old dev list", 1):
            text += f"dev-dependencies = {json.dumps(self.packages(2))}\n"
            groups = sorted({*groups, "dev"})
        if self.has("constraints", 1):
            text += 'constraint-dependencies = ["anvil<2"]\n'
        text += self.sources(sets)
        write_project(".", "app", sets, text)
        return extras, groups

    def sets(self, ingredient: str) -> list[str]:
        names = self.random.sample(SETS, self.random.randint(1, 3))
        return names if self.has(ingredient, 1) else []

    def sources(self, sets: dict[str, list[str]]) -> str:
        """Adds dependencies that have a source, and returns their settings."""
        text = ""
        if self.has("wheel paths", 1):
            self.random.choice(list(sets.values())).append(f"kite{self.marker()}")
            text += f'sources.kite = {{ path = "{write_wheel("vendor", "kite", 3, [])}" }}\n'
        if not self.has("local project", 1):
            return text

        own_group = '[dependency-groups]\ndev = ["jug"]\n' * self.has("groups")
        write_project("parts/lib", "lib", {"": self.packages(2), "dev": ["ink"]}, own_group)
        line = f"lib{'[dev]' * self.has('extras')}{self.marker()}"
        self.random.choice(list(sets.values())).append(line)
        if self.has("workspace", 1):
            return text + 'workspace.members = ["parts/*"]\nsources.lib = { workspace = true }\n'
        marker = ""
        if self.has("source with marker", 1):
            write_wheel(self.links, "lib", 1, ["Provides-Extra: dev"])
            marker = f', marker = "{self.random.choice(MARKERS)}"'
        return text + f'sources.lib = {{ path = "parts/lib"{marker} }}\n'

    def require_other_python(self) -> bool:
        """Edits the files after uv has read them, because it would refuse them."""
        if not self.has("other python", 1):
            return False
        for name in UV_FORMS:
            if Path(name).is_file():
                write(name, Path(name).read_text().replace('">=3.9"', '">=3.99"'))
        return True
