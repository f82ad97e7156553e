"""Lets Dask's workers handle whole blocks of lines, which is faster than a bag of single lines."""

import os
from collections import Counter

BLOCK = 32 << 20


def map_blocks(client, inputs, function):
    """Returns a future for each block, with what the function makes of its bytes."""

    def run(path, start):
        with open(path, "rb") as file:
            # A line belongs to the block in which it begins.
            if start:
                file.seek(start - 1)
                file.readline()
            text = file.read(max(0, start + BLOCK - file.tell()))
            return function(text + (b"" if text.endswith(b"\n") else file.readline()))

    return [
        client.submit(run, path, start)
        for path in inputs
        for start in range(0, os.path.getsize(path), BLOCK)
    ]


def count(client, inputs, output, keys):
    """Writes how often each key occurs. `keys` returns those of a block."""
    total = Counter()
    for future in map_blocks(client, inputs, lambda text: Counter(keys(text))):
        total.update(future.result())
    with open(output, "wb") as file:
        file.writelines(b"%s\t%d\n" % pair for pair in total.items())
