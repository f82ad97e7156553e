//! Tests edge cases of planning.

use std::assert_matches;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::list::{leave_empty_tables, list};
use super::*;
use crate::datasets::PlannedFile;
use tempfile::TempDir;
use vivat_engine::{CsvStarts, InputOptions, LocalFiles};
use vivat_shared::attempt::{InputFile, InputOrigin, PlanChunk};
use vivat_shared::cause::FailureCause;
use vivat_shared::ids::DatasetId;
use vivat_shared::job::{InputFormat, InputPattern, Visibility};
use vivat_shared::limits::PLAN_CHUNK_BYTES_MAX;
use vivat_shared::plan;
use vivat_shared::reading::{Reading, TableFormat};

/// Returns a pattern as if a user had typed it in `directory`.
fn typed(directory: &Path, display: &str) -> InputPattern {
    InputPattern {
        path: directory.join(display).to_str().unwrap().to_owned(),
        display: display.to_owned(),
        visibility: Visibility::Everyone,
    }
}

fn displays(patterns: &[InputPattern]) -> Result<Vec<String>, FailureCause> {
    let files = list(patterns)?;
    Ok(files.into_iter().map(|file| file.display).collect())
}

fn with_files(names: &[&str]) -> TempDir {
    let temp = tempfile::tempdir().unwrap();
    for name in names {
        let path = temp.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    temp
}

#[test]
fn listing_knows_the_outermost_empty_folders_that_it_has_entered() {
    let directory = tempfile::tempdir().unwrap();
    for folder in ["in/full/spool", "in/nas/today", "in/marked"] {
        fs::create_dir_all(directory.path().join(folder)).unwrap();
    }
    for file in ["in/full/a.csv", "in/marked/.keep"] {
        fs::write(directory.path().join(file), "").unwrap();
    }
    for (written, expected) in [
        ("in", vec!["in/full/spool", "in/marked", "in/nas"]),
        ("in/*/a.csv", vec!["in/marked"]),
        ("in/{full,marked}/*.csv", vec!["in/marked"]),
        ("in/full/a.csv", vec![]),
    ] {
        let mut found = empty_folders(&[typed(directory.path(), written)]).unwrap();
        found.sort();
        assert_eq!(found, expected, "{written}");
    }
}

#[test]
fn matches_of_a_glob_are_sorted_and_keep_the_user_s_prefix() {
    let temp = with_files(&["data/b.txt", "data/a.txt", "data/.hidden.txt", "other.txt"]);
    let found = displays(&[
        typed(temp.path(), "other.txt"),
        typed(temp.path(), "data/*.txt"),
        typed(&temp.path().join("data"), "../data/a.*"),
    ]);
    let expected = ["other.txt", "data/a.txt", "data/b.txt", "../data/a.txt"];
    assert_eq!(found.unwrap(), expected);
}

#[test]
fn existing_file_is_itself_even_if_its_name_is_a_glob() {
    let temp = with_files(&["data/[a].txt", "data/a.txt"]);
    let found = displays(&[typed(temp.path(), "data/[a].txt")]).unwrap();
    assert_eq!(found, ["data/[a].txt"]);
}

#[test]
fn brackets_in_the_directory_where_the_user_stands_are_no_glob() {
    let temp = with_files(&["run[1]/a.txt", "run1/a.txt"]);
    let stands = temp.path().join("run[1]");
    let found = list(&[typed(&stands, "*.txt")]).unwrap();
    assert_eq!(found[0].path, stands.join("a.txt").to_str().unwrap());
    assert_eq!(found.len(), 1);
    assert_matches!(
        displays(&[typed(&stands, "b.txt")]),
        Err(FailureCause::InputNotFound { path }) if path == "b.txt"
    );
}

#[test]
fn what_cannot_be_input_is_told_by_its_kind() {
    let temp = with_files(&["data/a.txt"]);
    let cause = |display: &str| displays(&[typed(temp.path(), display)]).unwrap_err();
    let not_found = |display: &str| FailureCause::InputNotFound {
        path: display.to_owned(),
    };
    assert_eq!(cause("nothing.txt"), not_found("nothing.txt"));
    assert_eq!(cause("data/*.csv"), not_found("data/*.csv"));
    assert_eq!(cause("data/a.txt/b"), not_found("data/a.txt/b"));

    let mut mkfifo = std::process::Command::new("mkfifo");
    let made = mkfifo.arg(temp.path().join("pipe")).status().unwrap();
    assert!(made.success());
    assert_matches!(cause("pipe"), FailureCause::InvalidInput { .. });
    let name = std::ffi::OsStr::from_bytes(b"caf\xe9.log");
    fs::write(temp.path().join(name), "x").unwrap();
    assert_matches!(cause("*.log"), FailureCause::InvalidInput { .. });
}

#[test]
fn directory_stands_for_the_files_in_it_but_not_for_markers_and_hidden_ones() {
    let temp = with_files(&[
        "data/b.txt",
        "data/a/2.txt",
        "data/a/1.txt",
        "data/a.txt",
        "data/_temporary/1.txt",
        "data/a/_SUCCESS",
        "data/.git/config",
    ]);
    let all = ["data/a.txt", "data/a/1.txt", "data/a/2.txt", "data/b.txt"];
    for named in ["data", "data/", "data//"] {
        assert_eq!(
            displays(&[typed(temp.path(), named)]).unwrap(),
            all,
            "{named}"
        );
    }
    let within = displays(&[typed(&temp.path().join("data/a"), ".")]);
    assert_eq!(within.unwrap(), ["./1.txt", "./2.txt"]);
    fs::create_dir(temp.path().join("empty")).unwrap();
    fs::write(temp.path().join("empty/_SUCCESS"), "").unwrap();
    assert_matches!(
        displays(&[typed(temp.path(), "empty")]),
        Err(FailureCause::InputNotFound { path }) if path.starts_with("empty: ")
    );
}

#[test]
fn links_are_followed_and_those_that_lead_back_are_not() {
    use std::os::unix::fs::symlink;
    let temp = with_files(&["data/a/1.txt", "elsewhere/2.txt"]);
    let at = |path: &str| temp.path().join(path);
    symlink(at("elsewhere"), at("data/linked")).unwrap();
    symlink(at("elsewhere/2.txt"), at("data/file")).unwrap();
    symlink(at("data"), at("data/a/back")).unwrap();
    symlink(at("data/a"), at("data/a/itself")).unwrap();
    symlink(at("data"), at("all")).unwrap();
    for (named, folder) in [("data", "data"), ("all", "all"), ("data/**", "data")] {
        let expected = ["a/1.txt", "file", "linked/2.txt"].map(|name| format!("{folder}/{name}"));
        assert_eq!(
            displays(&[typed(temp.path(), named)]).unwrap(),
            expected,
            "{named}"
        );
    }
    symlink(at("nowhere"), at("data/dead")).unwrap();
    assert_matches!(
        displays(&[typed(temp.path(), "data")]),
        Err(FailureCause::InputNotFound { path }) if path.starts_with("data/dead: a link")
    );
}

#[test]
fn pattern_takes_files_and_of_a_result_its_parts() {
    let temp = with_files(&[
        "counts/part-00000",
        "counts/_manifest.json",
        "counts/_SUCCESS",
        "counts/older/part-00000",
        "counts/_notes",
    ]);
    let found = |display: &str| displays(&[typed(temp.path(), display)]);
    assert_eq!(
        found("counts/*").unwrap(),
        ["counts/_notes", "counts/part-00000"]
    );
    let markers = ["counts/_SUCCESS", "counts/_manifest.json", "counts/_notes"];
    assert_eq!(found("counts/_*").unwrap(), markers);
    assert_eq!(found("counts/_SUCCESS").unwrap(), ["counts/_SUCCESS"]);
    assert_matches!(
        found("counts/old*"),
        Err(FailureCause::InputNotFound { path }) if path.contains("counts/old*/**")
    );
}

#[test]
fn braces_name_files_as_if_each_stood_alone() {
    let temp = with_files(&["logs/march.log", "logs/april/1.log", "logs/{x,y}.log"]);
    let found = |display: &str| displays(&[typed(temp.path(), display)]);
    let both = ["logs/april/1.log", "logs/march.log"];
    assert_eq!(found("logs/{march.log,april}").unwrap(), both);
    assert_eq!(found("logs/{x,y}.log").unwrap(), ["logs/{x,y}.log"]);
    let path = "logs/aprl".to_owned();
    let missing = FailureCause::InputNotFound { path };
    assert_eq!(found("logs/{march.log,aprl}"), Err(missing));
}

fn file(name: &str, bytes: u64) -> InputFile {
    InputFile {
        header: Vec::new(),
        path: format!("/{name}"),
        display: name.to_owned(),
        bytes,
        origin: InputOrigin::FileSystem {
            modified_ns: i64::MIN,
        },
        sample: None,
    }
}

fn cut(format: InputFormat, split_bytes: u64, files: Vec<InputFile>) -> (Vec<PlanChunk>, PlanSums) {
    let mut chunks = Vec::new();
    let mut send = |number: u32, chunk: PlanChunk| -> Result<(), FailureCause> {
        assert_eq!(number as usize, chunks.len());
        chunks.push(chunk);
        Ok(())
    };
    let mut writer = PlanWriter::new(format, split_bytes);
    for file in files {
        let planned = PlannedFile::from_file(file);
        writer.add(planned, &mut send).unwrap();
    }
    let sums = writer.finish(&mut send).unwrap();
    (chunks, sums)
}

#[test]
fn splits_cover_each_file_once_and_an_empty_file_has_an_empty_one() {
    let (chunks, sums) = cut(
        InputFormat::Text,
        10,
        vec![file("a", 25), file("empty", 0), file("b", 10)],
    );
    let ranges: Vec<_> = chunks[0]
        .splits
        .iter()
        .map(|split| (split.file, split.offset, split.bytes))
        .collect();
    assert_eq!(
        ranges,
        [(0, 0, 10), (0, 10, 10), (0, 20, 5), (1, 0, 0), (2, 0, 10)]
    );
    assert_eq!((sums.files, sums.splits, sums.chunks), (3, 5, 1));
}

#[test]
fn split_of_fixed_records_holds_whole_ones_and_a_whole_file_is_one_split() {
    let (chunks, _) = cut(InputFormat::Fixed(4), 10, vec![file("a", 20)]);
    assert!(chunks[0].splits.iter().all(|split| split.offset % 4 == 0));
    let (_, sums) = cut(InputFormat::WholeFile, 10, vec![file("a", 25)]);
    assert_eq!(sums.splits, 1);
}

/// Four lines, compressed by `gzip`.
const GZIP: [u8; 30] = [
    31, 139, 8, 0, 0, 0, 0, 0, 2, 255, 75, 84, 200, 201, 204, 75, 229, 74, 196, 70, 1, 0, 211, 138,
    64, 99, 28, 0, 0, 0,
];

#[test]
fn compressed_file_is_one_split_whatever_its_name_and_format() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("access.log.1");
    fs::write(&path, GZIP).unwrap();
    let described = LocalFiles::describe(&path, "access.log.1").unwrap();
    let reading = Reading::default();
    for (name, is_whole) in [("access.log.1", true), ("plain.txt", false)] {
        let path = directory.path().join(name);
        if !is_whole {
            fs::write(&path, "a line\n".repeat(4)).unwrap();
        }
        let file = match is_whole {
            true => described.clone(),
            false => LocalFiles::describe(&path, name).unwrap(),
        };
        let options = CutOptions {
            input: InputOptions {
                format: InputFormat::Fixed(4),
                reading: &reading,
            },
            split_bytes: 10,
            multiline: true,
            splits_dialects: true,
            starts: Some(CsvStarts::Confirmed),
        };
        let planned = PlannedFile::from_file(file);
        let parts = &mut Parts::default();
        let found = divided(planned, options, parts, &LocalFiles, &|| false);
        assert_eq!(found.unwrap().is_whole, is_whole, "{name}");
    }
}

