"""`--only-new` puts the rows of each file into a Delta table once."""

from __future__ import annotations

import gzip
import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyarrow
import pytest
from conftest import ROOT
from deltalake import DeltaTable, write_deltalake
from distant_store import Answer, DistantStore, error
from pyarrow import parquet

import vivat
from vivat._client.command import binary

Ended = subprocess.CompletedProcess[str]
PAGE = (ROOT / "docs/delta.md").read_text()


@pytest.fixture(autouse=True)
def here(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "here/raw").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "here")


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[DistantStore]:
    with DistantStore(delay_seconds=0) as started:
        for name, value in started.environment().items():
            monkeypatch.setenv(name, value)
        yield started


def arrive(*numbers: int) -> None:
    for number in numbers:
        Path(f"raw/{number}.csv").write_text(f"n\n{number}\n")


def load(
    raw: str = "raw/*.csv", lake: str = "lake", how: str = "--append", query: str = "from raw"
) -> Ended:
    words = [f"--table=raw={raw}", "--only-new=raw", f"--output={lake}", "--parts-format=delta"]
    words += shlex.split(how)
    return subprocess.run([binary(), "sql", query, *words], capture_output=True, text=True)


def says(ended: Ended, code: int, text: str) -> None:
    assert ended.returncode == code and text in ended.stderr, ended.stderr


def loaded() -> list[int]:
    return sorted(DeltaTable("lake").to_pyarrow_table(engine="datafusion")["n"].to_pylist())


def test_load_reads_only_new_files_and_commits_nothing_without_one() -> None:
    says(load(), 3, "raw/*.csv")
    arrive(1, 2)
    assert "2 new files, 0 loaded before" in load(query="explain from raw").stdout
    assert not Path("lake").exists()
    says(load(), 0, "later rows must fit: n bigint")
    Path("raw/empty.csv").touch()
    Path("raw/rotated.gz").write_bytes(gzip.compress(b""))
    says(load("raw"), 0, "no new files, 2 loaded before")
    arrive(3)
    assert "1 new file, 2 loaded before" in load(query="explain from raw").stdout
    assert DeltaTable("lake").version() == 0
    says(load(), 0, "1 new file, 2 loaded before")
    assert loaded() == [1, 2, 3]

    for file in Path("raw").iterdir():
        file.unlink()
    says(load(), 0, "no new files")
    says(load("rwa/*.csv"), 3, "rwa")
    assert not list(Path("lake/_vivat/_pending").iterdir())


def test_link_to_nothing_is_an_error_and_hides_no_new_file() -> None:
    arrive(1)
    load("raw")
    arrive(2)
    Path("raw/3.csv").symlink_to("nowhere")
    says(load("raw"), 3, "a link to a file that does not exist")
    Path("raw/3.csv").unlink()
    says(load("raw"), 0, "1 new file")


def test_files_without_rows_do_not_decide_the_types_of_a_new_table() -> None:
    Path("raw/0.csv").write_text("n\n")
    says(load(), 0, "a later load will create the table")
    arrive(1)
    says(load(), 0, "later rows must fit: n bigint")
    assert loaded() == [1]


def test_append_without_only_new_refuses_a_file_that_is_being_copied() -> None:
    Path("raw/1.csv").write_text("n,v,w\n1,a,b\n2,a,b\n3,a")
    with pytest.raises(vivat.VivatError, match="cut off within a record"):
        vivat.write_sql("from 'raw'", "lake", "delta", append=True)
    assert not DeltaTable.is_deltatable("lake")


def test_column_that_one_of_the_files_lacks_is_named() -> None:
    Path("raw/1.csv").write_text("n,old\n1,a\n")
    Path("raw/2.csv").write_text("N,new\n2,b\n")
    ended = load()
    says(ended, 0, "`old` is null in files that lack it, like 2.csv")
    says(ended, 0, "`new` is null in files that lack it, like 1.csv")
    assert "`n` is null" not in ended.stderr
    ended = load(how="--overwrite --overwrite-schema")
    says(ended, 0, "2 new files")
    assert "is null" not in ended.stderr and "guessed types" not in ended.stderr


@pytest.mark.parametrize("copies", [1, 30])
def test_lines_that_were_passed_over_are_among_those_read(copies: int) -> None:
    Path("raw/a.log").write_bytes((ROOT / "data/input/access.log").read_bytes() * copies)
    says(load("raw"), 0, f"{copies} of {50 * copies:,} lines")


