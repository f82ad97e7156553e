//! Uses column statistics to find row groups in which no row can match a condition.

use parquet::file::metadata::RowGroupMetaData;
use parquet::file::statistics::Statistics;

use super::super::row_choice::ColumnTest;
use super::meaning::Meaning;

/// Returns true if no row of a group can pass these tests, which must be the whole condition. Each
/// test comes with the index of its leaf column.
pub(super) fn leave_out_all<'t, 'v: 't>(
    group: &RowGroupMetaData,
    tests: impl Iterator<Item = (&'t (dyn ColumnTest + 'v), usize)>,
) -> bool {
    let mut may_hold = true;
    for (test, leaf) in tests {
        let chunk = group.column(leaf);
        let meaning = Meaning::of(chunk.column_descr());
        let ends = chunk.statistics().and_then(|it| ends(meaning, it));
        let ends = ends.as_ref().map(|ends| ends.each_ref().map(Vec::as_slice));
        match test.may_hold(meaning.kind(), ends) {
            Some(holds) => may_hold &= holds,
            // The test may fail on a row, and skipping the group would hide that error.
            None => return false,
        }
    }
    !may_hold
}

/// Returns the minimum and the maximum as text. Only for values that are stored as integers,
/// because writers disagree on the order of other types.
fn ends(meaning: Meaning, statistics: &Statistics) -> Option<[Vec<u8>; 2]> {
    let is_whole = match meaning {
        Meaning::Integer | Meaning::Decimal { .. } => true,
        Meaning::Date | Meaning::Timestamp { .. } => true,
        // Old writers compared unsigned numbers as signed.
        Meaning::Unsigned | Meaning::Boolean | Meaning::Float | Meaning::Half => false,
        Meaning::Time { .. } | Meaning::Interval | Meaning::Text | Meaning::Uuid => false,
    };
    let [least, greatest] = match statistics {
        Statistics::Int32(it) => [*it.min_opt()?, *it.max_opt()?].map(i64::from),
        Statistics::Int64(it) => [*it.min_opt()?, *it.max_opt()?],
        _ => return None,
    };
    let ends = [least, greatest].map(|value| {
        let mut text = Vec::new();
        meaning.write_int64(value, &mut text);
        text
    });
    (is_whole && least <= greatest).then_some(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_with_a_common_order_have_ends() {
        let small = Statistics::int32(Some(-1), Some(12), None, None, true);
        let large = Statistics::int64(Some(-5), Some(1_000), None, Some(3), false);
        let text = |statistics: &Statistics, meaning: Meaning| {
            let ends = ends(meaning, statistics);
            ends.map(|ends| ends.map(|end| String::from_utf8(end).unwrap()).join(" "))
        };
        let decimal = Meaning::Decimal { scale: 1 };
        for (statistics, meaning, expected) in [
            (&small, Meaning::Integer, Some("-1 12")),
            (&small, Meaning::Date, Some("1969-12-31 1970-01-13")),
            (&small, Meaning::Unsigned, None),
            (&large, decimal, Some("-0.5 100.0")),
            (&large, Meaning::Time { unit_ns: 1_000 }, None),
        ] {
            assert_eq!(
                text(statistics, meaning).as_deref(),
                expected,
                "{meaning:?}"
            );
        }
        let unknown = Statistics::int64(None, Some(7), None, Some(3), false);
        assert_eq!(text(&unknown, Meaning::Integer), None);
        let mistaken = Statistics::int64(Some(8), Some(7), None, Some(3), false);
        assert_eq!(text(&mistaken, Meaning::Integer), None);
        let texts = Statistics::byte_array(Some("a".into()), Some("b".into()), None, None, false);
        assert_eq!(text(&texts, Meaning::Text), None);
    }
}
