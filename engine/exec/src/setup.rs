//! Builds an environment, such as a folder of Python packages, once for each worker.
//!
//! Its name is the SHA-256 of all that its command gets: the words, and the side files that they
//! name. So jobs of different owners can share it, and none can plant files for another.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use ring::digest::{Context, SHA256};
use vivat_engine::activity;
use vivat_engine::disk::remove_tree;
use vivat_mapreduce::{Attempt, CounterSet, ProgramError, SideFiles};
use vivat_shared::health::Wait;

use super::child::{Child, Start};
use super::environment::ENVIRONMENT_FOLDER as FOLDER;
use super::pip::PipSettings;
use super::settings::{Role, Settings};
use super::workdir::WorkDir;

const SILENCE_MAX: Duration = Duration::from_secs(30 * 60);
/// How long an attempt waits while another builds the same environment.
const WAIT_MAX: Duration = Duration::from_secs(2 * 3600);
const LOCK_INTERVAL: Duration = Duration::from_millis(50);
/// An environment is deleted if no job has begun with it for this long.
const UNUSED_MAX: Duration = Duration::from_secs(14 * 24 * 3600);
const LOCK: &str = "lock";

/// Creates the attempt's directory, with the step's environment in it if it has one.
pub(super) fn work_dir(
    attempt: Attempt<'_>,
    side_files: &SideFiles,
    settings: &Settings,
) -> Result<WorkDir, ProgramError> {
    let Some(environment) = environment(attempt, side_files, settings)? else {
        return WorkDir::confined(attempt, side_files, settings);
    };
    let all = side_files.iter().chain([(FOLDER, environment)]);
    let all = all.map(|(name, path)| (name.to_owned(), path.to_owned()));
    WorkDir::confined(attempt, &all.collect(), settings)
}

/// Returns the environment of a step's commands, if it has one.
fn environment<'s>(
    attempt: Attempt<'_>,
    side_files: &SideFiles,
    settings: &'s Settings,
) -> Result<Option<&'s Path>, ProgramError> {
    if settings.has(Role::Setup) && settings.built.get().is_none() {
        let all = attempt.host.environments().ok_or_else(|| {
            ProgramError::refused("it installs no packages for jobs (--environments on)")
        })?;
        let words = settings.words(Role::Setup);
        let named = side_files
            .iter()
            .filter(|(name, _)| words.iter().any(|word| word == name));
        let named = named
            .map(|(name, path)| (name.to_owned(), path.to_owned()))
            .collect();
        let place = all.join(hash(words, &named).map_err(unusable)?);
        let _lock = lock(&place, attempt).map_err(unusable)?;
        if !place.join(FOLDER).exists() {
            remove_unused(all);
            // Whatever has failed here, it is not the fault of an input.
            build(
                Attempt {
                    scratch: &place,
                    ..attempt
                },
                &named,
                settings,
            )
            .map_err(|error| ProgramError::refused(error.detail))?;
        }
        settings.built.get_or_init(|| place.join(FOLDER));
    }
    Ok(settings.built.get().map(|path| path.as_path()))
}

fn build(attempt: Attempt<'_>, files: &SideFiles, settings: &Settings) -> Result<(), ProgramError> {
    let pip = PipSettings::read(Path::new(settings.program(Role::Setup)));
    let settings = &settings.of_setup(SILENCE_MAX, attempt.host.rules().network, &pip);
    let (directory, counters) = (
        WorkDir::confined(attempt, files, settings)?,
        CounterSet::default(),
    );
    copy_to_home(&pip, &directory).map_err(unusable)?;
    let command = Child::start(Start {
        settings,
        role: Role::Setup,
        more_arguments: Vec::new(),
        environment: super::environment::of_notice(settings, &directory),
        directory: &directory,
        attempt,
        counters: &counters,
    })?;
    command.finish(&mut |line| {
        attempt.host.log(&[line, b"\n"].concat());
        Ok(())
    })?;
    // A link would open its target to commands.
    let built = directory.path().join(FOLDER);
    if !built.symlink_metadata().is_ok_and(|it| it.is_dir()) {
        return Err(ProgramError::new(format!(
            "setup has made no folder `{FOLDER}`"
        )));
    }
    // After a power cut, the folder must be whole or absent.
    rustix::fs::sync();
    fs::rename(built, attempt.scratch.join(FOLDER)).map_err(unusable)
}

/// Copies the files of the worker's user to where pip looks for them in the command's home.
fn copy_to_home(pip: &PipSettings, directory: &WorkDir) -> io::Result<()> {
    for (name, text) in &pip.of_home {
        let file = directory.path().join(name);
        file.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(&file, text)?;
        for made in file.ancestors().take_while(|it| *it != directory.path()) {
            directory
                .sandbox()
                .map_or(Ok(()), |it| it.hand_over(made))?;
        }
    }
    Ok(())
}

fn hash(words: &[String], files: &SideFiles) -> io::Result<String> {
    let (mut all, mut piece) = (Context::new(&SHA256), vec![0; 64 * 1024]);
    let names: Vec<&str> = files.iter().map(|(name, _)| name).collect();
    all.update(serde_json::json!([words, names]).to_string().as_bytes());
    for (_, path) in files.iter() {
        let (mut file, mut one) = (File::open(path)?, Context::new(&SHA256));
        while let read @ 1.. = file.read(&mut piece)? {
            one.update(&piece[..read]);
        }
        all.update(one.finish().as_ref());
    }
    Ok(all
        .finish()
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect())
}

/// Waits until no other attempt or process builds in this place, and marks it as used.
fn lock(place: &Path, attempt: Attempt<'_>) -> io::Result<File> {
    fs::create_dir_all(place)?;
    let (file, began) = (File::create(place.join(LOCK))?, Instant::now());
    file.set_modified(SystemTime::now())?;
    while !attempt.stop.is_stopped() && began.elapsed() < WAIT_MAX {
        match file.try_lock() {
            Ok(()) => {
                attempt.host.status("");
                return Ok(file);
            }
            Err(TryLockError::WouldBlock) => {
                attempt
                    .host
                    .status("waiting for another task's installation");
                let _waiting = activity::wait(Wait::Command);
                std::thread::sleep(LOCK_INTERVAL);
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Err(io::Error::other("another task is still building it"))
}

fn remove_unused(all: &Path) {
    for place in fs::read_dir(all)
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path())
    {
        let used = place.join(LOCK).metadata().and_then(|it| it.modified());
        if used.is_ok_and(|used| used.elapsed().is_ok_and(|age| age > UNUSED_MAX)) {
            // Half an environment must not keep its name. What stays is tried again next time.
            let _never_built = fs::rename(place.join(FOLDER), place.join("unused"));
            let _kept = remove_tree(&place);
        }
    }
}

fn unusable(error: io::Error) -> ProgramError {
    ProgramError::refused(format!("cannot keep an environment: {error}"))
}
