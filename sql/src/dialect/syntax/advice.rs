//! What to type in the place of syntax and functions that only other systems have.

pub(super) const PIVOT: &str =
    "write a column for each value, like sum(x) filter (where k = 'a') as a";
pub(super) const UNPIVOT: &str = "write select unnest(['a', 'b']) as name, unnest([a, b]) as value";
pub(super) const SAMPLE: &str = "write `where random() < 0.1`, or `order by random() limit 100`";
pub(super) const UNNEST: &str = "write `from t, unnest(list) as u(item)`";
pub(super) const JSON: &str = "read a field with x ->> 'key'";
pub(super) const RECURSIVE: &str = "write `with recursive`";
pub(super) const FORMAT: &str = "--output-format chooses the format";
pub(super) const WRITE: &str =
    "write copy (query) to 'file', or add --output; --parts-format delta --append adds rows";
pub(super) const DELTA: &str = "run the query with --output FOLDER --parts-format delta";
pub(super) const KEYS: &str = "put the keys into a file, and name it with --secret";
pub(super) const ASOF: &str = "write `a asof join b match_condition (a.t >= b.t) on a.k = b.k`";

/// Tokens that the parser rejects, the name of that syntax, and what works.
pub(super) const SYNTAX: &[(&str, &str, &str)] = &[
    ("pivot", "pivot", PIVOT),
    ("unpivot", "unpivot", UNPIVOT),
    ("using sample", "using sample", SAMPLE),
    ("tablesample", "tablesample", SAMPLE),
    ("* *", "**", "write power(x, y)"),
    ("in [", "in [...]", "write x in (1, 2)"),
    (", lambda", "lambda", UNNEST),
    ("asof", "asof join ... on", ASOF),
    (
        "version as of",
        "version as of",
        "write read('table', version => 3)",
    ),
    (
        "exclude current row",
        "exclude current row",
        "subtract the row's own value",
    ),
    (
        "exclude group",
        "exclude group",
        "subtract the values of the row's peers",
    ),
    (
        "exclude ties",
        "exclude ties",
        "subtract the values of the row's peers",
    ),
];

/// Names of functions, and what works.
const FUNCTIONS: &[(&str, &str)] = &[
    (
        "age",
        "write b - a; for whole years, \
         (strftime(b, '%Y%m%d')::int - strftime(a, '%Y%m%d')::int) // 10000",
    ),
    (
        "date_sub timestampdiff",
        "write b - a, or date_diff('day', a, b)",
    ),
    ("columns", "name the columns, or write * exclude (a, b)"),
    ("dateadd adddate", "write d + interval 3 day"),
    ("explode", "write unnest(list)"),
    (
        "format printf",
        "join texts with ||, and round with round(x, 2)",
    ),
    ("hash", "write md5(x)"),
    (
        "histogram",
        "write `select x, count(*) n ... group by x order by n desc`",
    ),
    ("json_each json_keys json_value get_json_object", JSON),
    (
        "percentile",
        "write quantile_cont(x, 0.9), which interpolates, or quantile_disc",
    ),
    ("product", "write exp(sum(ln(x)))"),
    ("str_to_date parse_date", "write strptime(x, '%d.%m.%Y')"),
    ("struct_pack", "write {'a': 1}"),
    ("time_bucket", "write date_bin(interval 15 minute, t)"),
    ("try", "write try_cast(x as int), or try_strptime"),
    (
        "typeof",
        "write arrow_typeof(x), or `describe` before the query",
    ),
];

pub(super) fn for_function(name: &str) -> Option<&'static str> {
    FUNCTIONS
        .iter()
        .find(|(names, _)| names.split(' ').any(|known| known == name))
        .map(|(_, instead)| *instead)
}
