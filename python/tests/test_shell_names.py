"""In `each`, a file's name stays text, whatever the options of the shell or interpreter."""

from __future__ import annotations

import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from slow_cases import slow

from vivat._client.command import binary

NAME = "a;echo ran;.txt"
# Each line lacks only its script.
SHELLS = [
    ("sh", "sh -c -o errexit --"),
    slow("sh", "env -u sh A=b sh -ec +o nounset"),
    slow("sh", "env -S 'sh -e' -c"),
    ("sh", "sh -c 'exec \"$@\"' sh sh -c"),
    slow("dash", "nice -n 1 dash -oco errexit nounset"),
    ("bash", "bash -ceuo pipefail"),
    slow("bash", "bash --rcfile x.sh +c -O extglob +x"),
    slow("bash", "timeout -s KILL 60 bash -rcfile x -c -"),
    slow("zsh", "zsh --emulate sh -fco pipefail"),
    slow("zsh", "env nice timeout 60 zsh -f -copipefail"),
]


def each(folder: Path, *command: str, name: str = NAME) -> subprocess.CompletedProcess[str]:
    (folder / name).touch()
    words = [binary(), "each", name, "--max-attempts=1", "--", *command]
    return subprocess.run(words, cwd=folder, capture_output=True, text=True)


def assert_refused(folder: Path, *command: str) -> None:
    """Checks that the real shell would run the name, and that `each` does not let it."""
    filled = [word.replace("{name}", NAME) for word in command]
    witness = subprocess.run(filled, cwd=folder, input="", capture_output=True, text=True)
    assert witness.stdout == "ran\n", witness.stderr
    refused = each(folder, *command)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "a shell would read its name as code" in refused.stderr


@pytest.mark.parametrize(("shell", "line"), SHELLS)
def test_name_may_follow_a_script_but_not_be_in_it(tmp_path: Path, shell: str, line: str) -> None:
    if not shutil.which(shell):
        pytest.skip(f"{shell} is not installed")
    assert_refused(tmp_path, *shlex.split(line), ": {name} || true")
    passed = each(tmp_path, *shlex.split(line), 'echo "$1"', shell, "{name}")
    assert passed.stdout == f"{NAME}\n", passed.stderr


@pytest.mark.parametrize("line", ["env -S 'sh -c \": {name}\"'", "flock . -c ': {name}'"])
def test_name_does_not_run_in_a_shell_that_a_program_starts(tmp_path: Path, line: str) -> None:
    words = shlex.split(line)
    if not shutil.which(words[0]):
        pytest.skip(f"{words[0]} is not installed")
    assert_refused(tmp_path, *words)


def test_files_of_a_script_come_along_after_an_option_with_a_value(tmp_path: Path) -> None:
    (tmp_path / "say.sh").write_text('echo "$2"')
    said = each(tmp_path, "sh", "-co", "errexit", 'sh say.sh "$@"', "sh", "-c", "{}")
    assert said.stdout == f"{NAME}\n", said.stderr


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("""python3 -uc 'len("{name}")'""", 'a"+str(print("ran"))+"'),
        ("""env A=b awk -F , 'BEGIN { name = "{name}" }'""", 'a";print("ran");"'),
        ("""perl -le 'my $name = "{name}"'""", "@{[print q(ran)]}"),
        ("perl -ne print {name}", "a;echo ran|"),
        ("""ruby -e 'name = "{name}"'""", "#{puts :ran}"),
        ("""node --eval 'name = "{name}"'""", 'a";console.log("ran");"'),
    ],
)
def test_name_does_not_run_in_an_interpreter(tmp_path: Path, line: str, name: str) -> None:
    command = shlex.split(line)
    if not shutil.which(command[0]):
        pytest.skip(f"{command[0]} is not installed")
    filled = [word.replace("{name}", name) for word in command]
    witness = subprocess.run(filled, cwd=tmp_path, input="", capture_output=True, text=True)
    assert witness.stdout == "ran\n", witness.stderr
    refused = each(tmp_path, *command, name=name)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "would read its name as code" in refused.stderr


def test_harmless_name_may_be_in_a_string_of_an_interpreter(tmp_path: Path) -> None:
    name = "Ann's notes (2).txt"
    said = each(tmp_path, "awk", 'BEGIN { print "{name}" }', name=name)
    assert said.stdout == f"{name}\n", said.stderr
