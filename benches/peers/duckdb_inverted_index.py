import peer


def counts_of(path):
    lines = peer.DUCK_LINES.format([path])
    return f"""SELECT word, '{path}:' || count(*) AS file
        FROM (SELECT unnest(string_split(line, ' ')) AS word FROM {lines})
        GROUP BY word HAVING word <> ''"""


def main(db, inputs, output):
    db.execute(
        f"""COPY (SELECT word, array_to_string(list_sort(list(file)), '\t')
            FROM ({" UNION ALL ".join(map(counts_of, inputs))})
            GROUP BY word) TO '{output}' {peer.DUCK_TSV}"""
    )


peer.duckdb(main)
