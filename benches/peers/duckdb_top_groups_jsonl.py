import peer
import top_groups

COLUMNS = {"PLAYER_ID": "BIGINT", "WL": "VARCHAR", "PTS": "BIGINT"}

peer.duckdb(top_groups.duckdb(lambda inputs: f"read_ndjson({inputs}, columns={COLUMNS})"))
