import peer
import top_groups

peer.duckdb(top_groups.duckdb(peer.duck_games))
