//! Says why a merge cannot tell its keys apart, and which casts decide that.

use vivat_shared::shown::shown;

use super::{Guessed, Target};
use crate::types::sql_name;

pub(super) fn guessed_key(guessed: &Guessed<'_>, problem: &str) -> String {
    let name = guessed.source.path.join(".");
    let name = shown(&name);
    let guess = sql_name(&guessed.guess.data_type);
    format!(
        "--merge-on: the key comes from `{name}`, which {problem}: to keep its texts, write \
         `cast({name} as text)`; to take its values, write `cast({name} as {guess})`. Nothing was \
         committed"
    )
}

pub(super) fn joined_key(guessed: &Guessed<'_>, target: &Target<'_>, example: &str) -> String {
    let name = guessed.source.path.join(".");
    let [key, name, example] = [target.name, &name, example].map(shown);
    let stored = sql_name(target.data_type);
    format!(
        "--merge-on: the key `{key}` is {stored} in the table, so values like `{example}` may \
         replace the row of another spelling: if equal numbers are one key, select `cast({name} as \
         {stored})`; if not, select `cast({name} as text)`, and load all files into a new table. \
         Nothing was committed"
    )
}

pub(super) fn printed_key(guessed: &Guessed<'_>, target: &Target<'_>) -> String {
    let name = guessed.source.path.join(".");
    let [key, name, example] = [target.name, &name, &guessed.guess.form.example].map(shown);
    let guess = sql_name(&guessed.guess.data_type);
    format!(
        "--merge-on: an earlier job has printed values like `{example}` into the key `{key}`, and \
         their places depend on the other values: write `cast({name} as {guess})`, with the places \
         that the table's keys have; if those are spelled as in the files, name the type `text` \
         with `read(..., types = ...)`. Nothing was committed"
    )
}
