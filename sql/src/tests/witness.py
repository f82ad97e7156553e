"""Runs a statement for each line of JSON, and prints its rows as texts, or its error."""

import json
import sys
import threading

import duckdb

# A random query can keep DuckDB busy for many minutes.
DEADLINE_SECONDS = 60

# The last two settings are differences that the manual lists.
database = duckdb.connect(
    config={
        "autoinstall_known_extensions": False,
        "threads": 1,
        "default_null_order": "nulls_last_on_asc_first_on_desc",
        "integer_division": True,
    }
)
database.sql("set timezone = 'UTC'")
# After two seconds, the bar would appear among the answers.
database.sql("set enable_progress_bar = false")
for line in sys.stdin:
    deadline = threading.Timer(DEADLINE_SECONDS, database.interrupt)
    deadline.start()
    try:
        result = database.sql(json.loads(line))
        rows = [] if result is None else result.select("columns(*)::varchar").fetchall()
        print(json.dumps({"Ok": rows}), flush=True)
    except duckdb.Error as error:
        print(json.dumps({"Err": str(error)}), flush=True)
    finally:
        deadline.cancel()
