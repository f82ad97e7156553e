//! Datasets as inputs and outputs of jobs: lists their files for a plan, reads a map's split, and
//! writes a reduce's part.
//!
//! The directory belongs to the leader, and [`crate::blocks`] handles single blocks. This module
//! connects both with the engine.

mod input;
mod lists;
mod part;
mod replicas;

pub(crate) use input::{DatasetOpener, Served};
pub(crate) use lists::{BlockList, BlockLists};
pub(crate) use part::{DatasetPart, PartOrder};
pub(crate) use replicas::Replicator;