#[test]
fn empty_tables_are_left_out_unless_there_is_no_other() {
    let of = |sizes: &[u64]| {
        let planned = sizes
            .iter()
            .map(|bytes| PlannedFile::from_file(file("a.csv", *bytes)));
        let mut files: Vec<PlannedFile> = planned.collect();
        leave_empty_tables(&mut files);
        files
            .iter()
            .map(|planned| planned.file.bytes)
            .collect::<Vec<_>>()
    };
    assert_eq!(of(&[0, 5, 0, 7]), [5, 7]);
    assert_eq!(of(&[0, 0]), [0, 0]);
}

#[test]
fn every_chunk_of_a_large_plan_fits_and_the_sum_is_that_of_all() {
    let files = (0..500)
        .map(|i| file(&format!("{}{i}", "x".repeat(300)), 1_000))
        .collect();
    let (chunks, sums) = cut(InputFormat::Text, 10, files);
    let mut crc32c = 0;
    for chunk in &chunks {
        assert!(plan::checksum(&mut crc32c, chunk) <= PLAN_CHUNK_BYTES_MAX);
    }
    assert!(chunks.len() > 1);
    assert_eq!(sums.crc32c, crc32c);
    assert_eq!(sums.chunks as usize, chunks.len());
    assert_eq!((sums.files, sums.splits), (500, 50_000));
}

