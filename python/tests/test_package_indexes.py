"""A package comes from the index that its project names, whatever the general one offers."""

from __future__ import annotations

import base64
import os
import stat
import subprocess
import sys
import threading
import venv
import zipfile
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from slow_cases import slow

import vivat
from vivat._client.command import binary
from vivat._requirements import installer, requirements

PROJECT = '[project]\nname = "app"\nversion = "1"\ndependencies = ["billing"]\n'
OWN = '[[tool.uv.index]]\nname = "own"\nurl = "URL/own"\n'
EXPLICIT = f"{OWN}explicit = true\n"
BOUND = '[tool.uv.sources]\nbilling = { index = "own" }\n'
POETRY = '[[tool.poetry.source]]\nname = "own"\nurl = "URL/own"\n'
# The general index has a higher version of each private package, and `billing` needs `rates`.
WHEELS = [
    *(("own", "billing", "1"), ("own", "rates", "1"), ("own", "tool", "1")),
    *(("general", "billing", "9"), ("general", "rates", "9"), ("general", "tool", "9")),
    *(("general", "report", "9"), ("second", "billing", "5")),
]


class Handler(SimpleHTTPRequestHandler):
    """Serves the indexes. `/locked` is `/own` behind a password."""

    def do_GET(self) -> None:
        if self.path.startswith("/locked/"):
            if self.headers["Authorization"] != f"Basic {base64.b64encode(b'me:word').decode()}":
                self.send_error(403)
                return
            self.path = self.path.replace("/locked/", "/own/")
        super().do_GET()


def write_wheel(index: str, name: str, version: str, tag: str = "py3-none-any") -> None:
    needs = {"billing": "rates", "report": "billing"}.get(name)
    metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
    info = f"{name}-{version}.dist-info"
    Path(index, name).mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(f"{index}/{name}/{name}-{version}-{tag}.whl", "w") as wheel:
        wheel.writestr(f"{name}.py", f"INDEX = {index!r}\n")
        wheel.writestr(
            f"{info}/METADATA", metadata + (f"Requires-Dist: {needs}\n" if needs else "")
        )
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr(f"{info}/RECORD", "")


@pytest.fixture(autouse=True)
def url(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[str]:
    monkeypatch.chdir(tmp_path)
    for wheel in WHEELS:
        write_wheel(*wheel)
    for name in [name for name in os.environ if name.startswith("PIP_")]:
        monkeypatch.delenv(name)
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=tmp_path)) as server:
        address = f"http://127.0.0.1:{server.server_port}"
        monkeypatch.setenv("PIP_INDEX_URL", f"{address}/general")
        monkeypatch.setenv("PIP_CONFIG_FILE", os.devnull)
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield address
        server.shutdown()
        thread.join()


def install(named: str, python: str = sys.executable) -> subprocess.CompletedProcess[str]:
    requirements.pack(requirements.read(named), [], Path("installer.zip"))
    Path("job").mkdir()
    return subprocess.run([python, "../installer.zip"], cwd="job", capture_output=True, text=True)


def origins(named: str, python: str = sys.executable) -> str:
    """Installs, and returns the indexes of `billing` and `rates`."""
    ran = install(named, python)
    assert ran.returncode == 0, ran.stderr
    modules = (Path("job", installer.FOLDER, name) for name in ("billing.py", "rates.py"))
    return " ".join(module.read_text().split("'")[1] for module in modules if module.exists())


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        (PROJECT + BOUND + EXPLICIT, "own general"),
        (PROJECT + OWN, "own own"),
        slow(PROJECT.replace('"billing"', '"report"') + BOUND + EXPLICIT, "own general"),
        slow(PROJECT.replace('"billing"', '"report"') + OWN, "own own"),
        slow(PROJECT + OWN.replace("own", "second") + OWN, "second own"),
        slow(PROJECT + BOUND + OWN.replace("own", "second") + EXPLICIT, "own general"),
        slow(f'{PROJECT}[tool.uv]\nextra-index-url = ["URL/own"]\n', "own own"),
        slow(f'{PROJECT}[tool.uv]\nindex-strategy = "unsafe-best-match"\n{OWN}', "general general"),
        slow(PROJECT + OWN.replace("URL/own", "own/billing") + 'format = "flat"', "own general"),
        slow(
            PROJECT + OWN.replace("own", "locked") + "ignore-error-codes = [403]", "general general"
        ),
        (
            f"{PROJECT}{EXPLICIT}{EXPLICIT.replace('own', 'second')}[tool.uv.sources]\nbilling = ["
            '{ index = "own", marker = "os_name == \'nt\'" }, { index = "own", extra = "gpu" },'
            '{ index = "second", marker = "os_name != \'nt\'" }]',
            "second general",
        ),
        slow(PROJECT + POETRY, "own own"),
        (
            '[tool.poetry.dependencies]\nbilling = { version = "*", source = "own" }\n'
            f'{POETRY}priority = "explicit"',
            "own general",
        ),
        slow(
            PROJECT + POETRY.replace("poetry", "pdm") + 'include_packages = ["bil*"]', "own general"
        ),
    ],
)
def test_package_comes_from_the_index_of_its_project(url: str, text: str, wanted: str) -> None:
    Path("pyproject.toml").write_text(text.replace("URL", url))
    assert origins("pyproject.toml") == wanted


