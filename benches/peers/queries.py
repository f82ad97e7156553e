"""The queries and the peers of `measure sql`.

queries.py tpch CRATE QUERIES                 writes queries and official answers from `tpchgen`
queries.py tpcds SOURCE QUERIES               writes the queries in a dialect that all take
queries.py h2o FILE QUERIES                   the same for H2O's groups or joins
queries.py click FILE QUERIES                 the same for ClickBench, from its form for DataFusion
queries.py json TABLES                        adds the orders of TPC-H as JSON lines, `orders_json`
queries.py files SCALE TABLES                 writes TPC-H with a folder of files for each table
queries.py run PEER TABLES QUERIES ANSWERS    prints the wall and processor seconds of each query
queries.py compare TABLES QUERIES EXPECTED ANSWERS
                                              prints the queries whose rows differ
queries.py official QUERIES ANSWERS           the same for the official answers at scale 1
"""

import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import pyarrow.parquet
from answers import has_official_rows, has_same_rows, is_choice_among_ties
from peer import THREADS

# It writes the answer to a query to the path.
Engine = Callable[[str, Path], None]
# The level of Vivat's Parquet files. The peers' defaults take more time, or less.
ZSTD_LEVEL = 1
# The values for which TPC-H publishes its answers, and the number of rows that it asks for.
PARAMETERS = [
    "90",
    "15|BRASS|EUROPE",
    "BUILDING|1995-03-15",
    "1993-07-01",
    "ASIA|1994-01-01",
    "1994-01-01|0.06|24",
    "FRANCE|GERMANY",
    "BRAZIL|AMERICA|ECONOMY ANODIZED STEEL",
    "green",
    "1993-10-01",
    "GERMANY|0.0001",
    "MAIL|SHIP|1994-01-01",
    "special|requests",
    "1995-09-01",
    "1996-01-01",
    "Brand#45|MEDIUM POLISHED|49|14|23|45|19|3|36|9",
    "Brand#23|MED BOX",
    "300",
    "Brand#12|Brand#23|Brand#34|1|10|20",
    "forest|1994-01-01|CANADA",
    "SAUDI ARABIA",
    "13|31|23|29|30|18|17",
]
# The files of each table, as people store them, and the slots of a wide plan.
FILES = {"lineitem": 256, "orders": 128, "partsupp": 16, "part": 16, "customer": 16}
SMALL_TABLES = ["supplier", "nation", "region"]
WIDE_SLOTS = 256
SUFFIXES = (".parquet", ".jsonl", ".csv")
# The processor seconds of the queries that an engine has measured itself.
MEASURED: dict[str, float] = {}
LIMITS = {2: 100, 3: 10, 10: 20, 18: 100, 21: 100}


def statements(text: str) -> list[str]:
    plain = re.sub(r"--.*", "", text)
    return [statement.strip() for statement in plain.split(";") if statement.strip()]


def write_queries(number: int, text: str, queries: str) -> None:
    Path(queries).mkdir(parents=True, exist_ok=True)
    view, written = "", 0
    for statement in statements(re.sub(r"([+-])\s*(\d+) days", r"\1 interval '\2' day", text)):
        if made := re.fullmatch(r"create view (.*?) as\s(.*)", statement, re.S):
            view = f"with {made[1]} as ({made[2]}) "
        elif not statement.startswith("drop"):
            Path(queries, f"{number:02}{'b' * written}.sql").write_text(view + statement)
            written += 1


def tpcds(source: str, queries: str) -> None:
    for path in Path(source).glob("q*.sql"):
        # DuckDB reserves the word `at`, which one query has as a name.
        text = path.read_text().replace(") at,", ') "at",')
        write_queries(int(path.stem[1:]), text, queries)


def h2o(source: str, queries: str) -> None:
    for number, text in enumerate(statements(Path(source).read_text()), 1):
        write_queries(number, text, queries)


