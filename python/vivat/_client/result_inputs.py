"""Results as the inputs of later jobs and queries, also if they have no rows."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Callable

from vivat._client.outputs import files_of
from vivat._client.saved import Saved
from vivat._client.secret_names import merged, only_secrets
from vivat._records.schemas import has_schema
from vivat._records.texts import csv_lines
from vivat.errors import NotFound, VivatError, usage
from vivat.result import Result

_UNKNOWN_COLUMN = re.compile(r"there is no column `(?:\w+\.)?([^`]+)`")


class Place(str):
    """The name of a result as an input. A temporary copy lives as long as this name does."""

    result: Result
    copy: TemporaryDirectory[str]

    def __reduce__(self) -> tuple[Any, ...]:
        return str, (str(self),)


def place_of(result: Result) -> Place:
    """Returns where a job can read a result. One that was not saved is copied to a file."""
    if result.place:
        place = Place(result.place)
    else:
        copy = TemporaryDirectory(prefix="vivat-result-")
        place = Place(f"{copy.name}/result.{result._format().replace('text', 'txt')}")
        place.copy = copy
        with open(place, "wb") as file:
            file.writelines(result._bytes())
    place.result = result
    return place


def with_access(names: Iterable[str], options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the options with the secrets that open the results among these inputs."""
    needed = (name.result._access for name in names if isinstance(name, Place))
    return merged(only_secrets(*needed), options)


def lacks_header(result: Result) -> bool:
    """Returns true if a reader of tables could take a result's first record for a header."""
    first = next(result._plain_lines(), None)
    return first is not None and not first.startswith('{"')


def refuse_lines(names: Iterable[str]) -> None:
    """Refuses results as the input of `rows` if they would lose their first record."""
    if any(isinstance(name, Place) and lacks_header(name.result) for name in names):
        raise usage(
            "the result has lines of text, and rows needs a header",
            'save it with format="csv", or read it with vivat.files or vivat.table',
        )


def has_copies(names: Iterable[str]) -> bool:
    """Returns true if some of these inputs are temporary copies of results."""
    return any(isinstance(name, Place) and not name.result.place for name in names)


def refuse_copies(names: Iterable[str]) -> None:
    """Refuses temporary inputs for a job that may outlive this process."""
    if has_copies(names):
        raise usage("submit cannot read a temporary result", "save(path) it, and name that path")


def is_empty(name: str) -> bool:
    """Returns true for a saved result that has no rows, and therefore no columns."""
    if _is_empty_folder(name):
        return True

    # Only the files can prove it, but fetching them is cheap only if the job suggests it.
    saved = name.result if isinstance(name, Place) else None
    if not isinstance(saved, Saved) or has_schema(saved.job) or not saved.job.get("schemas"):
        return False
    try:
        return not any(saved._files())
    except NotFound as error:
        if "no files" not in str(error):
            raise
        return True


def _is_empty_folder(name: str) -> bool:
    """Returns true for a result on this machine whose files have no bytes."""
    if not os.path.isfile(f"{name}/_manifest.json") or os.path.isdir(f"{name}/_delta_log"):
        return False
    try:
        files = files_of(Path(name), "*")
        markers = (".", "_SUCCESS", "_manifest.json", "_job.")
        files += [path for path in Path(name).iterdir() if not path.name.startswith(markers)]
        return all(path.is_file() and not path.stat().st_size for path in files)
    except (OSError, ValueError, KeyError, AttributeError):
        # Another program wrote the manifest, or the job will say why it cannot be read.
        return False


def queried(
    places: Mapping[str, str],
    folder: str,
    run: Callable[[Mapping[str, str]], Any],
    writes_delta: bool,
) -> Any:
    """Runs a query over tables. A header of CSV in `folder` stands in for each empty result.

    Unless it was saved with `columns=`, such a table gets each column that the query misses.
    """
    columns = {name: _columns_of(place) for name, place in places.items() if is_empty(place)}
    if columns and writes_delta:
        # A load has rules of its own for a folder without rows.
        if not any(isinstance(places[name], Place) for name in columns):
            return run(places)
        raise usage(
            f"{next(iter(columns))} has no rows, and a Delta table would keep its guessed types",
            'skip this write, or use flow.save(output, "delta", append=True)',
        )

    unknown = [name for name in columns if not columns[name]]
    headers = {name: f"{folder}/empty-{number}.csv" for number, name in enumerate(columns)}
    while True:
        for name, file in headers.items():
            row = dict.fromkeys(columns[name] or ["value"])
            Path(file).write_bytes(next(csv_lines([row], None)))
        try:
            return run({**places, **headers})
        except VivatError as error:
            missed = _UNKNOWN_COLUMN.search(error.message)
            lacking = [name for name in unknown if missed and missed[1] not in columns[name]]
            if not missed or not lacking:
                if columns and not error.hint:
                    error.hint = f"without rows, all columns of {', '.join(columns)} are text"
                raise
            columns[lacking[0]].append(missed[1])


def _columns_of(place: str) -> list[str]:
    saved = place.result if isinstance(place, Place) else None
    return list(saved._columns) if isinstance(saved, Saved) else []
