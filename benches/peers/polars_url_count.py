import peer
import polars as pl


def main(inputs, output):
    fields = pl.scan_csv(
        inputs,
        has_header=False,
        separator=" ",
        quote_char=None,
        infer_schema=False,
        truncate_ragged_lines=True,
    )
    counts = fields.select(pl.nth(6).alias("url")).group_by("url").len()
    peer.tsv(counts.collect(engine="streaming"), output)


peer.run(main)
