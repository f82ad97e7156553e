"""The example scripts give what the same functions give in a loop."""

from __future__ import annotations

import ast
import io
import math
import os
import runpy
import subprocess
import sys
from pathlib import Path
from typing import Any

import duckdb
import numpy
import pyarrow
import pytest
from conftest import ROOT
from pyarrow import parquet

EXAMPLES = ROOT / "python/examples"


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")


def printed(name: str, *arguments: str) -> Any:
    variables = {**os.environ, "PYTHONPATH": str(ROOT / "python")}
    words = [sys.executable, str(EXAMPLES / name), *arguments]
    return ast.literal_eval(subprocess.check_output(words, env=variables, text=True) or "None")


@pytest.mark.slow
def test_monte_carlo_is_as_close_as_a_million_points_are_and_repeats() -> None:
    estimate = printed("monte_carlo.py")
    # This is three standard deviations.
    assert abs(estimate - math.pi) < 0.005
    assert printed("monte_carlo.py") == estimate


@pytest.mark.slow
def test_sweep_fits_only_its_new_depths() -> None:
    pytest.importorskip("sklearn")
    from sklearn import datasets, model_selection, tree

    printed("sweep.py", "2")
    (first,) = Path("scores.parquet").glob("*.parquet")
    before = first.stat()
    rows = printed("sweep.py", "0", "2")
    assert (first.stat().st_ino, first.stat().st_mtime_ns) == (before.st_ino, before.st_mtime_ns)
    iris = datasets.load_iris(return_X_y=True)
    for row, depth in zip(rows, (None, 2), strict=True):
        model = tree.DecisionTreeClassifier(max_depth=depth, random_state=0)
        assert row == {
            "depth": depth,
            "score": model_selection.cross_val_score(model, *iris).mean(),
        }
    assert duckdb.sql("select sum(depth) from 'scores.parquet/*.parquet'").fetchall() == [(2,)]


def test_thumbnails_have_the_labels_beside_their_images() -> None:
    images = pytest.importorskip("PIL.Image")
    Path("photos").mkdir()
    for color in ("blue", "red"):
        images.new("RGB", (256, 128), color).save(f"photos/{color}.jpg")
        Path(f"photos/{color}.txt").write_text(color)
    printed("thumbnails.py")
    rows = parquet.read_table("thumbnails.parquet").to_pylist()
    found = [(row["name"], row["label"], images.open(io.BytesIO(row["png"])).size) for row in rows]
    assert found == [("blue.jpg", "blue", (64, 32)), ("red.jpg", "red", (64, 32))]


def test_embeddings_equal_those_of_a_loop() -> None:
    if not os.environ.get("VIVAT_TEST_MODELS"):
        pytest.skip("it downloads a model: set VIVAT_TEST_MODELS=1, and install what it imports")
    texts = [f"paragraph number {number} " * (number % 5 + 1) for number in range(100)]
    parquet.write_table(pyarrow.table({"text": texts}), "docs.parquet")
    names = runpy.run_path(str(EXAMPLES / "embeddings.py"), run_name="__main__")
    saved = parquet.read_table("out.parquet")
    assert saved["text"].to_pylist() == texts and len(list(Path("out.parquet").glob("docs*"))) == 4
    expected = names["Embed"]()({"text": texts})["vector"]
    assert numpy.allclose(saved["vector"].to_pylist(), expected, atol=1e-5)
