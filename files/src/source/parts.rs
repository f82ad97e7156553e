//! Handles tables that a job wrote in several parts. Only the first part has a header with the
//! names of the columns, so that the parts can be joined to one table.

use std::path::Path;

use vivat_engine::{InputOpener, LocalFiles, csv_header_line, header_of_another_file};
use vivat_shared::attempt::{InputFile, InputOrigin};
use vivat_shared::cause::FailureCause;
use vivat_shared::limits::CSV_HEADER_BYTES_MAX;
use vivat_shared::reading::{Reading, TableFormat};

use crate::output::objects;
use crate::rules::Rules;

const FIRST: &str = "part-00000";

/// The header of the table whose parts are being read.
#[derive(Debug, Default)]
pub struct Parts<'r> {
    /// Says which files jobs may read. `None` for a client, which reads with its user's rights.
    rules: Option<&'r Rules>,
    /// The directory, with a slash at its end, and the header line of its first part.
    table: Option<(String, Vec<u8>)>,
}

impl<'r> Parts<'r> {
    /// Creates a reader of headers for a job. It opens only files that `rules` allow.
    pub fn within(rules: &'r Rules) -> Self {
        Self {
            rules: Some(rules),
            table: None,
        }
    }

    /// Gives a later part the header of the first. If the part begins with the same header, it is a
    /// table of its own and stays as it is.
    ///
    /// # Errors
    ///
    /// Returns an error if a part cannot be read, or if the first part is closed to jobs.
    pub fn complete(
        &mut self,
        file: &mut InputFile,
        opener: &dyn InputOpener,
        reading: &Reading,
    ) -> Result<(), FailureCause> {
        let is_plain = reading.table == TableFormat::Csv && !reading.as_is && !reading.no_header;
        let Some((directory, number)) = part_of(&file.path).filter(|_| is_plain) else {
            return Ok(());
        };
        let line_of = |file: &InputFile| {
            let line = csv_header_line(file, opener, reading);
            line.map_err(|error| error.cause())
        };
        if number == 0 {
            self.table = Some((directory.to_owned(), line_of(file)?));
            return Ok(());
        }
        let is_known = |(known, _): &(String, Vec<u8>)| known == directory;
        if !self.table.as_ref().is_some_and(is_known) {
            let first = match file.origin {
                // The first part is not an input of the job, but it is in the same directory.
                InputOrigin::FileSystem { .. } => {
                    let path = Path::new(directory).join(FIRST);
                    if let Some(rules) = self.rules {
                        rules.file(&path, &path.to_string_lossy())?;
                    }
                    LocalFiles::describe(&path, FIRST).ok()
                }
                InputOrigin::Dataset { .. } | InputOrigin::Remote { .. } => None,
            };
            let line = first.as_ref().map(line_of).transpose()?;
            self.table = Some((directory.to_owned(), line.unwrap_or_default()));
        }
        let header = self.table.as_ref().map(|(_, line)| line.as_slice());
        let header = header.filter(|line| !line.is_empty() && line.len() < CSV_HEADER_BYTES_MAX);
        if let Some(header) = header
            && file.bytes > 0
            && line_of(file)? != header
        {
            file.header = header_of_another_file(header);
        }
        Ok(())
    }
}

/// Returns the directory of a part and the part's number. In object stores, the name of a part also
/// has the attempt that wrote it.
pub fn part_of(path: &str) -> Option<(&str, u32)> {
    let (directory, name) = path.rsplit_once('/')?;
    // A part with a suffix is a file of its own.
    let is_attempt = objects::is_attempt_name(name) && name.ends_with(char::is_numeric);
    let part = match is_attempt {
        true => name.split('.').next()?,
        false => name,
    };
    let digits = part.strip_prefix("part-")?;
    let number = (digits.len() == 5).then(|| digits.parse().ok()).flatten()?;
    Some((&path[..=directory.len()], number))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::fs;
    use std::os::unix::fs::symlink;

    use vivat_shared::commands::CommandRules;
    use vivat_shared::files::OpenFiles;

    use super::*;

    #[test]
    fn first_part_that_leads_to_a_closed_file_gives_no_header() {
        let directory = tempfile::tempdir().unwrap();
        let closed = directory.path().join("worker");
        fs::create_dir(&closed).unwrap();
        fs::write(closed.join("notes"), "secret,words\n").unwrap();
        symlink(closed.join("notes"), directory.path().join(FIRST)).unwrap();
        let second = directory.path().join("part-00001");
        fs::write(&second, "1,2\n").unwrap();
        let commands = CommandRules::default();
        let rules = Rules::new(commands, Vec::new(), OpenFiles::all(), &closed, 1);
        let header = |mut parts: Parts<'_>| {
            let mut file = LocalFiles::describe(&second, "part-00001").unwrap();
            let completed = parts.complete(&mut file, &LocalFiles, &Reading::default());
            completed.map(|()| file.header)
        };
        let refused = header(Parts::within(&rules)).unwrap_err();
        assert_matches!(refused, FailureCause::InputUnreadable { .. });
        assert!(!header(Parts::default()).unwrap().is_empty());
    }

    #[test]
    fn parts_are_known_by_their_names_in_directories_and_in_object_stores() {
        for (path, expected) in [
            ("/out/part-00012", Some(("/out/", 12))),
            (
                "s3://b/out/part-00003.0a1b2c3d-job-7.1",
                Some(("s3://b/out/", 3)),
            ),
            ("/out/part-00003.csv", None),
            ("/out/part-3", None),
            ("part-00003", None),
        ] {
            assert_eq!(part_of(path), expected, "{path}");
        }
    }
}
