//! Finds the codes of some rows of a data page. The code of a plain value is its position.

use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::column::page::Page;
use parquet::errors::{ParquetError, Result};

use super::damaged;
use super::runs::Runs;
use super::values::{Kind, NULL, Values};

/// For eight bits that mark values: the position of each row's code among the next eight, or 8.
static POSITIONS: [[u8; 8]; 256] = {
    let (mut positions, mut bit) = ([[8; 8]; 256], 0_usize);
    while bit < 256 * 8 {
        let (byte, row) = (bit / 8, bit % 8);
        if byte >> row & 1 == 1 {
            positions[byte][row] = (byte & ((1 << row) - 1)).count_ones().to_le_bytes()[0];
        }
        bit += 1;
    }
    positions
};

/// Buffers that the pages of a column share.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    /// A bit for each row that has a value.
    validity: Vec<u64>,
    /// The codes of those rows.
    codes: Vec<u32>,
}

#[derive(Debug)]
enum Codes {
    Stored(Runs),
    /// The position of the next value.
    Plain(usize),
}

#[derive(Debug)]
pub(super) struct DataPage {
    pub(super) values: Arc<Values>,
    /// `None` if the column has no nulls.
    validity: Option<Runs>,
    codes: Codes,
}

/// Splits off bytes that follow their length.
fn with_length(bytes: &mut Bytes) -> Result<Bytes> {
    let length = bytes
        .first_chunk()
        .map(|stored| u32::from_le_bytes(*stored) as usize);
    split(bytes, size_of::<u32>())?;
    split(bytes, length.unwrap_or(0))
}

fn split(bytes: &mut Bytes, length: usize) -> Result<Bytes> {
    if length > bytes.len() {
        return Err(damaged("a part of a page is longer than the page"));
    }
    Ok(bytes.split_to(length))
}

impl Codes {
    fn skip(&mut self, count: usize) -> Result<()> {
        match self {
            Self::Stored(runs) => runs.skip(count)?,
            Self::Plain(next) => *next += count,
        }
        Ok(())
    }

    #[inline]
    fn after(&mut self, skipped: usize) -> Result<usize> {
        Ok(match self {
            Self::Stored(runs) => runs.after(skipped)? as usize,
            Self::Plain(next) => std::mem::replace(next, *next + skipped + 1) + skipped,
        })
    }

    /// Fills `out`, and checks that there are `count` values for the codes.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a page has under 2^32 values"
    )]
    fn read(&mut self, out: &mut [u32], count: usize) -> Result<()> {
        let is_beyond = match self {
            Self::Stored(runs) => {
                runs.read(out)?;
                out.iter()
                    .fold(false, |any, code| any | (*code >= count as u32))
            }
            Self::Plain(next) => {
                let first = std::mem::replace(next, *next + out.len());
                out.iter_mut()
                    .zip(first..*next)
                    .for_each(|(code, at)| *code = at as u32);
                *next > count
            }
        };
        if is_beyond { Err(no_value()) } else { Ok(()) }
    }
}

#[cold]
fn no_value() -> ParquetError {
    damaged("a page names a value that it does not have")
}

impl DataPage {
    pub(super) fn new(
        page: Page,
        kind: &Kind,
        is_nullable: bool,
        dictionary: Option<&Arc<Values>>,
    ) -> Result<Self> {
        let (rows, encoding) = (page.num_values() as usize, page.encoding());
        let mut bytes = page.buffer().clone();
        let validity = match page {
            Page::DataPage { .. } if !is_nullable => None,
            Page::DataPage {
                def_level_encoding: Encoding::RLE,
                ..
            } => Some(with_length(&mut bytes)?),
            Page::DataPageV2 {
                def_levels_byte_len,
                rep_levels_byte_len,
                ..
            } => {
                split(&mut bytes, rep_levels_byte_len as usize)?;
                let levels = split(&mut bytes, def_levels_byte_len as usize)?;
                is_nullable.then_some(levels)
            }
            Page::DataPage { .. } | Page::DictionaryPage { .. } => return Err(unlisted()),
        };
        let (values, codes) = match encoding {
            Encoding::PLAIN => (
                Arc::new(Values::new(kind, bytes, rows, false)),
                Codes::Plain(0),
            ),
            Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY => {
                // A page of nulls may have neither a width nor a dictionary.
                let width = split(&mut bytes, 1).map_or(0, |width| width[0]);
                let none = || Arc::new(Values::new(kind, Bytes::new(), 0, true));
                let runs = Runs::new(bytes, width.into())?;
                (
                    dictionary.map_or_else(none, Arc::clone),
                    Codes::Stored(runs),
                )
            }
            Encoding::RLE if kind.is_boolean() => {
                let both = Values::new(kind, Bytes::from_static(&[0b10]), 2, false);
                let runs = Runs::new(with_length(&mut bytes).unwrap_or_default(), 1)?;
                (Arc::new(both), Codes::Stored(runs))
            }
            _ => return Err(unlisted()),
        };
        let validity = validity
            .map(|validity| Runs::new(validity, 1))
            .transpose()?;
        Ok(Self {
            values,
            validity,
            codes,
        })
    }

