"""A command tells what it has passed over, how good its model is, and what to type next."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest
from distant_store import DistantStore
from slow_cases import slow

import vivat
from vivat._client.command import binary

XOR = "0,0,0\n0,1,1\n1,0,1\n1,1,0\n"


@pytest.fixture(autouse=True)
def in_folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)


def told(*words: str, code: int = 0) -> str:
    ended = subprocess.run(
        [binary(), *words], input="", capture_output=True, text=True, check=False
    )
    assert ended.returncode == code, ended.stderr
    return ended.stderr


@pytest.mark.parametrize(
    ("line", "remark"),
    [
        ("term-vector -pby=host", "1 line, in line 3, was passed over"),
        slow("term-vector -pby=host --format=whole-file", "1 line, in line 3, was passed over"),
        ("reverse-links", "1 of 3 lines, in line 3, was passed over: it has no tab"),
        slow("reverse-links --format=whole-file", "in was passed over: it has no HTML link"),
    ],
)
def test_text_program_names_what_it_passes_over(line: str, remark: str) -> None:
    Path("in").write_text("http://a.example/\tboat\n\nb.example fish\n")
    assert remark in told("run", *line.split(), "in")


def test_linear_programs_name_incomplete_rows() -> None:
    Path("t.csv").write_text("x,y\n1,2\n,3\n2,4\n3,6\n")
    said = told("run", "linear-regression", "t.csv", "-ptarget=y", "-pfeatures=x", "--output=m")
    assert "t.csv line 3, was left out" in said
    assert "R2 1.0000" in said
    assert "line 3, has no prediction" in told("run", "linear-predict", "t.csv", "-pmodel=m")


def test_training_tells_the_error_of_the_model_that_it_keeps() -> None:
    Path("rows").write_text(XOR)
    Path("none").write_text("\n")
    settings = ["-pvalidate=rows", "-phidden=4", "-prounds=4", "-pepochs=1", "-ppatience=1"]
    said = told("run", "mlp-train", "rows", "none", *settings, "--output=m")
    assert "none was left out" in said
    error = re.search(r"kept round \d of \d: validation error ([\d.]+)", said)
    assert error, said
    missed = round(float(error[1]) * 4)
    assert f"missed {missed} of 4" in told("run", "mlp-predict", "rows", "-pmodel=m")


@pytest.mark.parametrize(
    ("items", "named"),
    [
        ("sum(a) / sum(b)", "in `sum(a) / sum(b)`: write the divisor as nullif(sum(b), 0)"),
        slow("a / 2, 1.0 * a / b, a / nullif(b, 0), mod(a, b)", "in `mod(a, b)`: "),
        slow("b // a, a % (b + b)", "in `b // a` or `a % (b + b)`: "),
        ("a // 0", "in `a // 0`: correct the divisor"),
        slow("a % 0, a % b", "each divisor like nullif(b, 0)"),
        slow("interval 1 day / b", "nullif(b, 0)"),
    ],
)
def test_division_by_zero_is_named(items: str, named: str) -> None:
    Path("t.csv").write_text("a,b\n1,0\n")
    assert named in told("sql", f"select {items} from 't.csv'", code=2)


@pytest.mark.parametrize(("name", "text"), [("e.csv", ""), slow("e.json", "[]\n")])
def test_empty_file_is_called_empty(name: str, text: str) -> None:
    Path(name).write_text(text)
    assert f"no column `a`; {name} is empty\n" in told("sql", f"select a from '{name}'", code=2)
    assert f"{name} is empty" in told("sql", f"select count(*) from '{name}'")


def test_owner_of_a_worker_is_told_to_join() -> None:
    assert "vivat cluster join" in told("job", "list", code=2)
    assert "vivat cluster join" in told("submit", "--party-password-file", "party.txt", code=2)


def test_put_replaces_a_dataset_with_what_a_secret_opens(
    cluster: vivat.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    Path("old").write_text("old\n")
    cluster.put("replaced", "old", overwrite=True)
    with pytest.raises(vivat.VivatError, match="exists"):
        cluster.put("replaced", "old")

    with DistantStore(delay_seconds=0) as store:
        store.put("new", b"new\n")
        keys = [f"{name} = {json.dumps(value)}" for name, value in store.environment().items()]
        Path("lake.toml").write_text("\n".join(['urls = ["s3://b/"]', "[env]", *keys]))
        cluster.put("replaced", "s3://b/new", overwrite=True, secret="lake")
    cluster.fetch("vivat://replaced", "fetched")
    assert Path("fetched").read_text() == "new\n"
    cluster.remove("replaced")


def test_pipe_that_replaces_a_table_keeps_its_format(cluster: vivat.Cluster) -> None:
    Path("table.csv").write_text("name\nAnn\n")
    cluster.put("piped", "table.csv")
    access = [f"--cluster={cluster.address}", f"--identity={cluster.identity}"]
    put = [binary(), "data", "put", "piped", "-", "--overwrite", *access]
    subprocess.run(put, input=b"name\nBo\n", check=True)
    assert cluster.sql("from 'vivat://piped'").records() == [{"name": "Bo"}]
    cluster.remove("piped")


def test_only_who_may_change_a_dataset_replaces_it(cluster: vivat.Cluster) -> None:
    authority = Path(str(cluster.identity)).with_name("authority.pem")
    for name in ("ann", "bob", "eve"):
        issue = ["cluster", "identity", "issue", f"--authority={authority}"]
        told(*issue, f"client/submit/{name}", f"{name}.pem")
        Path(name).write_text(name)

    def data(name: str, line: str, code: int = 0) -> str:
        flags = [f"--cluster={cluster.address}", f"--identity={name}.pem"]
        return told("data", *line.split(), *flags, code=code)

    data("ann", "put anns ann")
    assert "somebody else" in data("eve", "put anns eve --overwrite", code=6)
    data("ann", "share anns --with=eve --may-change=bob")
    assert "reading only" in data("eve", "put anns eve --overwrite", code=6)
    data("bob", "put anns bob --overwrite")
    assert "no bytes" in data("bob", "put anns - --overwrite", code=1)

    data("eve", "get anns fetched")
    assert Path("fetched").read_text() == "bob"
    assert [known["owner"] for known in cluster.datasets() if known["name"] == "anns"] == ["ann"]
    data("ann", "rm anns --yes")


def test_incomplete_rows_leave_room_for_a_bad_record() -> None:
    for number in range(24):
        Path(f"{number}.csv").write_text("x,y\n1,2\n,3\n2,4\n")
    Path("z.csv").write_text("x,y\n1,2\nsix,3\n")
    fit = ["linear-regression", "*.csv", "-ptarget=y", "-pfeatures=x"]
    assert "z.csv line 3" in told("run", *fit, "--skip-bad-records=1", "--split-size=20")
