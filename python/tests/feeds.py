"""Draws feeds of changes as texts, and writes their files and their query.

A seed takes one entry of each table of ingredients, and a random few of `EXTRAS`. This module
knows what each text means, but not what a merge should make of it.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any, NamedTuple

KEYS = 6
# The types of a file come from its first 1,000 records.
FILLER_ROWS = 1_100
START = datetime(2026, 9, 28, 9)


class Spelled(NamedTuple):
    text: str
    # Two texts of one value have the same one.
    value: object
    # JSON has it without quotes.
    is_bare: bool = False


def number(text: str) -> Spelled:
    return Spelled(text, Decimal(text), True)


def time(n: int, pattern: str, hours_ahead: int = 0) -> Spelled:
    moment = START + timedelta(days=n)
    return Spelled((moment + timedelta(hours=hours_ahead)).strftime(pattern), moment)


Spelling = Callable[[int], Spelled]
# The ways to write the value with the number n, for each kind of value.
VALUES: dict[str, list[Spelling]] = {
    "integers": [lambda n: number(f"{n + 7}"), lambda n: number(f"{n + 7}.0")],
    "padded integers": [
        lambda n: number(f"{n + 7}"),
        lambda n: Spelled(f"{n + 7:04}", Decimal(n + 7)),
        lambda n: Spelled(f"+{n + 7}", Decimal(n + 7)),
    ],
    "decimals": [
        lambda n: number(f"{Decimal(n + 1) / 4 + 250}"),
        lambda n: number(f"{Decimal(n + 1) / 4 + 250:.2f}"),
        lambda n: number(f"{Decimal(n + 1) / 4 + 250:.3f}"),
    ],
    "floats": [lambda n: number(f"{n + 1}e3"), lambda n: number(f"{n + 1}000")],
    "long numbers": [lambda n: number(f"0.1234567890123456789{n + 1}")],
    "codes": [
        lambda n: Spelled(f"V{n}", f"V{n}") if n % 3 == 0 else number(f"{n}.5"),
        lambda n: Spelled(f"{n:03}", Decimal(n)),
    ],
    "days": [lambda n: time(n, "%F"), lambda n: time(n, "%F 00:00:00")],
    "timestamps": [
        lambda n: time(n, "%F %T"),
        lambda n: time(n, "%FT%T"),
        lambda n: time(n, "%F %T.000"),
    ],
    "zoned timestamps": [
        lambda n: time(n, "%FT%TZ"),
        lambda n: time(n, "%FT%T+00:00"),
        lambda n: time(n, "%FT%T+02:00", 2),
    ],
    "times": [
        lambda n: Spelled(f"{n // 60:02}:{n % 60:02}", n),
        lambda n: Spelled(f"{n // 60:02}:{n % 60:02}:00", n),
    ],
}


def written_date(n: int, template: str) -> list[Spelled]:
    day = START + timedelta(days=n)
    return [Spelled(template.format(d=day.day, m=day.month, y=day.year, day=day), n)]


# The columns of --newest-by for the change with the number n.
VERSIONS: dict[str, Callable[[int], list[Spelled]]] = {
    "counter": lambda n: [number(f"{n + 95}")],
    "seconds": lambda n: [number(f"{n + 95}.5")],
    "strings of digits": lambda n: [Spelled(f"{n + 9_995}", n)],
    "strings of seconds": lambda n: [Spelled(f"{n + 95}.5", n)],
    "positions of a log": lambda n: [Spelled(f"0/{n + 0xFFFB:X}", n)],
    "releases": lambda n: [Spelled(f"1.2.{n + 5}", n)],
    "timestamps": lambda n: [time(n, "%F %T")],
    "offsets": lambda n: [time(n, "%FT%T+14:00", 14) if n % 2 else time(n, "%FT%T-12:00", -12)],
    "month first": lambda n: written_date(n, "{m}/{d}/{y}"),
    "day first": lambda n: written_date(n, "{d}/{m}/{y}"),
    "dotted dates": lambda n: written_date(n, "{day:%d.%m.%Y}"),
    "worded dates": lambda n: written_date(n, "{d} {day:%b} {y}"),
    "short years": lambda n: written_date(n, "{m}/{d}/{day:%y}"),
    "file and position": lambda n: [Spelled(f"bin.{n // 4:06}", n), number(f"{n % 4 * 50}")],
}
# What the owner of a feed knows of its dates.
PATTERNS = {"month first": "%m/%d/%Y", "day first": "%d/%m/%Y", "short years": "%m/%d/%y"}
# The key of a change, from that of its new and of its old row.
KEY_EXPRESSIONS = {
    "plain": "{new}",
    "coalesce": "coalesce({new}, {old})",
    "case": "case when op = 'D' then {old} else {new} end",
    "cast": "coalesce(cast({new} as text), cast({old} as text))",
    "concat": "'k/' || coalesce({new}, {old})",
    "window": "any_value(coalesce({new}, {old})) over (partition by line, {new})",
}
LAYOUTS = ["csv", "json", "nested"]
STARTS = ["no table", "table of texts"]
EXTRAS = [
    "late files",
    "repeated files",
    "snapshot",
    "new column",
    "tombstones",
    "not a number",
    "large file",
    "subquery",
    "materialized",
    "all fields",
    "later spellings",
    "zip codes",
    "absent field",
    "file of deletes",
    "same line again",
]
INGREDIENTS = {
    "key": list(VALUES),
    "note": list(VALUES),
    "version": list(VERSIONS),
    "expression": list(KEY_EXPRESSIONS),
    "layout": LAYOUTS,
    "start": STARTS,
}


class Change(NamedTuple):
    # The order in which the changes have really happened.
    line: int
    key: Spelled
    deletes: bool
    note: Spelled | None
    extra: str | None = None
    has_nan: bool = False
    # The query leaves the type of this column to a guess.
    zip: Spelled | None = None
    # Its file leaves the field `note` out.
    omits_note: bool = False


class Feed(NamedTuple):
    chosen: dict[str, str]
    extras: frozenset[str]
    # The changes of each file, for each run of the load.
    runs: list[list[list[Change]]]
    # The rows of the table before the first run.
    first_rows: list[Change]

    def ingredients(self) -> set[str]:
        return {f"{table}: {name}" for table, name in self.chosen.items()} | self.extras

    def versions(self, change: Change) -> list[Spelled]:
        return VERSIONS[self.chosen["version"]](change.line)

    def version_names(self) -> list[str]:
        return ["v", "w"][: len(VERSIONS[self.chosen["version"]](0))]

    def stored_key(self, change: Change) -> str:
        return ("k/" if self.chosen["expression"] == "concat" else "") + change.key.text


def all_ingredients() -> set[str]:
    named = {f"{table}: {name}" for table, names in INGREDIENTS.items() for name in names}
    return named | set(EXTRAS)


def draw(seed: int) -> Feed:
    random = Random(seed)
    chosen = {table: random.choice(names) for table, names in INGREDIENTS.items()}
    extras = frozenset(name for name in EXTRAS if random.random() < 0.3)
    keys, notes = (
        random.sample(VALUES[kind], random.randint(1, len(VALUES[kind])))
        for kind in (chosen["key"], chosen["note"])
    )
    lines = iter(range(100))

    def change(*, may_delete: bool, is_early: bool) -> Change:
        line, spellings = next(lines), keys
        if "later spellings" in extras:
            spellings = VALUES[chosen["key"]][: 1 if is_early else None]
        key = random.choice(spellings)(random.randrange(KEYS))
        if may_delete and random.random() < 0.3:
            return Change(line, key, True, None)
        # In a snapshot, `note` has no value yet.
        has_note = may_delete or "snapshot" not in extras
        note = random.choice(notes)(random.randrange(KEYS)) if has_note else None
        extra = f"N-{line}" if "new column" in extras and not is_early else None
        zips = VALUES["padded integers"][: 1 if is_early else None]
        code = random.choice(zips)(line) if "zip codes" in extras else None
        return Change(line, key, False, note, extra, zip=code)

    early_files = random.randint(1, 2)
    first_rows = {}
    if chosen["start"] == "table of texts":
        rows = [change(may_delete=False, is_early=True) for _ in range(KEYS)]
        first_rows = {row.key.text: row for row in rows}
    files = [
        [
            change(may_delete=file > 0 or "snapshot" not in extras, is_early=file < early_files)
            for _ in range(random.randint(1, 6))
        ]
        for file in range(random.randint(2, 4))
    ]
    if "file of deletes" in extras:
        gone = [change(may_delete=False, is_early=False) for _ in range(2)]
        files.append([Change(one.line, one.key, True, None, omits_note=True) for one in gone])
    if "absent field" in extras:
        file = random.choice(files[1:])
        file[:] = [one._replace(omits_note=True) for one in file]
    if "large file" in extras:
        spell, line = keys[0], next(lines)
        filler = [Change(line, spell(n + 20), False, notes[0](n % 5)) for n in range(FILLER_ROWS)]
        random.choice(files)[:0] = filler
    if "not a number" in extras and chosen["version"] == "seconds":
        file = random.choice(files)
        file.append(file[-1]._replace(has_nan=True))
    if "late files" in extras:
        random.shuffle(files)
    if "repeated files" in extras:
        files.append(random.choice(files))

    runs: list[list[list[Change]]] = []
    for file in files:
        if not runs or random.random() < 0.7:
            runs.append([])
        runs[-1].append(file)
    return Feed(chosen, extras, runs, list(first_rows.values()))


def fields(feed: Feed, change: Change) -> dict[str, Spelled | None]:
    """Returns the fields of a change, as a flat file has them."""
    versions = [Spelled("NaN", None, True)] if change.has_nan else feed.versions(change)
    is_plain = feed.chosen["expression"] == "plain"
    return {
        "op": Spelled("D" if change.deletes else "U", None),
        "line": number(str(change.line)),
        "old": change.key if change.deletes else None,
        "k": change.key if is_plain or not change.deletes else None,
        "note": change.note,
        **({"zip": change.zip} if "zip codes" in feed.extras else {}),
        "extra": Spelled(change.extra, None) if change.extra else None,
        **dict(zip(feed.version_names(), versions)),
    }


def as_json(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f'"{key}":{as_json(inner)}' for key, inner in value.items()) + "}"
    if value is None:
        return "null"
    return str(value.text) if value.is_bare else json.dumps(value.text)


def envelope(flat: dict[str, Spelled | None]) -> dict[str, Any]:
    """Nests the fields as Debezium does."""
    old = flat.pop("old")
    after = {name: flat.pop(name) for name in ("k", "note", "zip", "extra") if name in flat}
    return {
        "before": {"k": old, "note": None} if old else None,
        "after": after if after["k"] else None,
        "op": flat.pop("op"),
        "line": flat.pop("line"),
        "source": flat,
    }


def file_text(feed: Feed, changes: list[Change], *, has_extra: bool) -> str:
    records = [fields(feed, change) for change in changes]
    if not has_extra:
        for record in records:
            del record["extra"]
    if all(change.omits_note for change in changes):
        for record in records:
            del record["note"]
    if feed.chosen["layout"] == "csv":
        rows = [[field.text if field else "" for field in record.values()] for record in records]
        return "".join(",".join(row) + "\n" for row in [list(records[0]), *rows])

    lines = []
    for change, record in zip(changes, records):
        lines.append(as_json(envelope(record) if feed.chosen["layout"] == "nested" else record))
        if change.deletes and "tombstones" in feed.extras:
            lines.append("null")
    return "".join(f"{line}\n" for line in lines)


def query(feed: Feed, *, has_extra: bool, key_is_text: bool, parses_dates: bool) -> str:
    """`key_is_text` and `parses_dates` are what the user has added after a refusal."""
    is_nested = feed.chosen["layout"] == "nested"
    after, source = ("after.", "source.") if is_nested else ("", "")
    new, old = f"{after}k", "before.k" if is_nested else "old"
    if key_is_text:
        new, old = f"cast({new} as text)", f"cast({old} as text)"
    key = KEY_EXPRESSIONS[feed.chosen["expression"]].format(new=new, old=old)
    # A new table would guess the type of the notes, and refuse later ones.
    note = f"cast({after}note as text)"
    if feed.chosen["start"] == "table of texts":
        note = f"nullif({after}note, null)"

    if is_nested and "all fields" in feed.extras:
        items = [f"after.* replace ({key} as k, {note} as note)"]
    else:
        items = [f"{key} as k", f"{note} as note", *[f"{after}extra as extra"] * has_extra]
        items += [f"{after}zip as zip"] * ("zip codes" in feed.extras)
    for name in feed.version_names():
        version = f"{source}{name}"
        if parses_dates:
            version = f"strptime({version}, '{PATTERNS[feed.chosen['version']]}')"
        items.append(f"{version} as {name}")

    text = f"select {', '.join(items)}, op from feed"
    if "subquery" in feed.extras:
        text = f"select * from ({text})"
    if "materialized" in feed.extras:
        text = f"with changes as materialized ({text}) from changes"
    return text
