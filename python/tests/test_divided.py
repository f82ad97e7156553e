"""Several tasks share a large table in an object store, whatever its dialect."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest
from distant_store import DistantStore
from slow_cases import slow

from vivat._client.command import binary

ROWS = 3_000
URL = "s3://b/t.csv"


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[DistantStore]:
    with DistantStore(delay_seconds=0) as running:
        for name, value in running.environment().items():
            monkeypatch.setenv(name, value)
        yield running


def run(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([binary(), *words], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("delimiter", [slow(","), ";"])
def test_object_is_divided_between_records(store: DistantStore, delimiter: str) -> None:
    # Most lines are within quotes, and look like rows.
    note = "-1,x\n" * 30
    text = "n,note\n" + "".join(f'{number},"{note}"\n' for number in range(ROWS))
    store.put("t.csv", text.replace(",", delimiter).encode())
    small, numbers = "--split-size=16KiB", [str(number) for number in range(ROWS)]
    query = f"select n from '{URL}'"
    sums = ["run", "group-by", URL, "--format=csv", "-p", "key=note", "-p", "aggregate=sum(n)"]

    assert run("sql", small, query).stdout.split()[1:] == numbers
    assert (
        run("sql", small, f"{query} limit 3 offset 2000").stdout.split()[1:] == numbers[2000:2003]
    )
    assert run(*sums, small).stdout.endswith(f",{sum(range(ROWS))}\n")
    run("sql", small, query, "--output=s3://b/out")
    assert sum(key.startswith("out/part-") for key in store.objects) > 1

    store.put("t.csv", f"{text}1,2,3\n".replace(",", delimiter).encode())
    for words in (["sql", query], sums):
        assert f"line {31 * ROWS + 2}:" in run(*words, small).stderr


def test_map_fetches_a_large_split_in_several_pieces_at_once(store: DistantStore) -> None:
    store.delay_seconds = 0.2
    store.put("t.txt", (b"x" * 999 + b"\n") * 12_000)
    assert run("run", "word-count", "s3://b/t.txt").stdout.split()[-1] == "12000"
    assert store.most_open["GET"] > 2
