"""Encodes Python values as lines, to pass between a job's tasks and back to the caller.

Between map and reduce, a line is `KEY<TAB>VALUE`. Printable string keys are written as they are,
and integer values in decimal. Any other key is written as a canonical string, which is the same for
equal keys; the value then carries the real key. Everything else is pickled and base64-encoded.

Results come from machines that the caller may not trust. So they hold only plain values.
"""

from __future__ import annotations

import heapq
import pickle
from binascii import a2b_base64, b2a_base64
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

from vivat import plain
from vivat._records.keys import canonical
from vivat._records.texts import text_line as text_line

# Prefix of keys that are written as canonical strings.
_MADE = b"\x01"
# Prefix of values that carry their key because it is an instance of a `str` subclass.
_KEYED = b"="
# Integers below this are written in decimal, which is shorter than a pickle.
_DIGITS_MAX = 1 << 63
# Lines have a limit. A longer value takes several, and all but the last begin with `_MORE`.
_PIECE_BYTES = 4 << 20
_MORE = b"*"


def pair_line(key: Any, value: Any) -> bytes:
    """Returns a line for the shuffle."""
    if type(key) is str and key.isprintable():
        shown = key.encode()
    elif isinstance(key, str) and key.isprintable():
        # A `str` subclass must group with equal strings and keep its class.
        return folded(_KEYED + packed((key, value)), str.encode(key) + b"\t")
    else:
        shown = _MADE + canonical(key).encode("utf-8", "backslashreplace")
        value = (key, value)
    if type(value) is int and -_DIGITS_MAX < value < _DIGITS_MAX:
        return b"%b\t%d\n" % (shown, value)
    return folded(packed(value), shown + b"\t")


def folded(line: bytes, prefix: bytes = b"") -> bytes:
    """Returns a line as lines that are short enough, each with the prefix."""
    if len(line) <= _PIECE_BYTES:
        return prefix + line
    *starts, last = range(0, len(line), _PIECE_BYTES)
    pieces = (prefix + _MORE + line[at : at + _PIECE_BYTES] + b"\n" for at in starts)
    return b"".join((*pieces, prefix, line[last:]))


def unfolded(lines: Iterable[bytes]) -> Iterator[bytes]:
    """Joins what `folded` has divided, if it had no prefix."""
    return (line for _, line in pairs(b"\t" + line for line in lines))


def pairs(lines: Iterable[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """Splits lines of the shuffle into key and value. The lines of a key keep their order."""
    pieces = []
    for line in lines:
        key, _, value = line.partition(b"\t")
        if value[:1] == _MORE:
            pieces.append(value[1:].rstrip(b"\n"))
            continue
        if pieces:
            value, pieces = b"".join((*pieces, value)), []
        yield key, value


def key_of(shown: bytes, value: bytes) -> Any:
    """Returns the key of a line."""
    # This runs for each key, and a slice takes half the time of `startswith`.
    if shown[:1] == _MADE:
        return unpacked(value)[0]
    if value[:1] == _KEYED:
        return unpacked(value[1:])[0]
    return shown.decode()


def value_of(shown: bytes, value: bytes) -> Any:
    """Returns the value of a line."""
    # A pickle begins with the byte 0x80, so its base64 begins with a letter.
    first = value[:1]
    if first.isalpha():
        found = unpacked(value)
        return found[1] if shown[:1] == _MADE else found
    return unpacked(value[1:])[1] if first == _KEYED else int(value)


def packed(value: Any) -> bytes:
    """Returns a value as a line."""
    try:
        pickled = pickle.dumps(value, protocol=4)
    except (pickle.PicklingError, AttributeError, TypeError):
        # Classes defined in a notebook have no importable module.
        import cloudpickle

        pickled = cloudpickle.dumps(value, protocol=4)
    return b2a_base64(pickled)


def unpacked(line: bytes) -> Any:
    """Decodes a line that another task of the same job wrote."""
    return pickle.loads(a2b_base64(line))


def result_line(kind: str, number: int, records: Sequence[Any]) -> bytes:
    """Returns a line of a job's result. `kind` and `number` say how lines become one value."""
    return folded(b2a_base64(plain.dumps((kind, number, records))))


def gathered(lines: Iterable[bytes]) -> Any:
    """Returns the value of a job's result."""
    kind, number = "list", 0
    batches = []
    for line in unfolded(lines):
        kind, number, records = plain.loads(a2b_base64(line))
        batches.append(records)
    records = [record for batch in batches for record in batch]
    if kind == "count":
        return sum(records)
    if kind == "take":
        return list(islice(records, number))
    if kind == "top":
        best = heapq.nlargest(number, records, key=lambda ranked: ranked[0])
        return [record for _, record in best]
    return records