def test_file_that_has_moved_is_not_loaded_again() -> None:
    arrive(1)
    load()
    Path("raw").rename("moved")
    for _ in range(2):
        says(load("moved"), 0, "no new files, 1 loaded before")
    assert loaded() == [1] and DeltaTable("lake").version() == 1
    Path("moved/1.csv").write_text("n\n10\n")
    says(load("moved"), 1, "it has changed")
    Path("moved/1.csv").write_text("n\n1\n")
    says(load("moved", how="--overwrite"), 0, "1 new file")
    assert loaded() == [1]


@pytest.mark.filterwarnings("ignore::vivat.Remark")
def test_load_refuses_a_limit_or_a_place_in_a_table_and_asks_about_earlier_rows() -> None:
    arrive(1, 2)
    says(load(query="from raw order by n limit 1"), 2, "with a limit")
    write_deltalake("lake", pyarrow.table({"n": ["0"]}))
    says(load(lake="lake/n=1"), 2, "inside the Delta table")
    vivat.write_sql("from 'raw/1.csv'", "lake", "delta", append=True)
    says(load(), 4, "no list of the files that they came from")
    says(load(how="--append --yes"), 0, "`n` is text, as in the table")
    arrive(3)
    says(load(), 0, "1 new file, 2 loaded before")


def test_spellings_of_one_path_are_one_file() -> None:
    arrive(1)
    Path("link").symlink_to("raw")
    Path("raw/latest.csv").symlink_to("1.csv")
    says(load(), 0, "1 new file")
    for raw in ("./raw", "link/1.csv", "lake/../raw//*.csv", f"file://{Path.cwd()}/raw/"):
        says(load(raw), 0, "no new files")
    assert loaded() == [1]


def test_changed_file_is_an_error_and_a_touched_one_is_not() -> None:
    arrive(1, 2)
    load()
    os.utime("raw/1.csv", (0, 0))
    says(load(), 0, "no new files")
    Path("raw/2.csv").write_text("n\n7\n")
    arrive(3)
    says(load(), 1, "raw/2.csv: it has changed since it was loaded")
    assert loaded() == [1, 2]
    says(load(how="--overwrite"), 0, "3 new files")
    says(load(), 0, "no new files")
    assert loaded() == [1, 3, 7]

    words = ["select 0 n", "--output=lake", "--parts-format=delta", "--overwrite"]
    subprocess.run([binary(), "sql", *words], check=True)
    says(load(), 0, "3 new files")


def advised(ended: Ended) -> str:
    """Returns the flags that an error puts in the place of `--append`."""
    (flags,) = re.findall(r"`(--reload .*)` in the place of --append", ended.stderr)
    return str(flags)


def test_advised_reload_replaces_only_the_rows_of_the_corrected_file() -> None:
    query, corrected = 'select n, filename as "From" from raw', Path("raw/it's [$2].csv")
    arrive(1)
    corrected.write_text("n\n2\n")
    load(query=query)
    Path("raw/1.csv").unlink()
    corrected.write_text("n\n7\n8\n")
    arrive(3)
    absolute = f"{Path.cwd()}/raw/*.csv"
    refused = load(absolute, query=query)
    says(refused, 1, "removes only this file's old rows")
    says(refused, 1, "loaded files that are gone from the input (1, like")
    says(load(absolute, how=advised(refused), query=query), 0, "1 new file")
    says(load(query=query), 0, "1 new file, 1 loaded before")
    assert loaded() == [1, 3, 7, 8]

    says(load(how="--overwrite", query=query), 4, "gone from the input (1, like")
    says(load(how="--overwrite --yes", query=query), 0, "2 new files")
    assert loaded() == [3, 7, 8]


def test_half_copied_csv_or_log_is_loaded_only_when_it_is_complete() -> None:
    file, query = Path("raw/a.csv"), "select try_cast(n as bigint) n from raw where b is not null"
    file.write_text('n,a,b\n1,"x,y",z\n2,x')
    says(load(query=query), 1, "raw/a.csv: it seems to be half copied")
    file.write_text('n,a,b\n1,"x,y",z\n2,x,z')
    Path("raw/footer.csv").write_text("n,a,b\n3,x,z\nTotal")
    Path("raw/lines.csv").write_text('n,a,b\n4,x,"y\n5"')
    Path("raw/old.csv").write_text("n,b,a\n5,z")
    os.utime("raw/old.csv", (0, 0))
    says(load(query=query), 1, "raw/old.csv: it is cut off")
    Path("raw/old.csv").write_text("n,b,a\n5,z\n")
    says(load(query=query), 0, "4 new files")
    assert loaded() == [1, 2, 3, 4, 5]

    Path("a.log").write_bytes((ROOT / "data/input/access.log").read_bytes()[:330])
    says(load("a.log", "requests"), 1, "a.log: it seems to be half copied")


