//! Compares the inputs of a job with the [records](crate::results) of earlier runs.

mod earlier;
mod inputs;
mod others;
mod preview;
mod scope;
mod stamp;

pub use earlier::Earlier;
pub use earlier::Reason;
pub use inputs::relative_name;
pub use inputs::{Input, named_inputs};
pub use others::Others;
pub use preview::preview_reuse;
pub use scope::Listing;
pub use stamp::renew_stamp;
