//! Takes a drafted job to a cluster and brings its result back, for every command that runs jobs.
//!
//! [`fit`] adapts the draft to the cluster, and [`repeat`] looks up its key. [`transfer`] decides
//! which files [`upload`] must copy. Then [`submit`] sends the job, or [`run`] also prints its
//! result. This module must not know the commands.

mod directory;
pub mod each;
pub mod embedded;
mod fetch;
mod first_worker;
pub mod fit;
pub mod input_names;
pub mod remarks;
pub mod repeat;
pub mod result_file;
mod reupload;
pub mod run;
pub mod sequential;
pub mod submit;
pub mod transfer;
pub mod upload;
