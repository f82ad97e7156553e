//! Has no code. Its manifest names the features that tests add to the product's dependencies.
//!
//! Cargo builds a crate again for each set of features, and with it every crate above it. This
//! crate is a default member of the workspace, so `cargo run` gets the features of `cargo test`,
//! and the two share what they build. Nothing depends on it, so `cargo install`, wheels and every
//! build with `--package vivat` lack these features.
//!
//! `cargo test-crate NAME` selects this crate beside the named one. Cargo then resolves the
//! features of this crate's development dependencies, which are those of the whole workspace. It
//! builds none of them, because this crate has no tests. `tests/tidy` checks the features.
