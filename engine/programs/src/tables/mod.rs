//! The programs that group, join and sort, and what all programs over tables share.

pub(crate) mod ask;
pub(crate) mod column_codes;
pub mod folders;
pub(crate) mod group_by;
pub(crate) mod join;
pub(crate) mod oracle;
pub(crate) mod ordered;
pub mod question;
pub(crate) mod sort;
pub(crate) mod sql_line;
pub(crate) mod table;
pub(crate) mod tuple;
pub(crate) mod validate_sort;
