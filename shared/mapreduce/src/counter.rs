//! Counters: named sums of an attempt.
//!
//! A task looks a counter up once and keeps the handle, so adding needs no look-up. The number of
//! names is bounded, because the sums of every attempt are part of its report.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use vivat_shared::attempt::Counters;
use vivat_shared::attempt::counters::{escaped, is_users};
use vivat_shared::details::{Detail, Details, DroppedCounters, Observations};
use vivat_shared::passed_over::PassedOver;
use vivat_shared::{compat, limits};

/// Why a counter was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CounterError {
    /// The attempt already has as many counters as it may report.
    #[error("counter `{name}` is one more than the {counters_max} that a task may have")]
    TooMany {
        /// The name asked for.
        name: String,
        /// Maximum number of counters that a task may have.
        counters_max: usize,
    },
    /// The name is empty or too long.
    #[error("a counter's name has 1 to {bytes_max} bytes, this one has {bytes}")]
    BadName {
        /// Its length.
        bytes: usize,
        /// The longest allowed.
        bytes_max: usize,
    },
}

/// A handle to one counter of a task.
#[derive(Debug, Clone)]
pub struct Counter {
    sum: Rc<Cell<u64>>,
}

impl Counter {
    /// Adds `amount`; the sum saturates at `u64::MAX`.
    #[inline]
    pub fn add(&self, amount: u64) {
        self.sum.set(self.sum.get().saturating_add(amount));
    }
}

/// Counts the records that a map skipped for one reason, and stores where the first one begins.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    count: Rc<Cell<u64>>,
    first: Rc<Cell<Option<u64>>>,
}

impl Tally {
    /// Counts one more record, which begins at `offset` of the file.
    #[cold]
    pub fn add(&self, offset: u64) {
        self.add_all(1, offset);
    }

    /// Counts several records, the first of which begins at `offset`.
    pub fn add_all(&self, count: u64, offset: u64) {
        self.count.set(self.count.get().saturating_add(count));
        if self.first.get().is_none_or(|first| offset < first) {
            self.first.set(Some(offset));
        }
    }

    /// Returns how many records were counted.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count.get()
    }

    /// Returns the offset of the first of them.
    #[must_use]
    pub fn first(&self) -> Option<u64> {
        self.first.get()
    }
}

/// All counters of one task.
#[derive(Debug, Default)]
pub struct CounterSet {
    sums: RefCell<BTreeMap<String, Rc<Cell<u64>>>>,
    passed_over: RefCell<BTreeMap<PassedOver, Tally>>,
    /// A counter was refused, because there are too many.
    is_overfull: Cell<bool>,
    details: RefCell<Details>,
}

impl CounterSet {
    /// Returns the counter of that name, and creates it if it is new. If Vivat uses the name
    /// itself, the counter has a backslash before it.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is empty or longer than [`limits::NAME_BYTES_MAX`], or if there
    /// are too many counters. The limit is [`limits::COUNTERS_MAX`], minus a reserve for built-in
    /// counters.
    pub fn counter(&self, name: &str) -> Result<Counter, CounterError> {
        if name.is_empty() || name.len() > limits::NAME_BYTES_MAX {
            return Err(CounterError::BadName {
                bytes: name.len(),
                bytes_max: limits::NAME_BYTES_MAX,
            });
        }
        let mut sums = self.sums.borrow_mut();
        // Only a reserved name is missing here each time, so others are not checked again.
        if let Some(sum) = sums.get(name).or_else(|| sums.get(&*escaped(name))) {
            return Ok(Counter { sum: sum.clone() });
        }
        let name = &*escaped(name);
        let is_full = self.is_overfull.get()
            || sums.keys().filter(|name| is_users(name)).count() >= USER_COUNTERS_MAX;
        if is_full && is_users(name) {
            self.is_overfull.set(true);
            return Err(CounterError::TooMany {
                name: name.to_owned(),
                counters_max: USER_COUNTERS_MAX,
            });
        }
        let sum = Rc::new(Cell::new(0));
        sums.insert(name.to_owned(), sum.clone());
        Ok(Counter { sum })
    }

    /// Returns the tally for records that are skipped for `reason`. Users see it at the end of the
    /// job.
    #[must_use]
    pub fn tally(&self, reason: PassedOver) -> Tally {
        self.passed_over
            .borrow_mut()
            .entry(reason)
            .or_default()
            .clone()
    }

    /// Returns the reasons for which records were skipped, with their tallies.
    #[must_use]
    pub fn passed_over(&self) -> Vec<(PassedOver, Tally)> {
        let tallies = self.passed_over.borrow();
        let told = tallies.iter().filter(|(_, tally)| tally.count() > 0);
        told.map(|(reason, tally)| (*reason, tally.clone()))
            .collect()
    }

    /// Adds a detail to the task's report. It is for built-in programs.
    #[doc(hidden)]
    pub fn tell(&self, detail: &impl Detail) {
        self.details.borrow_mut().add(detail);
    }

    /// Returns what the task reports: its sums, its tallies, and details.
    #[must_use]
    pub fn observations(&self) -> Observations {
        let mut counters = self.sums();
        let mut details = compat::take_details(&mut counters);
        details.merge(&self.details.borrow());
        details.extend(self.is_overfull.get().then_some(DroppedCounters {}));
        for (reason, tally) in self.passed_over() {
            counters.insert(reason.counter().to_owned(), tally.count());
        }
        Observations { counters, details }
    }

    /// Returns the sums so far, including counters that are still zero.
    #[must_use]
    pub fn sums(&self) -> Counters {
        let sums = self.sums.borrow();
        sums.iter()
            .map(|(name, sum)| (name.clone(), sum.get()))
            .collect()
    }
}

/// Counters reserved for the names in [`vivat_shared::attempt::counters`].
const BUILT_IN_COUNTERS_MAX: usize = 32;
const USER_COUNTERS_MAX: usize = limits::COUNTERS_MAX - BUILT_IN_COUNTERS_MAX;