def click(source: str, queries: str) -> None:
    # Our table has real timestamps, and DuckDB's `octet_length` takes no text.
    text = re.sub(r"to_timestamp_seconds\((.*?)\)", r"\1", Path(source).read_text())
    text = text.replace("octet_length", "bit_length")
    # ClickBench counts from 0.
    for number, statement in enumerate(statements(text)):
        write_queries(number, statement, queries)


def tpch(crate: str, queries: str) -> None:
    def texts(name: str) -> list[str]:
        source = Path(crate, "src", "q_and_a", name).read_text()
        return re.findall(r'pub const Q\d+\w*: &str = r#"(.*?)"#;', source, re.S)

    both = zip(texts("queries.rs"), texts("answers_sf1.rs"), PARAMETERS, strict=True)
    for number, (text, answer, parameters) in enumerate(both, 1):
        for place, value in reversed(list(enumerate(parameters.split("|"), 1))):
            text = text.replace(f":{place}", value)
        text = text.replace(":s", "").replace("day (3)", "day").rstrip("; \n")
        limit = f" limit {LIMITS[number]}" if number in LIMITS else ""
        write_queries(number, text + limit, queries)
        if number == 11:
            # The crate's copy lacks the last two digits of each key.
            answer = re.sub(r"(?m)^ *(\d*) +\|", r"\1??|", answer)
        Path(queries, f"{number:02}.official").write_text(answer.strip())


def json(tables: str) -> None:
    from duckdb import sql

    sql(f"copy (from '{tables}/orders.parquet') to '{tables}/orders_json.jsonl'")


def files(scale: str, tables: str) -> None:
    generator = [str(Path(sys.executable).with_name("tpcgen-cli")), "tpch", "parquet", "-s", scale]
    for table, parts in (FILES | dict.fromkeys(SMALL_TABLES, 1)).items():
        flags = ["--tables", table, "--parts", str(parts), "--output-dir", tables]
        subprocess.run([*generator, *flags], check=True)


def datafusion(tables: list[Path]) -> Engine:
    from datafusion import SessionConfig, SessionContext

    config = SessionConfig().with_target_partitions(THREADS)
    session = SessionContext(config.set("datafusion.sql_parser.parse_float_as_decimal", "true"))
    for table in tables:
        if table.suffix == ".jsonl":
            session.register_json(table.stem, str(table), file_extension=table.suffix)
        elif table.suffix == ".csv":
            session.register_csv(table.stem, str(table))
        else:
            session.register_parquet(table.stem, str(table))

    def answer(query: str, path: Path) -> None:
        session.sql(query).write_parquet(path, "zstd", ZSTD_LEVEL)
        sync(path)

    return answer


def duckdb_session(tables: list[Path]) -> Any:
    from duckdb import connect

    session = connect(config={"threads": THREADS})
    for table in tables:
        pattern = table / "*.parquet" if table.is_dir() else table
        session.sql(f"from '{pattern}'").create_view(table.stem)
    session.sql("set enable_progress_bar = false")
    return session


def duckdb(tables: list[Path]) -> Engine:
    session = duckdb_session(tables)

    def answer(query: str, path: Path) -> None:
        options = f"compression zstd, compression_level {ZSTD_LEVEL}"
        session.sql(f"copy ({query.rstrip().rstrip(';')}\n) to '{path}' ({options})")
        sync(path)

    return answer


def sync(path: Path) -> None:
    with path.open("rb") as file:
        os.fsync(file.fileno())


def pyspark(tables: list[Path]) -> Engine:
    from peer import spark_session

    session = spark_session()
    for table in tables:
        kind = {".jsonl": "json", ".csv": "csv"}.get(table.suffix, "parquet")
        rows = session.read.load(str(table), kind, header=True, inferSchema=True)
        rows.createOrReplaceTempView(table.stem)

    def answer(query: str, path: Path) -> None:
        began = cpu_seconds()
        # Spark's own writer refuses columns of the same name.
        rows = session.sql(query).toArrow()
        pyarrow.parquet.write_table(rows, path, compression="zstd", compression_level=ZSTD_LEVEL)
        MEASURED[path.stem] = cpu_seconds() - began

    return answer