def test_source_of_an_included_extra_counts(url: str) -> None:
    extras = 'optional-dependencies = { pay = ["billing"], all = ["app[pay]"] }\n'
    bound = BOUND.replace(" }", ', extra = "pay" }')
    text = PROJECT.replace('"billing"', "") + extras + bound + EXPLICIT
    Path("pyproject.toml").write_text(text.replace("URL", url))
    assert origins("pyproject.toml[all]") == "own general"


@pytest.mark.parametrize(
    "text",
    [
        'version = 1\n[[package]]\nname = "app"\nsource.virtual = "."\n'
        'dependencies = [{ name = "billing" }]\n'
        '[[package]]\nname = "billing"\nversion = "1"\nsource.registry = "URL/own"\n'
        'wheels = [{ url = "URL/own/billing/billing-1-py3-none-any.whl" }]\n',
        slow(
            'metadata = { lock-version = "2.1", content-hash = "0" }\n'
            '[[package]]\nname = "billing"\nversion = "1"\ngroups = ["main"]\n'
            'source = { type = "legacy", url = "URL/own" }\n'
        ),
    ],
)
def test_locked_package_without_a_hash_comes_from_its_own_index(url: str, text: str) -> None:
    # Of two files of one version, pip prefers the one with a build number.
    write_wheel("general", "billing", "1", "7-py3-none-any")
    Path("app.lock").write_text(text.replace("URL", url))
    assert origins("app.lock") == "own"


def test_index_that_refuses_the_worker_does_not_count_as_one_without_the_package(url: str) -> None:
    Path("pyproject.toml").write_text(PROJECT + OWN.replace("URL/own", f"{url}/locked"))
    ran = install("pyproject.toml")
    assert ran.returncode == 1
    assert ran.stderr.endswith("/locked/billing/ answers with status 403\n")


def test_password_of_an_index_may_be_in_the_settings_of_the_worker(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PIP_EXTRA_INDEX_URL", url.replace("://", "://me:word@") + "/locked")
    Path("pyproject.toml").write_text(PROJECT + OWN.replace("URL/own", f"{url}/locked"))
    assert origins("pyproject.toml") == "own own"


def test_rules_hold_for_the_tools_of_a_build_in_a_python_without_pip(url: str) -> None:
    venv.create("bare", with_pip=False)
    Path("app").mkdir()
    Path("app/backend.py").write_text("import tool\nraise SystemExit(f'built with {tool.INDEX}')")
    build = '[build-system]\nrequires = ["tool"]\nbuild-backend = "backend"\nbackend-path = ["."]\n'
    dynamic = PROJECT.replace('dependencies = ["billing"]', 'dynamic = ["dependencies"]')
    Path("app/pyproject.toml").write_text(build + dynamic + OWN.replace("URL", url))
    assert "built with own" in install("./app", os.path.abspath("bare/bin/python")).stderr


def test_source_without_its_index_is_refused() -> None:
    Path("pyproject.toml").write_text(PROJECT + BOUND)
    with pytest.raises(vivat.UsageError, match="index 'own', and lacks its URL"):
        requirements.read("pyproject.toml")


def test_each_gets_a_bound_package_from_its_index(url: str) -> None:
    Path("pyproject.toml").write_text((PROJECT + BOUND + EXPLICIT).replace("URL", url))
    words = [binary(), "each", "-q", "pyproject.toml", "--requirements=pyproject.toml", "--"]
    words += [sys.executable, "-c", "import billing; print(billing.INDEX)"]
    ran = subprocess.run(words, capture_output=True, text=True)
    assert (ran.stdout, ran.stderr) == ("own\n", "")


def test_packages_that_the_client_installs_are_private() -> None:
    requirements.pack(requirements.read(["rates"]), [], Path("installer.zip"))
    mask = os.umask(0)
    try:
        place = requirements._install_here(Path("installer.zip").absolute()).parent
    finally:
        os.umask(mask)
    modes = [stat.S_IMODE(path.stat().st_mode) for path in (place, *place.parents[:3])]
    assert modes == [0o700] * 4
