//! Translates Hadoop's properties for a step. Only properties that decide what a reducer gets are
//! translated. They are refused if they name a class or a separator that does not exist here. All
//! properties are in the environment of the tasks.

use std::collections::BTreeMap;

use vivat_shared::limits::REDUCERS_MAX;
use vivat_view::failure::Failure;

use super::describe::{Description, Step};

/// What the properties decide.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Shape {
    /// Number of partitions, if set.
    pub reducers: Option<u32>,
    /// Nothing is reduced: the mappers' output is the result.
    pub map_only: bool,
    /// Number of fields in the key, if set.
    pub key_fields: Option<u32>,
    /// How many fields of the key decide the partition, if set.
    pub partition_fields: Option<u32>,
    /// The `-k` options for partitioning, unless they just select the key's first fields.
    pub partition_by: Option<String>,
    /// The `-k` options for sorting, unless keys are sorted by their bytes.
    pub sort_by: Option<String>,
    /// Whether values are sorted within a key.
    pub sort_values: bool,
    /// Warnings about properties that are ignored.
    pub warnings: Vec<String>,
}

const REDUCERS: [&str; 2] = ["mapreduce.job.reduces", "mapred.reduce.tasks"];
const KEY_FIELDS: [&str; 1] = ["stream.num.map.output.key.fields"];
const PARTITION: [&str; 2] = [
    "mapreduce.partition.keypartitioner.options",
    "mapred.text.key.partitioner.options",
];
const PARTITION_FIELDS: [&str; 1] = ["num.key.fields.for.partition"];
const COMPARATOR: [&str; 2] = [
    "mapreduce.job.output.key.comparator.class",
    "mapred.output.key.comparator.class",
];
const ORDER: [&str; 2] = [
    "mapreduce.partition.keycomparator.options",
    "mapred.text.key.comparator.options",
];
const SEPARATORS: [&str; 5] = [
    "stream.map.output.field.separator",
    "stream.map.input.field.separator",
    "stream.reduce.input.field.separator",
    "mapreduce.map.output.key.field.separator",
    "map.output.key.field.separator",
];
const BY_FIELDS: &str = "KeyFieldBasedPartitioner";
const BY_HASH: &str = "HashPartitioner";

/// Returns what the properties of a step decide.
///
/// # Errors
///
/// Exit 2, naming the property.
pub fn shape(job: &Description, step: &Step, number: usize) -> Result<Shape, Failure> {
    let conf = &step.jobconf;
    check_separators(conf, number)?;
    if find(conf, &REDUCERS).is_some_and(|(_, value)| value.trim() == "0") {
        return Ok(Shape {
            map_only: true,
            ..Shape::default()
        });
    }
    let mut shape = Shape {
        reducers: reducers(conf, number)?,
        sort_by: order(conf, number)?,
        ..Shape::default()
    };
    let key_fields = whole(conf, &KEY_FIELDS, number)?;
    // To sort values, mrjob tells Hadoop that the key has two fields, and that the first one
    // decides the partition. A script may override this.
    if job.sort_values && key_fields.is_none_or(|fields| fields == 2) {
        shape.sort_values = true;
        return Ok(shape);
    }
    shape.key_fields = key_fields;
    let partitioner = job.partitioner.as_deref();
    let class = partitioner.map(|class| class.rsplit('.').next().unwrap_or(class));
    shape.partition_fields = match class {
        _ if job.sort_values => Some(1),
        None | Some(BY_HASH) => None,
        Some(BY_FIELDS) => match partition_fields(conf, number)? {
            Deciding::Leading(fields) => fields,
            Deciding::Parts(parts) => {
                shape.partition_by = Some(parts);
                None
            }
        },
        Some(other) => {
            shape.warnings.push(format!(
                "step {number}: the partitioner {other} is Java; keys are spread by their hash"
            ));
            None
        }
    };
    let keys = shape.key_fields.unwrap_or(1);
    shape.partition_fields = shape.partition_fields.filter(|fields| *fields < keys);
    Ok(shape)
}

fn find<'a>(
    conf: &'a BTreeMap<String, String>,
    names: &[&'static str],
) -> Option<(&'static str, &'a str)> {
    names
        .iter()
        .find_map(|name| conf.get(*name).map(|value| (*name, value.as_str())))
}

fn refused(number: usize, name: &str, value: &str, why: &str) -> Failure {
    Failure::usage(format!("step {number}: {name} = `{value}`: {why}"))
}

