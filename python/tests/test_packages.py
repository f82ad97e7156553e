"""Requirements: how they are read, installed and reported. All wheels are local."""

from __future__ import annotations

import cProfile
import hashlib
import os
import re
import subprocess
import sys
import venv
import zipfile
from pathlib import Path

import pytest
from conftest import ROOT
from packaging.markers import Marker
from packaging.requirements import Requirement

import vivat
from vivat._client.command import binary
from vivat._flows import job_packages
from vivat._requirements import requirement_lines, requirements

# A build backend that needs no index.
BACKEND = """\
import shutil
def build_wheel(folder, *_, **__):
    shutil.move(shutil.make_archive("made", "zip", "src"), f"{folder}/shop-1-py3-none-any.whl")
    return "shop-1-py3-none-any.whl"
"""
UV_LOCK = """\
version = 1
[[package]]
name = "shop"
source = { editable = "." }
dependencies = [
    { name = "a", extra = ["fast"] },
    { name = "b", version = "1", marker = "sys_platform == 'win32'" },
    { name = "b", version = "2", marker = "sys_platform != 'win32'" },
]
dev-dependencies.dev = [{ name = "tester" }]
""" + "".join(
    f'[[package]]\nname = "{name}"\nversion = "{version}"\n{more}\n'
    'source = { registry = "https://pypi.org/simple" }\n'
    for name, version, more in [
        ("a", 1, 'optional-dependencies = { fast = [{ name = "c" }], slow = [{ name = "d" }] }'),
        ("b", 1, 'dependencies = [{ name = "d" }]'),
        ("b", 2, ""),
        ("c", 1, 'dependencies = [{ name = "a" }]'),
        ("d", 1, ""),
        ("tester", 1, ""),
    ]
)
POETRY_LOCK = """\
metadata = { lock-version = "2.1", content-hash = "0" }
extras = { plots = ["c"] }
package = [
    { name = "a", version = "1", groups = ["main"] },
    { name = "b", version = "1", groups = ["main", "dev"], markers.main = "os_name == 'nt'" },
    { name = "c", version = "1", groups = ["main"], markers = "extra == 'plots'" },
]
"""
OLD_POETRY_LOCK = """\
metadata = { lock-version = "2.0", content-hash = "0" }
package = [
    { name = "a", version = "1", dependencies = { d = "*", c = { optional = true } } },
    { name = "b", version = "1" },
    { name = "c", version = "1" },
    { name = "d", version = "1" },
]
"""
POETRY_PROJECT = """\
[tool.poetry]
dependencies = { python = "^3.9", a = "^0.2.3", b = { version = "1", python = "<3" } }
group.dev.dependencies = { c = "~1.2" }
"""
PYLOCK = """\
lock-version = "1.0"
extras = ["plots"]
packages = [{ name = "a", version = "1" }, { name = "b", marker = "'plots' in extras" }]
"""
PYPROJECT = """\
dependency-groups = { dev = ["c", { include-group = "lint" }], lint = ["d"] }
[project]
name = "shop"
dependencies = ["a (>=1)"]
optional-dependencies = { plots = ["b"], all = ["shop[plots]"] }
"""


