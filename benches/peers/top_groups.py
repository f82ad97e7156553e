"""The question of the workloads `top-groups-*`, which differ only in how the rows are stored."""


def duckdb(reader):
    """Returns a main that reads with DuckDB. `reader` returns the table function for files."""

    def main(db, inputs, output):
        db.execute(
            f"""COPY (SELECT PLAYER_ID, count(*) AS games, sum(PTS) AS points
                FROM {reader(inputs)} WHERE WL = 'W' AND PTS >= 10 GROUP BY PLAYER_ID
                ORDER BY points DESC, PLAYER_ID LIMIT 10)
                TO '{output}' (FORMAT csv, HEADER true)"""
        )

    return main


def polars(scan):
    """Returns a main that reads with this function, which makes a lazy frame of files."""
    import polars as pl

    def main(inputs, output):
        won = scan(inputs).filter((pl.col("WL") == "W") & (pl.col("PTS") >= 10))
        groups = won.group_by("PLAYER_ID").agg(
            pl.len().alias("games"), pl.col("PTS").sum().alias("points")
        )
        best = groups.sort(["points", "PLAYER_ID"], descending=[True, False]).head(10)
        best.collect(engine="streaming").write_csv(output)

    return main
