//! `vivat run --output-format`: writes a result that is a table as one file.
//!
//! The job writes its parts into a temporary directory: a query in that format, and any other
//! program as CSV. This process makes one file of them.

use std::path::Path;

use clap::ValueEnum;
use vivat_files::output::is_mount_point;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::FinalOutput;
use vivat_shared::job::{InputFormat, StepKind};
use vivat_shared::query::{JOINED_PARTS, PARTS_FORMAT};
use vivat_view::failure::Failure;
use vivat_view::query::{NoTable, no_table};

use super::repeat;
use crate::app::App;
use crate::args::job::ResultFormat;
use crate::draft::paths::{Location, LocationKind};
use crate::draft::request::Request;
use crate::draft::{Draft, local_output};
use crate::process::temporary::TemporaryDir;
use crate::results::parts;
use crate::results::staged::StagedPath;
use crate::results::table_file::{self, Encoding, StoredTable};

/// Where the result of a job goes, and in which format.
#[derive(Debug)]
pub struct ResultFile {
    format: ResultFormat,
    /// What the job writes.
    encoding: Encoding,
    /// The file, or standard output.
    file: Option<Location>,
    /// A file that exists is replaced.
    overwrites: bool,
    scratch: TemporaryDir,
    /// The cluster keeps the result of this key and request until the file is written.
    kept_for: Option<(String, Request)>,
    /// An earlier command with the same key may have written the file.
    is_repeated: bool,
}

impl ResultFile {
    /// Redirects the job's output to a temporary directory if the result must be converted.
    ///
    /// # Errors
    ///
    /// Exit 2 if the result is not a table, or does not go to a file of this machine; 4 if the file
    /// exists.
    pub fn redirect(
        app: &App,
        draft: &mut Draft,
        format: Option<ResultFormat>,
    ) -> Result<Option<Self>, Failure> {
        let Some(format) = format else {
            return Ok(None);
        };
        let query = draft
            .steps
            .last_mut()
            .filter(|step| step.kind() == StepKind::Query);
        let of_parts = match format {
            ResultFormat::Spreadsheet => ResultFormat::Csv,
            other => other,
        };
        if let Some((query, name)) = query.zip(of_parts.to_possible_value()) {
            let name = name.get_name().to_owned();
            query.parameters.insert(PARTS_FORMAT.to_owned(), name);
        }
        encode_on_all_cores(app, draft);
        // Jobs already write CSV. It needs converting only to make a single file.
        let output = draft.output.as_ref();
        let is_file = output.is_some_and(|place| place.kind == LocationKind::Files);
        if format == ResultFormat::Csv && !is_file {
            return Ok(None);
        }
        check_table(draft)?;
        if of_parts != ResultFormat::Csv {
            crate::tables::require()?;
        }
        let file = draft.output.take();
        match &file {
            Some(place) => check_file(place, draft.overwrites() || draft.earlier.is_some())?,
            None => table_file::check_terminal(format, "add --output FILE, or > FILE")?,
        }
        let scratch = table_file::job_scratch(app)?;
        draft.output = Some(local_output(scratch.path().join("result"))?);
        draft.is_interim = true;
        if let Some(place) = &file {
            set_final_file(app, draft, place);
        }
        let key = repeat::lasting_place(draft).and(repeat::lasting_key(draft));
        Ok(Some(Self {
            format,
            encoding: Encoding::new(&draft.steps),
            file,
            overwrites: draft.overwrites(),
            scratch,
            kept_for: key.map(|key| (key.to_owned(), draft.request.clone())),
            is_repeated: draft.earlier.is_some(),
        }))
    }

