//! Compares the inputs of a job with the [records](crate::results) of earlier runs.

mod earlier;
mod inputs;
mod preview;

pub use earlier::Earlier;
pub use earlier::Reason;
pub use inputs::relative_name;
pub use inputs::{Input, input_stamp, is_own_result, named_inputs};
pub use preview::preview_reuse;
