//! Lists the terms that distinguish documents: the most frequent words of each, without stop words.
//!
//! With `by=document`, each input file is a document. With `by=host`, each line is a URL, a tab and
//! text, and all texts of one host form a document. Other lines are skipped, reported to the
//! user, and counted in `term-vector.not-url-lines`.
//!
//! Terms are sorted by descending count, and by their bytes if the counts are equal.

mod oracle;
mod stop;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashSet};

use memchr::{memchr, memmem};
use vivat_engine::program::entry::{Built, Format, ProgramEntry, built};
use vivat_engine::program::parameters::{
    ParameterKind, ParameterSpec, Parameters, flag, integer, text,
};
use vivat_mapreduce::{
    Block, Combiner, Counter, Emit, EncodedKey, Framing, MapContext, Mapper, Output, PassedOver,
    Program, ProgramError, Record, ReduceContext, Reducer, Tally, Values,
};

use super::sums::sum_of;
use super::words::{Reading, WORDS, records_of, scan_folded, tell_no_utf8};
use crate::tables::tuple::first_partition;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    parameters: &[
        integer(
            "top",
            1..=100_000,
            "number of words listed for each document",
        )
        .or("10"),
        ParameterSpec {
            name: "by",
            kind: ParameterKind::Choice(&["document", "host"]),
            default: Some("document"),
            help: "what a document is: a file, or all texts of a host in lines URL<TAB>TEXT",
        },
        text(
            "stop-words",
            "words to leave out: english, none, or a list separated by commas",
        )
        .or("english"),
        WORDS,
        flag("fold-case", "compare words and stop words in lower case").or("true"),
    ],
    formats: &[Format::Text, Format::WholeFile],
    example: "vivat run term-vector data/input/*.txt -p top=5",
    oracle: oracle::oracle,
    ..ProgramEntry::new(
        "term-vector",
        "lists the most frequent words of each document or host, without stop words",
        build,
    )
};

/// Name of the counter for lines that were skipped.
const NOT_URL_LINES: &str = "term-vector.not-url-lines";

fn build(parameters: &Parameters) -> Built {
    let how = Reading::from_parameters(parameters);
    let mut stop = HashSet::new();
    let stop_words = stop::text(parameters.text("stop-words"));
    scan_folded(how, stop_words.as_bytes(), &mut Vec::new(), |word| {
        stop.insert(word.bytes().to_vec());
    });
    built(TermVector {
        how,
        by_host: parameters.text("by") == "host",
        stop,
        top: usize::try_from(parameters.integer("top")).unwrap_or(usize::MAX),
    })
}

struct TermVector {
    how: Reading,
    by_host: bool,
    stop: HashSet<Vec<u8>>,
    top: usize,
}

/// Document, word.
type Term = (Vec<u8>, Vec<u8>);

impl Program for TermVector {
    type Key = Term;
    type Value = u64;
    type Mapper<'t> = CountTerms<'t>;
    type Reducer<'t> = KeepTop;

    const DETERMINISTIC: bool = true;
    const COMBINER: Combiner = Combiner::Merge;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<CountTerms<'t>, ProgramError> {
        Ok(CountTerms {
            program: self,
            display: context.display.as_bytes(),
            not_url_lines: context.counter(NOT_URL_LINES)?,
            passed_over: context.passed_over(PassedOver::NoUrlLine),
            no_utf8: context.passed_over(PassedOver::NoUtf8),
            folded: Vec::new(),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<KeepTop, ProgramError> {
        Ok(KeepTop {
            top: self.top,
            document: None,
            terms: BinaryHeap::new(),
        })
    }

    #[inline]
    fn merge(&self, accumulator: &mut u64, value: u64) {
        *accumulator += value;
    }

    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        first_partition(key.bytes(), context.partitions)
    }
}

struct CountTerms<'t> {
    program: &'t TermVector,
    display: &'t [u8],
    not_url_lines: Counter,
    passed_over: Tally,
    no_utf8: Tally,
    folded: Vec<u8>,
}

impl CountTerms<'_> {
    /// Emits the words of a text. Returns whether the text is UTF-8.
    fn text<E: Emit<Term, u64>>(&mut self, document: &[u8], text: &[u8], emit: &mut E) -> bool {
        let TermVector { how, stop, .. } = self.program;
        scan_folded(*how, text, &mut self.folded, |word| {
            let word = word.bytes();
            if !stop.contains(word) {
                emit.emit((document, word), 1);
            }
        })
    }
}