#[test]
fn small_files_of_a_large_job_share_splits() {
    let mut files: Vec<InputFile> = (0..2_000).map(|i| file(&i.to_string(), i % 3)).collect();
    files.insert(700, file("large", 95));
    let planned: Vec<PlannedFile> = files.iter().cloned().map(PlannedFile::from_file).collect();
    let of = |files: &[PlannedFile], split_bytes| {
        Combining::for_files(files, split_bytes, Sharing::Task { slots: 4 })
    };
    assert_eq!(of(&planned[..999], 50), Combining::NONE, "few files");
    let none = of(&planned, 1);
    assert_eq!(none, Combining::NONE, "no fewer splits than files");
    let combining = of(&planned, 50);
    assert_eq!(combining.files, 4);
    let mut splits = Vec::new();
    let mut keep = |_: u32, chunk: PlanChunk| -> Result<(), FailureCause> {
        splits.extend(chunk.splits);
        Ok(())
    };
    let mut writer = PlanWriter::new(InputFormat::Text, 50).combining(combining);
    for file in planned {
        writer.add(file, &mut keep).unwrap();
    }
    let sums = writer.finish(&mut keep).unwrap();
    assert_eq!((sums.files, sums.splits as usize), (2_001, splits.len()));
    let mut next = 0;
    for (at, split) in splits.iter().enumerate() {
        assert_eq!(split.file, next);
        if split.file == 700 && split.offset == 0 {
            assert_eq!(split.bytes, 50);
            continue;
        }
        next = splits.get(at + 1).map_or(sums.files, |next| next.file);
        let covered = &files[split.file as usize..next as usize];
        let bytes: u64 = covered.iter().map(|file| file.bytes).sum();
        assert_eq!(split.bytes + split.offset, bytes);
        assert!(covered.len() <= 4);
        // Masters see that a split covers several files by its length.
        assert!(covered.len() == 1 || split.bytes > covered[0].bytes);
    }
}

