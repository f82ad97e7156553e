import peer


def main(db, inputs, output):
    db.execute(
        f"""COPY (SELECT word, count(*) FROM
            (SELECT unnest(string_split(line, ' ')) AS word
             FROM {peer.DUCK_LINES.format(inputs)})
            GROUP BY word) TO '{output}' {peer.DUCK_TSV}"""
    )


if __name__ == "__main__":
    peer.duckdb(main)
