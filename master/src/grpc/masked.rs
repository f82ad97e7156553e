//! Masks credentials in the views that the master serves, whoever asks.
//!
//! The state keeps a job as it was submitted, because workers need that. A view is walked through
//! its serialized form, so a new field is masked without being named here.

use std::borrow::Cow;
use std::collections::BTreeMap;

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tonic::Status;
use vivat_proto::v1;
use vivat_shared::details::{Details, Group};
use vivat_shared::job::JobSpec;
use vivat_shared::masking::{self, mask, mask_parameter, masked_output, masked_webhook};
use vivat_shared::notify::Notify;
use vivat_shared::schedule::ScheduleReport;
use vivat_shared::view::JobView;

/// Returns a job as clients get it.
pub(super) fn job(mut view: JobView) -> Result<v1::Job, Status> {
    let details = masked_details(std::mem::take(&mut view.details));
    let output = masked_output(&std::mem::take(&mut view.output));
    let output_path = masked_output(&std::mem::take(&mut view.output_path));
    Ok(JobView {
        output,
        output_path,
        details,
        ..texts(view)?
    }
    .into())
}

/// Masks a schedule whose job is `job`.
pub(super) fn schedule(mut report: ScheduleReport, job: &JobSpec) -> ScheduleReport {
    let view = &mut report.view;
    view.line = masked_line(&view.line, job);
    let reasons = view.runs.iter_mut().map(|run| &mut run.reason);
    reasons
        .chain(&mut view.pause_reason)
        .chain(&mut report.blocked_by)
        .for_each(mask);
    report
}

/// Masks all texts in a value.
pub(super) fn texts<T: Serialize + DeserializeOwned>(view: T) -> Result<T, Status> {
    // The error could quote the text.
    let failed = |_| Status::internal("cannot mask the credentials in the answer");
    // Most jobs have nothing to mask, and a text costs far less than a tree of values.
    if !masking::may_need_mask(&serde_json::to_string(&view).map_err(failed)?) {
        return Ok(view);
    }
    let mut value = serde_json::to_value(&view).map_err(failed)?;
    if mask_value(&mut value, "") {
        serde_json::from_value(value).map_err(failed)
    } else {
        Ok(view)
    }
}

