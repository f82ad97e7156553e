"""A traceback that must be shortened still shows the user's line."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from vivat._task.tracebacks import Reading, tell
from vivat.errors import TRACEBACK_MARK


def test_line_of_the_user_stays_between_library_frames(capsys: pytest.CaptureFixture[str]) -> None:
    def nested(value: Any) -> Any:
        for _ in range(20):
            value = [value]
        return value

    class Box:
        def __deepcopy__(self, _: Any) -> Any:
            return copy.deepcopy(nested(memoryview(b"")))

    with pytest.raises(TypeError) as raised:
        copy.deepcopy(nested(Box()))
    tell(raised.value, Reading(), {})
    short = capsys.readouterr().err.rpartition(TRACEBACK_MARK)[2]
    assert "in __deepcopy__" in short
    assert short.count("frames of libraries") == 2
    assert short.splitlines()[-1].startswith("TypeError")
