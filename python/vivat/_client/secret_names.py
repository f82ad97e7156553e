"""Merges options. Secrets, params, side files and models add up, where others override."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

from vivat.errors import usage


def secrets_in(options: Mapping[str, Any]) -> list[str]:
    """Returns the secrets that some options name."""
    given = options.get("secret")
    if given is None:
        return []
    names = given if isinstance(given, (list, tuple, set, frozenset)) else [given]
    # A value must get neither into this message, nor into the arguments of a process.
    if not all(map(_is_name, names)):
        raise usage("secret takes a name or a list of names, and no values", 'like secret="TOKEN"')
    return sorted(map(os.fspath, names))


def _is_name(name: Any) -> bool:
    return isinstance(name, (str, os.PathLike)) and ("=" not in str(name) or os.path.isfile(name))


def only_secrets(*options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the option that names the secrets of all these options, if there are any."""
    names = sorted({name for one in options for name in secrets_in(one)})
    return {"secret": names} if names else {}


def merged(earlier: Mapping[str, Any], later: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the later options over the earlier ones, with those of both that add up."""
    options = {**earlier, **later, **only_secrets(earlier, later)}
    added = by_name(later)
    for option, values in by_name(earlier).items():
        # A value keeps its form if nothing is added to it, because fingerprints compare that.
        if not values.keys() <= added[option].keys():
            both = list({**values, **added[option]}.values())
            options[option] = both if added[option] else earlier[option]
    return options


def by_name(options: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """Returns the params, side files and models, each by the name that a task knows."""
    named = {}
    for option in ("param", "side_file", "models"):
        given = options.get(option) or []
        values = given if isinstance(given, (list, tuple)) else [given]
        named[option] = {_name_of(option, value): value for value in values}
    return named


def _name_of(option: str, value: Any) -> str:
    if isinstance(value, Mapping):
        return ",".join(map(str, value))
    name, sign, _ = str(value).partition("=")
    return os.path.basename(os.path.abspath(name)) if option == "side_file" and not sign else name


def to_open(place: str, options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the options with which a later job can read what a job has written."""
    is_in_store = "://" in place and not place.startswith(("vivat://", "file://"))
    return only_secrets(options) if is_in_store else {}
