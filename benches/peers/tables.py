"""Generates tables for the queries of H2O's db-benchmark and of ClickBench.

tables.py groups ROWS TABLES [FORMAT]    `x`, with keys of 100 values and of ROWS / 100
tables.py joins ROWS TABLES [FORMAT]     `x`, `small`, `medium` and `large`
tables.py click ROWS TABLES [FORMAT]     `hits`, a month of page views

ROWS is like 1e7. FORMAT is `parquet`, the default, or `csv`. Each value follows from its row's
number `i`, so one version of DuckDB always writes the same rows. They are not the suites' own data.
"""

import sys
import zlib
from pathlib import Path

import duckdb
from peer import THREADS

# The query that generates each table, by its name.
Tables = dict[str, str]
# The values that ClickBench's filters ask for.
ASKED_COUNTER = 62
ASKED_USER = 435090932899640449
ASKED_REFERER_HASH = 3594120000172545465
ASKED_URL_HASH = 2868770270353813622
MONTH = "date '2013-07-01'"
HITS_COLUMNS = 105
WORDS = ["погода", "купить", "новости", "фильм", "карта", "hotel", "recipe", "football", "auto"]


def noise(name: str, of: str = "i") -> str:
    """Returns SQL for 63 random bits, which depend only on the name and on the number `of`."""
    return f"(hash({of} + {zlib.crc32(name.encode()) << 30}) >> 1)::bigint"


def uniform(name: str, count: int, of: str = "i") -> str:
    return f"({noise(name, of)} % {max(count, 1)})"


def skewed(name: str, count: int, of: str = "i") -> str:
    """Returns SQL for a number from 1 to `count`, by Zipf's law."""
    return f"floor(pow({count + 1}, {noise(name, of)} / 2 ** 63))::bigint"


def sometimes(name: str, percent: float, value: str, otherwise: str, of: str = "i") -> str:
    return f"if({noise(f'has {name}', of)} < {int(percent / 100 * 2**63)}, {value}, {otherwise})"


def select(columns: dict[str, str], source: str) -> str:
    listed = ", ".join(f'{value} as "{name}"' for name, value in columns.items())
    return f"select {listed} from ({source})"


def numbers(rows: int) -> str:
    return f"from range({rows}) numbers(i)"


def amount(name: str) -> str:
    return f"{uniform(name, 10**8)} / 1e6"


def groups(rows: int) -> Tables:
    many = rows // 100
    texts = {"id1": (100, 3), "id2": (100, 3), "id3": (many, 10)}
    integers = {"id4": 100, "id5": 100, "id6": many, "v1": 5, "v2": 15}
    columns = {
        name: f"printf('id%0{digits}d', 1 + {uniform(name, count)})"
        for name, (count, digits) in texts.items()
    }
    columns |= {name: f"1 + {uniform(name, count)}" for name, count in integers.items()}
    return {"x": select(columns | {"v3": amount("v3")}, numbers(rows))}


