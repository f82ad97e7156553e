"""Records and keys may be of many classes, and equal keys come together whatever theirs is."""

from __future__ import annotations

import enum
import pickle
import sys
from collections import defaultdict, namedtuple
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from conftest import BOOKS

import vivat
from vivat import plain
from vivat._records import codec

Point = namedtuple("Point", "x y")


class Colour(str, enum.Enum):
    RED = "red"


class Level(enum.IntEnum):
    ONE = 1


class Access(enum.Flag):
    READ = 1
    WRITE = 2


@dataclass(frozen=True)
class Place:
    name: str
    floor: int = 0


class Sealed:
    pass


def keys_of_equal_value() -> list[tuple[Any, ...]]:
    one_oclock = datetime(2024, 1, 1, 1, tzinfo=timezone(timedelta(hours=1)))
    return [
        ("red", Colour.RED),
        ("a\n", type("Text", (str,), {"__repr__": lambda self: "other"})("a\n")),
        (10**5000, Decimal(10**5000)),
        (1, 1.0, True, Decimal(1), Level.ONE, 1 + 0j),
        (Point(1, "a"), (1.0, "a")),
        (one_oclock, datetime(2024, 1, 1, tzinfo=timezone.utc)),
        (Place("x", 1), Place("x", True)),
        (UUID(int=7), UUID(int=7)),
        (Path("a/b"), Path("a") / "b"),
    ]


def shown(key: Any) -> bytes:
    """Returns the text by which the shuffle knows a key, and checks that the key comes back."""
    text, _, value = codec.pair_line(key, 5).rstrip(b"\n").partition(b"\t")
    back = codec.key_of(text, value)
    assert back == key and type(back) is type(key) and codec.value_of(text, value) == 5
    return text


def test_equal_keys_of_different_classes_have_one_text(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(codec, "packed", packed_here)
    for keys in keys_of_equal_value():
        assert len(set(map(shown, keys))) == 1, keys
    different = [1, "1", None, "None", b"1", (1,), date(2024, 1, 1), datetime(2024, 1, 1)]
    different += [Access.READ, Access.READ | Access.WRITE, Place("y"), timedelta(1), 1 + 1j]
    assert len(set(map(shown, different))) == len(different)


def packed_here(value: Any) -> bytes:
    """Writes a value so that classes stay those of this process."""
    import cloudpickle

    return codec.b2a_base64(cloudpickle.dumps(value, protocol=4))


def test_keys_of_numpy_and_pandas_equal_those_of_python() -> None:
    numpy, pandas = pytest.importorskip("numpy"), pytest.importorskip("pandas")
    day = datetime(2024, 1, 1)
    for keys in [
        ("a", numpy.str_("a")),
        (b"a", numpy.bytes_(b"a")),
        (1, numpy.int8(1), numpy.float32(1), numpy.bool_(True)),
        (day, pandas.Timestamp(day), numpy.datetime64("2024-01-01T00:00:00.000000000")),
        (numpy.datetime64("2024-01"), numpy.datetime64("2024-01-01", "s")),
        (timedelta(1), pandas.Timedelta(days=1), numpy.timedelta64(24, "h")),
    ]:
        assert len(set(map(shown, keys))) == 1, keys


def test_plain_values_are_read_from_results() -> None:
    values: list[Any] = [
        datetime(2024, 1, 1, tzinfo=ZoneInfo("UTC")),
        defaultdict(list, a=[1]),
        Path("a"),
        *(Colour.RED, Level.ONE, Access.READ, Access.READ | Access.WRITE),
        *(Point(1, 2), Place("x")),
    ]
    found = plain.loads(plain.dumps(values))
    assert found == values and list(map(type, found)) == list(map(type, values))
    pandas = pytest.importorskip("pandas")
    times = [pandas.Timestamp("2024-01-01", tz="UTC"), pandas.Timedelta(days=1)]
    assert plain.loads(plain.dumps(times)) == times


@pytest.mark.parametrize("thing", [Sealed(), print, ZoneInfo.no_cache, lambda: 1])
def test_other_objects_are_refused(thing: Any) -> None:
    with pytest.raises(vivat.VivatError, match="only plain values are read"):
        plain.loads(plain.dumps([thing]))


def test_attributes_are_not_read_from_results() -> None:
    class Reaching:
        def __reduce__(self) -> Any:
            return getattr, (Path, "home")

    with pytest.raises(vivat.VivatError, match="only plain values are read"):
        plain.loads(pickle.dumps(Reaching()))


def test_classes_of_a_notebook_are_keys_values_and_results(monkeypatch: pytest.MonkeyPatch) -> None:
    cell = """
import enum
from dataclasses import dataclass

class Size(enum.Enum):
    SHORT = 1
    LONG = 2

@dataclass
class Line:
    text: str
    size: Size

def read(text):
    return Line(text, Size.LONG if len(text) > 40 else Size.SHORT)
"""
    main = sys.modules["__main__"]
    before = dict(vars(main))
    try:
        exec(compile(cell, "cell", "exec"), vars(main))
        flow = vivat.files(BOOKS).map(main.read)  # type: ignore[attr-defined]
        lines = flow.collect()
        assert all(type(line) is vars(main)["Line"] for line in lines)
        sizes = dict(flow.key_by(lambda line: line.size).group().collect())
        long = vars(main)["Size"].LONG
        assert sizes[long] == [line for line in lines if line.size is long]
    finally:
        vars(main).clear()
        vars(main).update(before)


def test_saved_numbers_of_numpy_are_numbers() -> None:
    numpy = pytest.importorskip("numpy")
    record = (numpy.float64(0.5), {"a": numpy.int64(1), "b": [numpy.arange(2), {3}]})
    assert codec.text_line(record) == b'0.5\t{"a": 1, "b": [[0, 1], [3]]}\n'
