"""The peers of `measure sql`, and the comparison of answers.

queries.py tpch CRATE QUERIES                 writes queries and official answers from `tpchgen`
queries.py tpcds SOURCE QUERIES               writes the queries in a dialect that all take
queries.py json TABLES                        adds the orders of TPC-H as JSON lines, `orders_json`
queries.py files SCALE TABLES                 writes TPC-H with a folder of files for each table
queries.py run PEER TABLES QUERIES ANSWERS    prints the seconds of each query
queries.py compare ANSWERS OTHERS             prints the queries whose rows differ
queries.py official QUERIES ANSWERS           the same for the official answers at scale 1
"""

import math
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow
import pyarrow.parquet
from peer import THREADS

# It returns the answer to a query, or writes it to the path.
Engine = Callable[[str, Path], Any]
Row = tuple[Any, ...]
# A quotient of decimals has four more places than its dividend, and a float has all.
TOLERANCE = {"rel_tol": 1e-9, "abs_tol": 1e-4}
# The official answers have two places, and that of query 17 differs from the exact one by 0.03.
OFFICIAL_TOLERANCE = {"rel_tol": 1e-7, "abs_tol": 0.01}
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
SUFFIXES = (".parquet", ".jsonl")
# The seconds of the queries that an engine has measured itself.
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
        if table.suffix != ".jsonl":
            session.register_parquet(table.stem, str(table))
        else:
            session.register_json(table.stem, str(table), file_extension=table.suffix)
    return lambda query, _: session.sql(query).to_arrow_table()


def duckdb(tables: list[Path]) -> Engine:
    from duckdb import connect

    session = connect(config={"threads": THREADS})
    for table in tables:
        pattern = table / "*.parquet" if table.is_dir() else table
        session.sql(f"from '{pattern}'").create_view(table.stem)
    session.sql("set enable_progress_bar = false")
    return lambda query, path: session.sql(query).write_parquet(str(path))


def pyspark(tables: list[Path]) -> Engine:
    from peer import spark_session

    session = spark_session()
    for table in tables:
        read = session.read.json if table.suffix == ".jsonl" else session.read.parquet
        read(str(table)).createOrReplaceTempView(table.stem)
    return lambda query, _: session.sql(query).toArrow()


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


def run(peer: str, tables: str, queries: str, answers: str) -> None:
    starts = [datafusion, duckdb, pyspark, pyspark_wide]
    start = {start.__name__.replace("_", "-"): start for start in starts}[peer]
    found = sorted(Path(tables).iterdir())
    engine = start([path for path in found if path.is_dir() or path.suffix in SUFFIXES])
    Path(answers).mkdir(parents=True, exist_ok=True)
    for path in sorted(Path(queries).glob("*.sql")):
        written, began = Path(answers, f"{path.stem}.parquet"), time.perf_counter()
        try:
            answer = engine(path.read_text(), written)
        except Exception as error:
            print(f"{peer} refuses {path.name}: {error}"[:200], file=sys.stderr)
            continue
        print(f"seconds {path.stem} {MEASURED.get(path.stem, time.perf_counter() - began):.6f}")
        if answer is not None:
            pyarrow.parquet.write_table(numbered(answer), written)


def numbered(table: Any) -> Any:
    return table.rename_columns([str(number) for number in range(table.num_columns)])


def read(path: Path) -> Any:
    parts = sorted(path.glob("*.parquet")) if path.is_dir() else [path]
    tables = [numbered(pyarrow.parquet.ParquetFile(part).read()) for part in parts]
    return pyarrow.concat_tables(tables)


def is_identical(ours: Any, theirs: Any) -> bool:
    """Compares large answers fast, if their values are exact."""
    try:
        keys = [(name, "ascending") for name in ours.column_names]
        return bool(ours.sort_by(keys).equals(theirs.cast(ours.schema).sort_by(keys)))
    except (pyarrow.ArrowException, ValueError):
        return False


def is_inexact(value: Any) -> bool:
    return isinstance(value, float | Decimal)


def rows(table: Any) -> list[Row]:
    return list(zip(*(column.to_pylist() for column in table.columns), strict=True))


def order(row: Row) -> tuple[str, list[float]]:
    """Does not depend on ties or on the last digits."""
    exact = [None if is_inexact(value) else value for value in row]
    return repr(exact), [round(float(value), 2) for value in row if is_inexact(value)]


def is_same(one: Any, other: Any) -> bool:
    if is_inexact(one) and is_inexact(other):
        return math.isclose(one, other, **TOLERANCE) or (math.isnan(one) and math.isnan(other))
    return bool(one == other)


def is_official(value: Any, text: str) -> bool:
    if is_inexact(value):
        return math.isclose(value, float(text), **OFFICIAL_TOLERANCE)
    if text.endswith("??"):
        return str(value)[:-2] == text[:-2]
    return str(value).strip() == text.strip()


def agree(ours: list[Row], theirs: list[Row], same: Callable[[Any, Any], bool]) -> bool:
    if list(map(len, ours)) != list(map(len, theirs)):
        return False
    return all(all(map(same, one, other)) for one, other in zip(ours, theirs, strict=True))


def judge(expected: Iterable[Path], answers: str, is_right: Callable[[Any, Path], bool]) -> None:
    pairs = [(Path(answers, f"{path.stem}.parquet"), path) for path in sorted(expected)]
    wrong = [it.stem for it, path in pairs if not (it.exists() and is_right(read(it), path))]
    print(f"  {len(pairs) - len(wrong)} of {len(pairs)} equal", *wrong)
    sys.exit(bool(wrong) or not pairs)


def has_same_rows(ours: Any, path: Path) -> bool:
    theirs = read(path)
    return is_identical(ours, theirs) or agree(
        sorted(rows(ours), key=order), sorted(rows(theirs), key=order), is_same
    )


def compare(answers: str, others: str) -> None:
    judge(Path(answers).glob("*.parquet"), others, has_same_rows)


def official(queries: str, answers: str) -> None:
    def is_right(ours: Any, path: Path) -> bool:
        lines = path.read_text().splitlines()[1:]
        return agree(rows(ours), [tuple(line.split("|")) for line in lines], is_official)

    judge(Path(queries).glob("*.official"), answers, is_right)


if __name__ == "__main__":
    actions: list[Callable[..., None]] = [tpch, tpcds, json, files, run, compare, official]
    {action.__name__: action for action in actions}[sys.argv[1]](*sys.argv[2:])
