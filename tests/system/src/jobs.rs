//! The jobs of a run: word counts over a few small files, and the expected result.
//!
//! Paths go through `/proc/self/cwd`, so they are absolute and still the same in every
//! run of a seed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use vivat_shared::job::{InputPattern, JobSpec, OutputLocation, Policy, StepSpec, Visibility};
use vivat_testkit::dice::Dice;

use crate::{random_keys, staged};

const HERE: &str = "/proc/self/cwd";
const WORDS: [&str; 12] = [
    "ash", "birch", "cedar", "elm", "fir", "hazel", "larch", "maple", "oak", "pine", "willow",
    "yew",
];
const FILES: u64 = 3;
/// Small enough to cut a file into two or three splits.
const SPLIT_BYTES: u64 = 200;

/// Returns the key of a client's job with this number.
pub fn key(client: u64, number: u64) -> String {
    format!("job-{client}-{number}")
}

/// Returns the specification of the job with this key, which is always the same.
pub fn spec(key: &str) -> JobSpec {
    let input = format!("{HERE}/in/*.txt");
    let output = format!("{HERE}/out/{key}");
    let inputs = vec![InputPattern {
        path: input.clone(),
        display: input,
        visibility: Visibility::Everyone,
    }];
    let step = match key.chars().next_back() {
        Some('1' | '3') => StepSpec::once(random_keys::ENTRY.name, 6),
        Some('2') => StepSpec::once(staged::ENTRY.name, 0),
        Some(_) | None => StepSpec::once("word-count", 2),
    };
    let steps = vec![step];
    let output = OutputLocation::Directory {
        path: output.clone(),
        display: output,
        visibility: Visibility::Everyone,
    };
    JobSpec {
        name: key.to_owned(),
        split_bytes: SPLIT_BYTES,
        policy: Policy::LeastLoaded,
        ..JobSpec::new(inputs, steps, output)
    }
}

/// Writes the input files into the current directory, and returns how often each word
/// occurs.
///
/// # Errors
///
/// Returns an error if the file system does.
pub fn write_inputs(dice: &mut Dice) -> io::Result<BTreeMap<String, u64>> {
    let mut counts = BTreeMap::new();
    fs::create_dir("in")?;
    fs::create_dir("out")?;
    for number in 0..FILES {
        let mut text = String::new();
        for _ in 0..dice.between(8, 14) {
            let mut words = Vec::new();
            for _ in 0..dice.between(3, 8) {
                let word = *dice.pick(&WORDS).unwrap_or(&WORDS[0]);
                *counts.entry(word.to_owned()).or_default() += 1;
                words.push(word);
            }
            text.push_str(&words.join(" "));
            text.push('\n');
        }
        let path = PathBuf::from(format!("in/{number}.txt"));
        fs::write(&path, text)?;
        // The plan records this time, so it must be the same in every run of a seed.
        let modified = SystemTime::UNIX_EPOCH + Duration::from_secs(1_600_000_000);
        File::options()
            .write(true)
            .open(&path)?
            .set_modified(modified)?;
    }
    Ok(counts)
}

/// Reads the word counts from a job's output. Returns `None` if there is no output.
///
/// # Errors
///
/// Returns an error if the file system does, or if a line is not a word and its count.
pub fn read_output(key: &str) -> io::Result<Option<BTreeMap<String, u64>>> {
    let directory = Path::new("out").join(key);
    if !directory.is_dir() {
        return Ok(None);
    }
    let mut counts = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with("part-") {
            continue;
        }
        for line in fs::read_to_string(entry.path())?.lines() {
            let pair = line
                .split_once('\t')
                .map(|(word, count)| (word, count.parse::<u64>()));
            let Some((word, Ok(count))) = pair else {
                return Err(io::Error::other(format!("no count: {line:?}")));
            };
            *counts.entry(word.to_owned()).or_default() += count;
        }
    }
    Ok(Some(counts))
}