@pytest.fixture(autouse=True)
def offline(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def write(files: dict[str, str]) -> None:
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def contents(name: str, version: str) -> dict[str, str]:
    info = f"{name}-{version}.dist-info"
    return {
        f"{name}.py": f"VERSION = {version!r}\ndef main(): print({name!r}, VERSION)\n",
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{info}/entry_points.txt": f"[console_scripts]\n{name} = {name}:main\n",
        f"{info}/RECORD": f"{name}.py,,\n",
    }


def wheel(name: str, version: str) -> Path:
    path = Path(f"wheels/{name}-{version}-py3-none-any.whl")
    path.parent.mkdir(exist_ok=True)
    with zipfile.ZipFile(path, "w") as archive:
        for inner, text in contents(name, version).items():
            archive.writestr(inner, text)
    return path


def write_pylock(name: str, version: str) -> Path:
    path = wheel(name, version)
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    text = f'lock-version = "1.0"\n[[packages]]\nname = "{name}"\nversion = "{version}"\n'
    write({"pylock.toml": f'{text}wheels = [{{ path = "{path}", hashes.sha256 = "{digest}" }}]\n'})
    return path


def write_project() -> None:
    write({f"shop/src/{name}": text for name, text in contents("shop", "1").items()})
    settings = (
        'build-system = { requires = [], build-backend = "backend", backend-path = ["."] }\n'
        'project = { name = "shop", version = "1", dependencies = ["lantern", "vivat"] }\n'
    )
    write({"shop/pyproject.toml": settings, "shop/backend.py": BACKEND})


def packed(named: requirements.Requirements, *needed: str) -> Path:
    requirements.pack(requirements.read(named), needed, Path("installer.zip"))
    return Path("installer.zip").absolute()


def install(archive: Path, python: str = sys.executable) -> list[str]:
    """Runs an installer as a worker does, and returns its log."""
    os.mkdir("work")
    ran = subprocess.run([python, archive], cwd="work", capture_output=True, text=True, timeout=300)
    return ran.stderr.splitlines()


@pytest.mark.parametrize(
    ("named", "expected"),
    [
        ("uv.lock", "a==1 b==2 c==1"),
        ("uv.lock[dev]", "a==1 b==2 c==1 tester==1"),
        ("poetry.lock", "a==1"),
        ("poetry.lock[dev,plots]", "a==1 b==1 c==1"),
        ("old/poetry.lock", "a==1 d==1"),
        ("old/pyproject.toml[dev]", "a<0.3,>=0.2.3 c<1.3,>=1.2"),
        ("pylock.toml", "a==1"),
        ("pylock.toml[plots]", "a==1 b"),
        ("pyproject.toml", "a>=1"),
        ("pyproject.toml[all,dev]", "a>=1 b c d"),
    ],
)
def test_file_gives_the_packages_of_this_machine_and_the_chosen_extras(
    named: str, expected: str
) -> None:
    write({"uv.lock": UV_LOCK, "poetry.lock": POETRY_LOCK, "pylock.toml": PYLOCK})
    write({"old/poetry.lock": OLD_POETRY_LOCK, "old/pyproject.toml": POETRY_PROJECT})
    write({"pyproject.toml": PYPROJECT})
    packages = requirements.read(named)
    lines = map(Requirement, packages.lines + packages.locked)
    held = [line for line in lines if not line.marker or line.marker.evaluate()]
    assert sorted(f"{line.name}{line.specifier}" for line in held) == expected.split()
    with pytest.raises(vivat.UsageError, match="no extra or group 'typo'"):
        requirements.read(named.partition("[")[0] + "[typo]")


@pytest.mark.parametrize("line", ["a=1.0", "a 1.0", "a=>1", "a@1", "a, b", "pip install a", "a=="])
def test_wrong_line_is_named_before_any_job(line: str) -> None:
    write({"all.txt": "-r more.txt\n", "more.txt": f"# Ours.\nb \\\n ==1\n{line}\n"})
    with pytest.raises(vivat.UsageError, match=re.escape(f"more.txt, line 4: `{line}`")):
        vivat.connect(requirements="all.txt")


def test_lines_that_pip_takes_stay_as_they_are() -> None:
    lines = [
        "flufl.lock",
        "a[b, c] >= 1.0rc1, != 1.5.*; os_name == 'posix'",
        "d==1!2+cpu ; python_version < '4' --hash=sha256:00 --hash=sha256:11",
        "e @ git+https://example.invalid/e.git@v1#subdirectory=e",
        "f==${VERSION}",
    ]
    assert requirements.read(lines).lines == lines


def held(named: requirements.Requirements) -> list[str]:
    """Returns the lines whose markers hold here, without those."""
    packages = requirements.read(named)
    parts = (line.partition(";") for line in packages.lines + packages.locked)
    return sorted(line.strip() for line, _, marker in parts if not marker or holds(marker))


def holds(marker: str) -> bool:
    return Marker(marker).evaluate()


def test_comment_ends_a_continued_line_unless_a_hash_follows() -> None:
    write({"all.txt": "a \\\n# old\nb==1 \\\n  # why\n  --hash=sha256:00\n"})
    assert list(map(str.split, held("all.txt"))) == [["a"], ["b==1", "--hash=sha256:00"]]


def test_path_is_looked_for_beside_its_file_and_then_in_the_working_directory() -> None:
    path = wheel("lantern", "2")
    write({"more/all.txt": f"./{path}\n"})
    assert list(requirements.read("more/all.txt").files.values()) == [path.read_bytes()]
    write({f"more/{path}": "beside"})
    packages = requirements.read("more/all.txt")
    assert list(packages.files.values()) == [b"beside"]
    assert f"pip would take {path}" in packages.remarks["package-sources"]
    write({"more/all.txt": "./a.whl\n"})
    with pytest.raises(vivat.NotFound, match=r"neither more/a\.whl nor a\.whl"):
        requirements.read("more/all.txt")


def test_later_links_of_a_line_are_sent_unless_workers_may_have_them() -> None:
    wheel("lantern", "2")
    lines = [f"--pre -f {Path('wheels').absolute()}", "-i https://a -f none"]
    assert requirements.read(lines).options == lines
    sent = requirements.read(["-f https://a -f 'wheels' --pre"]).options
    assert sent == ["-f https://a", "--find-links ./local/0/ --pre"]


@pytest.mark.parametrize(("marker", "added"), [("", ["b"]), ("; os_name == 'nt'", [])])
def test_list_with_hashes_gets_what_a_project_surely_needs(marker: str, added: list[str]) -> None:
    write({"hashed.txt": "a==1 --hash=sha256:00\n"})
    write({"pyproject.toml": f'project = {{ name = "app", dependencies = ["a", "b{marker}"] }}'})
    packages = requirements.read(["hashed.txt", "."])
    assert packages.lines[1:] == added and bool(packages.remarks) == bool(added)


def test_variables_get_their_values_here_unless_they_are_in_an_address(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("WORD", "2")
    lines = ["a==${WORD}", "b @ https://me:${WORD}@example.invalid/b.zip"]
    assert requirements.read(lines).lines == ["a==2", lines[1]]


def test_extra_of_setuptools_may_be_in_a_file() -> None:
    dynamic = 'tool.setuptools.dynamic.optional-dependencies.plots.file = ["plots.txt"]'
    write({"pyproject.toml": f'project.name = "app"\n{dynamic}', "plots.txt": "a\n"})
    assert held("pyproject.toml[plots]") == ["a"]


def test_name_chooses_an_extra_and_a_group_but_a_reference_only_one() -> None:
    groups = 'dependency-groups = { x = ["a"], y = [{ include-group = "x" }] }\n'
    extras = 'project = { name = "app", optional-dependencies = { x = ["b"], z = ["app[x]"] } }\n'
    write({"pyproject.toml": groups + extras})
    assert [held(f"pyproject.toml[{name}]") for name in "xyz"] == [["a", "b"], ["a"], ["b"]]


def test_included_group_lacks_the_old_dev_list_of_uv() -> None:
    groups = 'dependency-groups = { dev = ["a"], all = [{ include-group = "dev" }] }\n'
    write({"pyproject.toml": groups + 'tool.uv.dev-dependencies = ["b"]\n'})
    assert [held(f"pyproject.toml[{name}]") for name in ("dev", "all")] == [["a", "b"], ["a"]]


@pytest.mark.parametrize(
    "marker",
    [
        "os_name == 'posix' or os_name == 'nt' and python_version < '3'",
        "(os_name == 'posix' or os_name == 'nt') and python_version < '3'",
        "'nu' not in sys_platform or python_version <= '2'",
    ],
)
def test_negated_marker_holds_where_the_marker_does_not(marker: str) -> None:
    assert holds(requirement_lines.negated(marker) or "") != holds(marker)


@pytest.mark.parametrize(
    ("name", "setting", "is_allowed"),
    [
        ("pyproject.toml", 'project.requires-python = "~=3.9, !=3.8.*"', True),
        ("pyproject.toml", 'project.requires-python = "<3"', False),
        ("pyproject.toml", 'tool.poetry.dependencies.python = "~2.7 || ^3.9"', True),
        ("pyproject.toml", 'tool.poetry.dependencies.python = "^2.7"', False),
        ("pyproject.toml", 'tool.poetry.dependencies.python = ["^2.7", { version = "^3" }]', True),
        ("poetry.lock", 'metadata = { content-hash = "0", python-versions = "^4" }', False),
    ],
)
def test_other_python_gets_a_remark(name: str, setting: str, is_allowed: bool) -> None:
    write({name: setting})
    assert ("other-python" not in requirements.read(name).remarks) == is_allowed


def test_work_for_a_lock_grows_with_its_packages_and_not_with_their_square() -> None:
    def calls(count: int) -> int:
        names = ["app", *(f"p{number}" for number in range(count))]
        packages = [
            f'[[package]]\nname = "{name}"\ndependencies = [{{ name = "{below}" }}]\n'
            + ('source.virtual = "."\n' if name == "app" else 'source.registry = "https://a"\n')
            for name, below in zip(names, [*names[1:], "p0"])
        ]
        write({"uv.lock": "version = 1\n" + "".join(packages)})
        with cProfile.Profile() as profile:
            assert len(requirements.read("uv.lock").locked) == count
        return sum(entry.callcount for entry in profile.getstats())

    assert calls(400) < 5 * calls(100)


def test_data_beside_a_project_stays_here_and_a_change_of_its_code_travels() -> None:
    write_project()
    write({"shop/scripts/run.py": "", "shop/.gitignore": "local.py\n*.pem\n"})
    with open("shop/pyproject.toml", "a") as file:
        file.write('tool.pytest.norecursedirs = ["out"]\ntool.hatch.build.exclude = ["out"]\n')
    subprocess.run(["git", "init", "-q", "shop"], check=True)
    before = packed("shop").read_bytes()
    others = [".env", "key.toml", "out/part-0", "sales.csv", "env/pyvenv.cfg", "env/a.py"]
    others += ["scripts/secrets.toml", "scripts/out/part-0", "local.py", "src/key.pem"]
    write({f"shop/{name}": "" for name in others})
    assert packed(["-e ./shop"]).read_bytes() == before
    assert packed([f"shop @ {Path('shop').absolute().as_uri()}"]).read_bytes() == before
    write({"shop/src/words.txt": ""})
    assert packed("shop").read_bytes() != before


def test_passwords_and_sources_that_pip_treats_otherwise_get_remarks() -> None:
    index = '[[tool.uv.index]]\nurl = "https://me:word@example.invalid"\n'
    settings = 'constraint-dependencies = ["a<2"]\noverride-dependencies = ["b<2"]\n'
    write({"pyproject.toml": f"{PYPROJECT}[tool.uv]\n{settings}{index}"})
    packages = requirements.read("pyproject.toml")
    assert set(packages.remarks) == {"package-sources", "plain-secret"}
    assert packages.constraints == ["a<2"]


def test_file_with_hashes_is_installed_apart_from_further_lines() -> None:
    write({"hashed.txt": "a==1 --hash=sha256:00\n"})
    batches = requirements._batches(requirements.read(["hashed.txt", "b"]))
    assert [batch["lines"] for batch in batches] == [["a==1 --hash=sha256:00"], ["b"]]


def test_each_sends_no_secret_with_a_project() -> None:
    write_project()
    write({"shop/src/key.toml": '[env]\nTOKEN = "not for workers"\n'})
    flags = ["--requirements=shop", "--secret=shop/src/key.toml"]
    ran = subprocess.run([binary(), "each", __file__, *flags, "--", "true"], capture_output=True)
    assert ran.returncode == 2 and b"would send the secret" in ran.stderr


def test_only_flows_with_tables_need_pyarrow() -> None:
    items = vivat.items([{"a": 1}])
    assert not job_packages.needed(items.map_batches(sorted)._plan)
    assert job_packages.needed(items.map_batches(len, format="arrow")._plan) == {"pyarrow"}
    assert job_packages.needed(items.key_by("a").map_groups(len)._plan) == {"pyarrow", "pandas"}


@pytest.mark.slow
@pytest.mark.parametrize("line", ["Bea_con>=3", "beacon; system == 1", "--no-indx", "lantern>2"])
def test_line_that_only_pip_refuses_is_named(line: str) -> None:
    wheel("lantern", "2")
    wheel("lantern_oil", "1")
    log = install(packed(["-f wheels", "lantern-oil", line]))
    assert log[-1].startswith(f"vivat-installer: cannot install `{line}`: "), log


def test_command_line_has_every_module_that_reads_requirements() -> None:
    copied = re.findall(r"python/vivat/([\w/]+\.py)\"", (ROOT / "cli/requirements.rs").read_text())
    modules = (ROOT / "python/vivat/_requirements").glob("[a-z]*.py")
    assert {f"_requirements/{path.name}" for path in modules} | {"errors.py"} == set(copied)
    for module in copied:
        text = (ROOT / "python/vivat" / module).read_text()
        assert set(re.findall(r"from (vivat\.?\w*)", text)) <= {
            "vivat._requirements",
            "vivat.errors",
        }


def test_changed_file_of_a_lock_fails_the_job_by_its_line() -> None:
    with zipfile.ZipFile(write_pylock("lantern", "2"), "a") as archive:
        archive.writestr("more.py", "")
    with pytest.raises(vivat.JobFailed, match="install `lantern==2`: its file has") as caught:
        vivat.items([1]).map(abs).collect(requirements="pylock.toml")
    assert caught.value.code == "installation-failed" and "refused" not in str(caught.value)


@pytest.mark.slow
def test_jobs_get_the_packages_of_their_cluster_and_a_remark_on_other_versions(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    write_project()
    write_pylock("lantern", "2")
    write({"mine/lantern-1.dist-info/METADATA": ""})
    monkeypatch.syspath_prepend(os.path.abspath("mine"))
    items = vivat.Cluster(requirements=["pylock.toml", "./shop"]).items(["lantern; shop"])
    monkeypatch.chdir("mine")
    with pytest.warns(vivat.Remark, match=r"lantern 2 \(yours is 1\)"):
        assert items.map(subprocess.getoutput).collect() == ["lantern 2\nshop 1"]
    with pytest.raises(vivat.FunctionFailed, match=r"lantern 2 \(yours is 1\)"):
        items.map(int).collect()


@pytest.mark.slow
def test_python_without_pyarrow_gets_the_version_of_the_client() -> None:
    version = pytest.importorskip("pyarrow").__version__
    wheel("pyarrow", version)
    wheel("pyarrow", "999")
    venv.create("bare", symlinks=True)
    log = install(packed(["-f wheels"], "pyarrow"), os.path.abspath("bare/bin/python"))
    assert log[0] == "reporter:status:installing packages: pyarrow"
    assert Path(f"work/environment/pyarrow-{version}.dist-info").exists(), log


def test_each_finds_the_programs_of_its_packages_in_any_directory() -> None:
    words = [binary(), "each", __file__, f"--requirements={wheel('lantern', '2')}", "--"]
    ran = subprocess.run([*words, "sh", "-c", "cd / && lantern"], capture_output=True, text=True)
    assert ran.stdout == "lantern 2\n", ran.stderr


@pytest.mark.slow
def test_cluster_gets_a_copy_of_the_installer_and_reuses_results(cluster: vivat.Cluster) -> None:
    flags = [f"--requirements={wheel('lantern', '2')}", "--output=out", "--stdout=a", "--reuse"]
    words = [binary(), *cluster._flags, "each", __file__, *flags, "--", "lantern"]
    for expected in ("1 input done", "1 reused"):
        said = subprocess.run(words, capture_output=True, text=True).stderr
        assert "upload-" in said and expected in said, said
