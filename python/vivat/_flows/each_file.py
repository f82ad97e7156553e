"""`each`: a function gets a path or a record, and writes its results as files."""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Callable, NoReturn

from vivat._client.command import user_depth
from vivat._client.outputs import files_of
from vivat.errors import Remark, usage
from vivat.flow import Flow, _called
from vivat.folders import Filling, Folders
from vivat.result import Result


class Files(Result):
    """The files that a function has written. `place` is where they are."""

    def __init__(self, place: str, run: Result):
        super().__init__(_no_lines, job=run.job)
        self.place = place if "://" in place else str(Path(place).absolute())
        self.failures, self._access = run.failures, run._access

    def __repr__(self) -> str:
        return f"<vivat.Result: files in {self.place}; see paths(), failures>"

    def paths(self) -> list[Path]:
        """Returns the files of a local result, also the reused ones, sorted by name."""
        folder = self.place.removeprefix("file://")
        if "://" in folder:
            raise usage(f"{folder} is not a local folder", "Cluster.fetch(place, folder) copies it")
        return files_of(Path(folder), "**/*")

    def _plain_lines(self) -> Iterator[str]:
        return iter(())


def _no_lines() -> NoReturn:
    raise usage("the result of each has files, not records", "use paths(), or vivat.files(result)")


def run_each(
    flow: Flow[Any], function: Callable[..., Any], output: str, options: Mapping[str, Any]
) -> Files:
    """Calls a function with each record of a flow and a folder, and waits for the job."""
    if isinstance(function, type) and "__call__" not in dir(function):
        raise TypeError(f"{function.__name__} needs a method __call__(self, path, out)")
    if not output:
        raise usage("the output has no name", "name a folder for the results")
    filled = flow._with(Filling(_called(function), 1, None))
    result = Files(output, filled._run(Folders(), options, output))

    if "://" not in output and not result.failures and not result.paths():
        text = "the function left no result; only files in its second argument, a folder, are kept"
        warnings.warn(Remark(text, "no-result"), stacklevel=user_depth())
    return result