impl Mapper<Term, u64> for CountTerms<'_> {
    fn map<E: Emit<Term, u64>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        let mut is_utf8 = true;
        if self.program.by_host {
            let mut offset = record.offset;
            for line in record.bytes.split(|byte| *byte == b'\n') {
                match host_and_text(line) {
                    Some((host, text)) => {
                        is_utf8 &= self.text(&host.to_ascii_lowercase(), text, emit);
                    }
                    None if line.is_empty() => {}
                    None if line.trim_ascii().is_empty() => self.not_url_lines.add(1),
                    None => {
                        self.not_url_lines.add(1);
                        self.passed_over.add(offset);
                    }
                }
                offset += line.len() as u64 + 1;
            }
        } else {
            is_utf8 = self.text(self.display, record.bytes, emit);
        }
        if !is_utf8 {
            self.no_utf8.add(record.offset);
        }
        Ok(())
    }

    fn map_block<E: Emit<Term, u64>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        if block.framing == Framing::Lines && !self.program.by_host {
            // A line end also ends a word, so the block can be scanned as a whole.
            if !self.text(self.display, block.bytes, emit) {
                tell_no_utf8(block, &self.no_utf8);
            }
            return Ok(records_of(block));
        }
        let mut records = 0;
        for record in block.records() {
            self.map(record, emit)?;
            records += 1;
        }
        Ok(records)
    }
}

/// Returns the host and the text of a line `scheme://user@host:port/path<TAB>text`.
fn host_and_text(line: &[u8]) -> Option<(&[u8], &[u8])> {
    let tab = memchr(b'\t', line)?;
    let (url, text) = (&line[..tab], &line[tab + 1..]);
    let authority = &url[memmem::find(url, b"://")? + 3..];
    let end = authority
        .iter()
        .position(|byte| matches!(byte, b'/' | b'?' | b'#'));
    let authority = &authority[..end.unwrap_or(authority.len())];
    let host = authority.rsplit(|byte| *byte == b'@').next()?;
    let port = memchr::memrchr(b':', host)
        .filter(|colon| host[colon + 1..].iter().all(u8::is_ascii_digit));
    let host = &host[..port.unwrap_or(host.len())];
    (!host.is_empty()).then_some((host, text))
}

struct KeepTop {
    top: usize,
    document: Option<Vec<u8>>,
    /// The most frequent terms so far, the least frequent on top.
    terms: BinaryHeap<(Reverse<u64>, Vec<u8>)>,
}

impl KeepTop {
    fn print(&mut self, out: &mut Output<'_>) {
        let Some(document) = self.document.take() else {
            return;
        };
        out.raw(&document);
        for (Reverse(count), word) in std::mem::take(&mut self.terms).into_sorted_vec() {
            out.raw(b"\t");
            out.raw(&word);
            out.raw(format!(":{count}").as_bytes());
        }
        out.end_record();
    }
}

impl Reducer<Term, u64> for KeepTop {
    fn reduce<S: Values<u64>>(
        &mut self,
        (document, word): (Cow<'_, [u8]>, Cow<'_, [u8]>),
        values: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        if self.document.as_deref() != Some(&*document) {
            self.print(out);
            self.document = Some(document.into_owned());
        }
        let sum = sum_of(values);
        // Words arrive in order, so a later word with an equal count ranks below the present ones.
        let worst = self.terms.peek().map(|(Reverse(count), _)| *count);
        if self.terms.len() < self.top || worst.is_some_and(|worst| sum > worst) {
            self.terms.push((Reverse(sum), word.into_owned()));
            if self.terms.len() > self.top {
                self.terms.pop();
            }
        }
        Ok(())
    }

    fn finish(mut self, out: &mut Output<'_>) -> Result<(), ProgramError> {
        self.print(out);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_found_between_user_and_port() {
        let cases: [(&str, Option<&str>); 8] = [
            ("http://a.org/x\tt", Some("a.org")),
            ("https://u:p@A.org:80?q\tt", Some("A.org")),
            ("ftp://[::1]:21\tt", Some("[::1]")),
            ("ftp://[::1]\tt", Some("[::1]")),
            ("a.org/x\tt", None),
            ("http:///x\tt", None),
            ("http://a.org/x", None),
            ("", None),
        ];
        for (line, expected) in cases {
            let found = host_and_text(line.as_bytes()).map(|(host, _)| host);
            assert_eq!(found, expected.map(str::as_bytes), "{line}");
        }
    }
}
