//! Draws sequences of what users do, with a fault at any step of a job (S17 to S20).
//!
//! `VIVAT_SEEDS` and `VIVAT_FIRST_SEED` choose the sequences. A failure prints its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::{io, thread};

use parking_lot::Mutex;
use rustix::io::Errno;
use vivat_shared::cause::FailureCause;
use vivat_testkit::dice::Dice;
use vivat_testkit::seeds;

use super::bucket::Dialect;
use super::job::{BAD, Flag, Job, Program};
use super::place::{Backend, Files, Lack, Place, read_tree};
use super::with_hook;
use crate::output::objects::is_attempt_name;
use crate::results::{PENDING, SUCCESS, is_marker};

const SEEDS: u64 = 40;
/// So many seeds strike every step.
const WHOLE_SEEDS: u64 = 150;
const ACTIONS: usize = 30;
const INPUTS: [&str; 4] = ["a", "b", "sub/c", "sub/d"];
/// Some look like the files of jobs, and the last two are names that a result may need.
const OWN_NAMES: [&str; 10] = [
    "part-00000.01234567-job-1.1.csv.bak",
    "notes.md",
    ".git/objects/1",
    "sub/notes.md",
    "part-00009.csv",
    "_pending/mine",
    "other/_manifest.json",
    "other/part-00000.01234567-job-1.1",
    "b.out",
    "part-00003",
];
const PROGRAMS: [Program; 9] = [
    Program::Each(0),
    Program::Each(0),
    Program::Each(0),
    Program::Each(1),
    Program::Each(2),
    Program::Parts(""),
    Program::Parts(".csv"),
    Program::Partitions,
    Program::Typo,
];
const FLAGS: [Flag; 6] = [
    Flag::Reuse,
    Flag::Reuse,
    Flag::Reuse,
    Flag::Reuse,
    Flag::Overwrite,
    Flag::None,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// This step and all later ones do not happen.
    Kill,
    FullDisk,
    /// Another job runs from its plan to its end.
    Rival,
    /// The user writes a file into the output.
    LateFile,
}

/// Strikes a job with one fault.
struct Injector {
    place: Arc<Place>,
    fault: Option<Fault>,
    steps_before: u64,
    struck_at: Option<String>,
    rival: Job,
    has_rival_won: bool,
    late_name: String,
}

impl Injector {
    fn before(&mut self, step: &str) -> io::Result<()> {
        if step.starts_with("can-") {
            return self.place.backend.answer(step);
        }
        self.steps_before = self.steps_before.saturating_sub(1);
        let is_due = self.steps_before == 0 && self.struck_at.is_none();
        if let Some(fault) = self
            .fault
            .filter(|fault| is_due && self.is_possible(*fault, step))
        {
            self.struck_at = Some(step.to_owned());
            // Other threads have no hook.
            thread::scope(|scope| scope.spawn(|| self.strike(fault)).join().unwrap())?;
        }
        if self.fault == Some(Fault::Kill) && self.struck_at.is_some() {
            return Err(io::Error::other("killed"));
        }
        Ok(())
    }

    fn is_possible(&self, fault: Fault, step: &str) -> bool {
        match fault {
            Fault::Kill => true,
            Fault::FullDisk => !step.ends_with("-delete"),
            // A rival would wait for the lock. Object stores have no conditional deletion.
            Fault::Rival => {
                step != "object-delete" && !self.place.path("top/.out.vivat-lock").exists()
            }
            Fault::LateFile => {
                self.place.backend == Backend::Objects || self.place.path("top/out").exists()
            }
        }
    }

    fn strike(&mut self, fault: Fault) -> io::Result<()> {
        match fault {
            Fault::Kill => {}
            Fault::FullDisk => return Err(Errno::NOSPC.into()),
            Fault::Rival => {
                self.has_rival_won = self
                    .place
                    .with_lacks(|| self.rival.run(&self.place))
                    .is_ok()
            }
            Fault::LateFile => self.place.write(&self.late_name, "late"),
        }
        Ok(())
    }
}

struct World {
    place: Arc<Place>,
    dice: Dice,
    /// The user's files in the output.
    own: Files,
    story: Vec<String>,
    /// The faults that have struck, each with its step.
    struck: BTreeSet<(Fault, String)>,
    reused: usize,
}

