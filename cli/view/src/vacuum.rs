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

    if vacuumed.uncommitted_files > 0 {
        let files = counted(vacuumed.uncommitted_files, "data file");
        let text = format!(
            "kept {files} that no version names: such files stay for at least seven days, because \
             a running job may yet commit them"
        );
        remarks.push(Remark::new("uncommitted-files", text));
    }
    if let Some(version) = vacuumed.restored_version {
        let text = format!(
            "kept the files of version {version} for a restore that is running or was killed; \
             that ends with the table's next version, or after seven days"
        );
        remarks.push(Remark::new("unfinished-restore", text));
    }
    if let Some(version) = vacuumed.added_version {
        let text = format!(
            "added the empty version {version}, so that the log no longer shows what the version \
             before it has removed"
        );
        remarks.push(Remark::new("table-commit", text));
    }
    let named = vacuumed.first_files.len() as u64;
    if vacuumed.dry_run && named < vacuumed.files {
        remarks.push(Remark::new(
            "overflow",
            format!("only the first {named} files are shown"),
        ));
    }
    remarks
}
