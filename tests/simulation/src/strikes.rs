//! Records the faults of a run, so that a failure can shrink and pairs of faults can be counted.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::event::{MachineAt, MasterAt};
use crate::recipe::{Fault, all_faults};

/// One fault at its place.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Strike {
    pub at_ms: u64,
    /// The time until the next one.
    pub gap_ms: u64,
    pub fault: Fault,
    pub master: MasterAt,
    pub machine: MachineAt,
}

impl fmt::Display for Strike {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fault, master, machine) = (self.fault, self.master, self.machine);
        write!(f, "{fault:?} at seat {master} or machine {machine}")
    }
}

/// The faults of a run, numbered in their order.
#[derive(Debug, Clone, Default)]
pub struct Strikes {
    all: Vec<Strike>,
    /// In a run that repeats another one: the numbers of the faults that happen again.
    only: Option<BTreeSet<usize>>,
    next: usize,
}

impl Strikes {
    /// Returns the faults for a run that repeats only some of these.
    #[must_use]
    pub fn only(&self, numbers: &[usize]) -> Self {
        Self {
            all: self.all.clone(),
            only: Some(numbers.iter().copied().collect()),
            next: 0,
        }
    }

    /// Returns the numbers of the faults that have happened.
    #[must_use]
    pub fn numbers(&self) -> Vec<usize> {
        self.happened().map(|(number, _)| number).collect()
    }

    /// Returns the time until the next fault, and this one unless it is left out.
    pub(crate) fn take(&mut self, drawn: Strike) -> (u64, Option<Strike>) {
        let number = self.next;
        self.next += 1;
        let Some(only) = &self.only else {
            self.all.push(drawn);
            return (drawn.gap_ms, Some(drawn));
        };
        let strike = self.all.get(number).copied();
        let gap_ms = strike.unwrap_or(drawn).gap_ms;
        if only.contains(&number) {
            (gap_ms, strike)
        } else {
            (gap_ms, None)
        }
    }

    fn happened(&self) -> impl Iterator<Item = (usize, &Strike)> {
        let is_kept = |number: &usize| self.only.as_ref().is_none_or(|only| only.contains(number));
        let due = self.all.iter().enumerate().take(self.next);
        due.filter(move |(number, _)| is_kept(number))
    }
}

impl fmt::Display for Strikes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.happened().try_for_each(|(number, strike)| {
            writeln!(f, "{number:>3} {:>6} ms {strike}", strike.at_ms)
        })
    }
}

/// Counts the runs that had both faults of a pair.
#[derive(Debug, Clone)]
pub struct Pairs(BTreeMap<(Fault, Fault), u64>);

impl Default for Pairs {
    fn default() -> Self {
        Self(pairs_of(&all_faults()).map(|pair| (pair, 0)).collect())
    }
}

impl Pairs {
    /// Counts the pairs of one run.
    pub fn add(&mut self, strikes: &Strikes) {
        let faults = strikes.happened().map(|(_, strike)| strike.fault).collect();
        for pair in pairs_of(&faults) {
            *self.0.entry(pair).or_default() += 1;
        }
    }

    /// Returns the pairs that no run had.
    #[must_use]
    pub fn missing(&self) -> Vec<String> {
        let missing = self.0.iter().filter(|(_, runs)| **runs == 0);
        missing.map(|(pair, _)| format!("{pair:?}")).collect()
    }
}

impl fmt::Display for Pairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (all, missing) = (self.0.len(), self.missing().len());
        write!(f, "{} of {all} pairs of faults have met", all - missing)?;
        let rarest = self.0.iter().min_by_key(|(_, runs)| **runs);
        rarest.map_or(Ok(()), |(pair, runs)| {
            write!(f, "; the rarest is {pair:?}, in {runs} runs")
        })
    }
}

fn pairs_of(faults: &BTreeSet<Fault>) -> impl Iterator<Item = (Fault, Fault)> {
    let with_later = |&first: &Fault| {
        let later = faults.range(first..).skip(1);
        later.map(move |&second| (first, second))
    };
    faults.iter().flat_map(with_later)
}
