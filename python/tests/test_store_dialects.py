"""Outputs on stores that only resemble S3, or that do the rare things which its manual allows."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from distant_store import Answer, DistantStore, error

import vivat
from vivat._client.command import binary

EACH = ["each", "in", "--output=s3://b/out", "--overwrite", "--", "cp", "{}", "{out}"]
APPEND = ["sql", "select 1 n", "--output=s3://b/lake", "--parts-format=delta", "--append"]


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[DistantStore]:
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    Path("in/a.csv").write_text("n\n1\n")
    with DistantStore(delay_seconds=0) as running:
        for name, value in running.environment().items():
            monkeypatch.setenv(name, value)
        yield running


def run(*words: str, code: int = 0) -> str:
    ended = subprocess.run([binary(), *words], capture_output=True, text=True, check=False)
    assert ended.returncode == code, ended.stderr
    return ended.stdout + ended.stderr


def versions(store: DistantStore) -> int:
    return sum("_delta_log/" in key for key in store.objects)


def test_delta_table_needs_a_single_writer_only_without_if_none_match(store: DistantStore) -> None:
    store.refuse = lambda _, headers: (
        error(501, "NotImplemented") if "If-Match" in headers else None
    )
    run(*APPEND)

    store.refuse = lambda _, headers: (
        error(501, "NotImplemented") if "If-None-Match" in headers else None
    )
    before = set(store.objects)
    assert "--single-writer" in run(*APPEND, code=4)
    assert set(store.objects) == before

    run(*APPEND, "--single-writer")
    vivat.write_sql("select 1 n", "s3://b/lake", "delta", append=True, single_writer=True)
    assert versions(store) == 3


def test_store_that_answers_in_chunks_is_written_and_read(store: DistantStore) -> None:
    store.sends_chunks = True
    run(*APPEND)
    run(*APPEND)
    assert run("sql", "-q", "select sum(n) as total from 's3://b/lake'") == "total\n2\n"


def test_conditional_put_is_repeated_after_a_conflict(store: DistantStore) -> None:
    struck: set[str] = set()

    def refuse_once(key: str, headers: list[str]) -> Answer | None:
        if key in struck or "If-None-Match" not in headers:
            return None
        struck.add(key)
        return error(409, "ConditionalRequestConflict")

    store.refuse = refuse_once
    assert "conditional" not in run(*EACH)
    assert "out/_SUCCESS" in struck
    assert set(store.objects) == {"out/_SUCCESS", "out/_manifest.json", "out/a.csv"}
    run(*APPEND)
    assert versions(store) == 1


def test_end_of_an_upload_that_fails_after_it_began_is_repeated(store: DistantStore) -> None:
    faults: list[Answer] = [error(200, "ServiceUnavailable"), (200, {}, b"  ")]

    def fail_twice(key: str, headers: list[str]) -> Answer | None:
        has_all_pieces = any(len(pieces) == 2 for pieces in store.uploads.values())
        return faults.pop() if has_all_pieces and faults else None

    store.refuse = fail_twice
    Path("in/a.csv").write_bytes(bytes(9 << 20))
    run(*EACH)
    assert not faults and not store.uploads
    assert len(store.objects["out/a.csv"][0]) == 9 << 20


def test_file_that_cannot_be_deleted_is_named_and_not_read(store: DistantStore) -> None:
    Path("in/b.csv").write_text("n\n2\n")
    run(*EACH)
    Path("in/b.csv").unlink()
    # Only deletions have a checksum.
    store.refuse = lambda _, headers: (
        error(403, "AccessDenied") if "Content-Md5" in headers else None
    )
    assert "cannot delete 1 earlier file (`b.csv`)" in run(*EACH, code=8)
    assert '"code":"undeleted-files"' in run("-ojson", *EACH, code=8)
    with pytest.warns(vivat.Remark), pytest.raises(vivat.JobFailed, match="1 replaced file"):
        vivat.rows("in").save("s3://b/out", "csv", overwrite=True)
    assert run("sql", "select sum(n) from 's3://b/out'").splitlines()[1] == "1"
