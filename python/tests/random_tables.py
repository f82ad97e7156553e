"""Random Arrow tables, with values at the edges of their types, nulls and nesting."""

from __future__ import annotations

import math
from datetime import date, datetime, time
from decimal import Decimal
from random import Random
from typing import Any

import pyarrow as pa

FLOATS = [0.1, 2.0, -0.0, math.inf, math.nan]
EDGES: dict[Any, list[Any]] = {
    pa.null(): [None],
    pa.bool_(): [True, False],
    **{pa.type_for_alias(f"int{n}"): [-(2 ** (n - 1)), 1, 2 ** (n - 1) - 1] for n in (8, 32, 64)},
    **{pa.type_for_alias(f"uint{n}"): [0, 5, 2**n - 1] for n in (16, 32, 64)},
    pa.float32(): FLOATS,
    pa.float64(): FLOATS,
    pa.decimal128(9, 2): [Decimal("-99.99"), Decimal("0.10")],
    pa.decimal128(38, 0): [Decimal(1), Decimal("9" * 38)],
    pa.string(): ["", "NA", "Köln\n"],
    pa.binary(): [b"", b"\xff\0"],
    pa.binary(2): [b"ab", b"\0\0"],
    pa.list_(pa.float32(), 2): [[0.1, 1.0], [2.0, None]],
    **({pa.uuid(): [bytes(range(16))]} if hasattr(pa, "uuid") else {}),
    pa.date32(): [date.min, date(2024, 2, 29), date.max],
    pa.time32("ms"): [1, 86_399_999],
    pa.time64("us"): [time.min, time.max],
    pa.timestamp("ms"): [datetime(1500, 1, 1), 1, datetime(9999, 12, 30)],
    # The last two are the same hour on the clock.
    pa.timestamp("us", "America/New_York"): [-1, 1_730_611_800 * 10**6, 1_730_615_400 * 10**6],
    pa.timestamp("ns"): [-1, 1000, 2**62 + 1],
    pa.timestamp("ns", "UTC"): [0, 2**60 + 1],
    pa.duration("ms"): [-1, 10**10],
    pa.duration("ns"): [1, -1000],
}


def random_table(dice: Random, prefix: str, width: int, has_nan: bool = True) -> pa.Table:
    """Returns twelve rows, each with its own `id` and one of four `shop`s."""
    columns = {
        "id": pa.array(range(12), pa.int16()),
        "shop": pa.array(dice.choices([1, 2, 3, None], k=12), pa.uint8()),
    }
    for number, type in enumerate(dice.sample(list(EDGES), width)):
        edges = [value for value in EDGES[type] if has_nan or value == value]
        nulls = [None] * dice.choice([0, 1, 9])
        column = pa.array(dice.choices(edges + nulls, k=12), type)
        for _ in range(dice.choice([0, 0, 1, 2])):
            column = nested(column, dice)
        columns[f"{prefix}{number}"] = column
    return pa.table(columns)


def nested(values: pa.Array, dice: Random) -> pa.Array:
    """Puts the values into as many lists, structs or maps."""
    nulls = [dice.random() < 0.2 for _ in values]
    offsets = [0]
    for is_null in nulls:
        offsets.append(min(len(values), offsets[-1] + (0 if is_null else dice.randrange(3))))
    mask, keys = pa.array(nulls), pa.array(map(str, range(len(values))))
    # In pyarrow 14, maps take no mask.
    starts = pa.array(offsets, pa.int32(), mask=[*nulls, False])
    return dice.choice(
        [
            pa.ListArray.from_arrays(offsets, values, mask=mask),
            pa.LargeListArray.from_arrays(offsets, values, mask=mask),
            pa.StructArray.from_arrays([values, keys], ["a", "id"], mask=mask),
            pa.MapArray.from_arrays(starts, keys, values),
        ]
    )
