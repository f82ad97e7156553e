//! Passes what commands write to standard error on to the user, if their job runs in the user's own
//! process. A process has one standard error, so it has one echo.
//!
//! Tasks never wait for the terminal: lines are queued, and the limits of a job bound the queue.
//! Lines that another try at the same input repeats are shown once.

use std::collections::{BTreeSet, VecDeque};

use parking_lot::Mutex;
use vivat_shared::shown::{shorten, thousands};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// One input must not use up the lines of all others.
const INPUT_LINES_MAX: u64 = 200;
const JOB_LINES_MAX: usize = 1_000;
const JOB_BYTES_MAX: usize = 64 * 1024;
const LINE_BYTES_MAX: usize = 2_000;
/// How many of the last lines beyond these limits are shown at the end. Errors often come last.
const TAIL_LINES: usize = 10;

static ECHO: Mutex<Option<Echo>> = Mutex::new(None);

/// A line for the user.
#[derive(Debug)]
pub struct Line {
    /// What the command was reading, or `vivat` for our own lines.
    pub input: String,
    /// Its text, which may have control characters.
    pub text: String,
}

/// Begins to queue the lines of a job.
pub fn start() {
    *ECHO.lock() = Some(Echo::default());
}

/// Returns the lines that have come since the last call.
pub fn take() -> Vec<Line> {
    ECHO.lock()
        .as_mut()
        .map(|echo| std::mem::take(&mut echo.queue))
        .unwrap_or_default()
}

/// Ends the echo, and returns its last lines.
pub fn finish() -> Vec<Line> {
    ECHO.lock().take().map(Echo::finish).unwrap_or_default()
}

/// One run of a command.
#[derive(Debug)]
pub(crate) struct Origin {
    input: String,
    input_lines: u64,
    /// A hash of the task, the inputs and the lines so far. A repeated try has the same hashes.
    history: u64,
}

impl Origin {
    pub fn new(task: &str, input: &str) -> Self {
        Self {
            input: input.to_owned(),
            input_lines: 0,
            history: xxh3_64_with_seed(format!("{task} {input}").as_bytes(), 0),
        }
    }

    /// Names the input to which the next lines belong.
    pub fn begin_input(&mut self, input: String) {
        (self.input, self.input_lines) = (input, 0);
    }

    /// Queues a line, if this process has an echo.
    pub fn echo(&mut self, line: &[u8]) {
        if let Some(echo) = ECHO.lock().as_mut() {
            echo.push(self, line);
        }
    }
}

#[derive(Default)]
struct Echo {
    queue: Vec<Line>,
    /// The history of each line that was queued.
    shown: BTreeSet<u64>,
    shown_bytes: usize,
    tail: VecDeque<Line>,
    dropped_lines: u64,
}

impl Echo {
    fn push(&mut self, origin: &mut Origin, bytes: &[u8]) {
        origin.input_lines += 1;
        origin.history = xxh3_64_with_seed(bytes, origin.history);
        if self.shown.contains(&origin.history) {
            return;
        }

        // A progress bar draws itself again after each carriage return.
        let bytes = bytes.trim_ascii_end();
        let start = memchr::memrchr(b'\r', bytes).map_or(0, |at| at + 1);
        let mut text = String::from_utf8_lossy(&bytes[start..]).into_owned();
        shorten(&mut text, LINE_BYTES_MAX);
        let line = Line {
            input: origin.input.clone(),
            text,
        };

        if origin.input_lines <= INPUT_LINES_MAX
            && self.shown.len() < JOB_LINES_MAX
            && self.shown_bytes < JOB_BYTES_MAX
        {
            self.shown.insert(origin.history);
            self.shown_bytes += line.input.len() + line.text.len();
            self.queue.push(line);
            return;
        }
        if self.tail.len() == TAIL_LINES {
            self.tail.pop_front();
            self.dropped_lines += 1;
        }
        self.tail.push_back(line);
    }

    fn finish(mut self) -> Vec<Line> {
        if self.dropped_lines > 0 {
            self.queue.push(Line {
                input: "vivat".to_owned(),
                text: format!(
                    "left out {} of the lines on standard error; the last ones follow. A cluster \
                     (`vivat dev`) keeps more, for `vivat job logs`",
                    thousands(self.dropped_lines)
                ),
            });
        }
        self.queue.extend(self.tail);
        self.queue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn echoed(runs: &[(&str, &str)]) -> Vec<String> {
        let mut echo = Echo::default();
        for (input, text) in runs {
            let mut origin = Origin::new("task", input);
            for line in text.lines() {
                echo.push(&mut origin, line.as_bytes());
            }
        }
        let lines = echo.finish().into_iter();
        lines
            .map(|line| format!("{}: {}", line.input, line.text))
            .collect()
    }

    #[test]
    fn second_try_shows_only_what_is_new() {
        let lines = echoed(&[("a", "x\nx"), ("a", "x\nx\n1%\r99%\r"), ("b", "x")]);
        assert_eq!(lines, ["a: x", "a: x", "a: 99%", "b: x"]);
    }

    #[test]
    fn flood_hides_neither_other_inputs_nor_its_own_end() {
        let lines = echoed(&[("a", &("x\n".repeat(5_000) + "end")), ("b", "error")]);
        assert_eq!(lines[200], "b: error");
        assert!(lines[201].contains("left out 4,791 "), "{}", lines[201]);
        assert_eq!(lines[211..], ["a: end"]);

        let long = ("x".repeat(9_000) + "\n").repeat(200);
        assert!(echoed(&[("a", &long)]).concat().len() < 2 * JOB_BYTES_MAX);
    }
}
