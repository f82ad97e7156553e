//! Has no code. Its manifest names the features that tests add to the product's dependencies.
//!
//! Cargo builds a crate again for each set of features, and with it every crate above it. This
//! crate is a default member of the workspace, so `cargo run` gets the features of `cargo test`,
//! and the two share what they build. Nothing depends on it, so `cargo install`, wheels and every
//! build with `--package vivat` lack these features. `tests/tidy` checks both.