impl Drop for World {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.story.join("\n"));
        }
    }
}

impl World {
    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        self.dice.pick(items).unwrap().clone()
    }

    fn act(&mut self) {
        match self.dice.up_to(9) {
            0 | 1 => self.change_input(),
            2 => self.change_result(),
            3 | 4 => self.change_own_file(),
            _ => self.run_job(),
        }
        self.check_own_files();
    }

    fn change_input(&mut self) {
        let (name, text) = (
            self.pick(&INPUTS),
            self.pick(&["x", "y", "z", "long", BAD, ""]),
        );
        self.story.push(format!("input {name} = {text:?}"));
        if text.is_empty() {
            vivat_disk::remove_file(&self.place.path("in").join(name)).unwrap();
        } else {
            self.place.write_input(name, text);
        }
    }

    /// Removes a result, or gives it other bytes of the same size.
    fn change_result(&mut self) {
        let results = Vec::from_iter(self.visible());
        let Some((name, text)) = self.dice.pick(&results) else {
            return;
        };
        self.story.push(format!("result {name} changed"));
        if self.dice.chance(70) {
            self.place.write(name, &"?".repeat(text.len()));
        } else {
            self.place.remove(name);
        }
    }

    fn change_own_file(&mut self) {
        let (name, Some(manifest)) = (self.pick(&OWN_NAMES), self.place.manifest()) else {
            return;
        };
        // A second file of a name that is on its way would be kept as `NAME.~1~`.
        if self.are_own_files_moving() {
            return;
        }
        let dropped = manifest
            .unfinished
            .iter()
            .flat_map(|unfinished| &unfinished.dropped);
        if manifest
            .names()
            .chain(dropped.map(String::as_str))
            .any(|listed| listed == name)
        {
            return;
        }
        // A file that is removed after a kill may come back from the swap tree.
        if self.own.contains_key(name) && self.swap_trees().is_empty() && self.dice.chance(70) {
            self.story.push(format!("own {name} removed"));
            self.place.remove(name);
            self.own.remove(name);
        } else {
            self.story.push(format!("own {name} written"));
            let text = self.place.next().to_string();
            self.place.write(name, &text);
            self.own.insert(name.to_owned(), text);
        }
    }

    fn new_job(&mut self) -> Job {
        let (program, flag) = (self.pick(&PROGRAMS), self.pick(&FLAGS));
        Job::new(&self.place, program, flag)
    }

    fn new_injector(&mut self) -> Injector {
        let faults = [
            Fault::Kill,
            Fault::Kill,
            Fault::FullDisk,
            Fault::Rival,
            Fault::LateFile,
        ];
        let fault = self.pick(&faults);
        let fault = self.dice.chance(80).then_some(fault);
        let steps = if self.place.backend == Backend::Objects {
            20
        } else {
            45
        };
        Injector {
            place: self.place.clone(),
            // Files in a folder without a result would end the story: every job is refused.
            fault: fault
                .filter(|fault| *fault != Fault::LateFile || self.place.manifest().is_some()),
            steps_before: self.dice.up_to(steps),
            struck_at: None,
            rival: self.new_job(),
            has_rival_won: false,
            late_name: format!("sub/late-{}", self.place.next()),
        }
    }

    fn run_job(&mut self) {
        let (mut job, injector) = (self.new_job(), Arc::new(Mutex::new(self.new_injector())));
        let was_settled = !job.output.contents().unwrap().is_interrupted;
        let before = self.visible();
        let (hooked, mut is_staged) = (injector.clone(), false);
        let mut ended = with_hook(
            move |step| hooked.lock().before(step),
            || {
                job.stage(&self.place)
                    .inspect(|()| is_staged = true)
                    .and_then(|()| job.commit())
            },
        );
        let injector = injector.lock();
        let struck = injector.fault.zip(injector.struck_at.clone());
        let (fault, rival) = (struck.as_ref().map(|(fault, _)| *fault), &injector.rival);
        self.story.push(format!(
            "{:?} {:?}, {struck:?}: {ended:?}",
            job.program, job.flag
        ));
        self.struck.extend(struck);
        self.reused += job.reused;
        if fault == Some(Fault::LateFile) {
            self.own
                .insert(injector.late_name.clone(), "late".to_owned());
        }
        self.check_own_files();

        if injector.has_rival_won {
            self.story
                .push(format!("rival {:?} {:?} won", rival.program, rival.flag));
            return self.check_rivals(&job, ended.is_ok(), rival);
        }
        if was_settled {
            self.check_old_or_new(&before, &job);
        }
        if matches!(fault, Some(Fault::Kill | Fault::FullDisk)) {
            if !is_staged || self.dice.chance(60) {
                return;
            }
            ended = self.place.with_lacks(|| job.commit());
            self.story.push(format!("next commit attempt: {ended:?}"));
        }
        match ended {
            // A rival that was refused, and earlier jobs after a typo, keep their pending files.
            Ok(()) => self.check_result(
                &job,
                fault != Some(Fault::Rival) && job.program != Program::Typo,
            ),
            Err(cause) => self.check_refusal(&job, &cause),
        }
    }

    /// Returns what is in the output, except the user's files, markers and staged objects.
    fn visible(&self) -> Files {
        let (mut files, manifest) = (
            self.place.files(),
            self.place.manifest().unwrap_or_default(),
        );
        files.retain(|name, _| {
            let is_staged = name.starts_with(PENDING)
                || is_attempt_name(name) && manifest.names().all(|listed| listed != name);
            !is_staged && !is_marker(name) && !self.own.contains_key(name)
        });
        files
    }

    fn swap_trees(&self) -> Vec<String> {
        self.place
            .siblings()
            .into_iter()
            .filter(|name| {
                [".swap", ".aside", ".next"]
                    .iter()
                    .any(|ending| name.ends_with(ending))
            })
            .collect()
    }

    /// Returns true if an interrupted commit may have left the user's files in a hidden tree.
    fn are_own_files_moving(&self) -> bool {
        let backend = self.place.backend;
        (backend.lacks(Lack::Links) || backend.lacks(Lack::MovableResult))
            && !self.swap_trees().is_empty()
    }

    fn check_own_files(&self) {
        let mut files = self.place.files();
        if self.place.backend.lacks(Lack::Exchange) && files.is_empty()
            || self.are_own_files_moving()
        {
            let read = |name| read_tree(&self.place.path("top").join(name));
            files.extend(self.swap_trees().into_iter().flat_map(read));
        }
        for (name, text) in &self.own {
            assert_eq!(
                files.get(name),
                Some(text),
                "S17: the user's {name} is lost"
            );
        }
    }

    fn check_old_or_new(&self, before: &Files, job: &Job) {
        let is_changing = match self.place.backend {
            Backend::Directory => false,
            Backend::Lacking([Lack::MovableResult]) => !self.place.files().contains_key(SUCCESS),
            Backend::Lacking(lacks) => {
                lacks.contains(&Lack::Exchange) && !self.place.path("top/out").exists()
            }
            Backend::Objects => self.place.manifest().is_some_and(|manifest| {
                manifest.unfinished.is_some() && manifest.is_of(job.output.owner)
            }),
        };
        let now = self.visible();
        let is_whole = now == *before || now == job.expected(&self.place);
        assert!(
            is_changing || is_whole,
            "S18: neither the old result nor the new: {now:?}"
        );
        if is_changing && self.place.files().contains_key(SUCCESS) {
            let files = self.place.files();
            let is_untouched = before
                .iter()
                .all(|(name, text)| files.get(name) == Some(text));
            assert!(is_untouched, "S18: objects changed under {SUCCESS}");
        }
        assert!(
            job.program != Program::Typo || now == *before,
            "S20: a typo emptied the result"
        );
    }

    /// Both can succeed only if one has planned after the other had published.
    fn check_rivals(&self, job: &Job, has_won: bool, rival: &Job) {
        let manifest = self.place.manifest().unwrap();
        let (first, last) = if manifest.is_of(job.output.owner) {
            (rival, job)
        } else {
            (job, rival)
        };
        if has_won {
            let first = crate::output::Manifest::new(
                first.output.owner,
                &first.output.layout,
                Default::default(),
                None,
            );
            assert_eq!(
                last.replaces,
                Some(first.identity()),
                "S18: both rivals have won"
            );
        }
        self.check_result(last, false);
    }

    fn check_result(&self, job: &Job, is_alone: bool) {
        let (mut expected, files) = (job.expected(&self.place), self.place.files());
        assert_eq!(
            self.visible(),
            expected,
            "S19: the result is not that of a fresh run"
        );
        assert!(
            files.contains_key(SUCCESS),
            "S18: the result is not complete"
        );
        if is_alone {
            expected.extend(self.own.clone());
            let markers = self.place.manifest().unwrap().markers();
            let mut left = self.place.siblings();
            left.extend(files.into_keys().filter(|name| {
                !expected.contains_key(name) && !markers.contains(name) && name != SUCCESS
            }));
            assert!(left.is_empty(), "L11: left over: {left:?}");
        }
    }

    fn check_refusal(&self, job: &Job, cause: &FailureCause) {
        let names_a_collision =
            |name: &String| self.own.contains_key(name) && cause.to_string().contains(name);
        let is_right = job.flag == Flag::None && self.place.manifest().is_some()
            || job.program == Program::Typo && cause.is_all_inputs_failed()
            || job.expected(&self.place).keys().any(names_a_collision);
        let is_conflict = matches!(cause, FailureCause::OutputConflict(_));
        assert!(is_conflict && is_right, "refused without a reason: {cause}");
    }
}

