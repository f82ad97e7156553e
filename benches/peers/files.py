"""Jobs without a shuffle beside other tools. All sides run in turn, as whole processes.

files.py each DIR        10,000 files beside GNU parallel, and --reuse over 100,000
files.py identity DIR    1 GiB of Parquet to Parquet, beside Ray Data and Dask
files.py embed DIR       3,000 paragraphs beside two plain processes; kills a leader

With VIVAT_BENCH_TINY=1 the inputs are tiny, and a stub replaces the model.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from glob import glob
from importlib.util import find_spec
from pathlib import Path
from statistics import median
from typing import Any

import goals

SLOTS = 2
IS_TINY = os.environ.get("VIVAT_BENCH_TINY") == "1"
RUNS = int(os.environ.get("VIVAT_BENCH_RUNS", "1" if IS_TINY else "3"))
PEERS = {"parallel": shutil.which("parallel"), "ray": find_spec("ray"), "dask": find_spec("dask")}
BATCH = 64
MODEL = {"model.onnx": "onnx/model.onnx", "tokenizer.json": "tokenizer.json"}
BINARY = os.environ.get("VIVAT_BINARY", "vivat")
SCRIPT = os.path.abspath(__file__)


class Model:
    """Computes the mean of a text's token vectors, with one thread."""

    def __init__(self) -> None:
        import onnxruntime
        from tokenizers import Tokenizer

        os.environ["TOKENIZERS_PARALLELISM"] = "false"
        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = 1
        self.model = onnxruntime.InferenceSession("model.onnx", options)
        self.tokenizer = Tokenizer.from_file("tokenizer.json")

    def __call__(self, texts: list[str]) -> list[Any]:
        import numpy

        tokens = self.tokenizer.encode_batch(texts)
        ids = numpy.array([it.ids for it in tokens])
        mask = numpy.array([it.attention_mask for it in tokens])
        given = {"input_ids": ids, "attention_mask": mask, "token_type_ids": ids * 0}
        means = (self.model.run(None, given)[0] * mask[..., None]).sum(1) / mask.sum(1)[:, None]
        return list(means.astype("float32"))


def stub_model(texts: list[str]) -> list[Any]:
    # The job must last until its leader is killed.
    time.sleep(0.15)
    return [[float(len(text))] for text in texts]


class Embed:
    """Adds a text's vector, and the call that computed it."""

    def __init__(self) -> None:
        self.model = stub_model if IS_TINY else Model()
        self.process, self.calls = os.getpid(), 0

    def __call__(self, batch: Any) -> Any:
        import pyarrow

        vectors = pyarrow.array(self.model(batch["text"].to_pylist()))
        self.calls += 1
        calls = pyarrow.array([[self.process, self.calls]] * len(vectors))
        return batch.append_column("call", calls).append_column("vector", vectors)


def embed_vivat() -> None:
    import vivat

    vivat.table("docs").map_batches(Embed, BATCH).save("out", "parquet", side_file=list(MODEL))


def embed_share(share: int) -> None:
    import pyarrow
    from pyarrow import parquet

    model = Embed()
    for name in sorted(os.listdir("docs"))[share::SLOTS]:
        batches = parquet.ParquetFile(f"docs/{name}").iter_batches(BATCH)
        parquet.write_table(pyarrow.Table.from_batches(map(model, batches)), f"out/{name}")


def embed_plain() -> None:
    from multiprocessing import Pool

    os.mkdir("out")
    with Pool(SLOTS) as pool:
        pool.map(embed_share, range(SLOTS), 1)


def identity_vivat() -> None:
    import vivat

    vivat.table("rows").map_batches(lambda batch: batch).save("out", "parquet")


def identity_ray() -> None:
    # Without clusters, Ray binds to loopback, also on Linux. Otherwise it replaces even an explicit
    # 127.0.0.1 with the machine's address. It reads this when it is imported.
    os.environ.update(RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER="0", RAY_USAGE_STATS_ENABLED="0")
    import ray

    ray.init("local", num_cpus=SLOTS, include_dashboard=False)
    table = ray.data.read_parquet(
        os.path.abspath("rows"), override_num_blocks=len(os.listdir("rows"))
    )
    made = table.map_batches(lambda batch: batch, batch_format="pyarrow")
    made.write_parquet(os.path.abspath("out"))


def identity_dask() -> None:
    from dask import dataframe

    dataframe.read_parquet("rows").map_partitions(lambda it: it).to_parquet(
        "out", write_index=False
    )


def side(function: Callable[[], None]) -> list[str]:
    return [sys.executable, SCRIPT, function.__name__, "."]


def timed(words: list[str], meanwhile: Callable[[], None] = lambda: None) -> tuple[float, float]:
    """Returns the seconds, and the most MiB that the processes had together."""
    import psutil

    began, peak = time.monotonic(), 0
    with open("log", "w") as log, psutil.Popen(words, stdout=log, stderr=log) as process:
        meanwhile()
        while True:
            try:
                assert process.wait(0.5) == 0, Path("log").read_text()
                return time.monotonic() - began, peak / 2**20
            except psutil.TimeoutExpired:
                found = (it.as_dict(["memory_info"]) for it in [process, *process.children(True)])
                with suppress(psutil.NoSuchProcess):
                    peak = max(peak, sum(getattr(it["memory_info"], "rss", 0) for it in found))


