"""Pickles of plain values, which can be loaded without running the sender's code.

Plain values are Python's built-in types, NumPy values, pandas times, and the user's own enums, data
classes and named tuples. The user's classes are not sent: the reader looks them up by name.
"""

from __future__ import annotations

import io
import pickle
import sys
from dataclasses import is_dataclass
from enum import Enum
from types import FunctionType
from typing import Any

from vivat.errors import VivatError

_HINT = "return tuples, lists, dicts, texts, numbers and dates"

_PLAIN = {
    "builtins": {
        *("bool", "bytearray", "bytes", "complex", "dict", "float", "frozenset", "int", "list"),
        *("range", "set", "str", "tuple"),
    },
    "collections": {"Counter", "OrderedDict", "defaultdict", "deque"},
    "datetime": {"date", "datetime", "time", "timedelta", "timezone"},
    "decimal": {"Decimal"},
    "fractions": {"Fraction"},
    "ipaddress": {"IPv4Address", "IPv4Network", "IPv6Address", "IPv6Network"},
    "numpy": {"dtype", "ndarray"},
    "numpy.core.multiarray": {"_reconstruct", "scalar"},
    "numpy._core.multiarray": {"_reconstruct", "scalar"},
    "pandas._libs.tslibs.nattype": {"_nat_unpickle"},
    "pandas._libs.tslibs.timedeltas": {"_timedelta_unpickle"},
    "pandas._libs.tslibs.timestamps": {"_unpickle_timestamp"},
    "pathlib": {"PosixPath", "PurePosixPath"},
    "pathlib._local": {"PosixPath", "PurePosixPath"},
    "uuid": {"UUID"},
    "zoneinfo": {"ZoneInfo", "ZoneInfo._unpickle"},
}


def dumps(value: Any) -> bytes:
    """Pickles a value. Only the reader checks that it is plain."""
    try:
        return pickle.dumps(value, protocol=4)
    except (pickle.PicklingError, AttributeError, TypeError):
        # Classes defined in a notebook have no importable module.
        out = io.BytesIO()
    try:
        _ByName(out, protocol=4).dump(value)
    except (pickle.PicklingError, AttributeError, TypeError) as error:
        raise TypeError(f"{error}, and so it cannot be in a result: {_HINT}") from None
    return out.getvalue()


def loads(pickled: bytes) -> Any:
    """Returns the value, or raises an error if it is not plain."""
    return _Reader(io.BytesIO(pickled)).load()


class _ByName(pickle.Pickler):
    """Writes the names of classes and functions that cannot be imported."""

    def reducer_override(self, thing: Any) -> Any:
        is_named = isinstance(thing, (type, FunctionType))
        if is_named and _found(thing.__module__, thing.__qualname__) is not thing:
            return named, (thing.__module__, thing.__qualname__)
        return NotImplemented


class _Reader(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if name in _PLAIN.get(module, ()):
            return super().find_class(module, name)
        if (module, name) == (__name__, named.__name__):
            return named
        if (module, name) == ("builtins", "getattr"):
            return self._attribute
        return named(module, name)

    def _attribute(self, kind: type, name: str) -> Any:
        """Returns a member of an enum, or a plain class's method that makes an object."""
        if issubclass(kind, Enum):
            return kind.__members__[name]
        return self.find_class(kind.__module__, f"{kind.__name__}.{name}")


def named(module: str, name: str) -> Any:
    """Returns a plain class of this process by its name."""
    found = _found(module, name)
    if isinstance(found, type) and _is_record(found) and _is_own(module):
        return found
    raise VivatError(
        f"the result has objects of {module}.{name}, and only plain values are read from a cluster",
        code="not-plain",
        hint=f"{_HINT}. Data classes, named tuples and enums are read if they are defined here, "
        "too, outside of functions",
    )


def is_importable(thing: Any) -> bool:
    """Returns true if another process can import the object by name."""
    return thing.__module__ != "__main__" and is_found(thing)


def is_found(thing: Any) -> bool:
    """Returns true if the name of a function or class leads to it."""
    return _found(thing.__module__, getattr(thing, "__qualname__", "")) is thing


def _found(module: str, name: str) -> Any:
    found: Any = sys.modules.get(module)
    for part in name.split("."):
        found = getattr(found, part, None)
    return found


def _is_record(found: type) -> bool:
    is_tuple = issubclass(found, tuple) and hasattr(found, "_fields")
    return is_tuple or is_dataclass(found) or issubclass(found, Enum)


def _is_own(module: str) -> bool:
    """Returns true for the user's modules. Constructors in other modules could do anything."""
    if module == "__main__":
        return True
    from vivat._packing.packing import is_own

    return is_own(module)
