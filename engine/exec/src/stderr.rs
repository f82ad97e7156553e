//! Reads a command's standard error: counters, the status, and everything else, which is the
//! attempt's log. The values of secrets are masked in all of them.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek};

use vivat_mapreduce::{CounterSet, Host, NO_HOST};
use vivat_shared::attempt::counters::{grouped, taken_off};
use vivat_shared::details::{LeftFile, LoggedLines};
use vivat_shared::shown::shorten;

use crate::echo::Origin;
use crate::mask::Mask;

const COUNTER: &[u8] = b"reporter:counter:";
const STATUS: &[u8] = b"reporter:status:";
/// Reports of the Python module. They look like a status, so that older workers do not log them.
const INPUT: &[u8] = b"reporter:status:vivat-input:";
const LEFT_FILE: &[u8] = b"reporter:status:vivat-left-file:";
/// How much of a name in such a report is kept.
const NAME_BYTES_MAX: usize = 300;
/// An unterminated line that grows beyond this size is logged as text.
const PARTIAL_BYTES_MAX: usize = 64 * 1024;
/// How much of the last line appears in error messages.
const LAST_BYTES_MAX: usize = 512;

/// Parses the output while it arrives.
pub(super) struct StderrParser<'t> {
    host: &'t dyn Host,
    counters: &'t CounterSet,
    pub mask: Mask,
    /// True if reported counters are read, but dropped.
    is_uncounted: bool,
    partial: Vec<u8>,
    last: Vec<u8>,
    /// `None` for commands that read no input, like `setup`. What they say is only logged.
    origin: Option<Origin>,
    /// The lines that the task's details do not have yet.
    logged_lines: u64,
}

impl fmt::Debug for StderrParser<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StderrParser")
            .field("last", &self.last_line())
            .finish_non_exhaustive()
    }
}

impl<'t> StderrParser<'t> {
    pub fn new(host: &'t dyn Host, counters: &'t CounterSet) -> Self {
        Self {
            host,
            counters,
            mask: Mask::for_commands(host),
            is_uncounted: false,
            partial: Vec::new(),
            last: Vec::new(),
            origin: None,
            logged_lines: 0,
        }
    }

    /// Says what the command reads. The user sees this name before each line.
    pub fn name_input(&mut self, input: &str) {
        let task = self.host.attempt().map(|attempt| attempt.task.to_string());
        self.origin = Some(Origin::new(&task.unwrap_or_default(), input));
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.partial.extend_from_slice(bytes);
        let partial = std::mem::take(&mut self.partial);
        let mut rest = partial.as_slice();
        while let Some(end) = memchr::memchr(b'\n', rest) {
            self.line(&rest[..end], b"\n");
            rest = &rest[end + 1..];
        }
        if rest.len() > PARTIAL_BYTES_MAX {
            let (complete, open) = rest.split_at(self.mask.complete_bytes(rest));
            self.text(complete, b"");
            rest = open;
        }
        self.partial.extend_from_slice(rest);
    }

    /// Ignores counters that are reported from now on.
    pub fn stop_counting(&mut self) {
        self.is_uncounted = true;
    }

    /// Handles a last line without a line end.
    pub fn finish(&mut self) {
        let partial = std::mem::take(&mut self.partial);
        if !partial.is_empty() {
            self.line(&partial, b"\n");
        }
        let count = std::mem::take(&mut self.logged_lines);
        if count > 0 {
            self.counters.tell(&LoggedLines { count });
        }
    }

    /// Returns the last line that was not a report, truncated to `LAST_BYTES_MAX`.
    pub fn last_line(&self) -> Option<String> {
        let last = self.last.trim_ascii();
        let last = &last[..last.len().min(LAST_BYTES_MAX)];
        (!last.is_empty()).then(|| String::from_utf8_lossy(last).into_owned())
    }

    /// Masks only after parsing, because a value may be one of the words or amounts of a report.
    fn line(&mut self, line: &[u8], end: &[u8]) {
        if let Some(counter) = line.strip_prefix(COUNTER) {
            if let Some(problem) = self.count(counter) {
                self.host.log(&self.mask.bytes(line));
                self.host.log(end);
                let note = format!("(this counter is not kept: {problem})\n");
                self.host.log(note.as_bytes());
            }
        } else if let Some(input) = line.strip_prefix(INPUT) {
            if let Some(origin) = &mut self.origin {
                origin.begin_input(short_name(input, &self.mask));
            }
        } else if let Some(path) = line.strip_prefix(LEFT_FILE) {
            self.counters.tell(&LeftFile {
                path: short_name(path, &self.mask),
                is_from_function: true,
            });
        } else if let Some(status) = line.strip_prefix(STATUS) {
            self.host
                .status(&String::from_utf8_lossy(&self.mask.bytes(status)));
        } else {
            self.text(line, end);
        }
    }

    fn text(&mut self, line: &[u8], end: &[u8]) {
        let line = &self.mask.bytes(line);
        if !line.trim_ascii().is_empty() {
            if let Some(origin) = &mut self.origin {
                origin.echo(line);
                self.logged_lines += 1;
            }
            self.last.clear();
            self.last
                .extend_from_slice(&line[..line.len().min(LAST_BYTES_MAX)]);
        }
        self.host.log(line);
        self.host.log(end);
    }

