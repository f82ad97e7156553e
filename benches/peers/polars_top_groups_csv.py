import peer
import polars as pl
import top_groups

peer.run(top_groups.polars(pl.scan_csv))
