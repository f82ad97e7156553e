"""Functions of the user's own run as a job, and give what Python itself gives."""

from __future__ import annotations

import glob
import re
import sys
import textwrap
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from fractions import Fraction
from pathlib import Path
from typing import Any

import cloudpickle
import pytest
from conftest import BOOKS

import vivat
from vivat.flow import Flow

# The functions travel as those of a script do. Otherwise each task would import pytest.
cloudpickle.register_pickle_by_value(sys.modules[__name__])


def lines_of_books() -> list[str]:
    return [
        line
        for name in sorted(glob.glob(BOOKS))
        for line in Path(name).read_text().split("\n")[:-1]
    ]


def words(line: str) -> list[str]:
    return re.findall(r"\w+", line)


def test_chain_of_functions_counts_as_python_does() -> None:
    letters = 4
    flow = vivat.files(BOOKS).flat_map(words).filter(lambda word: len(word) > letters)
    expected = Counter(word for line in lines_of_books() for word in words(line) if len(word) > 4)
    assert dict(flow.counts().collect()) == expected
    by_first = flow.key_by(lambda word: word[0]).counts().collect()
    assert dict(by_first) == Counter(word[0] for word in expected.elements())


def test_top_of_reduced_records_is_that_of_the_largest_values() -> None:
    flow = vivat.files(BOOKS).flat_map(words).map(lambda word: (word[0], len(word)))
    longest = flow.key_by(lambda pair: pair[0]).reduce(max)
    expected: dict[str, tuple[str, int]] = {}
    for line in lines_of_books():
        for word in words(line):
            expected[word[0]] = max(expected.get(word[0], ("", 0)), (word[0], len(word)))
    assert longest.top(1) == [max(expected.items(), key=lambda pair: pair[1])]
    found = longest.top(3, key=lambda pair: pair[1][1])
    assert [pair[1][1] for pair in found] == sorted((n for _, n in expected.values()))[:-4:-1]


def test_groups_keep_the_order_of_the_input_and_steps_follow_one_another() -> None:
    groups = vivat.files(BOOKS).filter(str.strip).key_by(len).group()
    expected = defaultdict(list)
    for line in filter(str.strip, lines_of_books()):
        expected[len(line)].append(line)
    assert dict(groups.collect()) == expected
    sizes = groups.map(lambda pair: len(pair[1])).counts()
    assert dict(sizes.collect()) == Counter(map(len, expected.values()))


def test_records_without_a_shuffle_keep_their_order() -> None:
    flow = vivat.files(BOOKS).map(str.upper)
    expected = [line.upper() for line in lines_of_books()]
    assert flow.collect() == expected
    assert flow.take(3) == expected[:3]
    assert flow.count() == len(expected)


class Initials(vivat.MapReduce):
    """Counts words by their first letter."""

    def mapper(self, line: str) -> Iterator[tuple[str, int]]:
        for word in words(line):
            yield word[0], 1

    def reducer(self, letter: str, counts: Iterable[int]) -> Iterator[tuple[str, int]]:
        yield letter, sum(counts)

    combiner = reducer


def test_class_with_mapper_combiner_and_reducer_is_a_job() -> None:
    expected = Counter(word[0] for line in lines_of_books() for word in words(line))
    assert dict(vivat.files(BOOKS).map_reduce(Initials()).collect()) == expected


def test_equal_keys_are_one_whatever_their_type(tmp_path: Path) -> None:
    (tmp_path / "a").write_text("1\n")
    (tmp_path / "b").write_text("2\n")
    kinds = {"1": 1, "2": 1.0}
    flow = vivat.files(f"{tmp_path}/?").map(kinds.get)
    assert flow.counts().collect() == [(1, 2)]
    keys = [
        "tab\tand\nline",
        "",
        "Þór\u2028dís",
        ("a", 1),
        None,
        Fraction(1, 3),
        "\x01",
        float("inf"),
    ]
    found = vivat.files(f"{tmp_path}/a").flat_map(lambda line: keys * 2).counts().collect()
    assert sorted(map(repr, found)) == sorted(repr((key, 2)) for key in keys)


def test_failing_record_is_told_with_the_traceback_of_the_function() -> None:
    def share(line: str) -> float:
        return 1 / line.count("e")

    with pytest.raises(vivat.FunctionFailed) as failed:
        vivat.files(BOOKS).map(share).collect()
    told = failed.value.traceback
    assert "return 1 / line.count" in told and "ZeroDivisionError" in told
    assert "worker.py" not in told
    record = re.search(r"At the record (.*):", told)
    assert record and "e" not in record[1] and failed.value.exit == 1


