//! The programs over lines, words, logs and links.

pub(crate) mod distinct;
pub(crate) mod grep;
pub(crate) mod inverted_index;
pub(crate) mod reverse_links;
pub(crate) mod sample;
pub(crate) mod sums;
pub(crate) mod term_vector;
pub(crate) mod url_count;
pub(crate) mod word_count;
pub(crate) mod words;