def test_reload_commits_nothing_unless_its_files_are_there_and_whole() -> None:
    file = Path("raw/a.jsonl")
    file.write_text('{"n":1}\n')
    load("raw")
    file.write_text('{"n":2}\n{"n"')
    refused = load("raw")
    says(refused, 1, "removes all rows that match")
    flags = advised(refused).replace("CONDITION", "'n < 9'")
    says(load("raw", how=flags), 1, "raw/a.jsonl: it is cut off")
    says(load("raw", how=flags.replace("a.jsonl", "b*")), 1, "matches no file")
    file.write_text("")
    says(load("raw", how=flags), 1, "raw/a.jsonl: it is empty")
    assert loaded() == [1]
    file.write_text('{"n":2}\n')
    says(load("raw", how=flags), 0, "1 new file")
    assert loaded() == [2]


def test_json_lines_that_are_copied_bit_by_bit_are_loaded_once(store: DistantStore) -> None:
    text = "".join(f'{{"n":{n},"s":"é"}}\r\n' for n in range(3_000)).encode()
    # Within a letter, a line end and the record after it, after a line, and beyond the sample.
    for end in (31, 35, 38, 39, 54, len(text) - 5_000, len(text)):
        Path("raw/a.jsonl").write_bytes(text[:end])
        says(load("raw", how="--append --split-size=64KiB"), 0, "1 new file")
        assert loaded() == list(range(text[:end].count(b"}")))

    store.put("raw/a.jsonl", text[:-5])
    says(load("s3://b/raw/", how="--overwrite --yes --split-size=64KiB"), 0, "1 new file")
    store.put("raw/a.jsonl", text.replace(b":0,", b":9,"))
    says(load("s3://b/raw/"), 1, "it has changed")
    store.put("raw/a.jsonl", text)
    says(load("s3://b/raw/"), 0, "1 new file")
    assert loaded() == list(range(3_000))


def test_ledger_keeps_the_types_of_each_source_and_its_advice_lets_a_load_go_on() -> None:
    query = "select cast(p * 10 as bigint) as n from raw"
    for name, price in [("de-1", "1.234,50"), ("us-1", "1.200"), ("de-2", "1.200")]:
        Path(f"raw/{name}.csv").write_text(f"k;p\n{name};{price}\n")
        says(load(f"raw/{name[:2]}-*", query=query), 0, "1 new file")
    assert loaded() == [12, 12_000, 12_345]

    Path("raw/us-2.csv").write_text("k;p\nus;0,5\n")
    says(load("raw/us-*", query=query), 1, "raw/us-2.csv: it changes column `p`")
    query, tables = query.replace("raw", "other"), {"other": "raw/us-*"}
    vivat.write_sql(query, "lake", "delta", tables=tables, only_new="other", append=True)
    assert loaded() == [5, 12, 12_000, 12_345]


def test_folder_stays_text_in_an_hour_when_it_looks_like_a_number() -> None:
    for shop in ("A7", "1e3"):
        Path(f"raw/shop={shop}").mkdir()
        Path(f"raw/shop={shop}/a.csv").write_text(f"k\n{shop}\n")
        says(load("raw/*/*.csv", query="select shop, length(shop) n from raw"), 0, "1 new file")
    assert loaded() == [2, 3]


def test_without_remembered_types_the_table_tells_optional_keys_and_decimals() -> None:
    vivat.write_sql("select 1 n, 0.5::decimal(18, 1) ms, 'a' coupon", "lake", "delta")
    query = "select cast(ms / 1000 * 10 as bigint) n, ms, coupon from raw"
    Path("raw/1.jsonl").write_text('{"ms":900}\n')
    says(load("raw", query=query), 0, "`coupon` is null")
    assert loaded() == [1, 9]
    Path("raw/2.jsonl").write_text('{"ms":0.25}\n')
    says(load("raw", how="--append -q", query=query), 2, "raw/2.jsonl changes column `ms`")
    assert loaded() == [1, 9]


