"""Equal submissions have equal fingerprints, in each process, and others do not."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import vivat
from vivat._packing.fingerprint import fingerprint
from vivat.flow import Flow

SCRIPT = """
import dataclasses, enum, vivat
from vivat._flows.repeating import flow_fingerprint
from vivat._packing.fingerprint import fingerprint

COMMON = {"the", "a", "of", "and"}

@dataclasses.dataclass
class Word:
    text: str

    def note(self):
        self.b, self.a, self.c = 1, 2, 3
        return self

class Kind(enum.Enum):
    LONG = 1

def word(line):
    return Kind.LONG, Word(line).note(), line in COMMON, line in {"x", "yy", "zzz"}

print(fingerprint(vivat.files("a").map(word).key_by(len).group()._plan, ["a"], {}, None))
print(flow_fingerprint(vivat.items([{"word": Word("a")}]), {}))
"""


def test_fingerprint_is_the_same_in_each_process_and_at_each_place(tmp_path: Path) -> None:
    found = set()
    for number, text in enumerate([SCRIPT, SCRIPT, f"# Moved.\n\n{SCRIPT}"]):
        script = tmp_path / f"cell-{number}.py"
        script.write_text(text)
        environment = {**os.environ, "PYTHONHASHSEED": str(number + 1)}
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, sys.path))
        words = [sys.executable, str(script)]
        found.add(subprocess.check_output(words, env=environment, cwd=tmp_path))
    assert len(found) == 1


def of(flow: Flow[str], *inputs: str, **options: object) -> str:
    return fingerprint(flow._plan, inputs or ["a"], options, None)


def test_fingerprint_tells_functions_variables_inputs_and_options_apart() -> None:
    def longer(least: int) -> Flow[str]:
        return vivat.files("a").filter(lambda line: len(line) > least)

    flow = longer(1)
    others = [
        of(longer(2)),
        of(vivat.files("a").filter(lambda line: len(line) >= 1)),
        of(flow, "b"),
        of(flow, reducers=3),
    ]
    assert len({of(flow), *others}) == 5
    assert of(flow) == of(longer(1), os.path.abspath("a")) == of(flow, reducers=None)
    assert of(flow, reducers=3) == of(flow, reducers="3")


def test_fingerprint_covers_the_modules_of_the_user(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = tmp_path / "own_rules.py"
    module.write_text("LIMIT = 1\ndef rule(line):\n    return line[:LIMIT]\n")
    monkeypatch.syspath_prepend(tmp_path)
    import own_rules  # type: ignore[import-not-found]

    flow = vivat.files("a").map(own_rules.rule)
    first = of(flow)
    own_rules.LIMIT = 2
    second = of(flow)
    module.write_text(module.read_text().replace("line[:LIMIT]", "line[LIMIT:]"))
    assert len({first, second, of(flow)}) == 3


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="the hashes are those of Python 3.11")
def test_hashes_of_all_kinds_of_flows_are_those_of_the_last_release() -> None:
    script = Path(__file__).with_name("pinned_flows.py")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
    printed = subprocess.check_output([sys.executable, str(script)], env=environment)
    assert json.loads(printed) == json.loads(script.with_suffix(".json").read_text())