    /// Writes the result, when the job has succeeded.
    ///
    /// # Errors
    ///
    /// If the result cannot be read, or the file cannot be written.
    pub async fn write(self, app: &App) -> Result<(), Failure> {
        // Standard output already carries the job's JSON.
        if self.file.is_none() && app.print.is_json() {
            return Ok(());
        }
        let fetched = self.scratch.path().join("result");
        if let Some(place) = self.file.as_ref().filter(|_| self.is_repeated) {
            if !fetched.exists() {
                app.note(&format!("{} was written before", place.display));
                return Ok(());
            }
            check_file(place, self.overwrites)?;
        }

        let table = StoredTable {
            parts: parts::parts(&fetched)?,
            encoding: self.encoding,
        };
        let Some(place) = &self.file else {
            return table_file::print(app, table, self.format).await;
        };
        let path = Path::new(&place.path);
        let mut staged = if self.overwrites {
            StagedPath::replacing(path)?
        } else {
            StagedPath::new(path)?
        };
        table_file::write_to(app, table, self.format, staged.create_file()?, path).await?;
        staged.commit()?;
        if let Some((key, request)) = &self.kept_for {
            repeat::release_result(app, key, request).await;
        }
        app.note(&format!("its result is in {}", place.display));
        Ok(())
    }
}

/// Checks that a single file can appear at this place.
fn check_file(place: &Location, overwrites: bool) -> Result<(), Failure> {
    let (path, display) = (Path::new(&place.path), &place.display);
    if place.kind != LocationKind::Files {
        return Err(Failure::usage(format!(
            "--output-format writes a file of this machine, not {display}"
        )));
    }
    table_file::check_survives_vacuum(path)?;
    let Ok(found) = path.metadata() else {
        return Ok(());
    };
    if found.is_dir() {
        Err(Failure::usage(format!(
            "{display} is a directory, and this format is one file"
        )))
    } else if !found.is_file() {
        let message = format!("{display} is a pipe or a device, not a file");
        Err(Failure::usage(message).hint("leave out --output, and use > instead"))
    } else if is_mount_point(path) {
        let message = format!("{display} is a mount point, which no file can replace");
        Err(Failure::conflict(message).hint("mount its folder, or use > instead of --output"))
    } else if overwrites {
        Ok(())
    } else {
        Err(FailureCause::output_exists(display).into())
    }
}

/// Tells the job of the file, and the user if its name promises a compression that it will lack.
fn set_final_file(app: &App, draft: &mut Draft, place: &Location) {
    const COMPRESSED: [&str; 7] = ["gz", "zst", "zstd", "bz2", "xz", "lz4", "zip"];
    let suffix = Path::new(&place.path).extension().unwrap_or_default();
    if COMPRESSED
        .iter()
        .any(|known| suffix.eq_ignore_ascii_case(known))
    {
        app.note(&format!(
            "{} is not compressed, despite its name: pipe the result to a compressor, or write a \
             folder with `vivat sql --parts-format csv.gz`",
            place.display
        ));
    }
    draft.details.add(&FinalOutput {
        path: place.path.clone(),
    });
    draft.final_file = Some(place.clone());
}

/// Lets a query write several parts, which this process joins. The workers of a cluster may be too
/// old for that, and the result of their job may have other readers.
pub fn encode_on_all_cores(app: &App, draft: &mut Draft) {
    let is_local = draft
        .output
        .as_ref()
        .is_none_or(|place| place.kind == LocationKind::Files);
    if let Some(step) = draft.steps.last_mut()
        && app.cluster.is_none()
        && is_local
        && step.kind() == StepKind::Query
    {
        step.parameters
            .insert(JOINED_PARTS.to_owned(), true.to_string());
    }
}

/// Refuses results that are not tables with a header.
fn check_table(draft: &Draft) -> Result<(), Failure> {
    match no_table(&draft.steps, draft.format) {
        None | Some(NoTable::Written(_)) => Ok(()),
        Some(NoTable::Lines(program)) => {
            let hint = match vivat_programs::writes_a_table(&program, InputFormat::Csv) {
                true => "if its input is a table, add --format csv",
                false => "group-by, join and sort write tables",
            };
            let what = format!("--output-format is for tables, and {program} writes lines");
            Err(Failure::usage(what).hint(hint))
        }
        Some(NoTable::Json) => Err(Failure::usage("--output-format with -p output=json")
            .hint("each says how the result is written: leave one of them out")),
        Some(NoTable::NoHeader) => Err(Failure::usage("--output-format with -p header=none")
            .hint("the columns need their names: leave out `header`")),
    }
}