@pytest.mark.slow
def test_ledger_outlasts_checkpoints_its_own_compaction_and_a_vacuum() -> None:
    for number in range(35):
        arrive(number)
        says(load(), 0, f"1 new file, {number} loaded before")
    assert len(list(Path("lake/_delta_log").glob("*.checkpoint.parquet"))) == 3
    vivat.execute("vacuum 'lake' retain 0 hours", yes=True)
    assert len(list(Path("lake/_vivat/loads").iterdir())) == 3

    # A reader of the checkpoint needs none of the commits before it.
    for version in range(30):
        Path(f"lake/_delta_log/{version:020}.json").unlink()
    table = DeltaTable("lake")
    table.optimize.compact()
    table.create_checkpoint()
    table.vacuum(0, dry_run=False, enforce_retention_duration=False, full=True)
    says(load(), 0, "no new files, 35 loaded before")
    assert loaded() == list(range(35))

    ledger = next(Path("lake/_vivat/loads").iterdir())
    ledger.write_text(ledger.read_text().replace(".csv", ".tsv"))
    assert "is damaged" in load().stderr
    ledger.unlink()
    says(load(), 1, f"cannot write output lake: _vivat/loads/{ledger.name} is missing")
    says(load(), 1, "--overwrite in the place of --append removes all rows")
    says(load(how="--overwrite"), 0, "35 new files")
    assert loaded() == list(range(35))


def test_table_that_forgets_transactions_is_refused() -> None:
    arrive(1)
    forgets = {"delta.setTransactionRetentionDuration": "interval 1 days"}
    write_deltalake("lake", pyarrow.table({"n": [0]}), configuration=forgets)
    says(load(), 4, "cannot change the table: lake; its delta.setTransactionRetentionDuration")


def test_loads_at_once_create_the_table_and_read_each_file_once() -> None:
    arrive(1, 2, 3)
    with ThreadPoolExecutor() as pool:
        codes = sorted(ended.returncode for ended in pool.map(lambda _: load(), range(3)))
    assert codes[0] == 0 and set(codes) <= {0, 4}
    assert loaded() == [1, 2, 3] and len(list(Path("lake").glob("part-*"))) == 1


def objects_of(store: DistantStore) -> list[int]:
    """Copies the table of a store, and returns its rows."""
    for key, (data, _) in store.objects.items():
        Path(key).parent.mkdir(parents=True, exist_ok=True)
        Path(key).write_bytes(data)
    return loaded()


def test_store_may_lose_the_answer_to_a_commit_or_let_another_writer_in_first(
    store: DistantStore,
) -> None:
    places = ("s3://b/raw/*.csv", "s3://b/lake")
    struck = []

    def tamper(kind: str, key: str, answer: Answer) -> Answer:
        if kind == "PUT" and key.endswith("0.json") and "_delta_log" in key and not struck:
            struck.append(key)
            return error(500, "InternalError")
        return answer

    store.tamper = tamper
    store.put("raw/1.csv", b"n\n1\n")
    says(load(*places), 0, "1 new file")
    assert struck and objects_of(store) == [1]

    def let_in(action: dict[str, object]) -> None:
        """Another writer commits when a task writes its file."""

        def tamper(kind: str, key: str, answer: Answer) -> Answer:
            if kind == "PUT" and key.startswith("lake/part-"):
                version = sum("_delta_log" in name for name in store.objects)
                store.put(f"lake/_delta_log/{version:020}.json", json.dumps(action).encode())
            return answer

        store.tamper = tamper

    let_in({"txn": {"appId": "other", "version": 1}})
    store.put("raw/2.csv", b"n\n2\n")
    says(load("s3://b/raw/", places[1]), 0, "1 new file, 1 loaded before")
    assert objects_of(store) == [1, 2] and DeltaTable("lake").version() == 2

    first = Path(DeltaTable("lake").file_uris()[0]).name
    let_in({"remove": {"path": first, "dataChange": True}})
    says(load(*places, how="--overwrite"), 4, "another writer has changed its rows")
    store.put("raw/2.csv", b"n\n3\n")
    says(load(*places), 1, "it has changed")


def test_objects_that_are_compressed_or_renamed_are_not_loaded_again(store: DistantStore) -> None:
    store.put("raw/1.csv", b"n\n1\n")
    store.put("raw/2.csv", b"n\n2\n")
    load("s3://b/raw/")
    store.put("raw/1.csv.gz", gzip.compress(store.objects.pop("raw/1.csv")[0]))
    says(load("s3://b/raw/"), 0, "no new files, 2 loaded before")
    store.objects["raw/done/2.csv"] = store.objects.pop("raw/2.csv")
    says(load("s3://b/raw/"), 1, "it has the same content as s3://b/raw/2.csv")
    assert loaded() == [1, 2]


