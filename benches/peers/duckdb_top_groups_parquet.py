import peer
import top_groups

peer.duckdb(top_groups.duckdb(lambda inputs: f"read_parquet({inputs})"))
