//! Converts details, whatever their kinds.

use vivat_shared::details::{Details, Group, Merge, Rule, Scope};

use crate::v1::{DetailGroup, detail_group as wire};

/// Converts details to their messages.
#[must_use]
pub fn details_to_wire(details: &Details) -> Vec<DetailGroup> {
    details
        .groups()
        .map(|(kind, group)| group_to_wire(kind, group))
        .collect()
}

/// Converts details from their messages, and drops what exceeds their bounds.
#[must_use]
pub fn details_from_wire(groups: &[DetailGroup]) -> Details {
    let mut details = Details::default();
    for group in groups {
        details.merge_group(&group.kind, &group_from_wire(group));
    }
    details
}

fn group_to_wire(kind: &str, group: &Group) -> DetailGroup {
    let merge = match group.rule.merge {
        Merge::First => wire::Merge::First,
        Merge::Sum => wire::Merge::Sum,
    };
    let scope = match group.rule.scope {
        Scope::Work => wire::Scope::Work,
        Scope::Step => wire::Scope::Step,
        Scope::Job => wire::Scope::Job,
        Scope::Failure => wire::Scope::Failure,
    };
    DetailGroup {
        kind: kind.to_owned(),
        merge: merge.into(),
        scope: scope.into(),
        keys_max: group.rule.keys_max.into(),
        values: group
            .values
            .iter()
            .map(|(key, value)| (key.clone(), value.clone().into()))
            .collect(),
        has_overflowed: group.has_overflowed,
    }
}

fn group_from_wire(group: &DetailGroup) -> Group {
    let merge = match group.merge() {
        wire::Merge::First | wire::Merge::Unspecified => Merge::First,
        wire::Merge::Sum => Merge::Sum,
    };
    let scope = match group.scope() {
        wire::Scope::Work | wire::Scope::Unspecified => Scope::Work,
        wire::Scope::Step => Scope::Step,
        wire::Scope::Job => Scope::Job,
        wire::Scope::Failure => Scope::Failure,
    };
    let keys_max = u8::try_from(group.keys_max).unwrap_or(u8::MAX);
    Group {
        rule: Rule {
            merge,
            scope,
            keys_max,
        },
        values: group
            .values
            .iter()
            .map(|(key, value)| (key.clone(), value.to_vec()))
            .collect(),
        // With the rule of a later release, the first detail may not be all.
        has_overflowed: group.has_overflowed || group.merge() == wire::Merge::Unspecified,
    }
}