def test_modules_of_the_user_travel_with_the_functions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = tmp_path / "own_package"
    package.mkdir()
    (package / "__init__.py").write_text("from own_package.inner import double\n")
    (package / "inner.py").write_text("import own_helper\ndouble = own_helper.twice\n")
    (tmp_path / "own_helper.py").write_text(
        textwrap.dedent("""
            def twice(line):
                return line * 2
        """)
    )
    monkeypatch.syspath_prepend(tmp_path)
    import own_package  # type: ignore[import-not-found]

    first = lines_of_books()[0]
    assert vivat.files(BOOKS).map(lambda line: own_package.double(line)).take(1) == [first * 2]
    sys.modules.pop("own_package")


def test_objects_of_a_class_are_not_read_from_a_result() -> None:
    class Own:
        pass

    with pytest.raises(vivat.VivatError, match="only plain values"):
        vivat.files(BOOKS).map(lambda line: Own()).take(1)


def test_saved_records_are_lines_with_tabs(tmp_path: Path) -> None:
    flow = vivat.files(BOOKS).flat_map(words).counts()
    saved = flow.save(str(tmp_path / "counts"))
    assert {(word, int(number)) for word, number in saved.records()} == set(flow.collect())


@pytest.mark.slow
def test_small_counts_are_merged_by_one_task_unless_functions_follow(tmp_path: Path) -> None:
    def parts(flow: Flow[Any], **options: int) -> int:
        place = tmp_path / str(len(list(tmp_path.iterdir())))
        return int(flow.save(str(place), **options).job["reduce"]["total"])

    counts = vivat.files(BOOKS).flat_map(words).counts()
    assert parts(counts) == 1 and parts(counts, reducers=2) == 2
    assert parts(counts.map(lambda pair: pair[0])) > 1


def test_rows_of_tables_are_dicts_whatever_their_fields_hold(tmp_path: Path) -> None:
    text = 'name;note\nAda;"two\nlines; and ""quotes"""\nBob\n'
    (tmp_path / "people.csv").write_text(text)
    rows = vivat.rows(tmp_path / "people.csv").collect()
    assert rows == [
        {"name": "Ada", "note": 'two\nlines; and "quotes"'},
        {"name": "Bob", "note": ""},
    ]


def test_columns_of_the_same_name_keep_their_values(tmp_path: Path) -> None:
    (tmp_path / "twice.csv").write_text("a,a,b,a.1,a\n1,2,3,4,5\n")
    row = {"a": "1", "a.2": "2", "b": "3", "a.1": "4", "a.3": "5"}
    assert vivat.rows(tmp_path / "twice.csv").collect() == [row]


def test_rows_are_read_whatever_the_format_of_the_table(tmp_path: Path) -> None:
    (tmp_path / "people").write_text('{"name": "Ada", "age": 36}\n{"name": "Bob"}\n')
    rows = [{"name": "Ada", "age": "36"}, {"name": "Bob", "age": ""}]
    assert vivat.rows(tmp_path / "people").collect() == rows
    (tmp_path / "words").write_text("word\n{\n")
    assert vivat.rows(tmp_path / "words").collect() == [{"word": "{"}]
    assert vivat.rows(tmp_path / "words", delimiter=";").collect() == [{"word": "{"}]
    pandas, _ = pytest.importorskip("pandas"), pytest.importorskip("pyarrow")
    pandas.DataFrame(rows).to_parquet(tmp_path / "people.parquet")
    assert vivat.rows(tmp_path / "people.parquet").collect() == rows


def test_input_is_not_read_for_a_format_that_is_named(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.delattr(vivat.Cluster, "table_format")
    (tmp_path / "people").write_text('{"name": "Ada"}\n')
    assert vivat.rows(tmp_path / "people", format="jsonl").collect() == [{"name": "Ada"}]


def test_whole_files_are_records(tmp_path: Path) -> None:
    texts = ["{\n}\n", "no end"]
    for number, text in enumerate(texts):
        (tmp_path / str(number)).write_text(text)
    assert sorted(vivat.files(tmp_path / "?", format="whole-file").collect()) == sorted(texts)


def test_values_of_a_key_may_be_longer_than_a_line_and_keep_their_order(tmp_path: Path) -> None:
    (tmp_path / "numbers").write_text("".join(f"{number}\n" for number in range(70)))
    long = vivat.files(tmp_path / "numbers").map(lambda line: line.zfill(1 << 20))
    groups = long.key_by(len).group().map(lambda pair: [int(it[-2:]) for it in pair[1]])
    assert groups.collect() == [list(range(70))]


def test_empty_file_has_no_records(tmp_path: Path) -> None:
    (tmp_path / "empty.txt").touch()
    flow = vivat.files(tmp_path / "empty.txt")
    assert flow.count() == 0 and flow.counts().count() == 0
    assert flow.collect() == [] and flow.counts().top(3) == []


def test_flow_without_input_is_refused() -> None:
    with pytest.raises(vivat.UsageError):
        vivat.files([])