/// Returns how many files each split covers, if mappers are shared on so many slots.
fn covered(files: &[InputFile], split_bytes: u64, slots: u32) -> Vec<u32> {
    let planned: Vec<PlannedFile> = files.iter().cloned().map(PlannedFile::from_file).collect();
    let combining = Combining::for_files(&planned, split_bytes, Sharing::Mapper { slots });
    let mut starts = Vec::new();
    let mut keep = |_: u32, chunk: PlanChunk| -> Result<(), FailureCause> {
        starts.extend(chunk.splits.iter().map(|split| split.file));
        Ok(())
    };
    let mut writer = PlanWriter::new(InputFormat::Text, split_bytes).combining(combining);
    for file in planned {
        writer.add(file, &mut keep).unwrap();
    }
    let sums = writer.finish(&mut keep).unwrap();
    starts.push(sums.files);
    starts.windows(2).map(|pair| pair[1] - pair[0]).collect()
}

#[test]
fn small_objects_share_tasks_long_before_files_do() {
    let per_task = |count: usize, origin: &InputOrigin| {
        let planned = (0..count).map(|number| {
            PlannedFile::from_file(InputFile {
                origin: origin.clone(),
                ..file(&number.to_string(), 10)
            })
        });
        Combining::for_files(
            &planned.collect::<Vec<_>>(),
            1 << 20,
            Sharing::Task { slots: 4 },
        )
        .files
    };
    let version = String::new();
    let (local, remote) = (file("", 0).origin, InputOrigin::Remote { version });
    assert_eq!([40, 640, 2_000].map(|n| per_task(n, &local)), [1, 1, 4]);
    assert_eq!([40, 640, 2_000].map(|n| per_task(n, &remote)), [1, 20, 62]);
}