fn whole(
    conf: &BTreeMap<String, String>,
    names: &[&'static str],
    number: usize,
) -> Result<Option<u32>, Failure> {
    let Some((name, value)) = find(conf, names) else {
        return Ok(None);
    };
    let parsed = value.trim().parse().ok().filter(|number| *number > 0);
    parsed
        .map(Some)
        .ok_or_else(|| refused(number, name, value, "a whole number, at least 1, is needed"))
}

fn reducers(conf: &BTreeMap<String, String>, number: usize) -> Result<Option<u32>, Failure> {
    let reducers = whole(conf, &REDUCERS, number)?;
    match (reducers, find(conf, &REDUCERS)) {
        (Some(wanted), Some((name, value))) if wanted > REDUCERS_MAX => {
            let why = format!("there are at most {REDUCERS_MAX}");
            Err(refused(number, name, value, &why))
        }
        (reducers, _) => Ok(reducers),
    }
}

/// What decides a partition.
enum Deciding {
    /// The first fields of the key: this many, or all if `None`.
    Leading(Option<u32>),
    /// The parts of the key that these options name.
    Parts(String),
}

/// Returns what decides the partition. `-k1,N` means the first N fields. `-k1` means all fields,
/// and so does Hadoop's default.
fn partition_fields(conf: &BTreeMap<String, String>, number: usize) -> Result<Deciding, Failure> {
    let Some((_, value)) = find(conf, &PARTITION).filter(|(_, value)| !value.trim().is_empty())
    else {
        return whole(conf, &PARTITION_FIELDS, number).map(Deciding::Leading);
    };
    let leading = ranges(value).and_then(|ranges| covered(&ranges));
    Ok(leading.map_or_else(|| Deciding::Parts(value.to_owned()), Deciding::Leading))
}

/// Returns the options for the order of keys, or `None` if keys are sorted by their bytes, field by
/// field.
fn order(conf: &BTreeMap<String, String>, number: usize) -> Result<Option<String>, Failure> {
    match find(conf, &COMPARATOR) {
        Some((_, class)) if class.ends_with("KeyFieldBasedComparator") => {}
        Some((name, class)) if !class.ends_with(".Text$Comparator") => {
            let why = "this class is Java: keys are sorted by their bytes, or by \
                org.apache.hadoop.mapred.lib.KeyFieldBasedComparator and its options";
            return Err(refused(number, name, class, why));
        }
        None | Some(_) => return Ok(None),
    }
    let options = find(conf, &ORDER).map(|(_, value)| value);
    let options = options.filter(|value| !value.trim().is_empty());
    let is_usual = |value: &&str| ranges(value).and_then(|ranges| covered(&ranges)).is_some();
    Ok(options.filter(|value| !is_usual(value)).map(str::to_owned))
}

fn check_separators(conf: &BTreeMap<String, String>, number: usize) -> Result<(), Failure> {
    let other = SEPARATORS
        .iter()
        .filter_map(|name| conf.get(*name).map(|value| (name, value)))
        .find(|(_, value)| value.as_str() != "\t");
    match other {
        None => Ok(()),
        Some((name, value)) => Err(refused(number, name, value, "fields are separated by tabs")),
    }
}

/// One `-kFIRST[,LAST]`. Without LAST it means all fields that follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Range {
    first: u32,
    last: Option<u32>,
}

/// Parses `-k` options. Returns `None` if they name anything but whole fields.
fn ranges(options: &str) -> Option<Vec<Range>> {
    // `-k 1,1` is `-k1,1`.
    let options = options.replace("-k ", "-k");
    options.split_whitespace().map(range).collect()
}

fn range(option: &str) -> Option<Range> {
    let fields = option.strip_prefix("-k")?;
    let (first, last) = match fields.split_once(',') {
        Some((first, last)) => (first, Some(last)),
        None => (fields, None),
    };
    let last = match last {
        Some(last) => Some(last.parse().ok()?),
        None => None,
    };
    Some(Range {
        first: first.parse().ok()?,
        last,
    })
}