def test_equal_files_load_in_a_series_or_with_yes_and_headers_always() -> None:
    for name, text, how, code in [
        ("01-30", "n\n1\n", "", 0),
        ("01-31", "n\n1\n", "", 0),
        ("monday", "n\n1\n", "", 1),
        ("monday", "n\n1\n", "--yes", 0),
        ("saturday", "n\n", "", 0),
        ("sunday", "n\n", "", 0),
    ]:
        Path(f"raw/{name}.csv").write_text(text)
        says(load(how=f"--append {how}"), code, "add --yes" if code else "1 new file")
    assert loaded() == [1, 1, 1]


@pytest.mark.parametrize("numbers", [("1", "2"), ("001", "002")])
def test_next_export_with_equal_rows_is_no_rotated_log(numbers: tuple[str, str]) -> None:
    for number in numbers:
        export = Path(f"raw/stock.{number}")
        export.write_text("n,m\n1,2\n")
        says(load("raw/*", how="--append --format=csv"), 0, "1 new file")
        export.unlink()
    assert loaded() == [1, 1]


def test_equal_file_in_the_place_of_a_rotated_one_is_not_skipped() -> None:
    arrive(1)
    says(load("raw/*"), 0, "1 new file")
    Path("raw/1.csv").rename("raw/1.csv.1")
    arrive(1)
    says(load("raw/*"), 1, "add --yes")
    says(load("raw/*", how="--append --yes"), 0, "1 new file")
    assert loaded() == [1, 1]


def test_equal_parquet_loads_without_a_question_only_if_it_has_no_rows() -> None:
    for name, rows, code in [("a", [1], 0), ("b", [], 0), ("c", [], 0), ("d", [1], 1)]:
        table = pyarrow.table({"n": pyarrow.array(rows, "int64")})
        parquet.write_table(table, f"raw/{name}.parquet")
        says(load("raw/*"), code, "add --yes" if code else "1 new file")
    assert loaded() == [1]


def test_first_load_reads_the_files_of_a_trial_whose_rows_were_deleted() -> None:
    arrive(1)
    vivat.write_sql("select cast(n as bigint) as n from 'raw/*.csv'", "lake", "delta")
    vivat.execute("delete from 'lake'")
    says(load(), 0, "1 new file")
    says(load(), 0, "no new files")
    assert loaded() == [1]


def test_number_with_a_plus_and_places_is_no_code() -> None:
    for name, number in [("1", "-1.5"), ("2", "+0.5")]:
        Path(f"raw/{name}.csv").write_text(f"n\n{number}\n")
        says(load(), 0, "1 new file")
    assert loaded() == [-1.5, 0.5]


def test_large_file_is_known_in_another_compression_and_after_a_rotation() -> None:
    text = b"n,more\n" + (b"1," + b"x" * 9_000 + b"\n") * 1_000
    Path("raw/a.csv").write_bytes(text)
    load("raw", query="select n from raw")
    for old, new, data in [
        ("a.csv", "a.csv.gz", gzip.compress(text, 1)),
        ("a.csv.gz", "a.csv.1", text),
    ]:
        Path("raw", old).unlink()
        Path("raw", new).write_bytes(data)
        says(load("raw", query="select n from raw"), 0, "no new files")


def test_copied_project_keeps_the_types_of_its_source(monkeypatch: pytest.MonkeyPatch) -> None:
    query = "select cast(p * 10 as bigint) as n from raw"
    Path("raw/1.csv").write_text("k;p\na;1.234,50\n")
    load(query=query)
    Path("raw/1.csv").unlink()
    monkeypatch.chdir(shutil.copytree(".", "../copy"))
    says(load(query=query), 0, "no new files")
    Path("raw/2.csv").write_text("k;p\nb;1.200\n")
    says(load(query=query), 0, "1 new file")
    assert loaded() == [12_000, 12_345]


