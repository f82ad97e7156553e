"""Joins orders with their customers in a flow and in a Dask bag, and counts them by country.

join.py DIR [ORDERS]    fails if an answer is wrong. There are a tenth as many customers as orders

Both parse the same JSON lines with the same functions. Times include starting the processes.
"""

import json
import os
import random
import sys
import time
from collections import Counter
from operator import itemgetter
from pathlib import Path
from statistics import median

import goals

RUNS = 3
FILES = 4


def generate(folder: Path, orders: int) -> Counter[str]:
    """Writes the inputs, and returns the right answer."""
    dice, expected = random.Random(1), Counter[str]()
    countries = [f"country-{dice.randrange(50)}" for _ in range(orders // 10)]
    with open(folder / "customers.jsonl", "w") as file:
        for number, country in enumerate(countries):
            row = {"id": number, "name": f"customer-{number}", "country": country}
            print(json.dumps(row), file=file)

    for part in range(FILES):
        with open(folder / f"orders-{part}.jsonl", "w") as file:
            for number in range(part, orders, FILES):
                customer = dice.randrange(len(countries))
                expected[countries[customer]] += 1
                row = {"order": number, "customer": customer, "cents": dice.randrange(10_000)}
                print(json.dumps(row), file=file)
    return expected


def in_vivat(folder: Path) -> dict[str, int]:
    import vivat

    orders = vivat.files(f"{folder}/orders-*.jsonl").map(json.loads)
    customers = vivat.files(f"{folder}/customers.jsonl").map(json.loads)
    pairs = orders.key_by("customer").join(customers.key_by("id"))
    return dict(pairs.map(lambda pair: pair[1][1]["country"]).counts().collect(progress=False))


def in_dask(folder: Path) -> dict[str, int]:
    from dask import bag

    orders = bag.read_text(f"{folder}/orders-*.jsonl").map(json.loads)
    customers = bag.read_text(f"{folder}/customers.jsonl").map(json.loads)
    pairs = orders.join(customers, itemgetter("customer"), itemgetter("id"))
    counts = pairs.map(lambda pair: pair[0]["country"]).frequencies()
    # By default, one process would get up to six tasks at once, and so all files.
    return dict(counts.compute(chunksize=1))


def main() -> None:
    folder = Path(sys.argv[1])
    folder.mkdir(parents=True, exist_ok=True)
    expected = generate(folder, int(sys.argv[2]) if sys.argv[2:] else 2_000_000)

    seconds: dict[str, list[float]] = {"vivat": [], "dask": []}
    for _ in range(RUNS):
        for name, run in (("vivat", in_vivat), ("dask", in_dask)):
            before, began = sum(os.times()[:4]), time.perf_counter()
            if run(folder) != expected:
                sys.exit(f"the answer of {name} is wrong")
            seconds[name].append(time.perf_counter() - began)
            print(f"{name}: {seconds[name][-1]:.2f} s, {sum(os.times()[:4]) - before:.2f} CPU s")
    goals.at_most("Vivat / Dask", median(seconds["vivat"]) / median(seconds["dask"]), 1)


if __name__ == "__main__":
    main()
