"""Keeps the script's own values of a job's secrets out of the job's files.

Those files are stored in the cluster, and a value in them would outlive its rotation. Only workers
know the variables of a cluster's secret, so the script's other credentials get a warning.
"""

from __future__ import annotations

import json
import os
import re
import sys
import warnings
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from vivat._client.command import user_depth
from vivat._client.secret_names import secrets_in
from vivat.errors import Remark, usage

# A shorter value would be found by chance.
_SEARCHED_BYTES_MIN = 8
_CREDENTIAL = re.compile(r"(TOKEN|SECRET|PASS(WORD|WD)?|KEY|DSN)$", re.IGNORECASE)
_PASSWORD_IN_URL = re.compile(r"://[^/@]*:[^/@]+@")
# Workers do not mask these either.
_PLACE = re.compile(r"(^|_)(REGION|ENDPOINT|ENDPOINT_URL|HOST|PORT)$", re.IGNORECASE)


def own_values(options: Mapping[str, Any]) -> dict[str, str] | None:
    """Returns what this script has of a job's secrets, by variable. `None` if the job has none."""
    names, values = secrets_in(options), {}
    for name in names:
        if name in os.environ:
            values[name] = os.environ[name]
        else:
            values.update(_in_file(name))
    return values if names else None


def _in_file(name: str) -> dict[str, str]:
    for path in (Path(f"{name}.toml"), Path(name)):
        # The command line reports a file that it cannot use.
        with suppress(OSError, ValueError):
            if not path.is_file():
                continue
            text = path.read_text("utf-8")
            if path.suffix != ".toml":
                return {path.name: text.strip()}
            return _in_toml(path, text)
    return {}


def _in_toml(path: Path, text: str) -> dict[str, str]:
    if sys.version_info >= (3, 11):
        import tomllib
    else:
        import tomli as tomllib

    try:
        variables = tomllib.loads(text).get("env")
    except tomllib.TOMLDecodeError:
        # The command line also takes TOML 1.1. The parser's message could quote a value.
        remark = f"the job was not searched for the values of {path}: write that file in TOML 1.0"
        warnings.warn(Remark(remark, "plain-secret"), stacklevel=user_depth())
        return {}
    if not isinstance(variables, dict):
        return {}
    values = {name: str(value).strip() for name, value in variables.items()}
    return {name: value for name, value in values.items() if not _is_public(name, value)}


def _is_public(name: str, value: str) -> bool:
    return bool(_PLACE.search(name) and not re.search("[@?]", value))


def _is_credential(name: str, value: str) -> bool:
    return bool(_CREDENTIAL.search(name) or _PASSWORD_IN_URL.search(value))


def _spellings(value: str) -> set[str]:
    """Returns a value as it is, and as a literal in source code has it."""
    if len(os.fsencode(value)) < _SEARCHED_BYTES_MIN:
        return set()
    return {value, repr(value)[1:-1], json.dumps(value, ensure_ascii=False)[1:-1]}


def masked(line: str, values: Mapping[str, str]) -> str:
    """Returns a line of the script, which travels for tracebacks, without these values."""
    for value in values.values():
        for spelling in _spellings(value):
            line = line.replace(spelling, "***")
    return line


def check_contents(contents: Iterable[bytes], values: Mapping[str, str]) -> None:
    """Refuses a job whose files have one of these values."""
    others = {name: value for name, value in os.environ.items() if _is_credential(name, value)}
    contents = list(contents)
    for name, value in [*values.items(), *others.items()]:
        if not any(os.fsencode(text) in file for text in _spellings(value) for file in contents):
            continue
        problem = f"the job's functions, modules or items hold the value of {name}"
        advice = f'read os.environ["{name}"] inside the function'
        # Code may have a word like `postgres` for reasons of its own.
        is_word = value.isalpha() and value.islower() and not _is_credential(name, value)
        if values.get(name) == value and not is_word:
            raise usage(f"{problem}, which is a secret", advice)
        text = f"{problem}, so it is sent with the job; if a secret has this variable, {advice}"
        warnings.warn(Remark(text, "plain-secret"), stacklevel=user_depth())