/// Returns how many fields the ranges cover from the first one on. `Some(None)` means all fields,
/// `None` that the ranges do not begin with the first field or have gaps.
#[expect(
    clippy::option_option,
    reason = "all fields, so many fields, or neither"
)]
fn covered(ranges: &[Range]) -> Option<Option<u32>> {
    let mut fields = 0;
    for range in ranges {
        if range.first != fields + 1 {
            return None;
        }
        match range.last {
            None => return Some(None),
            Some(last) if last >= range.first => fields = last,
            Some(_) => return None,
        }
    }
    Some((fields > 0).then_some(fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(conf: &[(&str, &str)], partitioner: Option<&str>, sort_values: bool) -> Option<Shape> {
        let own = |text: &str| text.to_owned();
        let job = Description {
            partitioner: partitioner.map(own),
            sort_values,
            ..Description::default()
        };
        let step = Step {
            jobconf: conf
                .iter()
                .map(|(key, value)| (own(key), own(value)))
                .collect(),
            ..Step::default()
        };
        shape(&job, &step, 1).ok()
    }

    #[test]
    fn step_without_properties_leaves_all_to_the_flags() {
        assert_eq!(of(&[], None, false), Some(Shape::default()));
        let other = of(&[("mapreduce.map.memory.mb", "512")], None, false);
        assert_eq!(other, Some(Shape::default()));
    }

    #[test]
    fn number_of_reduces_is_taken_by_both_of_its_names_and_within_bounds() {
        for name in REDUCERS {
            let shape = of(&[(name, " 7 ")], None, false).unwrap();
            assert_eq!(shape.reducers, Some(7));
            for wrong in ["-1", "many", "1000000000"] {
                assert_eq!(of(&[(name, wrong)], None, false), None, "{wrong}");
            }
            assert!(of(&[(name, "0")], None, true).unwrap().map_only);
        }
    }

    #[test]
    fn fields_of_the_key_decide_the_partition_as_far_as_the_partitioner_is_told() {
        let by_fields = Some("org.apache.hadoop.mapred.lib.KeyFieldBasedPartitioner");
        let shape = |options: &str| {
            let conf = [(KEY_FIELDS[0], "3"), (PARTITION[0], options)];
            of(&conf, by_fields, false).map(|shape| shape.partition_fields)
        };
        assert_eq!(shape("-k1,1"), Some(Some(1)));
        assert_eq!(shape("-k 1,2"), Some(Some(2)));
        assert_eq!(shape("-k1,1 -k2,2"), Some(Some(2)));
        assert_eq!(shape("-k1,3"), Some(None));
        assert_eq!(shape("-k1"), Some(None));
        assert_eq!(shape(""), Some(None));
        for other in ["-k2,2", "-k1.2,1.3", "-k1,1n -k2"] {
            let conf = [(KEY_FIELDS[0], "3"), (PARTITION[0], other)];
            let shape = of(&conf, by_fields, false).unwrap();
            let expected = (Some(other), None);
            assert_eq!(
                (shape.partition_by.as_deref(), shape.partition_fields),
                expected
            );
        }
        let conf = [(KEY_FIELDS[0], "2"), (PARTITION_FIELDS[0], "1")];
        assert_eq!(
            of(&conf, by_fields, false).unwrap().partition_fields,
            Some(1)
        );
        let unread = of(&[(PARTITION[0], "-k2,2")], None, false).unwrap();
        assert_eq!(unread.partition_fields, None);
        let java = of(&[], Some("org.example.Own"), false).unwrap();
        assert_eq!(java.warnings.len(), 1);
    }

    #[test]
    fn sorted_values_are_asked_for_unless_the_script_has_more_fields_in_its_key() {
        let asked = [(KEY_FIELDS[0], "2"), (PARTITION[0], "-k1,1")];
        let shape = of(&asked, None, true).unwrap();
        assert!(shape.sort_values && shape.key_fields.is_none());
        let more = [(KEY_FIELDS[0], "3"), (PARTITION[0], "-k1,1")];
        let shape = of(&more, None, true).unwrap();
        assert_eq!(
            (shape.sort_values, shape.key_fields, shape.partition_fields),
            (false, Some(3), Some(1))
        );
    }

    #[test]
    fn orders_of_parts_of_the_key_are_taken_where_its_bytes_do_not_have_them() {
        let class = "org.apache.hadoop.mapreduce.lib.partition.KeyFieldBasedComparator";
        let order = |options, sort_values| {
            let conf = [(COMPARATOR[0], class), (ORDER[0], options)];
            of(&conf, None, sort_values).unwrap()
        };
        for usual in ["-k1,1", "-k1,1 -k 2,2", ""] {
            assert_eq!(order(usual, false).sort_by, None, "{usual}");
        }
        for other in ["-k1,1 -k2nr", "-k2,2", "-r"] {
            assert_eq!(order(other, false).sort_by.as_deref(), Some(other));
        }
        let by_value = order("-k1,1 -k2,2nr", true);
        assert!(by_value.sort_values && by_value.sort_by.is_some());
        let unread = of(&[(ORDER[0], "-k2nr")], None, false).unwrap();
        assert_eq!(unread.sort_by, None);
    }

    #[test]
    fn classes_and_separators_that_there_are_not_are_refused() {
        assert!(of(&[(COMPARATOR[1], "org.example.Own")], None, false).is_none());
        assert!(of(&[(SEPARATORS[0], ".")], None, false).is_none());
        assert!(of(&[(SEPARATORS[0], "\t")], None, false).is_some());
    }
}