    /// Counts `GROUP,NAME,AMOUNT`. Returns the reason if that is not possible. The name may contain
    /// commas.
    fn count(&self, text: &[u8]) -> Option<String> {
        let Ok(text) = str::from_utf8(text) else {
            return Some("its name is not UTF-8".to_owned());
        };
        let (names, amount) = text.rsplit_once(',').unwrap_or_default();
        let names = self.mask.text(names);
        let Some((group, name)) = names.split_once(',') else {
            return Some("its form must be GROUP,NAME,AMOUNT".to_owned());
        };
        let amount = amount.trim();
        let (taken, amount) = match amount.strip_prefix('-') {
            Some(amount) => (true, amount),
            None => (false, amount),
        };
        let Ok(amount) = amount.parse::<u64>() else {
            return Some("its amount is not a whole number".to_owned());
        };
        if self.is_uncounted {
            return None;
        }
        let mut counter = grouped(group, name);
        if taken {
            counter = taken_off(&counter);
        }
        match self.counters.counter(&counter) {
            Ok(counter) => {
                counter.add(amount);
                None
            }
            Err(error) => Some(error.to_string()),
        }
    }
}

/// Reads the standard error of a command that belongs to no attempt, and has no log.
pub(super) fn echo_all(mut errors: File, input: &str, mask: Mask) -> io::Result<()> {
    errors.rewind()?;
    let (counters, mut buffer) = (CounterSet::default(), vec![0; PARTIAL_BYTES_MAX]);
    let mut parser = StderrParser::new(NO_HOST, &counters);
    parser.mask = mask;
    parser.name_input(input);
    while let Ok(bytes @ 1..) = errors.read(&mut buffer) {
        parser.push(&buffer[..bytes]);
    }
    parser.finish();
    Ok(())
}

/// Returns a name that a command has chosen, as it fits into a message.
pub(super) fn short_name(bytes: &[u8], mask: &Mask) -> String {
    let mut name = String::from_utf8_lossy(&mask.bytes(bytes)).into_owned();
    shorten(&mut name, NAME_BYTES_MAX);
    name
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use vivat_shared::attempt::counters::settled;
    use vivat_shared::ids::AttemptId;

    use super::*;

    #[derive(Debug, Default)]
    struct Kept {
        log: RefCell<Vec<u8>>,
        status: RefCell<String>,
    }

    impl Host for Kept {
        fn attempt(&self) -> Option<AttemptId> {
            None
        }

        fn log(&self, bytes: &[u8]) {
            self.log.borrow_mut().extend_from_slice(bytes);
        }

        fn status(&self, text: &str) {
            text.clone_into(&mut self.status.borrow_mut());
        }
    }

    #[test]
    fn reports_are_taken_out_and_the_rest_is_the_log() {
        let kept = Kept::default();
        let counters = CounterSet::default();
        let mut parser = StderrParser::new(&kept, &counters);
        let text = b"starting\nreporter:counter:words,long, very,3\nreporter:status:half\n\
            reporter:counter:words,long, very,4\nreporter:counter:bad\n\xFFend";
        for piece in text.chunks(7) {
            parser.push(piece);
        }
        parser.finish();
        assert_eq!(counters.sums()["words.long, very"], 7);
        assert_eq!(kept.status.borrow().as_str(), "half");
        let log = kept.log.borrow();
        let expected = b"starting\nreporter:counter:bad\n\
            (this counter is not kept: its form must be GROUP,NAME,AMOUNT)\n\xFFend\n";
        assert!(
            log.as_slice() == expected,
            "{}",
            String::from_utf8_lossy(&log)
        );
        assert_eq!(parser.last_line().unwrap(), "\u{FFFD}end");
    }

    #[test]
    fn amounts_below_zero_are_summed_by_themselves() {
        let kept = Kept::default();
        let counters = CounterSet::default();
        let mut parser = StderrParser::new(&kept, &counters);
        parser.push(b"reporter:counter:boats,balance,2\nreporter:counter:boats,balance,-5\n");
        parser.push(b"reporter:counter:boats,balance,--5\n");
        assert_eq!(settled(&counters.sums())["boats.balance"], -3);
        parser.stop_counting();
        parser.push(b"reporter:counter:boats,balance,9\n");
        assert_eq!(settled(&counters.sums())["boats.balance"], -3);
        let log = String::from_utf8(kept.log.take()).unwrap();
        assert!(log.contains("--5\n(this counter is not kept"), "{log}");
    }

    #[test]
    fn value_is_masked_wherever_a_long_line_is_split() {
        let (name, value) = ("TOKEN".to_owned(), "0123456789".to_owned());
        let padding = "x".repeat(PARTIAL_BYTES_MAX);
        let line = format!("{padding}{value}yyyyyyyyyyyy\n");
        for border in PARTIAL_BYTES_MAX..line.len() {
            let (kept, counters) = (Kept::default(), CounterSet::default());
            let mut parser = StderrParser::new(&kept, &counters);
            parser.mask.add([(&name, &value)]);
            parser.push(&line.as_bytes()[..border]);
            parser.push(&line.as_bytes()[border..]);
            assert_eq!(&kept.log.take()[padding.len()..], b"***yyyyyyyyyyyy\n");
        }
    }

    #[test]
    fn reports_are_masked_but_their_amounts_count() {
        let (kept, counters) = (Kept::default(), CounterSet::default());
        let mut parser = StderrParser::new(&kept, &counters);
        parser.mask.add([(&"PIN".to_owned(), &"1234".to_owned())]);
        parser.push(b"reporter:counter:pins,1234,1234\nreporter:status:at 1234\n");
        assert_eq!(counters.sums()["pins.***"], 1234);
        assert_eq!(kept.status.take(), "at ***");
    }

    #[test]
    fn a_line_that_never_ends_does_not_gather() {
        let kept = Kept::default();
        let counters = CounterSet::default();
        let mut parser = StderrParser::new(&kept, &counters);
        for _ in 0..100 {
            parser.push(&[b'x'; 10_000]);
        }
        assert!(parser.partial.len() <= PARTIAL_BYTES_MAX);
        parser.finish();
        assert!(kept.log.borrow().len() >= 1_000_000);
    }
}
