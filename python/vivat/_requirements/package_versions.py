"""Finds the packages of which a job has another version than the client."""

from __future__ import annotations

import re
import sys
from collections.abc import Collection, Iterable, Mapping

from vivat._requirements.installer import installed

# The first two travel with each job, and no result depends on the others.
_IGNORED = ("vivat", "cloudpickle", "pip", "setuptools", "wheel")
_SHOWN_MAX = 5


class Comparison:
    """Compares the packages of a task with those of its script."""

    def __init__(self, of_client: Mapping[str, str], named: Collection[str]):
        self._named: list[str] = []
        self._modules: dict[str, set[str]] = {}
        for name, package in sorted(installed().items()):
            if _differs(name, [package.version], of_client):
                text = _difference(name, package.version, of_client)
                modules = (path for path in package.files() if path.endswith((".py", ".so")))
                tops = {re.split("[/.]", path)[0] for path in modules}
                self._modules[text] = tops or {name.replace("-", "_")}
                if name in named:
                    self._named.append(text)

    def differences(self) -> list[str]:
        """Describes the packages that the task has imported, and then those that the user named."""
        imported = [text for text, tops in self._modules.items() if tops & sys.modules.keys()]
        return list(dict.fromkeys(imported + self._named))[: _SHOWN_MAX + 1]


def own_versions() -> dict[str, str]:
    """Returns the version of each package of this Python."""
    return {name: package.version for name, package in installed().items()}


def pinned_differences(pins: Mapping[str, list[str]]) -> list[str]:
    """Describes the packages whose version here is none of the pinned ones."""
    own = own_versions()
    return [
        _difference(name, " or ".join(versions), own)
        for name, versions in pins.items()
        if _differs(name, versions, own)
    ]


def remark(differences: list[str]) -> str:
    """Returns the text for the user."""
    more = " and more" if len(differences) > _SHOWN_MAX else ""
    return (
        f"the job has other versions than your Python: {', '.join(differences[:_SHOWN_MAX])}{more}"
        "; if they must agree, pin yours in the requirements"
    )


def _difference(name: str, version: str, of_client: Mapping[str, str]) -> str:
    return f"{name} {version} (yours is {of_client[name]})"


def _differs(name: str, versions: Iterable[str], of_client: Mapping[str, str]) -> bool:
    if name in _IGNORED or name not in of_client:
        return False
    return _release(of_client[name]) not in map(_release, versions)


def _release(version: str) -> str:
    """Returns the same text for `2.1`, `2.1.0` and `2.1.0+cpu`."""
    return re.sub(r"(\.0)+$", "", version.partition("+")[0])
