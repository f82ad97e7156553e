//! Reads files with typed columns, such as Parquet, as rows of text.
//!
//! The engine decodes no such format. The binary [installs](install) a decoder.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;
use std::sync::OnceLock;

use vivat_shared::features::LACKS_TABLES;
use vivat_shared::reading::{Reading, TableFormat};

use super::layer::{Below, Layer, PeekedReader, Rewrite, unexpected};
use super::reader::{InputError, InputReader};
use super::row_groups::{self, RowGroup};
use super::rows::header;
use super::unpacked;
use crate::error::InputProblem;
use crate::scalar::ValueKind;

/// This many bytes tell every binary format.
const MAGIC_BYTES_MAX: usize = 16;

/// The functions that decode typed files.
#[derive(Debug)]
pub struct Decoder {
    /// Reads what a file says about its columns and rows.
    pub open: fn(TableFormat, StoredBytes) -> io::Result<TypedFile>,
    /// Reads at most this many rows of a Parquet file.
    pub preview: fn(File, usize) -> io::Result<Preview>,
}

/// Appends the next rows as lines of CSV. Returns false after the last one.
pub type TextRows = Box<dyn FnMut(&mut Vec<u8>) -> io::Result<bool> + Send>;

/// Takes the rows to read of each group, and for each column whether it is needed. The others stay
/// empty.
pub type ReadRows = Box<dyn FnOnce(&[Range<u64>], &[bool]) -> io::Result<TextRows>>;

static DECODER: OnceLock<Decoder> = OnceLock::new();

/// Sets the decoder of this process. The first call counts.
pub fn install(decoder: Decoder) {
    DECODER.get_or_init(|| decoder);
}

/// The first rows of a table, as text.
#[derive(Debug, Default)]
pub struct Preview {
    /// The name of each column, and whether it has numbers.
    pub columns: Vec<(String, bool)>,
    /// The rows. `None` is a missing value.
    pub rows: Vec<Vec<Option<String>>>,
    /// How many rows the table has.
    pub total: u64,
}

impl Preview {
    /// Reads at most `rows_max` rows of a Parquet file.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not Parquet.
    pub fn from_parquet(path: &Path, rows_max: usize) -> io::Result<Self> {
        let lacking = || io::Error::other(LACKS_TABLES);
        (DECODER.get().ok_or_else(lacking)?.preview)(File::open(path)?, rows_max)
    }
}

/// An open file.
pub struct TypedFile {
    /// The names and types of its columns. A nested field is called `outer.inner`.
    pub columns: Vec<(String, ValueKind)>,
    /// Its row groups.
    pub groups: Vec<RowGroup>,
    /// Begins to read.
    pub read: ReadRows,
}

/// The bytes of an input, from an offset on.
#[derive(Debug, Clone)]
pub struct StoredBytes {
    below: Below,
    offset: u64,
}

impl StoredBytes {
    /// Returns the size of the whole file.
    #[must_use]
    pub fn file_bytes(&self) -> u64 {
        self.below.length().unwrap_or(0)
    }

    /// Returns a reader that begins at this offset of the file.
    #[must_use]
    pub fn at(&self, offset: u64) -> Self {
        let below = self.below.clone();
        Self { below, offset }
    }
}

impl Read for StoredBytes {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.offset >= self.file_bytes() {
            return Ok(0);
        }
        let got = self.below.read_at(buffer, self.offset)?;
        self.offset += got as u64;
        Ok(got)
    }
}

/// Returns the binary format of a file that begins with `front`. A text may begin with the same
/// letters, so a control character must follow them.
#[must_use]
pub fn typed_format(front: &[u8]) -> Option<TableFormat> {
    let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    let (format, rest) = TableFormat::from_magic(front)?;
    let mut next = rest.iter().take(size_of::<u32>());
    next.any(is_binary).then_some(format)
}

/// Returns true if the name of a file says that it is Parquet. A query opens such a file only for
/// its footer, unless it needs its rows.
#[must_use]
pub fn is_named_parquet(file: &vivat_shared::attempt::InputFile) -> bool {
    let suffix = file.display.rsplit('.').next().unwrap_or_default();
    ["parquet", "parq", "pq"].contains(&suffix)
}