    /// Passes the bits of so many rows. If some may be null, returns how many have a value.
    fn read_validity(&mut self, rows: usize, scratch: &mut Scratch) -> Result<Option<usize>> {
        let Some(validity) = &mut self.validity else {
            return Ok(None);
        };
        if rows == 0 || validity.skip_ones(rows)? {
            return Ok(None);
        }
        validity.read_bits(rows, &mut scratch.validity).map(Some)
    }

    pub(super) fn skip(&mut self, mut rows: usize, scratch: &mut Scratch) -> Result<()> {
        while rows > 0 {
            let step = rows.min(usize::from(u16::MAX));
            let values = self.read_validity(step, scratch)?.unwrap_or(step);
            self.codes.skip(values)?;
            rows -= step;
        }
        Ok(())
    }

    /// Fills `out` with the codes of the next rows. Returns true if some may be [`NULL`].
    pub(super) fn read(&mut self, out: &mut [u32], scratch: &mut Scratch) -> Result<bool> {
        let Some(values) = self.read_validity(out.len(), scratch)? else {
            return self.codes.read(out, self.values.count).map(|()| false);
        };
        let Scratch { validity, codes } = scratch;
        codes.resize(codes.len().max(values + 8), 0);
        self.codes.read(&mut codes[..values], self.values.count)?;

        let (mut next, mut own) = (0, [NULL; 16]);
        let mut spread = |group: usize| {
            let byte = validity[group / 8].to_le_bytes()[group % 8];
            own[..8].copy_from_slice(&codes[next..next + 8]);
            next += byte.count_ones() as usize;
            POSITIONS[usize::from(byte)].map(|at| own[usize::from(at) % 16])
        };
        let (groups, rest) = out.as_chunks_mut::<8>();
        for (number, group) in groups.iter_mut().enumerate() {
            *group = spread(number);
        }
        rest.copy_from_slice(&spread(groups.len())[..rest.len()]);
        Ok(true)
    }

    /// Does the same, but fills only the `wanted` places of `out`. They must rise.
    pub(super) fn pick(
        &mut self,
        out: &mut [u32],
        wanted: impl Iterator<Item = usize>,
        scratch: &mut Scratch,
    ) -> Result<bool> {
        let values = self.read_validity(out.len(), scratch)?;
        // The words before `word` have `before` values, and the codes of `passed` have been read.
        let (mut word, mut before, mut passed) = (0, 0, 0);
        for row in wanted {
            let mut position = row;
            if values.is_some() {
                while word < row / 64 {
                    before += scratch.validity[word].count_ones() as usize;
                    word += 1;
                }
                let up_to_row = scratch.validity[word] << (63 - row % 64);
                if up_to_row >> 63 == 0 {
                    out[row] = NULL;
                    continue;
                }
                position = before + up_to_row.count_ones() as usize - 1;
            }
            let code = self.codes.after(position - passed)?;
            let code = u32::try_from(code)
                .ok()
                .filter(|_| code < self.values.count);
            (out[row], passed) = (code.ok_or_else(no_value)?, position + 1);
        }
        self.codes.skip(values.unwrap_or(out.len()) - passed)?;
        Ok(values.is_some())
    }
}

/// With this kind of error, the library takes over.
fn unlisted() -> ParquetError {
    ParquetError::NYI("an encoding that the footer does not list".to_owned())
}
