//! Makes sentences of what a vacuum has done, and of what a Delta table needs.

use vivat_shared::details::{Details, SmallFiles, Vacuumed};

use crate::details::Remark;
use crate::format::sql_line;
use crate::quantity::{ByteSize, counted};

/// Says what a vacuum has deleted, and what stays.
pub fn summary(vacuumed: &Vacuumed) -> String {
    let verb = if vacuumed.dry_run {
        "would delete"
    } else {
        "deleted"
    };
    let (files, size) = (
        counted(vacuumed.files, "data file"),
        ByteSize(vacuumed.bytes),
    );
    let log = counted(vacuumed.log_files, "log file");
    let (oldest, newest) = (vacuumed.oldest_version, vacuumed.newest_version);
    let kept = if oldest == newest {
        format!("version {newest}")
    } else {
        format!("the versions {oldest} to {newest}")
    };
    format!("{verb} {files} ({size}) and {log}, but none of {kept}")
}

pub(crate) fn remarks(details: &Details) -> Vec<Remark> {
    let mut remarks = Vec::new();
    if let Some(SmallFiles { table, count }) = details.get() {
        let (files, line) = (
            counted(count, "small file"),
            sql_line("optimize", &table, ""),
        );
        let text = format!(
            "the table has {files}, which slow down loads and queries; this joins them, and \
             removes no row: {line}"
        );
        remarks.push(Remark::new("small-files", text));
    }
    let Some(vacuumed) = details.get::<Vacuumed>() else {
        return remarks;
    };

    let named = vacuumed.first_files.len() as u64;
    if vacuumed.dry_run && named < vacuumed.files {
        remarks.push(Remark::new(
            "overflow",
            format!("only the first {named} files are shown"),
        ));
    }
    remarks
}
