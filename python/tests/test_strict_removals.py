"""A job that removes rows refuses what a query would guess or pass over."""

from __future__ import annotations

import shlex
from datetime import date
from functools import partial
from pathlib import Path

import pyarrow
import pytest
from deltalake import DeltaTable, QueryBuilder, write_deltalake
from slow_cases import slow
from sql_command import sql_text

CODES = ["42", "0042", "1.1", "1.10"]
INTO = ["--output=lake", "--parts-format=delta"]
quiet = partial(sql_text, "-q")


@pytest.fixture(autouse=True)
def lake(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    columns = {"code": CODES, "n": [1, 2, 3, None], "day": [date(2026, 1, 1)] * 4}
    write_deltalake("lake", pyarrow.table(columns))
    Path("list.csv").write_text("Code\n42\n1.10\n")


def removed() -> set[str]:
    rows = QueryBuilder().register("t", DeltaTable("lake")).execute("select code from t")
    return set(CODES) - set(pyarrow.table(rows.read_all())["code"].to_pylist())


@pytest.mark.parametrize(
    "condition",
    [
        "code in (select cast(code as text) from 'list.csv')",
        slow("code not in (select id from 'keep.jsonl' union select '0042')"),
        slow("code in (select code from 'lake' join 'list.csv' using (code))"),
        slow(
            "code in (select code from 'list.csv' l where exists (from 'lake' where code = l.code))"
        ),
    ],
)
def test_list_of_digits_is_read_as_written_beside_texts(condition: str) -> None:
    Path("keep.jsonl").write_text('{"id":1.1}\n{"id":7.25}\n')
    quiet(f"delete from 'lake' where {condition}")
    assert removed() == {"42", "1.10"}


@pytest.mark.parametrize(
    ("condition", "message"),
    [
        ("n = ''", "`n is null`"),
        slow("n <> (select '')", "`n is null`"),
        slow("n in (select n from 'lake' where day <> 'null')", "`day is null`"),
        ("code = 42", "`code` is text"),
        slow("code in (select n from 'lake')", "`code` is text"),
        slow("code not in (select id from 'padded.csv')", "blanks"),
        ("n = 1.23457e17", "several values"),
    ],
)
def test_conditions_that_need_a_guess_are_refused(condition: str, message: str) -> None:
    Path("padded.csv").write_text("name,id\na, 42\n")
    assert message in quiet(f"delete from 'lake' where {condition}", code=2)
    assert DeltaTable("lake").version() == 0


def test_query_takes_a_guess_that_a_replacement_refuses() -> None:
    assert "is null" in quiet("from 'lake' limit 1", *INTO, "--replace-where=day <> ''", code=2)
    assert DeltaTable("lake").version() == 0
    assert quiet("select code from 'lake' where n = ''") == "code\n1.10\n"


def test_column_of_changes_without_values_may_be_compared_with_a_number() -> None:
    Path("changes.csv").write_text("code,n,day,gone\n42,5,2026-01-02,\n")
    assert "replaces 1" in quiet(
        "from 'changes.csv'", *INTO, "--merge-on=code", "--delete-where=gone=1"
    )


@pytest.mark.parametrize("keep", ["keep/[12]*", slow("keep/[13]*"), slow("keep.csv")])
def test_list_of_no_bytes_removes_nothing(keep: str) -> None:
    Path("keep").mkdir()
    Path("keep/1.csv").write_text("n\n1\n")
    Path("keep/2.csv.gz").touch()
    Path("keep.csv").touch()
    Path("keep/3.csv.lz4").touch()
    assert "no bytes" in quiet(f"delete from 'lake' where n not in (from '{keep}')", code=1)


def test_list_without_a_header_removes_nothing() -> None:
    Path("mail.csv").write_text("ann@example.org\nbo@example.org\n")
    Path("ids.csv").write_text("1\n2\n")
    for condition in ["code not in (from 'mail.csv')", "n not in (from 'ids.csv')"]:
        said = quiet(f"delete from 'lake' where {condition}", "--skip-bad-records=1", code=1)
        assert "add --no-header" in said
    said = quiet("delete from 'lake' where code in (from 'mail.csv')", "--no-header")
    assert "removes" not in said


@pytest.mark.parametrize(
    "words",
    [
        ["delete from 'lake' where n not in (from 'cut.jsonl')"],
        slow(["from 'cut.jsonl'", *INTO, "--replace-where=true", "--split-size=8KiB"]),
        ["from 'cut.csv'", *INTO, "--replace-where=true", "--skip-bad-records=9"],
    ],
)
def test_input_that_is_cut_off_removes_nothing(words: list[str]) -> None:
    # The cut is beyond the sample, so that only a task meets it.
    Path("cut.jsonl").write_text("".join(f'{{"n":{n}}}\n' for n in range(3, 2_000)) + '{"n":')
    Path("cut.csv").write_text("n,code\n1,a\n2")
    assert "it is cut off" in quiet(*words, code=1), words
    assert DeltaTable("lake").version() == 0


def test_bad_records_of_all_files_count_against_the_limit() -> None:
    for name in ("keep-1.csv", "keep-2.csv"):
        Path(name).write_text("n,note\n1,a\n2\n7,b\n")
    statement = "delete from 'lake' where n not in (select n from 'keep-*.csv')"
    assert "fewer fields" in quiet(statement, code=1)
    assert "2 bad records" in quiet(statement, "--skip-bad-records=1", code=1)
    quiet(statement, "--skip-bad-records=2")
    assert removed() == {"1.1"}


def test_quiet_removal_prints_the_line_that_undoes_it() -> None:
    assert quiet("delete from 'lake' where n = 9") == ""
    count, undo = quiet("delete from t where n < 3", "--table=t=lake").split("; to undo it: ")
    assert count == "version 1 removes 2 rows"
    quiet(shlex.split(undo)[-1])
    assert removed() == set()


def test_filename_goes_with_the_options_of_a_star() -> None:
    for items in ("* replace (1 as code), filename", "1 as code, t.filename, t.* exclude (code)"):
        assert quiet(f"select {items} from 'list.csv' t limit 1").endswith("\n1,list.csv\n")


@pytest.mark.slow
def test_list_of_a_merge_needs_a_header_and_no_blanks() -> None:
    Path("mail.csv").write_text("ann@example.org\nbo@example.org\n")
    # The blank is beyond the sample.
    rows = "".join(f"a,{number}\n" for number in range(100, 30_000))
    Path("padded.csv").write_text(f"name,id\n{rows}a, 42\n")
    query = "select code from 'lake' where code not in ({})".format
    merge = [*INTO, "--merge-on=code", "--delete-where=true", "--split-size=128KiB"]
    said = quiet(query("from 'mail.csv'"), *merge, code=1)
    assert said.index("header = true") < said.index("add --no-header")
    assert "' 42' with blanks" in quiet(query("select id from 'padded.csv'"), *merge, code=2)
    quiet(query("select trim(cast(id as text)) from 'padded.csv'"), *merge)
    assert removed() == set(CODES) - {"42"}


@pytest.mark.parametrize(("first", "more"), [("77", 0), slow("0043", 30_000), slow("word ", 0)])
def test_number_with_blanks_is_refused_in_lists_and_keys(first: str, more: int) -> None:
    rows = "".join(f"{number}\n" for number in range(100_000, 100_000 + more))
    Path("ids.csv").write_text(f"id\n{first}\n{rows}42 \n")
    others = "from 'lake' where code not in (select id from 'ids.csv')"
    changes = "select {} as code, 6 as n, date '2026-01-02' as day from 'ids.csv'".format
    merge = [*INTO, "--merge-on=CODE"]
    for words in [[f"delete {others}"], [others, *merge], [changes("id"), *merge]]:
        assert "'42 ' with blanks" in quiet(*words, "--split-size=128KiB", code=2), words
    assert "replaces 1" in quiet(changes("trim(cast(id as text))"), *merge)


def test_blanks_may_be_in_words_and_be_kept_on_purpose() -> None:
    Path("words.csv").write_text("code,n,day\nword ,1,2026-01-02\n")
    Path("ids.csv").write_text("code,n,day\n0043 ,1,2026-01-02\n")
    quiet("from 'words.csv'", *INTO, "--merge-on=code")
    quiet("select substr(code, 1) as code, n, day from 'ids.csv'", *INTO, "--merge-on=code")
    padded = "select code from 'words.csv' union select substr(code, 1) from 'ids.csv'"
    assert "removes 2 rows" in quiet(f"delete from 'lake' where code in ({padded})")


def test_merge_misses_a_column_also_if_the_sample_gives_no_plan() -> None:
    rows = "".join(f"c{number},1,2026-01-01,5\n" for number in range(30_000))
    Path("new-1.csv").write_text(f"code,n,day,note\n{rows}c,1,2026-01-01,late\n")
    Path("new-2.csv").write_text("code,day,note\n42,2026-01-01,5\n")
    query = "select code, n, day from 'new-*.csv' where note not like 'x%'"
    said = quiet(query, *INTO, "--merge-on=code", "--split-size=256KiB", code=1)
    assert "new-2.csv: it lacks the column `n`" in said