def joins(rows: int) -> Tables:
    """A table's last key is unique. Nine tenths of the keys of `x` are in the other tables."""
    sizes = [max(rows // divisor, 10) for divisor in (10**6, 10**3, 1)]

    def table(name: str, keys: int, value: str) -> str:
        columns = {}
        for number, size in enumerate(sizes[:keys], 1):
            first = 1 if name == "x" else 1 + size // 10
            key = "i" if number == keys else uniform(f"{name} {number}", size)
            columns[f"id{number}"] = f"{first} + {key}"
        columns |= {f"id{number + 3}": f"'id' || id{number}" for number in range(1, keys + 1)}
        shuffled = f"{numbers(sizes[keys - 1])} order by {noise(f'order of {name}')}"
        return select(columns | {value: amount(name)}, shuffled)

    others = enumerate(["small", "medium", "large"], 1)
    return {"x": table("x", 3, "v1")} | {name: table(name, keys, "v2") for keys, name in others}


def words(name: str, count: int, of: str) -> str:
    picked = (f"{WORDS}[1 + {uniform(f'{name} {it}', len(WORDS), of)}]" for it in range(count))
    return f"concat_ws(' ', {', '.join(picked)}, {of})"


def url(page: str) -> str:
    site = f"'site' || {skewed('site', 5000, page)}"
    host = sometimes("host", 0.05, f"['google', 'www.google'][1 + {page} % 2]", site, page)
    path = f"repeat('/catalog', 1 + {page} % 7)"
    return f"concat('http://', {host}, '.example', {path}, '/', {page}, '?id=', hex(hash({page})))"


def page_views(rows: int) -> str:
    """The rows are ordered by site and day, and four in a row are one visit."""

    def with_long_tail(name: str, count: int) -> str:
        return sometimes(name, 75, skewed(name, count), uniform(name, count))

    person = sometimes("person", 10, skewed("person", rows, "visit"), f"{rows} + visit", "visit")
    columns = {
        "i": "i",
        # The whole part is the site, and the fraction is the part of the month that has passed.
        "place": f"pow(5000, i / {rows})",
        "visit": "i // 4",
        "person": person,
        "page": sometimes("home page", 5, "1", with_long_tail("page", rows // 5)),
        "source": sometimes("referer", 80, with_long_tail("source", rows // 4), "0"),
        "phrase": sometimes("search", 13, with_long_tail("phrase", rows // 2), "0"),
        "phone": sometimes("phone", 6, skewed("phone", 160, "person"), "0", "person"),
    }
    return select(columns, numbers(rows))


def filler(number: int) -> str:
    """Returns a column that only `select *` reads."""
    kinds = [
        "0::smallint",
        f"(phone * {number})::smallint",
        f"(person & {number})::smallint",
        f"(page & {number * 9})::int",
        f"if(phone = {number}, 'campaign', '')",
    ]
    return kinds[number % len(kinds)]


def click(rows: int) -> Tables:
    brand = sometimes("brand", 0.3, "' - Google'", "''", "page // 2")
    columns = {
        "WatchID": noise("watch"),
        "CounterID": f"({ASKED_COUNTER - 1} + floor(place))::int",
        "EventDate": f"{MONTH} + floor(place % 1 * 31)::int",
        "EventTime": f"EventDate + to_seconds({uniform('time', 86_000, 'visit')} + i % 4 * 40)",
        "UserID": f"if(visit = {rows // 8}, {ASKED_USER}, {noise('user', 'person')})",
        "ClientIP": f"({uniform('address', 4 * 10**9, 'person // 2')} - {2 * 10**9})::int",
        "RegionID": f"{skewed('region', 4000, 'person')}::int",
        "URL": url("page"),
        "URLHash": f"if(page = 1, {ASKED_URL_HASH}, {noise('url', 'page')})",
        "Title": f"{words('title', 6, 'page // 2')} || {brand}",
        "Referer": f"if(source = 0, '', {url('source')})",
        "RefererHash": f"if(source = 1, {ASKED_REFERER_HASH}, {noise('url', 'source')})",
        "SearchPhrase": f"if(phrase = 0, '', {words('phrase', 4, 'phrase')})",
        "MobilePhoneModel": "if(phone = 0, '', 'model ' || phone)",
    }
    small = {
        "MobilePhone": "(phone + 3) // 4",
        "SearchEngineID": f"if(phrase = 0, 0, {skewed('engine', 90)})",
        "AdvEngineID": sometimes("advert", 0.6, skewed("advert", 18), "0"),
        "TraficSourceID": f"{skewed('traffic', 10, 'visit')} - 2",
        "ResolutionWidth": f"1016 + 8 * {skewed('screen', 200, 'person')}",
        "WindowClientWidth": f"ResolutionWidth - {uniform('width', 40, 'person')}",
        "WindowClientHeight": f"500 + {uniform('height', 500, 'person')}",
    }
    percents = {"IsRefresh": 7, "DontCountHits": 6, "IsLink": 7, "IsDownload": 0.5}
    small |= {name: sometimes(name, percent, "1", "0") for name, percent in percents.items()}
    columns |= {name: f"({value})::smallint" for name, value in small.items()}
    columns |= {f"Other{number}": filler(number) for number in range(len(columns), HITS_COLUMNS)}
    return {"hits": select(columns, page_views(rows))}


def main(suite: str, rows: str, folder: str, suffix: str = "parquet") -> None:
    tables = {it.__name__: it for it in (groups, joins, click)}[suite](int(float(rows)))
    Path(folder).mkdir(parents=True, exist_ok=True)
    session = duckdb.connect(config={"threads": THREADS})
    session.sql("set enable_progress_bar = false")
    for name, query in tables.items():
        session.sql(f"copy ({query}) to '{folder}/{name}.{suffix}' (format {suffix})")


if __name__ == "__main__":
    main(*sys.argv[1:])
