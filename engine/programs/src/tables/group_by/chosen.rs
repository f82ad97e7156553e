//! Decides which groups a reducer writes, by looking at their output lines. A group must meet the
//! condition and, if there is a limit, be among the first in the order.
//!
//! A later step sorts the groups of all parts. Applying the limit here keeps its input small.

use vivat_mapreduce::{CsvHeader, CsvRow, Output, ProgramError, Record};

use super::questions::GroupRequest;
use crate::tables::ask::Expression;
use crate::tables::ask::order::{self, FoundKey, OrderKey};
use crate::tables::sort::best::Best;
use crate::tables::table::Missing;

/// The rules for groups.
#[derive(Debug)]
pub(super) struct Rules {
    having: Option<Expression>,
    /// The `limit-by` columns, followed by the `order-by` columns.
    order: Vec<OrderKey>,
    /// Number of `limit-by` columns in `order`.
    by: usize,
    /// Maximum number of groups; 0 means no limit.
    limit: usize,
    missing: Missing,
}

impl Rules {
    pub(super) fn with_limit(asked: &GroupRequest, limit: usize) -> Result<Self, String> {
        let mut order = order::parse(&asked.limit_by)?;
        let by = order.len();
        order.extend(order::parse(&asked.order)?);
        Ok(Self {
            having: asked.having.clone(),
            order,
            by,
            limit,
            missing: Missing::from_list(&asked.missing),
        })
    }

    /// Returns whether all groups are written as they come.
    pub(super) fn take_all(&self) -> bool {
        self.having.is_none() && self.limit == 0
    }
}

/// The groups of one part.
pub(super) struct Chosen<'t> {
    rules: &'t Rules,
    /// The columns of the output, once they are known.
    found: Option<ChosenGroup>,
    row: CsvRow,
    best: Best,
    key: Vec<u8>,
    buffer: Vec<u8>,
}

struct ChosenGroup {
    columns: usize,
    having: Vec<usize>,
    order: Vec<FoundKey>,
}

impl<'t> Chosen<'t> {
    pub(super) fn new(rules: &'t Rules) -> Self {
        Self {
            rules,
            found: None,
            row: CsvRow::default(),
            best: Best::new(rules.limit),
            key: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Returns true if the caller should write the group now. With a limit, the line is buffered
    /// instead, as long as the group is among the first. `names` writes the column names.
    pub(super) fn takes(
        &mut self,
        line: &[u8],
        names: impl FnOnce(&mut Vec<u8>),
        out: &mut Output<'_>,
    ) -> Result<bool, ProgramError> {
        let rules = self.rules;
        let found = match &mut self.found {
            Some(found) => found,
            None => {
                self.buffer.clear();
                names(&mut self.buffer);
                self.found.insert(found_in(rules, &self.buffer)?)
            }
        };
        let record = Record {
            bytes: line,
            offset: 0,
        };
        let fields = self.row.read(record, found.columns)?;
        if let Some(having) = &rules.having
            && !having.holds(&found.having, &rules.missing, fields)?
        {
            return Ok(false);
        }
        if rules.limit == 0 {
            return Ok(true);
        }
        self.key.clear();
        for key in &found.order {
            key.encode(&rules.missing, fields, &mut self.buffer, &mut self.key)?;
        }
        let group = order::encoded_bytes(&self.key, rules.by);
        if self.best.offer(&self.key, group, line) {
            self.finish(out);
        }
        Ok(false)
    }

    /// Writes the groups that were kept.
    pub(super) fn finish(&mut self, out: &mut Output<'_>) {
        self.best.take(|_, line| out.line(line));
    }
}

fn found_in(rules: &Rules, names: &[u8]) -> Result<ChosenGroup, ProgramError> {
    let header = CsvHeader::parse(names, true)?;
    let header = header.ok_or_else(|| ProgramError::new("the result has no columns"))?;
    let having = rules.having.as_ref().map(|it| it.places(&header));
    let order = rules.order.iter().map(|key| key.found(&header));
    Ok(ChosenGroup {
        columns: header.names().len(),
        having: having.transpose()?.unwrap_or_default(),
        order: order.collect::<Result<_, _>>()?,
    })
}
