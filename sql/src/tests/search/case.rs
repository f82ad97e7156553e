//! What one seed makes: tables, a query, and the settings with which it runs.

use std::fmt;

use vivat_testkit::dice::Dice;

use super::draw::{Drawer, Features};
use super::tables::Table;
use super::tree::Node;
use crate::choices::Rule;
use crate::tests::{ONE_TASK, SLOTS};

const TABLE_NAMES: [&str; 3] = ["ta", "tb", "tc"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Settings {
    /// As in `VIVAT_PLAN_RULES`.
    pub(super) rules: String,
    pub(super) split_bytes: u64,
    pub(super) slots: u32,
    pub(super) memory_bytes: usize,
    /// So many earlier plans have run out of memory.
    pub(super) shortages: usize,
    pub(super) lowers_thresholds: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            rules: "all=on".to_owned(),
            split_bytes: ONE_TASK,
            slots: SLOTS,
            memory_bytes: 256 << 20,
            shortages: 0,
            lowers_thresholds: false,
        }
    }
}

impl Settings {
    fn draw(dice: &mut Dice) -> Self {
        let rules = match dice.up_to(9) {
            0..=1 => "all=on".to_owned(),
            2..=7 => "all=always".to_owned(),
            _ => Rule::ALL
                .map(|rule| format!("{rule}={}", dice.pick(&["off", "always"]).unwrap()))
                .join(","),
        };
        let mut settings = Self {
            rules,
            lowers_thresholds: dice.chance(50),
            ..Self::default()
        };
        if dice.chance(50) {
            settings.split_bytes = *dice.pick(&[24, 200, 2_000]).unwrap();
            settings.slots = *dice.pick(&[2, 2, 2, 3, 3, 3, 3, 7, 7, 64]).unwrap();
            // With little memory, tables are hashed that would otherwise be broadcast.
            settings.memory_bytes = *dice.pick(&[256 << 20, 4 << 20]).unwrap();
            settings.shortages = *dice.pick(&[0, 0, 0, 0, 0, 1, 1, 2, 3, 4]).unwrap();
        }
        settings
    }
}

#[derive(Debug, Clone)]
pub(super) struct Case {
    pub(super) features: Features,
    pub(super) tables: Vec<Table>,
    pub(super) statement: Node,
    pub(super) settings: Settings,
}

impl Case {
    pub(super) fn draw(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let features = Features::draw(&mut dice);
        Self {
            features,
            statement: Drawer::statement(dice.split(), features),
            settings: Settings::draw(&mut dice.split()),
            tables: Vec::from(TABLE_NAMES.map(|name| Table::draw(name, &mut dice, features))),
        }
    }

    /// Returns the tables that the query reads.
    pub(super) fn used_tables(&self) -> Vec<&Table> {
        let text = self.statement.script().text();
        let words = Vec::from_iter(text.split(|character: char| !character.is_alphanumeric()));
        let used = self
            .tables
            .iter()
            .filter(|table| words.contains(&table.name));
        used.collect()
    }

    /// Returns true if the query fixes the order of its rows.
    pub(super) fn is_ordered(&self) -> bool {
        self.statement.children[0].rule() == "ordered"
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for table in self.used_tables() {
            writeln!(f, "  /* {:?} */ {}", table.format, table.statements())?;
        }
        if self.settings != Settings::default() {
            writeln!(f, "  /* {:?} */", self.settings)?;
        }
        write!(f, "  {}", self.statement.script().text())
    }
}