#[test]
fn few_small_files_share_mappers_as_long_as_every_slot_has_work() {
    let books: Vec<InputFile> = (0..8).map(|i| file(&i.to_string(), 100 + i)).collect();
    assert_eq!(covered(&books, 1_000, 2), [2, 2, 2, 2]);
    assert_eq!(covered(&books, 1_000, 1), [4, 4]);
    assert_eq!(covered(&books, 1_000, 4), [1; 8], "many slots");
    assert_eq!(covered(&books, 1_000, 0), [1; 8], "unknown slots");
    assert_eq!(covered(&books, 250, 1), [2; 4], "small splits");
    assert_eq!(covered(&books, 150, 1), [1; 8], "smaller splits");
    // One slot would work for long on a task with both large files, and the other would wait.
    let mut uneven = books;
    uneven[2].bytes = 5_000;
    uneven[3].bytes = 5_000;
    assert_eq!(covered(&uneven, 10_000, 2), [2, 1, 2, 2, 1]);
}

#[tokio::test]
async fn files_of_a_glob_share_splits_even_if_the_shell_expanded_it() {
    let names = ["0.txt", "1.txt", "2.txt", "3.txt", "4.txt", "5.txt"];
    let temp = with_files(&names);
    let cutting = Cutting {
        format: InputFormat::Text,
        table: TableFormat::Csv,
        split_bytes: 1_000,
        multiline: true,
        splits_dialects: true,
        sharing: Sharing::Mapper { slots: 1 },
    };
    let glob = [typed(temp.path(), "*.txt")];
    let glob = preview(&glob, &Default::default(), cutting, None)
        .await
        .unwrap();
    assert_eq!((glob.sum.files, glob.sum.splits), (6, 2));
    assert_eq!(glob.patterns, [glob.sum]);
    let expanded = names.map(|name| typed(temp.path(), name));
    let expanded = preview(&expanded, &Default::default(), cutting, None)
        .await
        .unwrap();
    assert_eq!(expanded.sum, glob.sum);
    // Each file is read by one split, which is also that of others.
    let splits = expanded.patterns.iter().map(|found| found.splits);
    assert_eq!(splits.collect::<Vec<_>>(), [1; 6]);
}

#[tokio::test]
async fn preview_divides_another_dialect_only_if_the_plan_would() {
    let temp = with_files(&[]);
    fs::write(
        temp.path().join("a.csv"),
        format!("k;v\n{}", "a;1\n".repeat(100)),
    )
    .unwrap();
    for (splits_dialects, expected) in [(true, 4), (false, 1)] {
        let cutting = Cutting {
            format: InputFormat::Csv,
            table: TableFormat::Csv,
            split_bytes: 110,
            multiline: true,
            splits_dialects,
            sharing: Sharing::Nothing,
        };
        let found = preview(
            &[typed(temp.path(), "a.csv")],
            &Default::default(),
            cutting,
            None,
        )
        .await;
        assert_eq!(found.unwrap().sum.splits, expected);
    }
}

#[test]
fn files_in_different_places_share_no_mapper() {
    let mut files: Vec<InputFile> = (0..6).map(|i| file(&i.to_string(), 10)).collect();
    for (start, file) in (0_u64..).zip(&mut files[3..]) {
        file.origin = InputOrigin::Dataset {
            dataset: DatasetId(1),
            start: start * 10,
        };
    }
    assert_eq!(covered(&files, 1_000, 1), [3, 3]);
    files[5].origin = InputOrigin::Dataset {
        dataset: DatasetId(2),
        start: 20,
    };
    assert_eq!(covered(&files, 1_000, 1), [3, 2, 1]);
}

#[test]
fn plan_of_an_empty_file_has_one_split_and_of_nothing_none() {
    let (chunks, sums) = cut(InputFormat::Text, 10, vec![file("empty", 0)]);
    assert_eq!((chunks.len(), sums.splits), (1, 1));
    let (chunks, sums) = cut(InputFormat::Text, 10, Vec::new());
    assert_eq!((chunks.len(), sums), (0, PlanSums::default()));
}