/// Runs the sequences. With the usual seeds, each of `steps` must have met its fault.
fn run(backend: Backend, steps: &[(Fault, &str)]) {
    let (mut struck, mut reused) = (BTreeSet::new(), 0);
    let seeds = seeds::of_simulation(match backend {
        Backend::Directory | Backend::Lacking([Lack::Exchange]) | Backend::Objects => SEEDS,
        // These differ from those in a few steps only.
        Backend::Lacking(_) => SEEDS / 4,
    });
    for seed in seeds.clone() {
        let mut world = World {
            place: Place::new(backend),
            dice: Dice::new(seed),
            own: Files::new(),
            story: vec![format!("VIVAT_FIRST_SEED={seed} VIVAT_SEEDS=1")],
            struck: BTreeSet::new(),
            reused: 0,
        };
        *world.place.bucket.dialect.lock() = world.pick(&Dialect::ALL);
        (0..ACTIONS).for_each(|_| world.act());
        struck.append(&mut world.struck);
        reused += world.reused;
    }
    if seeds.end - seeds.start >= WHOLE_SEEDS {
        assert!(reused > 0, "nothing was reused");
        for (fault, step) in steps {
            assert!(
                struck.contains(&(*fault, (*step).to_owned())),
                "no {fault:?} at {step}"
            );
        }
    }
}

