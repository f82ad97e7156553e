//! Prints results, and converts tables to the format that the user asked for.

pub mod aligned;
pub mod parts;
pub mod spreadsheet;
pub mod staged;
pub mod table_file;