/// Returns what kind of binary table begins with `front`, and advice for one who reads it as text.
pub(super) fn binary_table(front: &[u8]) -> Option<(&'static str, &'static str)> {
    const CONVERT: &str = "write it as Parquet first";
    /// The control characters that separate or colour the fields of a text.
    const OF_TEXT: &[u8] = b"\t\n\r\x01\x1B\x1E\x1F";
    /// The first stripe of ORC has another one within this many bytes.
    const STRIPE_BYTES: usize = 16;

    let is_binary = |byte: &u8| byte.is_ascii_control() && !OF_TEXT.contains(byte);
    if front.starts_with(b"ORC") && front.iter().take(STRIPE_BYTES).any(is_binary) {
        return Some(("an ORC file", CONVERT));
    }
    if front.starts_with(b"FEA1\0") {
        return Some(("a file of Feather 1", CONVERT));
    }

    match typed_format(front)? {
        TableFormat::Parquet => Some((
            "a Parquet file",
            "programs over tables read it with --format parquet",
        )),
        TableFormat::Arrow => Some((
            "an Arrow file",
            "programs over tables read it with --format arrow",
        )),
        TableFormat::Csv | TableFormat::JsonLines | TableFormat::Log => None,
    }
}

/// Returns the error for a binary table inside a compression, which cannot be read at any offset.
pub(super) fn refuse_compressed(unpacked_front: &[u8]) -> Result<(), InputError> {
    let what = match typed_format(unpacked_front) {
        Some(TableFormat::Parquet) => "a Parquet file that is compressed as a whole",
        Some(TableFormat::Arrow) => "an Arrow file that is compressed as a whole",
        Some(TableFormat::Csv | TableFormat::JsonLines | TableFormat::Log) | None => return Ok(()),
    };
    let advice = "decompress it first; if its server adds a Content-Encoding, turn that off, or \
                  download it with `curl --compressed`";
    Err(InputError::Problem(InputProblem::Foreign { what, advice }))
}

pub(super) struct Opened {
    below: Below,
    pub(super) file: TypedFile,
}

impl Opened {
    pub(super) fn new(reader: Box<dyn InputReader>) -> Result<Self, InputError> {
        let foreign = |what, advice| InputError::Problem(InputProblem::Foreign { what, advice });
        let reader = PeekedReader::new(reader, MAGIC_BYTES_MAX)?;
        let Some(((format, _), _)) = TableFormat::from_magic(reader.front()).zip(reader.length())
        else {
            let (what, advice) = binary_table(reader.front()).unwrap_or((
                "not a Parquet file or an Arrow file",
                "leave out --format, or say what it is, like --format jsonl",
            ));
            if let Ok((inner, compressions)) = unpacked(Box::new(reader), "", MAGIC_BYTES_MAX)
                && !compressions.is_empty()
            {
                refuse_compressed(inner.front())?;
            }
            return Err(foreign(what, advice));
        };
        let lacking = || foreign("a binary table", LACKS_TABLES);
        let open = DECODER.get().ok_or_else(lacking)?.open;
        let below = Below::new(Box::new(reader));
        let file = open(
            format,
            StoredBytes {
                below: below.clone(),
                offset: 0,
            },
        );
        let file = file.map_err(|error| below.error(|| unexpected(&error)))?;
        Ok(Self { below, file })
    }

    /// Returns the CSV header.
    pub(super) fn header(&self) -> Vec<u8> {
        header(self.file.columns.iter().map(|(name, _)| name.as_str()))
    }

    /// Returns where the file is cut into splits of about this size.
    pub(super) fn cuts(&self, split_bytes: u64) -> Vec<u64> {
        row_groups::cuts(self.file.groups.clone(), split_bytes)
    }

    /// Returns the number of rows that belong to the splits before this offset.
    pub(super) fn rows_before(&self, offset: u64) -> u64 {
        let groups = self.file.groups.iter();
        groups.fold(0, |sum, it| sum.saturating_add(it.rows_before(offset)))
    }

    /// Converts the rows that belong to `split` to CSV. The header ends with `\r` instead of a line
    /// end, so that the first row is line 1.
    pub(super) fn into_table(
        self,
        split: &Range<u64>,
        reading: &Reading,
    ) -> Result<Layer, InputError> {
        let mut begins = self.header();
        begins.push(b'\r');
        let Self { below, file } = self;
        let rows: Vec<_> = file.groups.iter().map(|it| it.rows_in(split)).collect();
        let needed: Vec<_> = file.columns.iter().map(|it| reading.needs(&it.0)).collect();
        let rows = (file.read)(&rows, &needed);
        let rows = rows.map_err(|error| below.error(|| unexpected(&error)))?;
        Ok(Layer::rewritten(below, begins, rows, unexpected))
    }
}

impl Rewrite for TextRows {
    fn next(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        self(text)
    }
}
