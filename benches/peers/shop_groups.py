"""Calls a function with the sales of each shop, in `map_groups` or in pandas' `groupby.apply`.

shop_groups.py OUTPUT INPUT vivat|pandas means|totals

`means` collects a record for each shop, and `totals` saves all rows with a running sum. Each side
imports only what it needs, because `flows.py` times the whole process.
"""

import json
import sys
import time
from pathlib import Path


def generate(path, rows, shops):
    import numpy
    import pyarrow
    from pyarrow import parquet

    dice = numpy.random.default_rng(1)
    columns = {
        "shop": dice.integers(shops, size=rows),
        "time": numpy.datetime64("2026-01-01", "us") + numpy.arange(rows) * 1_000_000,
        "name": [f"article-{number}" for number in dice.integers(500, size=rows)],
        "sold": pyarrow.array(dice.integers(0, 9, rows, "int32"), mask=dice.random(rows) < 0.01),
        "price": dice.random(rows) * 100,
    }
    parquet.write_table(pyarrow.table(columns), path)


def mean(rows):
    return {"shop": int(rows["shop"].iloc[0]), "mean": float(rows["price"].mean())}


def with_total(rows):
    return rows.assign(total=rows["price"].cumsum())


def in_vivat(output, path, work):
    import vivat

    shops = vivat.table(path, progress=False).key_by("shop")
    if work == "means":
        Path(output).write_text(json.dumps(shops.map_groups(mean).collect()))
    else:
        shops.map_groups(with_total).save(output, "parquet")


def in_pandas(output, path, work):
    import pandas

    began = time.perf_counter()
    sales = pandas.read_parquet(path)
    shops = sales.groupby("shop", group_keys=False)[list(sales)]
    if work == "means":
        Path(output).write_text(json.dumps(list(shops.apply(mean))))
    else:
        shops.apply(with_total).to_parquet(output, index=False)
    print(time.perf_counter() - began)


def check(output, path, work):
    """Compares a result with that of pandas' built-in aggregates."""
    import pandas

    sales = pandas.read_parquet(path)
    prices = sales.groupby("shop")["price"]
    if work == "means":
        found = pandas.DataFrame(json.loads(Path(output).read_text())).sort_values("shop")
        expected = prices.mean().reset_index(name="mean")
    else:
        found = pandas.read_parquet(output).sort_values("time").astype({"sold": float})
        expected = sales.assign(total=prices.cumsum())
    pandas.testing.assert_frame_equal(found.reset_index(drop=True), expected, check_dtype=False)


if __name__ == "__main__":
    output, path, tool, work = sys.argv[1:]
    {"vivat": in_vivat, "pandas": in_pandas}[tool](output, path, work)
