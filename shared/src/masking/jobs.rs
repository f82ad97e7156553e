//! Masks the parts of a job that can hold credentials.

use std::collections::BTreeMap;

use super::{MASK, SEPARATOR, mask, mask_parameter, masked, masked_ranges};
use crate::job::{JobSpec, OutputLocation};
use crate::notify::Notify;
use crate::submission::Submission;

/// Chat services put a token of at least this length into the path of a webhook.
const PATH_TOKEN_BYTES_MIN: usize = 16;
/// The fields of a query that have a signature or a password, in lower case.
const SIGNATURE_FIELDS: [&str; 5] = [
    "password",
    "sig",
    "signature",
    "x-amz-signature",
    "x-goog-signature",
];

/// Returns a specification for display. It must not be run.
#[must_use]
pub fn masked_spec(spec: &JobSpec) -> JobSpec {
    let mut spec = spec.clone();
    for text in [&mut spec.name, &mut spec.comment, &mut spec.source] {
        mask(text);
    }
    let side_files = spec.side_files.iter_mut().map(|file| &mut file.location);
    for input in spec.inputs.iter_mut().chain(side_files) {
        mask(&mut input.path);
        mask(&mut input.display);
    }
    for step in &mut spec.steps {
        mask_parameters(&mut step.parameters);
    }
    if let OutputLocation::Objects { url } = &mut spec.output {
        *url = masked_output(url);
    }
    match &mut spec.notify {
        Some(Notify::Webhook { url }) => *url = masked_webhook(url),
        Some(Notify::Command { argv }) => argv.iter_mut().for_each(mask),
        None => {}
    }
    spec
}

/// Returns true if the URL of an output has a password or a signature. Clients refuse those.
#[must_use]
pub fn is_signed_output(url: &str) -> bool {
    masked_ranges(url).into_iter().any(|range| {
        let pairs = url[range.clone()].split(['&', ';', '?', '#']);
        let mut names = pairs.filter_map(|pair| Some(pair.split_once('=')?.0.to_ascii_lowercase()));
        url[range.end..].starts_with('@') || names.any(|name| SIGNATURE_FIELDS.contains(&&*name))
    })
}

/// Returns an output as clients get it. They open it, so a prefix like `s3://b/out;v=2` stays.
/// Only a job from an older client can have a signature here.
#[must_use]
pub fn masked_output(output: &str) -> String {
    if is_signed_output(output) {
        masked(output).into_owned()
    } else {
        output.to_owned()
    }
}

/// Returns what the user has typed, for display.
#[must_use]
pub fn masked_submission(typed: &Submission) -> Submission {
    let mut typed = typed.clone();
    typed.inputs.iter_mut().for_each(mask);
    for step in &mut typed.steps {
        mask_parameters(&mut step.parameters);
    }
    typed
}

/// Like [`masked`], but also masks a path that has room for a token.
#[must_use]
pub fn masked_webhook(url: &str) -> String {
    let url = masked(url);
    if let Some((scheme, rest)) = url.split_once(SEPARATOR)
        && let Some((host, path)) = rest.split_once('/')
        && path
            .split('/')
            .any(|part| part.len() >= PATH_TOKEN_BYTES_MIN)
    {
        return format!("{scheme}{SEPARATOR}{host}/{MASK}");
    }
    url.into_owned()
}

fn mask_parameters(parameters: &mut BTreeMap<String, String>) {
    for (name, value) in parameters {
        mask_parameter(name, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn webhook_keeps_a_short_path_and_loses_a_token() {
        for (url, expected) in [
            ("https://h/hook", "https://h/hook"),
            ("https://h/hook?key=1", "https://h/hook?***"),
            ("https://h/services/T0/0123456789abcdef", "https://h/***"),
        ] {
            assert_eq!(masked_webhook(url), expected);
        }
    }

    #[test]
    fn output_stays_unless_it_has_a_password_or_a_signature() {
        for (url, expected) in [
            ("s3://b/out;v=2", "s3://b/out;v=2"),
            ("s3://b/run#id=7", "s3://b/run#id=7"),
            ("az://c/out?sv=1&sig=2", "az://c/out?***"),
            ("s3://b/out?X-Amz-Signature=1", "s3://b/out?***"),
            ("s3://id:se/cret@b/out", "s3://***@b/out"),
        ] {
            let output = |url: &str| OutputLocation::Objects { url: url.into() };
            let spec = JobSpec::new(Vec::new(), Vec::new(), output(url));
            assert_eq!(masked_spec(&spec).output, output(expected));
        }
    }
}
