//! Finds the pages that link to a page.
//!
//! In format text, each line is a source and the pages that it links to, separated by tabs. Lines
//! without a tab are skipped, reported, and counted in `reverse-links.not-links`. In format
//! whole-file, each file is an HTML page, and its name is the source. Its links are the `href`s of
//! its `a` and `area` elements. They are resolved against the file's name, or against the page's
//! `base` element, see [`resolve`]. Links within the page and links that do not lead to a page
//! (`mailto:`) are ignored.
//!
//! The key is (target, source). So a link that occurs twice becomes one record, and the sources of
//! a target reach its reducer in order, however many there are.

mod html;
mod oracle;
mod resolve;

use std::borrow::Cow;

use memchr::memchr;
use vivat_engine::program::entry::{Built, Format, ProgramEntry, built};
use vivat_engine::program::parameters::Parameters;
use vivat_mapreduce::{
    BYTE_ORDER_MARK, Block, Combiner, Counter, Emit, EncodedKey, Framing, MapContext, Mapper,
    Output, PassedOver, Program, ProgramError, Record, ReduceContext, Reducer, Tally, Values,
};

use crate::tables::tuple::first_partition;

pub(crate) const ENTRY: ProgramEntry = ProgramEntry {
    formats: &[Format::Text, Format::WholeFile],
    example: "vivat run reverse-links data/input/links.tsv",
    oracle: oracle::oracle,
    ..ProgramEntry::new(
        "reverse-links",
        "lists for each page the pages that link to it, from link lists or HTML files",
        build,
    )
};

/// Name of the counter for lines that were skipped.
const NOT_LINKS: &str = "reverse-links.not-links";

fn build(_: &Parameters) -> Built {
    built(ReverseLinks)
}

struct ReverseLinks;

/// Target, source.
type Link = (Vec<u8>, Vec<u8>);

impl Program for ReverseLinks {
    type Key = Link;
    type Value = ();
    type Mapper<'t> = FindLinks<'t>;
    type Reducer<'t> = PrintSources;

    const DETERMINISTIC: bool = true;
    const COMBINER: Combiner = Combiner::Merge;

    fn mapper<'t>(&'t self, context: &'t MapContext<'t>) -> Result<FindLinks<'t>, ProgramError> {
        Ok(FindLinks {
            source: context.display,
            not_links: context.counter(NOT_LINKS)?,
            lines_without_tab: context.passed_over(PassedOver::NoLinkLine),
            pages_without_links: context.passed_over(PassedOver::NoLinks),
        })
    }

    fn reducer<'t>(&'t self, _: &'t ReduceContext<'t>) -> Result<PrintSources, ProgramError> {
        Ok(PrintSources { target: None })
    }

    fn partition(&self, key: EncodedKey<'_>, context: &MapContext<'_>) -> u32 {
        first_partition(key.bytes(), context.partitions)
    }
}

struct FindLinks<'t> {
    source: &'t str,
    not_links: Counter,
    lines_without_tab: Tally,
    pages_without_links: Tally,
}

/// The beginnings of web pages, in lower case.
const PAGES: [&[u8]; 4] = [b"<!doctype html", b"<html", b"<head", b"<?xml"];

impl FindLinks<'_> {
    /// Returns an error if the block is the beginning of a web page. Read as lines of text, a page
    /// would have few tabs and yield no real links.
    fn refuse_page(block: &Block<'_>) -> Result<(), ProgramError> {
        let begin = block.bytes.trim_ascii_start();
        let is_page = PAGES.iter().any(|page| {
            let begin = begin.get(..page.len());
            begin.is_some_and(|begin| begin.eq_ignore_ascii_case(page))
        });
        if !is_page {
            return Ok(());
        }
        let detail = "this is a web page, not a list of links: read it with --format whole-file";
        Err(ProgramError::at(block.offset, detail))
    }

    fn line<E: Emit<Link, ()>>(&mut self, record: Record<'_>, emit: &mut E) {
        let line = record.bytes;
        let Some(tab) = memchr(b'\t', line) else {
            self.not_links.add(1);
            if !line.trim_ascii().is_empty() {
                self.lines_without_tab.add(record.offset);
            }
            return;
        };
        let (source, targets) = (&line[..tab], &line[tab + 1..]);
        for target in targets.split(|byte| *byte == b'\t') {
            if !target.is_empty() {
                emit.emit((target, source), ());
            }
        }
    }
}

impl FindLinks<'_> {
    fn page<E: Emit<Link, ()>>(&mut self, page: &[u8], emit: &mut E) {
        let html::Links { base, hrefs } = html::links(page);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut page = resolve::Page::from_name(self.source);
        if let Some(base) = base {
            page = page.with_base(&text(&base));
        }
        let mut has_links = false;
        for href in hrefs {
            if let Some(target) = page.target(&text(&href)) {
                emit.emit((target.as_bytes(), self.source.as_bytes()), ());
                has_links = true;
            }
        }
        if !has_links {
            self.pages_without_links.add(0);
        }
    }
}

impl Mapper<Link, ()> for FindLinks<'_> {
    fn map<E: Emit<Link, ()>>(
        &mut self,
        record: Record<'_>,
        emit: &mut E,
    ) -> Result<(), ProgramError> {
        self.line(record, emit);
        Ok(())
    }

    fn map_block<E: Emit<Link, ()>>(
        &mut self,
        block: &Block<'_>,
        emit: &mut E,
    ) -> Result<u64, ProgramError> {
        if block.framing == Framing::Whole {
            self.page(block.bytes, emit);
            return Ok(1);
        }
        // A byte order mark may precede the first line.
        if block.offset <= BYTE_ORDER_MARK.len() as u64 {
            Self::refuse_page(block)?;
        }
        let mut records = 0;
        for record in block.records() {
            self.line(record, emit);
            records += 1;
        }
        Ok(records)
    }
}

struct PrintSources {
    /// The target whose line is being written.
    target: Option<Vec<u8>>,
}

impl Reducer<Link, ()> for PrintSources {
    fn reduce<S: Values<()>>(
        &mut self,
        (target, source): (Cow<'_, [u8]>, Cow<'_, [u8]>),
        _: &mut S,
        out: &mut Output<'_>,
    ) -> Result<(), ProgramError> {
        if self.target.as_deref() != Some(&*target) {
            if self.target.is_some() {
                out.end_record();
            }
            out.raw(&target);
            self.target = Some(target.into_owned());
        }
        out.raw(b"\t");
        out.raw(&source);
        Ok(())
    }

    fn finish(self, out: &mut Output<'_>) -> Result<(), ProgramError> {
        if self.target.is_some() {
            out.end_record();
        }
        Ok(())
    }
}
