"""Python flows beside other tools. All sides run in turn, and a wrong answer ends the benchmark.

flows.py pagerank DIR      ten rounds over 100,000 links, beside PySpark without its start
flows.py processes DIR     what each of these rounds starts, with and without a cluster (strace)
flows.py groups DIR        map_groups over 300,000 rows beside pandas, as whole scripts
flows.py word-count DIR    64 MiB, beside Dask without its start

With VIVAT_BENCH_TINY=1 the inputs are tiny. VIVAT_BENCH_RUNS sets the number of runs.
"""

import gc
import math
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from statistics import median

import goals
import pagerank
import peer

import vivat
from vivat._client.command import binary

Seconds = dict[str, float]
Side = Callable[[], Seconds]

IS_TINY = os.environ.get("VIVAT_BENCH_TINY") == "1"
RUNS = int(os.environ.get("VIVAT_BENCH_RUNS", "1" if IS_TINY else "3"))
ROUNDS = 3 if IS_TINY else 10
SCRIPT = Path(__file__).resolve()
# The runs of one session, with their numbers of partitions.
SPARK_RUNS = {"pyspark": None, "warm pyspark": None, "warm and tuned pyspark": peer.THREADS}
# A traced script runs this program after each round.
MARK = "true"
# The words that start a cluster. With mounts of its own, a worker counts as another machine.
CLUSTERS = {"no cluster": None, "a cluster": [], "no shared files": ["unshare", "-m"]}


def compare(sides: Sequence[Side], goal: float) -> None:
    """Runs the sides in turn. Each returns one or more times by their names."""
    seconds: dict[str, list[float]] = {}
    for _ in range(RUNS):
        for run in sides:
            for name, taken in run().items():
                seconds.setdefault(name, []).append(taken)
                print(f"{name}: {taken:.2f} s", flush=True)
    ours = median(seconds.pop("vivat"))
    for name, theirs in seconds.items():
        goals.at_most(f"vivat / {name}", ours / median(theirs), goal)


def is_installed(name: str, found: object) -> bool:
    if not found:
        print(f"SKIPPED: {name} is not installed")
    return bool(found)


def write_links(prefix: str = "") -> None:
    """Writes ten links for each page. Pages with low numbers are the more popular targets."""
    dice, pages = random.Random(1), 30 if IS_TINY else 10_000
    with open("links.txt", "w") as file:
        for _ in range(pages * 10):
            source, target = dice.randrange(pages), int(pages * dice.random() ** 2)
            print(f"{prefix}{source} {prefix}{target}", file=file)


def time_ranks(compute: Callable[[str, int], pagerank.Ranks]) -> float:
    began = time.perf_counter()
    ranks = compute("links.txt", ROUNDS)
    seconds = time.perf_counter() - began
    expected = pagerank.in_loop("links.txt", ROUNDS)
    assert ranks.keys() == expected.keys(), "the pages differ from the loop's"
    assert all(math.isclose(ranks[page], expected[page]) for page in ranks), "the ranks differ"
    return seconds


def measure_pagerank() -> None:
    write_links()
    sides = [lambda: {"vivat": time_ranks(partial(pagerank.in_vivat, vivat.Cluster("embedded")))}]
    if is_installed("pyspark", find_spec("pyspark") and shutil.which("java")):
        sides.append(time_spark)
    compare(sides, 1)


def time_spark() -> Seconds:
    """Gives each run a new session, as the other benchmarks do."""
    printed = subprocess.check_output([sys.executable, SCRIPT, "spark", "."], text=True)
    return dict(zip(SPARK_RUNS, map(float, printed.split()[-len(SPARK_RUNS) :])))


def run_spark() -> None:
    with peer.spark_session() as session:
        context = session.sparkContext
        # Starting its Python workers is a part of its start.
        context.parallelize(range(100), peer.THREADS).distinct().count()
        for partitions in SPARK_RUNS.values():
            print(time_ranks(partial(pagerank.in_spark, context, partitions=partitions)))


@contextmanager
def started(name: str) -> Iterator[vivat.Cluster]:
    """Yields one of CLUSTERS."""
    before = CLUSTERS[name]
    if before is None:
        yield vivat.Cluster("embedded")
        return
    folder = name.replace(" ", "-")
    flags = ["--masters=1", "--workers=2", "--slots=2", "--port=0", f"--dir={folder}"]
    words = [*before, binary(), "dev", *flags]
    with open(f"{folder}.log", "w") as log:
        process = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=log, text=True)
    try:
        assert process.stdout is not None
        line = next(line for line in process.stdout if line.startswith("export "))
        variables = dict(re.findall(r"VIVAT_(\w+)=(\S+)", line))
        yield vivat.connect(variables["CLUSTER"], identity=variables.get("IDENTITY"))
    finally:
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=60)


