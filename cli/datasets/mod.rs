//! Copies files into datasets and back: for `vivat data`, and for the uploads and results of jobs.

mod cutting;
mod get;
mod put;
mod sources;
mod table;
pub mod uploads;

pub use get::{Download, cat, download, get, starts_with};
pub use put::{put, put_sources};
pub use sources::{Origin, Source, Sources};
pub use table::{fetch_parts, get_table};
