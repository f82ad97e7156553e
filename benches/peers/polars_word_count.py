import peer
import polars as pl


def main(inputs, output):
    words = peer.lines(inputs).select(pl.col("line").str.split(" ")).explode("line")
    counts = words.group_by("line").len()
    peer.tsv(counts.collect(engine="streaming"), output)


peer.run(main)
