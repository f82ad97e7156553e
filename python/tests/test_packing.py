"""What functions refer to travels with them, or the error names it."""

from __future__ import annotations

import functools
import os
import shutil
import sqlite3
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import cloudpickle
import pytest
from conftest import BOOKS

import vivat
from vivat._packing.packing import pack


def first(function: Any) -> Any:
    """Returns what a function makes of one line."""
    return vivat.files(BOOKS).map(function).take(1)[0]


def test_function_runs_if_cloudpickle_is_on_the_pythonpath(tmp_path: Path) -> None:
    shutil.copytree(cloudpickle.__path__[0], tmp_path / "cloudpickle")
    path = os.pathsep.join([str(tmp_path), str(Path(vivat.__file__).parent.parent)])
    script = "import vivat; print(vivat.items([1, 2]).map(lambda n: n + 1).collect())"
    printed = subprocess.check_output(
        [sys.executable, "-c", script], env={**os.environ, "PYTHONPATH": path}, text=True
    )
    assert printed == "[2, 3]\n"


def test_modules_that_functions_import_when_they_run_travel(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Neither directory has an `__init__.py`.
    inner = tmp_path / "own_tools/inner"
    inner.mkdir(parents=True)
    (inner / "lengths.py").write_text("import own_base\ndef length(line): return own_base.SIZE\n")
    (inner / "wrong.py").write_text("def wrong(line):\n    return 1 / 0\n")
    (inner / "template.py").write_text("{{ no Python }} def\n")
    (tmp_path / "own_base.py").write_text("SIZE = 7\n")
    (tmp_path / "own_tools/venv").mkdir()
    (tmp_path / "own_tools/venv/pyvenv.cfg").touch()
    (tmp_path / "own_tools/venv/large.py").write_text("import own_missing\n")
    monkeypatch.syspath_prepend(tmp_path)

    def length(line: str) -> int:
        from own_tools.inner.lengths import length  # type: ignore[import-not-found]

        return length(line)  # type: ignore[no-any-return]

    assert first(length) == 7
    from own_tools.inner.wrong import wrong  # type: ignore[import-not-found]

    with pytest.raises(vivat.FunctionFailed) as failed:
        first(wrong)
    assert f'File "{inner}/wrong.py", line 2, in wrong\n    return 1 / 0' in failed.value.traceback


def test_modules_find_the_files_beside_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = tmp_path / "own_texts"
    package.mkdir()
    read = (
        "from pathlib import Path\ndef read(_): return Path(__file__).with_name('{}').read_text()"
    )
    (package / "__init__.py").write_text(read.format("words.txt"))
    (package / "words.txt").write_text("some words")
    (package / "large.bin").write_bytes(bytes(5 << 20))
    (tmp_path / "own_reader.py").write_text(read.format("more.txt"))
    (tmp_path / "more.txt").write_text("more words")
    monkeypatch.syspath_prepend(tmp_path)
    import own_reader  # type: ignore[import-not-found]
    import own_texts  # type: ignore[import-not-found]

    assert first(own_texts.read) == "some words"
    assert len(pack(vivat.files(BOOKS).map(own_texts.read)._plan)) < 1 << 20
    flow = vivat.files(BOOKS, side_file=tmp_path / "more.txt")
    assert flow.map(own_reader.read).take(1) == ["more words"]


def test_modules_keep_what_was_changed_in_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "own_settings.py").write_text("LIMIT = 1\nWORDS: list = []\nSIZE = len('ab')\n")
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "own_user.py").write_text("from own_settings import WORDS\n")
    import own_settings as settings  # type: ignore[import-not-found]
    import own_user  # type: ignore[import-not-found]

    settings.LIMIT = 5
    settings.WORDS.append("the")
    found = first(lambda line: (settings.LIMIT, own_user.WORDS, settings.SIZE))
    assert found == (5, ["the"], 2)


def test_functions_with_caches_locks_and_variants_travel() -> None:
    lock = threading.Lock()

    @functools.lru_cache(maxsize=5)
    def sum_to(number: int) -> int:
        with lock:
            pass
        return number and number + sum_to(number - 1)

    @functools.singledispatch
    def shown(value: Any) -> str:
        return str(value)

    @shown.register
    def _(value: list) -> str:  # type: ignore[type-arg]
        return "+".join(map(shown, value))

    assert first(lambda line: (sum_to(100), shown([1, [2, "a"]]))) == (5050, "1+2+a")


def test_what_cannot_travel_is_named() -> None:
    connection = sqlite3.connect(":memory:")

    def ask(line: str) -> Any:
        return connection.execute("select 1").fetchone()

    for function in (ask, lambda line: ask(line)):
        with pytest.raises(vivat.UsageError, match=r"ask .*line \d+\) uses 'connection'") as failed:
            first(function)
        assert isinstance(failed.value, TypeError) and "functools.cache" in failed.value.hint
    flow = vivat.files(BOOKS)
    with pytest.raises(vivat.UsageError, match="collect it before"):
        first(lambda line: flow.count())


def test_files_that_functions_read_are_sent_by_name(tmp_path: Path) -> None:
    (tmp_path / "stop.txt").write_text("the\n")
    flow = vivat.files(BOOKS).map(lambda line: Path("stop.txt").read_text())
    assert flow.take(1, side_file=tmp_path / "stop.txt") == ["the\n"]
    with pytest.raises(vivat.FunctionFailed, match="side_file="):
        flow.take(1)
    assert flow.take(1, side_file={"stop.txt": tmp_path / "stop.txt"}) == ["the\n"]
