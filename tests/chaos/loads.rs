//! Loads of only the new files into one Delta table, one after the other. Each must add exactly the
//! rows of its own file (S21).

use std::fs;
use std::path::PathBuf;

use crate::home::Home;

const ROWS_PER_FILE: usize = 2_000;

/// A folder that the client and all workers have under the same path.
#[derive(Clone)]
pub struct Lake(pub PathBuf);

impl Lake {
    fn files(&self) -> usize {
        fs::read_dir(self.0.join("raw")).map_or(0, Iterator::count)
    }

    /// Writes the input of the next load.
    pub fn add_file(&self) {
        let first = self.files() * ROWS_PER_FILE;
        let ids = first..first + ROWS_PER_FILE;
        let rows: String = ids.map(|id| format!("{id},{}\n", id % 5)).collect();
        let folder = self.0.join("raw");
        fs::create_dir_all(&folder).expect("the test owns it");
        fs::write(
            folder.join(format!("{first}.csv")),
            format!("id,shop\n{rows}"),
        )
        .expect("the test owns it");
    }

    /// Returns the arguments that submit a load, except for its key.
    pub fn job(&self) -> String {
        let lake = self.0.display();
        format!(
            "sql --detach --table raw=file://{lake}/raw --only-new raw --split-size 16KiB \
             --output file://{lake}/table --parts-format delta --append --partition-by shop"
        )
    }

    /// Returns true if the table has each row of each file once.
    pub fn is_right(&self, home: &Home) -> bool {
        let table = self.0.join("table");
        let query = format!(
            "select count(*) n, count(distinct id) ids from '{}'",
            table.display()
        );
        let rows = self.files() * ROWS_PER_FILE;
        let counted = home.insist(&["sql", "--cluster", "embedded", &query]);
        counted.stdout == format!("n,ids\n{rows},{rows}\n").as_bytes()
    }
}