def run_traced(name: str) -> None:
    with started(name) as cluster:
        mark = partial(subprocess.check_call, MARK)
        time_ranks(partial(pagerank.in_vivat, cluster, after_round=mark, python=sys.executable))
        # Otherwise the janitor would wait for the stopped cluster, and strace for the janitor.
        gc.collect()
        deadline = time.monotonic() + 60
        while cluster.address != "embedded" and has_caches(cluster):
            assert time.monotonic() < deadline, "the caches were not removed"
            time.sleep(0.2)


def has_caches(cluster: vivat.Cluster) -> bool:
    return any(dataset["name"].startswith("cache-") for dataset in cluster.datasets())


def kind_of(call: str) -> str:
    """Returns what kind of process a traced `execve` starts."""
    if '"exec-supervisor"' in call:
        return "helpers of the sandbox"
    return "interpreters" if '"job.zip"' in call else "command lines"


def measure_processes() -> None:
    if not is_installed("strace", shutil.which("strace")):
        return
    write_links("https://www.example.org/articles/page-")
    strace = ["strace", "-fzqq", "--seccomp-bpf", "--trace=execve", "--output=trace"]
    for name, before in CLUSTERS.items():
        if before and subprocess.run([*before, "true"], capture_output=True).returncode:
            print("SKIPPED: only root can give a cluster mounts of its own")
            continue
        subprocess.check_call([*strace, sys.executable, SCRIPT, "traced", ".", name])

        traces = re.split(rf'.*\["{MARK}"\].*', Path("trace").read_text())[1:-1]
        rounds = [Counter(map(kind_of, re.findall(r"execve\(.*", trace))) for trace in traces]
        assert len(rounds) == ROUNDS - 1 and all(kinds["interpreters"] for kinds in rounds)
        totals = [kinds["interpreters"] + kinds["command lines"] for kinds in rounds]
        print(f"{name}: {totals}; the last round: {dict(rounds[-1])}")
        goals.at_most("interpreters and command lines after the first round", max(totals), 8)


def run_script(name: str, *arguments: str) -> str:
    """Runs a script of this folder, which writes `out`. Returns what it has printed."""
    shutil.rmtree("out", ignore_errors=True)
    Path("out").unlink(missing_ok=True)
    words = [sys.executable, str(SCRIPT.with_name(name)), "out", *arguments]
    return subprocess.check_output(words, text=True)


def measure_groups() -> None:
    if not is_installed("pandas", find_spec("pandas")):
        return
    import shop_groups

    def run(tool: str, work: str) -> Seconds:
        began = time.perf_counter()
        printed = run_script("shop_groups.py", "sales.parquet", tool, work)
        seconds = {tool: time.perf_counter() - began}
        if tool == "pandas":
            seconds["pandas without its imports"] = float(printed)
        shop_groups.check("out", "sales.parquet", work)
        return seconds

    for shops in (10,) if IS_TINY else (10, 1_000, 30_000):
        shop_groups.generate("sales.parquet", 300 if IS_TINY else 300_000, shops)
        for work in ("means", "totals"):
            print(f"{work} of {shops:,} groups")
            compare([partial(run, tool, work) for tool in ("vivat", "pandas")], 4)


def measure_word_count() -> None:
    Path("words.txt").unlink(missing_ok=True)
    size = "64KiB" if IS_TINY else "64MiB"
    subprocess.check_call([binary(), "gen", "words", "--size", size, "--seed=1", "words.txt"])
    with open("words.txt") as lines:
        counts = Counter(word for line in lines for word in line.split())
    expected = sorted(f"{word}\t{count}" for word, count in counts.items())

    def run(tool: str) -> Seconds:
        printed = run_script(f"{tool}_word_count_python.py", os.path.abspath("words.txt"))
        parts = list(Path().glob("out/part-*")) or [Path("out")]
        found = sorted(line for part in parts for line in part.read_text().splitlines())
        assert found == expected, f"the answer of {tool} is wrong"
        return {tool: float(printed.split()[-1])}

    tools = ["vivat", "dask"] if is_installed("dask", find_spec("distributed")) else ["vivat"]
    compare([partial(run, tool) for tool in tools], 1)


def main(name: str, directory: str, *arguments: str) -> None:
    os.makedirs(directory, exist_ok=True)
    os.chdir(directory)
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[: peer.THREADS])
    benchmarks: dict[str, Callable[..., None]] = {
        "pagerank": measure_pagerank,
        "processes": measure_processes,
        "spark": run_spark,
        "traced": run_traced,
        "groups": measure_groups,
        "word-count": measure_word_count,
    }
    benchmarks[name](*arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
