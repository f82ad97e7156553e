//! Reads `copy (query) to 'file' (options)`. It is another spelling of `--output`, so only clients
//! take it, and the job gets the query alone.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::error::Refusal;
use super::tokens::{begin_with, closing_parenthesis};

const USAGE: &str = "write it like copy (select ...) to 'result.csv' (format csv)";
const OPTIONS: &str =
    "`copy` always writes commas and a header; it takes format, overwrite and partition_by";
const PACKED: &str = "--output FOLDER --parts-format csv.gz writes compressed parts";

/// Where `copy` writes a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyTarget {
    /// The output as it was typed.
    pub path: String,
    /// `csv`, `jsonl` or `parquet`.
    pub format: &'static str,
    /// It is a folder of parts, and not one file.
    pub is_folder: bool,
    /// An earlier result may be replaced.
    pub overwrites: bool,
    /// The columns that name its folders.
    pub partition_by: Vec<String>,
}

/// What is copied.
pub(super) enum Source<'t> {
    Query(&'t [TokenWithSpan]),
    Table(&'t [TokenWithSpan]),
}

/// Parses the tokens after `copy`.
pub(super) fn parse(tokens: &[TokenWithSpan]) -> Result<(Source<'_>, CopyTarget), Refusal> {
    let usage = || Refusal::new(USAGE);
    let (source, rest) = if begin_with(tokens, "(") {
        let end = closing_parenthesis(tokens)
            .filter(|end| *end > 1)
            .ok_or_else(usage)?;
        (Source::Query(&tokens[1..end]), &tokens[end + 1..])
    } else {
        let (table, rest) = tokens.split_at_checked(1).ok_or_else(usage)?;
        (Source::Table(table), rest)
    };
    let path = match rest.get(1).map(|path| &path.token) {
        Some(Token::SingleQuotedString(path)) if begin_with(rest, "to") => path,
        Some(_) | None => return Err(usage()),
    };

    let lower = path.to_lowercase();
    let suffix = lower.rsplit('.').next().unwrap_or_default();
    if ["gz", "zst"].contains(&suffix) {
        return Err(Refusal::unsupported(
            &format!("copy to '*.{suffix}'"),
            PACKED,
        ));
    }
    if ["arrow", "avro", "feather", "orc", "tsv", "xls", "xlsx"].contains(&suffix) {
        return Err(Refusal::unsupported(
            &format!("copy to '*.{suffix}'"),
            "write .csv, .jsonl or .parquet",
        ));
    }
    let mut target = CopyTarget {
        path: path.clone(),
        format: format_named(suffix).unwrap_or("csv"),
        is_folder: path.ends_with('/'),
        overwrites: false,
        partition_by: Vec::new(),
    };
    target.take_options(&rest[2..])?;
    Ok((source, target))
}

fn format_named(name: &str) -> Option<&'static str> {
    match name {
        "csv" => Some("csv"),
        "json" | "jsonl" | "ndjson" => Some("jsonl"),
        "parquet" => Some("parquet"),
        _ => None,
    }
}

impl CopyTarget {
    /// Takes `partition_by (a, b)` out of the options, because it has commas of its own.
    fn take_partition_by(
        &mut self,
        tokens: &[TokenWithSpan],
    ) -> Result<Vec<TokenWithSpan>, Refusal> {
        let Some(start) = (0..tokens.len()).find(|at| begin_with(&tokens[*at..], "partition_by"))
        else {
            return Ok(tokens.to_vec());
        };
        let rest = &tokens[start + 1..];
        let last = if begin_with(rest, "(") {
            closing_parenthesis(rest)
        } else {
            rest.first().map(|_| 0)
        };
        let (columns, rest) = rest.split_at(last.ok_or_else(|| Refusal::new(USAGE))? + 1);
        let name = |column: &TokenWithSpan| match &column.token {
            Token::Word(word) => Some(word.value.clone()),
            Token::SingleQuotedString(name) => Some(name.clone()),
            _ => None,
        };
        self.partition_by = columns.iter().filter_map(name).collect();
        if self.partition_by.is_empty() {
            return Err(Refusal::new("write it like partition_by (year, month)"));
        }
        Ok([&tokens[..start], rest].concat())
    }

    fn take_options(&mut self, tokens: &[TokenWithSpan]) -> Result<(), Refusal> {
        let mut wants_zstd = false;
        let tokens = self.take_partition_by(tokens)?;
        for option in tokens.split(|next| next.token == Token::Comma) {
            let words: Vec<String> = option
                .iter()
                .map(|word| word.to_string().trim_matches('\'').to_lowercase())
                .filter(|word| !["(", ")", "=", "with", "true", "1"].contains(&word.as_str()))
                .collect();
            match words
                .iter()
                .map(String::as_str)
                .collect::<Vec<_>>()
                .as_slice()
            {
                ["format", name] | [name] | [name, "header"]
                    if let Some(format) = format_named(name) =>
                {
                    self.format = format
                }
                ["format", "delta"] => {
                    return Err(Refusal::unsupported("format delta", super::advice::DELTA));
                }
                ["overwrite" | "overwrite_or_ignore"] => self.overwrites = true,
                ["per_thread_output"] => self.is_folder = true,
                ["compression" | "codec", "zstd"] => wants_zstd = true,
                // This is how results are written anyway.
                []
                | ["header"]
                | ["delim" | "delimiter" | "sep", ","]
                | ["quote", "\""]
                | ["overwrite" | "per_thread_output" | "array", "false" | "0"] => {}
                _ => {
                    return Err(
                        Refusal::unsupported(&words.join(" "), OPTIONS).at(option[0].span.start)
                    );
                }
            }
        }
        if wants_zstd && self.format != "parquet" {
            return Err(Refusal::unsupported("compression", PACKED));
        }
        Ok(())
    }
}