@pytest.mark.filterwarnings("ignore::vivat.Remark")
def test_file_of_a_write_is_new_if_that_had_no_rows_and_in_doubt_if_it_had_a_filter() -> None:
    arrive(1, 2)
    vivat.write_sql("from 'raw/*.csv' limit 0", "empty", "delta")
    says(load(lake="empty"), 0, "2 new files")

    query = "from raw where n > 1"
    vivat.write_sql(query, "lake", "delta", tables={"raw": "raw/*.csv"})
    says(load(), 1, "its query may have left rows out")
    says(load(query=query), 0, "no new files, 2 loaded before")
    says(load(), 0, "no new files, 2 loaded before")

    vivat.write_sql("from 'lake'", "copy", "delta")
    says(load(lake="copy"), 4, "no list of the files")
    vivat.write_sql("from 'lake' where n > 9", "lake", "delta", overwrite=True)
    says(load(), 0, "no new files, 2 loaded before")
    vivat.write_sql("from 'lake' limit 0", "lake", "delta", overwrite=True)
    says(load(), 0, "2 new files")


def test_store_that_ignores_conditions_is_refused(store: DistantStore) -> None:
    arrive(1)
    store.tamper = lambda _, __, answer: (200, {"ETag": '"1"'}, b"") if answer[0] == 412 else answer
    says(load(lake="s3://b/lake"), 4, "no conditional puts")
    assert not [key for key in store.objects if "_delta_log" in key]


def test_table_inside_a_table_of_a_store_is_refused(store: DistantStore) -> None:
    arrive(1)
    says(load(lake="s3://b/lake"), 0, "1 new file")
    before = set(store.objects)
    says(load(lake="s3://b/lake/a/n=1/"), 4, "inside the Delta table s3://b/lake")
    with pytest.raises(vivat.Conflict, match="inside the Delta table"):
        vivat.write_sql("select 1 n, 2 k", "s3://b/lake/plain", partition_by="k")
    assert set(store.objects) == before
    says(load(lake="s3://b/lake2"), 0, "1 new file")


def test_denied_listing_is_not_taken_for_a_missing_log(store: DistantStore) -> None:
    arrive(1)
    load(lake="s3://b/lake")
    store.put("object", b"n,k\n1,2\n")
    denied = error(403, "AccessDenied")
    store.tamper = lambda kind, _, answer: denied if kind == "LIST" else answer
    with pytest.raises(vivat.VivatError, match="_delta_log`: permission denied"):
        vivat.sql("from 's3://b/lake'")
    assert vivat.sql("from 's3://b/object'").records() == [{"n": 1, "k": 2}]

    # S3 does this if listing is allowed only below some prefixes.
    store.tamper = lambda _, __, answer: denied if answer[0] == 404 else answer
    assert vivat.sql("from 's3://b/lake'").records() == [{"n": 1}]


@pytest.mark.parametrize("lake", ["lake", "s3://b/lake"])
def test_programs_find_the_format_of_a_table(store: DistantStore, lake: str) -> None:
    arrive(2, 1)
    load(lake=lake)
    Path("names.csv").write_text("n,name\n1,one\n")
    for words, rows in [
        (["group-by", lake, "-pkey=n", "-paggregate=count"], "n,count\n1,1\n2,1\n"),
        (
            ["join", "names.csv", lake, "-pleft=*.csv", "-pright=*lake*", "-pleft-columns=n"],
            "n,name\n1,one\n",
        ),
        (["sort", lake, "-porder-by=n"], "n\n1\n2\n"),
    ]:
        assert subprocess.check_output([binary(), "run", *words], text=True) == rows


def test_cron_job_of_the_manual_loads_each_file_once() -> None:
    Path("logs").mkdir()
    Path("logs/monday.gz").write_bytes(gzip.compress((ROOT / "data/input/access.log").read_bytes()))

    (secret,) = re.findall(r"```toml.*\n([^`]+)```", (ROOT / "docs/kubernetes.md").read_text())
    Path("lake.toml").write_text(secret)

    # The arguments of the CronJob, with folders in the place of its buckets.
    (arguments,) = re.findall(r"args:\n((?: +- .*\n)+)", PAGE)
    words = [shlex.split(line.strip()[2:])[0] for line in arguments.splitlines()]
    words = [word.replace("s3://logs", "logs").replace("s3://lake", "lake") for word in words]
    assert "://" not in " ".join(words), "a test reaches only the stores that it has started"
    for told in ("1 new file", "no new files"):
        says(subprocess.run([binary(), *words], capture_output=True, text=True), 0, told)
    lines = (ROOT / "data/input/access.log").read_text().splitlines()
    lines.remove("this line is none of an access log")
    assert DeltaTable("lake/requests").count() == len(lines)
