"""Canonical strings for keys. The shuffle groups by them, so equal keys need equal strings.

Keys of different classes may be equal, as 1, 1.0 and `numpy.int64(1)` are, and each task sees only
some of the keys. So the string must come from the value, and not from the class or its `repr`.
"""

from __future__ import annotations

import sys
from datetime import date, datetime, time, timedelta, timezone
from enum import Enum
from typing import Any

_MICROSECOND = timedelta(microseconds=1)


def canonical(key: Any) -> str:
    """Returns a string that is the same for equal keys and has no tabs or newlines."""
    if key is None:
        return "None"
    if type(key) is int:
        return f"{key:x}/1"
    # Subclasses of `str`, such as `numpy.str_`, have their own `repr`.
    if isinstance(key, str):
        return str.__repr__(key)
    if isinstance(key, bytes):
        return bytes.__repr__(key)
    if isinstance(key, tuple):
        return f"({','.join(map(canonical, key))},)"
    if isinstance(key, frozenset):
        return f"{{{','.join(sorted(map(canonical, key)))}}}"
    if isinstance(key, (date, time, timedelta)):
        return _time(key)
    # An IntEnum equals its number.
    if isinstance(key, Enum) and not hasattr(key, "as_integer_ratio"):
        # Combined flags have no name of their own before Python 3.11.
        return f"{_class(key)}.{key.name or key.value}"
    if type(key).__module__ == "numpy":
        return _numpy(key)
    return _number(key) or _object(key)


def _time(key: Any) -> str:
    if isinstance(key, datetime):
        if key.tzinfo is not None:
            return f"datetime {_moment(key.astimezone(timezone.utc).isoformat())}"
        return f"datetime {_moment(key.isoformat())}"
    if isinstance(key, timedelta):
        # pandas timedeltas also have nanoseconds.
        return f"timedelta {key // _MICROSECOND} {getattr(key, 'nanoseconds', 0)}"
    return f"{'date' if isinstance(key, date) else 'time'} {key}"


def _moment(text: str) -> str:
    """Strips trailing zeros from the fractional seconds, because only some classes write them."""
    whole, point, part = text.partition(".")
    # Only the UTC offset can follow the fractional seconds.
    digits, zone, _ = part.partition("+")
    digits = digits.rstrip("0")
    return whole + (point + digits if digits else "") + (zone and "+00:00")


def _numpy(key: Any) -> str:
    """Returns the same string for a NumPy scalar as for the equal Python value."""
    kind = type(key).__name__
    if kind in ("datetime64", "timedelta64") and key != key:
        return "NaT"
    if kind == "datetime64":
        text = str(key)
        return f"datetime {_moment(text + '0000-01-01T00:00:00'[len(text) :])}"
    if kind == "timedelta64":
        nanoseconds = int(key.astype("timedelta64[ns]").astype("int64"))
        return f"timedelta {nanoseconds // 1000} {nanoseconds % 1000}"
    return canonical(key.item()) if hasattr(key, "item") else _object(key)


def _number(key: Any) -> str | None:
    if isinstance(key, complex):
        return f"{_number(key.real)}{f' {_number(key.imag)}i' if key.imag else ''}"
    try:
        # 1, 1.0, True and Decimal("1") are equal.
        if key != key:
            return "nan"
        # Python refuses to write very large numbers in decimal digits.
        return "/".join(f"{part:x}" for part in key.as_integer_ratio())
    except AttributeError:
        return None
    except (ValueError, OverflowError):
        return f"{float(key)}"


def _object(key: Any) -> str:
    parameters = getattr(type(key), "__dataclass_params__", None)
    if parameters and parameters.eq and parameters.frozen:
        names = [name for name, field in key.__dataclass_fields__.items() if field.compare]
        return f"{_class(key)}{canonical(tuple(getattr(key, name) for name in names))}"
    # Equal objects of these classes have equal `str` forms.
    if any(isinstance(key, _loaded(*where)) for where in _BY_TEXT):
        return f"{type(key).__name__} {canonical(str(key))}"
    raise TypeError(
        f"an object of class {type(key).__name__} cannot be a key: return a text, a number, "
        "a date, or a tuple of these"
    )


_BY_TEXT = (
    ("uuid", "UUID"),
    ("pathlib", "PurePath"),
    ("ipaddress", "IPv4Address"),
    ("ipaddress", "IPv6Address"),
    ("ipaddress", "IPv4Network"),
    ("ipaddress", "IPv6Network"),
)


def _loaded(module: str, name: str) -> Any:
    """Returns a class if its module is already imported. Otherwise no instance can exist."""
    return getattr(sys.modules.get(module), name, ())


def _class(key: Any) -> str:
    return f"{type(key).__module__}.{type(key).__qualname__}"
