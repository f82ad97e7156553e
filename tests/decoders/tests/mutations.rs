//! Runs every decoder on the corpus and on thousands of random changes to it.
//!
//! The same seed gives the same inputs. `VIVAT_MUTATIONS` sets the number of inputs for
//! each target. An input that fails is written to a file. Add this file to
//! `fuzz/corpus` together with the fix.
//!
//! `VIVAT_RECORD_CORPUS` names a folder, from the repository's root, that gets today's valid
//! values.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fs};

use vivat_decoders::{Mutator, TARGETS, Target, value_name};

const MUTATIONS: u32 = 1_000;
const SEED: u64 = 7;
/// Time limit for one input, high enough for a busy machine.
const TIME_MAX: Duration = Duration::from_secs(5);
const CORPUS_BYTES_MAX: u64 = 1024 * 1024;

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus")
}

/// Writes the encoded valid values. Files that fuzzing has added are kept.
fn record(corpus: &Path) {
    for target in &TARGETS {
        let folder = corpus.join(target.name);
        fs::create_dir_all(&folder).expect("the corpus is writable");
        for (position, bytes) in (target.values)().iter().enumerate() {
            fs::write(folder.join(value_name(position)), bytes).expect("the corpus is writable");
        }
    }
}

/// Returns the inputs of a target, each with the path of its file.
fn inputs(target: &Target) -> Vec<(PathBuf, Vec<u8>)> {
    let folder = corpus().join(target.name);
    let entries = fs::read_dir(&folder).unwrap_or_else(|error| {
        panic!(
            "{}: {error}; see docs/development/testing.md",
            folder.display()
        )
    });
    let mut paths: Vec<PathBuf> = entries
        .map(|entry| entry.expect("a folder of files").path())
        .collect();
    paths.sort();
    paths
        .into_iter()
        .map(|path| {
            let bytes = fs::read(&path).expect("a file of the corpus");
            (path, bytes)
        })
        .collect()
}

/// Checks one input, and saves it if it fails.
fn check(target: &Target, name: &str, bytes: &[u8]) {
    let began = Instant::now();
    let outcome = catch_unwind(AssertUnwindSafe(|| target.check(bytes)));
    let took = began.elapsed();
    if outcome.is_ok() && took <= TIME_MAX {
        return;
    }
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{}-{name}", target.name));
    fs::write(&path, bytes).expect("the build folder is writable");
    panic!(
        "{}: {name} fails after {took:?}; its bytes are in {}",
        target.name,
        path.display()
    );
}

/// No input may bring down a process. This covers S7, S13 and the limits of every
/// format.
#[test]
fn no_bytes_make_a_decoder_panic_or_take_memory_without_bound() {
    let mutations: u32 = env::var("VIVAT_MUTATIONS")
        .ok()
        .map_or(MUTATIONS, |text| text.parse().expect("a number"));
    for target in &TARGETS {
        let inputs = inputs(target);
        for (path, bytes) in &inputs {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            check(target, &name, bytes);
        }
        for (position, bytes) in (target.values)().iter().enumerate() {
            check(target, &value_name(position), bytes);
        }
        let kept = inputs.into_iter().map(|(_, bytes)| bytes);
        // Include the values of the current code, because a format may have changed
        // since the files were written.
        let corpus: Vec<Vec<u8>> = kept.chain((target.values)()).collect();
        let mut mutator = Mutator::new(SEED, &corpus);
        for number in 0..mutations {
            check(target, &format!("mutation-{number}"), &mutator.next_input());
        }
    }
}

#[test]
fn corpus_is_small_and_has_a_fuzz_target_for_every_folder() {
    if let Some(folder) = env::var_os("VIVAT_RECORD_CORPUS") {
        record(&corpus().join("../..").join(folder));
    }
    let mut bytes = 0;
    for target in &TARGETS {
        let source = corpus().join(format!("../fuzz_targets/{}.rs", target.name));
        let text = fs::read_to_string(&source).unwrap_or_default();
        assert!(text.contains(target.name), "{}", source.display());
        let first = corpus().join(target.name).join(value_name(0));
        assert!(
            first.is_file(),
            "{}: see docs/development/testing.md",
            first.display()
        );
        bytes += inputs(target)
            .iter()
            .map(|(_, bytes)| bytes.len() as u64)
            .sum::<u64>();
    }
    assert!(bytes < CORPUS_BYTES_MAX, "{bytes} bytes");
    let folders = fs::read_dir(corpus()).expect("the corpus").count();
    assert_eq!(folders, TARGETS.len());
}