/// Masks the value of the field `name`. Returns true if that has changed it.
fn mask_value(value: &mut Value, name: &str) -> bool {
    let mut has_changed = false;
    match value {
        Value::String(text) => {
            let before = text.clone();
            mask_parameter(name, text);
            has_changed = *text != before;
        }
        Value::Array(items) => {
            for item in items {
                has_changed |= mask_value(item, "");
            }
        }
        Value::Object(fields) => {
            // The names of counters may have URLs too.
            for (mut name, mut field) in std::mem::take(fields) {
                has_changed |= mask_value(&mut field, &name);
                if let Cow::Owned(masked) = masking::masked(&name) {
                    name = masked;
                    has_changed = true;
                }
                // Counters whose names differ only in what is masked become one.
                let known = fields.get(&name).and_then(Value::as_u64);
                if let (Some(known), Some(count)) = (known, field.as_u64()) {
                    field = known.saturating_add(count).into();
                }
                fields.insert(name, field);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    has_changed
}

/// Masks the keys and the texts of details. Masters do not know their types.
fn masked_details(details: Details) -> Details {
    let has_url = |bytes: &[u8]| bytes.windows(3).any(|three| three == b"://");
    let has_urls = details
        .groups()
        .flat_map(|(_, group)| &group.values)
        .any(|(key, value)| has_url(key.as_bytes()) || has_url(value));
    if !has_urls {
        return details;
    }

    let mut result = Details::default();
    for (kind, group) in details.groups() {
        let with_values = |values| Group { values, ..*group };
        // A group without values still tells of an overflow.
        result.merge_group(kind, &with_values(BTreeMap::new()));
        // Keys may be equal once they are masked. The rule of their kind then merges the values.
        for (key, message) in &group.values {
            let message = masked_message(message).unwrap_or_else(|| message.clone());
            let key = masking::masked(key).into_owned();
            result.merge_group(kind, &with_values([(key, message)].into()));
        }
    }
    result
}

/// Masks the texts in a protobuf message. Returns `None` if the bytes are no message.
fn masked_message(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut message = Vec::new();
    while !rest.is_empty() {
        let (tag, wire_type) = decode_key(&mut rest).ok()?;
        encode_key(tag, wire_type, &mut message);
        match wire_type {
            WireType::Varint => encode_varint(decode_varint(&mut rest).ok()?, &mut message),
            WireType::ThirtyTwoBit => message.extend(rest.split_off(..4)?),
            WireType::SixtyFourBit => message.extend(rest.split_off(..8)?),
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                let field = rest.split_off(..length)?;
                // A nested message begins with the key of one of its first fields, unlike a text.
                let is_nested = field.first().is_some_and(u8::is_ascii_control);
                let nested = if is_nested {
                    masked_message(field)
                } else {
                    None
                };
                let field = nested.unwrap_or_else(|| masking::masked_bytes(field));
                encode_varint(field.len() as u64, &mut message);
                message.extend(field);
            }
            WireType::StartGroup | WireType::EndGroup => return None,
        }
    }
    Some(message)
}

/// Masks the command line of a schedule word by word, because a shell's quotes can split a URL.
fn masked_line(line: &str, job: &JobSpec) -> String {
    // A line that was shortened may end within quotes.
    let words = ["", "'", "\""]
        .iter()
        .find_map(|quote| shlex::split(&format!("{line}{quote}")))
        .unwrap_or_default();
    let masked: Vec<String> = words.iter().map(|word| masked_word(word, job)).collect();
    if masked == words {
        return masking::masked(line).into_owned();
    }
    shlex::try_join(masked.iter().map(String::as_str)).unwrap_or_default()
}

fn masked_word(word: &str, job: &JobSpec) -> String {
    if let Some(Notify::Webhook { url }) = &job.notify
        && let Some(flag) = word.strip_suffix(url.as_str())
    {
        return format!("{flag}{}", masked_webhook(url));
    }
    // The flag may be in the same word: `-penv.NAME=VALUE`, or `--param=env.NAME=VALUE`.
    let word = masking::masked(word);
    let (flag, parameter) = word.split_at(word.find("env.").unwrap_or(0));
    match parameter.split_once('=') {
        Some((name, value)) if flag.is_empty() || flag.starts_with('-') => {
            let mut value = value.to_owned();
            mask_parameter(name, &mut value);
            format!("{flag}{name}={value}")
        }
        Some(_) | None => word.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use vivat_shared::details::{Detail, Rule};
    use vivat_shared::job::OutputLocation;

    use super::*;

    #[derive(Clone, PartialEq, Message)]
    struct Sample {
        #[prost(string, tag = "1")]
        text: String,
        #[prost(double, tag = "2")]
        share: f64,
        #[prost(message, repeated, tag = "3")]
        nested: Vec<Sample>,
        #[prost(uint64, tag = "13")]
        count: u64,
    }

    #[test]
    fn detail_of_an_unknown_kind_loses_only_its_queries() {
        let sample = |text: &str| {
            let inner = Sample {
                text: text.to_owned(),
                share: 0.5,
                nested: Vec::new(),
                count: 65,
            };
            let nested = vec![inner.clone()];
            Sample { nested, ..inner }.encode_to_vec()
        };
        let masked = masked_message(&sample("https://host/a?signature=1"));
        assert_eq!(masked, Some(sample("https://host/a?***")));
        assert_eq!(masked_message(b"\x0a\x05a"), None);
    }

    #[test]
    fn line_of_a_schedule_keeps_all_but_its_credentials() {
        let job = JobSpec::new(
            Vec::new(),
            Vec::new(),
            OutputLocation::Dataset { name: None },
        );
        for (line, expected) in [
            ("each a -p env.MODE=x -- cat", "each a -p env.MODE=x -- cat"),
            ("each -p 'env.TOKEN=a b' x", "each -p 'env.TOKEN=***' x"),
            ("each '-penv.TOKEN=a…", "each '-penv.TOKEN=***'"),
            (r"each 'db://a:b'\!'c@host'", "each 'db://***@host'"),
        ] {
            assert_eq!(masked_line(line, &job), expected);
        }
    }

    #[derive(Clone, PartialEq, Message)]
    struct Reads {
        #[prost(string, tag = "1")]
        url: String,
        #[prost(uint64, tag = "2")]
        count: u64,
    }

    impl Detail for Reads {
        const KIND: &'static str = "reads";
        const RULE: Rule = Rule {
            keys_max: 2,
            ..Rule::SUM
        };

        fn key(&self) -> String {
            self.url.clone()
        }
    }

    #[test]
    fn counts_whose_names_are_masked_alike_are_added() {
        let counts = [("http://h?a=1".to_owned(), 2), ("http://h?a=2".into(), 3)];
        let url = "http://h?***".to_owned();
        let counters = texts(BTreeMap::from(counts.clone())).unwrap();
        assert_eq!(counters, [(url.clone(), 5)].into());

        let mut details = Details::default();
        for (url, count) in counts {
            details.add(&Reads { url, count });
        }
        let all: Vec<Reads> = masked_details(details).all().collect();
        assert_eq!(all, [Reads { url, count: 5 }]);
    }
}
