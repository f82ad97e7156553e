"""Shared code of the peers' scripts: arguments, sessions and timing.

A script defines `main(inputs, output)` or `main(session, inputs, output)` and ends
with `run(main)` or a similar call. Only `main` is timed, without the start of the
interpreter, of the imports and of the session.

Each script has the fastest form that we found for the right answer on the generated input. It may
rely on that input: words are split at single blanks, and types of columns may be declared.
"""

import os
import sys
import time

# As many as the cores of the machine for which the goals are set.
THREADS = 2
LOOPBACK = "127.0.0.1"


def run(main, *session):
    """Calls main, and prints the seconds that it took."""
    output, *inputs = sys.argv[1:]
    began = time.perf_counter()
    main(*session, inputs, output)
    print(f"seconds {time.perf_counter() - began:.6f}")


def duckdb(main):
    import duckdb

    connection = duckdb.connect(config={"threads": THREADS, "preserve_insertion_order": False})
    run(main, connection)


def spark_session():
    from pyspark.sql import SparkSession

    os.environ.update(SPARK_LOCAL_IP=LOOPBACK, PYSPARK_PYTHON=sys.executable)
    session = (
        SparkSession.builder.master(f"local[{THREADS}]")
        .config("spark.ui.enabled", "false")
        .config("spark.driver.bindAddress", LOOPBACK)
        .config("spark.driver.host", LOOPBACK)
        .config("spark.sql.shuffle.partitions", 4)
        .config("spark.driver.memory", "4g")
        .getOrCreate()
    )
    session.range(100).repartition(2).count()
    return session


def spark(main):
    session = spark_session()
    run(main, session)
    session.stop()


def dask(main):
    from distributed import Client, LocalCluster

    # Even without a dashboard, the scheduler serves HTTP, by default on all interfaces.
    scheduler = {"dashboard": False, "dashboard_address": f"{LOOPBACK}:0"}
    workers = {"n_workers": THREADS, "threads_per_worker": 1}
    with (
        LocalCluster(host=LOOPBACK, scheduler_kwargs=scheduler, **workers) as cluster,
        Client(cluster) as client,
    ):
        client.submit(int, 1).result()
        run(main, client)


def mrjob(job_class):
    """Runs a job with mrjob's local runner, and writes its pairs as lines."""

    def main(inputs, output):
        job = job_class(["-r", "local", "--no-conf", "--num-cores", str(THREADS), *inputs])
        with job.make_runner() as runner, open(output, "w") as file:
            runner.run()
            pairs = job.parse_output(runner.cat_output())
            file.writelines(f"{key}\t{value}\n" for key, value in pairs)

    run(main)


def tsv(frame, output):
    """Writes a Polars frame as lines without quotes."""
    frame.write_csv(output, separator="\t", include_header=False, quote_style="never")


def lines(inputs):
    """Returns a lazy Polars frame that has the lines in column `line`."""
    import polars

    return polars.scan_lines(inputs, name="line")


def duck_games(inputs):
    """Returns DuckDB's reader of game logs in CSV, with nothing left to detect."""
    with open(inputs[0]) as file:
        names = file.readline().strip().split(",")
    columns = {name: "BIGINT" if name in ("PLAYER_ID", "PTS") else "VARCHAR" for name in names}
    return f"read_csv({inputs}, header=true, auto_detect=false, columns={columns})"


DUCK_LINES = (
    "read_csv({}, columns={{'line': 'VARCHAR'}}, delim='\x01', quote='', escape='', "
    "auto_detect=false, header=false)"
)
DUCK_TSV = "(FORMAT csv, DELIMITER '\t', HEADER false, QUOTE '', ESCAPE '')"
