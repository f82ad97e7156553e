//! Jobs over a folder that all workers share.
//!
//! Each lane loads only its new files into its own Delta table, one load after the other. Each load
//! must add exactly the rows of its own file (S21). Word counts write folders beside the tables.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::harness::{output_bytes, words};
use crate::home::Home;

/// The folder with the inputs of all loads.
pub const RAW: &str = "raw";
const ROWS_PER_FILE: usize = 2_000;
const WORDS: &str = "words.txt";
const WORDS_BYTES: usize = 64 * 1024;

/// A folder that the client and all workers have under the same path.
#[derive(Clone)]
pub struct Lake {
    root: PathBuf,
    /// The outputs of word counts that were right, and have not been looked at again.
    outputs: Arc<Mutex<Vec<PathBuf>>>,
}

impl Lake {
    /// Writes the input of the word counts.
    pub fn create(root: PathBuf) -> Self {
        fs::create_dir(root.join(RAW)).expect("the test owns it");
        fs::write(root.join(WORDS), words::generate(WORDS_BYTES, 7)).expect("the test owns it");
        Self {
            root,
            outputs: Arc::default(),
        }
    }

    fn files(&self, lane: &str) -> usize {
        let prefix = format!("{lane}-");
        let files = fs::read_dir(self.root.join(RAW)).expect("the test owns it");
        let names = files.flatten().map(|file| file.file_name());
        names
            .filter(|name| name.to_string_lossy().starts_with(&prefix))
            .count()
    }

    /// Writes the input of the next load.
    pub fn add_file(&self, lane: &str) {
        let first = self.files(lane) * ROWS_PER_FILE;
        let ids = first..first + ROWS_PER_FILE;
        let rows: String = ids.map(|id| format!("{id},{}\n", id % 5)).collect();
        let file = self.root.join(RAW).join(format!("{lane}-{first}.csv"));
        fs::write(file, format!("id,shop\n{rows}")).expect("the test owns it");
    }

    /// Returns the arguments that submit a load, except for its key. Any worker may get its plan.
    pub fn load(&self, lane: &str) -> String {
        let lake = self.root.display();
        format!(
            "sql --detach --table raw=file://{lake}/{RAW}/{lane}-*.csv --only-new raw \
             --split-size 16KiB --policy random --output file://{lake}/table-{lane} \
             --parts-format delta --append --partition-by shop"
        )
    }

    /// Returns true if the lane's table has each row of each file once.
    pub fn is_loaded(&self, home: &Home) -> bool {
        let table = self.root.join(format!("table-{}", home.lane));
        let query = format!(
            "select count(*) n, count(distinct id) ids from '{}'",
            table.display()
        );
        let rows = self.files(&home.lane) * ROWS_PER_FILE;
        let counted = home.insist(&["sql", "--cluster", "embedded", &query]);
        counted.stdout == format!("n,ids\n{rows},{rows}\n").as_bytes()
    }

    /// Returns the arguments that submit a word count, except for its key.
    pub fn word_count(&self, key: &str) -> String {
        let lake = self.root.display();
        format!(
            "submit word-count file://{lake}/{WORDS} --split-size 16KiB --reducers 2 \
             --policy random --output file://{lake}/{key}"
        )
    }

    /// Returns true if the word count of this key has written the right result.
    pub fn is_counted(&self, key: &str) -> bool {
        let output = self.root.join(key);
        let is_right = self.has_counts(&output);
        self.outputs.lock().expect("no holder panics").push(output);
        is_right
    }

    /// Checks that no late attempt has changed the result of a word count.
    pub fn assert_outputs_kept(&self) {
        let outputs = std::mem::take(&mut *self.outputs.lock().expect("no holder panics"));
        for output in outputs {
            assert!(self.has_counts(&output), "{} has changed", output.display());
        }
    }

    fn has_counts(&self, output: &Path) -> bool {
        let input = fs::read_to_string(self.root.join(WORDS)).expect("the test wrote it");
        let text = String::from_utf8(output_bytes(output)).expect("words are UTF-8");
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        lines == words::count(&input)
    }
}