def compare(
    sides: dict[str, list[str]],
    answer: Callable[[], Any],
    meanwhile: Callable[[], None] = lambda: None,
    goal: float = 1,
) -> None:
    """Prints the medians. The first side is Vivat, and all must give its answer."""
    for name, found in PEERS.items():
        if name in sides and not found:
            print(f"SKIPPED: {name} is not installed")
            del sides[name]
    figures: dict[str, list[tuple[float, float]]] = {name: [] for name in sides}
    answers = []
    for _ in range(RUNS):
        for name, words in sides.items():
            shutil.rmtree("out", ignore_errors=True)
            os.sync()
            figures[name].append(timed(words, meanwhile) if name == "vivat" else timed(words))
            # A check that fails below is about the side that was printed last.
            print(f"  {name} took {figures[name][-1][0]:.1f} s", flush=True)
            answers.append(answer())
            assert answers[-1] == answers[0], f"{name} gives another answer"
    own = median(seconds for seconds, _ in figures["vivat"])
    for name, runs in figures.items():
        seconds, mib = map(median, zip(*runs))
        print(f"{name:10} {seconds:6.1f} s {mib:6.0f} MiB   Vivat takes {own / seconds:.2f} x")
        if name != "vivat":
            goals.at_most("ratio", own / seconds, goal)


def each() -> None:
    small, many = (10, 20) if IS_TINY else (10_000, 100_000)
    for folder, count in (("small", small), ("many", many)):
        os.makedirs(folder, exist_ok=True)
        for number in range(count):
            Path(folder, str(number)).write_text(f"{number}\n")
    copy = ["--", "cp", "{}", "{out}"]
    parallel = f"mkdir out; find small -type f | parallel -j{SLOTS} cp {{}} out"
    sides = {
        "vivat": [BINARY, "each", "small", "--output=out", *copy],
        "parallel": ["sh", "-c", parallel],
    }
    compare(sides, lambda: {name: Path(name).read_text() for name in glob("out/[0-9]*")})
    assert len(glob("out/[0-9]*")) == small
    line = [BINARY, "each", "many", "--output=kept", "--reuse", *copy]
    first, *again = (timed(line)[0] for _ in range(1 + RUNS))
    Path("many/0").write_text("changed")
    print(f"{many:,}: {first:.1f} s; no change: {median(again):.1f} s; one: {timed(line)[0]:.1f} s")
    goals.at_most("seconds without a change", median(again), 5)


def identity() -> None:
    import numpy
    import pyarrow
    from pyarrow import compute, parquet

    os.makedirs("rows", exist_ok=True)
    random, rows = numpy.random.default_rng(1), 100 if IS_TINY else 2_200_000
    for number in range(16):
        ids = pyarrow.array(random.integers(2**40, size=rows))
        columns = {
            "id": ids,
            "name": ids.cast("string"),
            "price": random.random(rows),
            "shop": random.integers(9_999, size=rows),
        }
        parquet.write_table(pyarrow.table(columns), f"rows/{number}.parquet")
    print(f"{sum(map(os.path.getsize, glob('rows/*'))) >> 20} MiB")
    sides = {"vivat": side(identity_vivat), "ray": side(identity_ray), "dask": side(identity_dask)}
    compare(sides, lambda: compute.sum(parquet.read_table("out", columns=["id"])["id"]))
    assert parquet.read_table("out", columns=["id"]).num_rows == 16 * rows


def download_model() -> None:
    if IS_TINY:
        print("SKIPPED: the model of `embed`, which a stub replaces")
        for name in MODEL:
            Path(name).write_text("stub")
        return
    from huggingface_hub import hf_hub_download

    for name, source in MODEL.items():
        shutil.copyfile(hf_hub_download("Xenova/all-MiniLM-L6-v2", source), name)


def embed() -> None:
    import pyarrow
    from pyarrow import parquet

    import vivat

    download_model()
    words = subprocess.check_output([BINARY, "gen", "words", "--size=4MiB", "-"], text=True).split()
    os.makedirs("docs", exist_ok=True)
    for number in range(30):
        ids = range(number * 100, number * 100 + 100)
        texts = [" ".join(words[it * 60 : it * 60 + 60]) for it in ids]
        parquet.write_table(pyarrow.table({"id": ids, "text": texts}), f"docs/{number:02}.parquet")

    def answer() -> Any:
        table = parquet.read_table("out").sort_by("id")
        calls = set(map(tuple, table["call"].to_pylist()))
        # A batch that ran twice would leave a gap in the numbers of its process.
        assert all(call == 1 or (process, call - 1) in calls for process, call in calls)
        models = len({process for process, _ in calls})
        assert models == SLOTS, f"{models} models did the work of {SLOTS} slots"
        return table["vector"].to_pylist()

    def kill_leader() -> None:
        cluster, deadline = vivat.Cluster(), time.monotonic() + 120
        while not any(
            0 < it["reduce"]["completed"] < it["reduce"]["total"] for it in cluster.jobs()
        ):
            assert time.monotonic() < deadline, "no task has finished"
            time.sleep(1)
        (leader,) = (it for it in cluster.status()["masters"] if it["role"] == "leader")
        os.kill(leader["pid"], signal.SIGKILL)

    start = [BINARY, "dev", f"--workers={SLOTS}", "--slots=1", "--port=0"]
    with subprocess.Popen(start, stdout=subprocess.PIPE, text=True) as dev:
        try:
            line = next(line for line in dev.stdout or () if line.startswith("export "))
            os.environ.update(re.findall(r"(\w+)=(\S+)", line))
            sides = {"vivat": side(embed_vivat), "plain": side(embed_plain)}
            compare(sides, answer, kill_leader, goal=1.1)
        finally:
            dev.terminate()
            dev.communicate()


if __name__ == "__main__":
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    os.makedirs(sys.argv[2], exist_ok=True)
    os.chdir(sys.argv[2])
    globals()[sys.argv[1]]()