def pyspark_wide(tables: list[Path]) -> Engine:
    """Plans for many slots, and warms up on one file of each table."""
    from peer import spark_session

    session = spark_session()

    def prepare(slots: int, paths: Iterable[Path]) -> None:
        for name in (
            "shuffle.partitions",
            "leafNodeDefaultParallelism",
            "files.minPartitionNum",
            "adaptive.coalescePartitions.minPartitionNum",
        ):
            session.conf.set(f"spark.sql.{name}", slots)
        for table, path in zip(tables, paths, strict=True):
            session.read.parquet(str(path)).createOrReplaceTempView(table.stem)

    def answer(query: str, path: Path) -> None:
        prepare(THREADS, (min(table.glob("*.parquet"), default=table) for table in tables))
        session.sql(query).write.mode("overwrite").parquet(str(path))
        prepare(WIDE_SLOTS, tables)
        began = cpu_seconds()
        session.sql(query).write.mode("overwrite").parquet(str(path))
        MEASURED[path.stem] = cpu_seconds() - began

    return answer


def cpu_seconds() -> float:
    """Returns the processor time of this process's children."""
    import psutil

    return float(sum(sum(child.cpu_times()[:2]) for child in psutil.Process().children(True)))


def list_tables(folder: str) -> list[Path]:
    return [it for it in sorted(Path(folder).iterdir()) if it.is_dir() or it.suffix in SUFFIXES]


def run(peer: str, tables: str, queries: str, answers: str) -> None:
    starts = [datafusion, duckdb, pyspark, pyspark_wide]
    start = {start.__name__.replace("_", "-"): start for start in starts}[peer]
    engine = start(list_tables(tables))
    Path(answers).mkdir(parents=True, exist_ok=True)
    for path in sorted(Path(queries).glob("*.sql")):
        written = Path(answers, f"{path.stem}.parquet")
        began, used = time.perf_counter(), time.process_time()
        try:
            engine(path.read_text(), written)
        except Exception as error:
            print(f"{peer} refuses {path.name}: {error}"[:200], file=sys.stderr)
            print(f"refused {path.stem}")
            if written.is_file():
                written.unlink()
            continue
        wall, processor = time.perf_counter() - began, time.process_time() - used
        print(f"wall {path.stem} {wall:.6f}")
        print(f"processor {path.stem} {MEASURED.get(path.stem, processor):.6f}")


def judge(expected: Iterable[Path], answers: str, is_right: Callable[[Path, Path], bool]) -> None:
    pairs = [(Path(answers, f"{path.stem}.parquet"), path) for path in sorted(expected)]
    wrong = [it.stem for it, path in pairs if not (it.exists() and is_right(it, path))]
    print(f"  {len(pairs) - len(wrong)} of {len(pairs)} answers are right")
    sys.exit(f"  wrong: {' '.join(wrong)}" if wrong else not pairs)


def compare(tables: str, queries: str, expected: str, answers: str) -> None:
    session = duckdb_session(list_tables(tables))

    def is_right(ours: Path, theirs: Path) -> bool:
        if has_same_rows(ours, theirs):
            return True
        print(f"  {ours.stem} has other rows: checking for ties with DuckDB", flush=True)
        query = statements(Path(queries, f"{ours.stem}.sql").read_text())[-1]
        return is_choice_among_ties(session, query, ours)

    judge(Path(expected).glob("*.parquet"), answers, is_right)


def official(queries: str, answers: str) -> None:
    judge(Path(queries).glob("*.official"), answers, has_official_rows)


if __name__ == "__main__":
    actions: list[Callable[..., None]] = [tpch, tpcds, h2o, click, json, files]
    actions += [run, compare, official]
    {action.__name__: action for action in actions}[sys.argv[1]](*sys.argv[2:])