#[test]
fn no_sequence_harms_a_directory() {
    let steps = [
        (Fault::Kill, "exchange"),
        (Fault::Kill, "listed-delete"),
        (Fault::FullDisk, "manifest-write"),
        (Fault::Rival, "lock"),
        (Fault::LateFile, "exchange"),
    ];
    run(Backend::Directory, &steps);
}

#[test]
fn no_sequence_harms_a_directory_without_an_exchange() {
    run(
        Backend::Lacking(&[Lack::Exchange]),
        &[
            (Fault::Kill, "tree-rename"),
            (Fault::FullDisk, "tree-rename"),
        ],
    );
}

#[test]
fn no_sequence_harms_a_directory_without_links_and_locks() {
    run(
        Backend::Lacking(&[Lack::Links, Lack::Locks]),
        &[(Fault::Kill, "other-move"), (Fault::Rival, "lock")],
    );
}

#[test]
fn no_sequence_harms_a_directory_that_has_only_locks() {
    let lacks = &[
        Lack::Exchange,
        Lack::Links,
        Lack::ExclusiveCreate,
        Lack::Case,
    ];
    run(Backend::Lacking(lacks), &[(Fault::Kill, "tree-rename")]);
}

#[test]
fn no_sequence_harms_a_directory_in_the_image_of_a_container() {
    run(
        Backend::Lacking(&[Lack::MovableResult]),
        &[(Fault::Kill, "listed-delete")],
    );
}

#[test]
fn no_sequence_harms_an_object_store() {
    let steps = [
        (Fault::Kill, "object-copy"),
        (Fault::Kill, "object-delete"),
        (Fault::Rival, "manifest-put"),
    ];
    run(Backend::Objects, &steps);
}
