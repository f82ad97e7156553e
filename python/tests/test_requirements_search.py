"""A search over the files of pip and uv. A worker must install what those programs install.

VIVAT_SEEDS and VIVAT_FIRST_SEED choose the seeds, and `pytest -s` shows the counts.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest
from lake_model import DEADLINE_SECONDS
from random_requirements import OF_BOTH, OF_PIP, OF_UV, UV_FORMS, PipFiles, UvFiles
from seeds import search_runs
from uv import find_uv_bin

import vivat
from vivat._requirements import requirements

GATE_SEEDS = [7, 9]
# Together they have every ingredient and form.
COVERING_SEEDS = [*GATE_SEEDS, 17, 19, 23, 25, 54]
LONG_RUN_SEEDS = 300


class NoJudgement(Exception):
    """pip or uv has refused the files."""


def draw(seed: int) -> tuple[str, frozenset[str]]:
    """Returns the form in which Vivat gets the requirements, and their ingredients."""
    random = Random(seed)
    form = random.choice(["pip", "pip", "pip", "pyproject.toml", *UV_FORMS])
    share = random.uniform(0.2, 0.8)
    names = OF_BOTH + (OF_PIP if form == "pip" else OF_UV)
    return form, frozenset(name for name in names if random.random() < share)


def judge(*words: str) -> None:
    ran = subprocess.run(words, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
    if ran.returncode:
        raise NoJudgement(ran.stderr)


def packages_in(folder: str) -> set[str]:
    return {path.stem.lower() for path in Path(folder).glob("**/*.dist-info")}


def ask_pip(path: str) -> str:
    """Installs into `../judged`, and returns what Vivat must be given for the same."""
    flags = ["--quiet", "--no-cache-dir", "--disable-pip-version-check", "--target=../judged"]
    judge(sys.executable, "-m", "pip", "install", *flags, "-r", path)
    return path


def ask_uv(files: UvFiles, form: str) -> str:
    """Does the same for a project of uv."""
    extras, groups = files.write()
    chosen = [name for name in sorted({*extras, *groups}) if files.random.random() < 0.6]
    flags = ["--no-default-groups", *["--no-install-project"] * (form != ".")]
    flags += [f"--extra={name}" for name in chosen if name in extras]
    flags += [f"--group={name}" for name in chosen if name in groups]
    judge(find_uv_bin(), "sync", *flags)
    if form not in ("pylock.toml", "exported.txt"):
        return f"{form}[{','.join(chosen)}]".removesuffix("[]")
    flags += ["--emit-find-links"] * (form == "exported.txt")
    judge(find_uv_bin(), "export", *flags, f"--output-file={form}")
    if form == "exported.txt" and "--hash" in Path(form).read_text():
        # uv has hashes for only some of these lines, and a requirements file follows pip's rules.
        ask_pip(form)
    return form


def find_fault(seed: int, form: str, ingredients: frozenset[str], counts: Counter[str]) -> str:
    """Returns what is wrong, or an empty text. It runs in an empty folder."""
    files = (PipFiles if form == "pip" else UvFiles)(seed, ingredients)
    try:
        named = ask_pip(files.write()) if isinstance(files, PipFiles) else ask_uv(files, form)
    except NoJudgement:
        counts[f"refused by the judge: {form}"] += 1
        return ""
    has_python = isinstance(files, UvFiles) and form != "exported.txt"
    wants_remark = has_python and files.require_other_python()
    counts.update(+files.met + Counter([form]))

    try:
        packages = requirements.read(named)
    except vivat.VivatError as error:
        return f"{named} is refused: {error}"
    if wants_remark != ("other-python" in packages.remarks):
        return f"{named} has the remarks {packages.remarks}"
    requirements.pack(packages, [], Path("../installer.zip"))
    os.mkdir("../worker")
    # A worker has none of these files.
    Path.cwd().rename("../gone")
    words = [sys.executable, "../installer.zip"]
    ran = subprocess.run(words, cwd="../worker", capture_output=True, timeout=DEADLINE_SECONDS)
    if ran.returncode:
        return f"{named} is not installed: {ran.stderr.decode().splitlines()[-1]}"

    found, wanted = packages_in("../worker/environment"), packages_in("../judged")
    if form in ("pyproject.toml", "."):
        # uv chooses versions that fit all extras and platforms, and pip only those that it needs.
        found, wanted = ({re.sub("-[12]$", "", name) for name in it} for it in (found, wanted))
    return "" if found == wanted else f"{named} lacks {wanted - found} and adds {found - wanted}"


def search(seed: int, counts: Counter[str], patch: pytest.MonkeyPatch) -> str:
    def run(ingredients: frozenset[str], counts: Counter[str]) -> str:
        with TemporaryDirectory() as folder, patch.context() as inner:
            os.mkdir(f"{folder}/app")
            inner.chdir(f"{folder}/app")
            inner.setenv("UV_PROJECT_ENVIRONMENT", f"{folder}/judged")
            return find_fault(seed, form, ingredients, counts)

    form, ingredients = draw(seed)
    if not (fault := run(ingredients, counts)):
        return ""
    for name in sorted(ingredients):
        if smaller := run(ingredients - {name}, Counter()):
            ingredients, fault = ingredients - {name}, smaller
    again = f"VIVAT_FIRST_SEED={seed} VIVAT_SEEDS=1 pytest tests/test_requirements_search.py"
    return f"{fault}\nwith {sorted(ingredients)}\nagain: {again}"


@pytest.mark.parametrize("seeds", search_runs(GATE_SEEDS, COVERING_SEEDS))
def test_worker_installs_what_pip_and_uv_install(
    monkeypatch: pytest.MonkeyPatch, seeds: Sequence[int]
) -> None:
    settings = {"PIP_NO_INDEX": "1", "UV_OFFLINE": "1", "UV_NO_CACHE": "1"}
    for name, value in {**settings, "UV_PYTHON": sys.executable}.items():
        monkeypatch.setenv(name, value)
    counts: Counter[str] = Counter()
    faults = [fault for seed in seeds if (fault := search(seed, counts, monkeypatch))]
    print(*(f"{number:6} {name}" for name, number in sorted(counts.items())), sep="\n")
    if faults:
        pytest.fail("\n\n".join([f"{len(faults)} seeds fail", *faults[:3]]), pytrace=False)
    if seeds == COVERING_SEEDS or len(seeds) >= LONG_RUN_SEEDS:
        wanted = [*OF_BOTH, *OF_PIP, *OF_UV, *UV_FORMS]
        assert [name for name in wanted if not counts[name]] == []
