//! The names of the columns that a model has learned from.
//!
//! Weights are tied to columns only by position. A model trained on a table also stores the column
//! names, so it can find its columns in another table in any order.

use std::collections::BTreeSet;

use vivat_mapreduce::{CsvHeader, CsvRow, ProgramError, Record};

use super::model::Model;
use crate::tables::table::names::list;
use crate::tables::table::write::fields;

/// The key in a model's facts that holds the names, as a CSV header line.
const FACT: &str = "columns";

/// Distinct column names, with the class last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Learned {
    names: Vec<String>,
}

impl Learned {
    /// Returns the names in a model. Returns `None` if it has learned from lines, or from a table
    /// with several columns of one name.
    pub(super) fn from_model(model: &Model) -> Option<Self> {
        let line = model.facts.get(FACT)?;
        let header = CsvHeader::parse(line.as_bytes(), true).ok().flatten()?;
        let names = header.names().iter();
        let names = names.map(|name| String::from_utf8_lossy(name).into_owned());
        let names: Vec<String> = names.collect();
        let different = names.iter().collect::<BTreeSet<_>>().len();
        (different == names.len()).then_some(Self { names })
    }

    /// Stores names in a model.
    pub(super) fn note(names: &[String], model: &mut Model) {
        let mut line = Vec::new();
        fields(names.iter().map(|name| name.as_bytes()), &mut line);
        model.note(FACT, String::from_utf8_lossy(&line));
    }

    /// Returns the positions of the model's columns in a table; the class may be missing. Returns
    /// `None` if the user has listed columns with other names: they are then matched by position.
    ///
    /// # Errors
    ///
    /// Returns an error if a column is missing, or if the list has it at a different position.
    pub(super) fn places(
        &self,
        table: &CsvHeader,
        is_listed: bool,
    ) -> Result<Option<Vec<usize>>, ProgramError> {
        let Some((class, features)) = self.names.split_last() else {
            return Ok(None);
        };
        let places = features.iter().map(|name| table.column(name));
        match places.collect::<Result<Vec<usize>, _>>() {
            Ok(mut places) => {
                places.extend(table.column(class).ok());
                Ok(Some(places))
            }
            Err(_) if is_listed => self.check_places(table).map(|()| None),
            Err(error) => {
                let detail = format!("{}; {}", error.detail, self.advice());
                Err(ProgramError::at(0, detail))
            }
        }
    }

    /// Checks that none of the model's columns is at a different position in the table.
    ///
    /// # Errors
    ///
    /// Returns an error that names the first one.
    pub(super) fn check_places(&self, table: &CsvHeader) -> Result<(), ProgramError> {
        let is_elsewhere = |(place, name): &(usize, &String)| {
            let found = table.column(name);
            found.is_ok_and(|found| found != *place)
        };
        let mut names = self.names.iter().enumerate();
        match names.find(is_elsewhere) {
            None => Ok(()),
            Some((_, name)) => Err(ProgramError::new(format!(
                "column `{name}` is not at the same position as in the model; {}",
                self.advice()
            ))),
        }
    }

    fn advice(&self) -> String {
        let names = list(self.names.iter().map(String::as_str));
        format!("the model has learned from {names}: -p columns=... lists columns in this order")
    }
}

/// Extracts a model's columns from the rows of a table.
#[derive(Debug)]
pub(super) struct ChosenColumns {
    /// Number of columns in the table.
    columns: usize,
    places: Vec<usize>,
    row: CsvRow,
    line: Vec<u8>,
}

impl ChosenColumns {
    pub(super) fn new(table: &CsvHeader, places: Vec<usize>) -> Self {
        Self {
            columns: table.names().len(),
            places,
            row: CsvRow::default(),
            line: Vec::new(),
        }
    }

    /// Returns a line with the columns of the model.
    ///
    /// # Errors
    ///
    /// Returns what is wrong with the row.
    pub(super) fn line(&mut self, row: Record<'_>) -> Result<&[u8], String> {
        let found = self.row.read(row, self.columns);
        let found = found.map_err(|error| error.detail)?;
        self.line.clear();
        let chosen = self.places.iter().map(|place| found.get(*place));
        fields(chosen, &mut self.line);
        Ok(&self.line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(line: &str) -> CsvHeader {
        let header = CsvHeader::parse(line.as_bytes(), true).expect("it is one");
        header.expect("it is whole")
    }

    fn learned(names: &[&str]) -> Option<Learned> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut model = Model::default();
        Learned::note(&names, &mut model);
        Learned::from_model(&model)
    }

    #[test]
    fn columns_are_found_wherever_a_table_has_them() {
        let learned = learned(&["a,b", "c", "class"]).expect("they differ");
        let places = |line, is_listed| learned.places(&header(line), is_listed);
        assert_eq!(places("class,c,x,\"a,b\"", false), Ok(Some(vec![3, 1, 0])));
        assert_eq!(places("C,\"a,b\"", true), Ok(Some(vec![1, 0])));
        let missing = places("c,class", false).expect_err("a column is missing");
        let told = "no column `a,b`, there are: c, class";
        assert!(missing.detail.contains(told), "{missing}");
        let advice = "learned from \"a,b\",c,class: -p columns=";
        assert!(missing.detail.contains(advice), "{missing}");
        // Other names are taken in the order of the list.
        assert_eq!(places("x,y,class", true), Ok(None));
        assert!(places("c,y,class", true).is_err());
    }

    #[test]
    fn columns_of_one_name_are_not_told_apart_by_it() {
        assert_eq!(learned(&["a", "a", "class"]), None);
        assert_eq!(Learned::from_model(&Model::default()), None);
    }
}
