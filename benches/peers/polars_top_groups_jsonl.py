from functools import partial

import peer
import polars as pl
import top_groups

SCHEMA = {"PLAYER_ID": pl.Int64, "WL": pl.String, "PTS": pl.Int64}

peer.run(top_groups.polars(partial(pl.scan_ndjson, schema=SCHEMA)))
