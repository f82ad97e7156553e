//! Checks whether a worker's own settings let it run a task. Workers report these settings in their
//! labels. The scheduler, `job why` and `job plan` all use these rules.

use std::collections::BTreeMap;
use std::path::Path;

use crate::commands::{
    COMMAND_PROGRAM, SANDBOX_LABEL, SandboxMode, may_run, needs_network, refuses_commands,
    refuses_environment, refuses_network, runs_commands,
};
use crate::features::{Features, needs_tables};
use crate::files::{OPEN_FILES_LABEL, OpenFiles, before_glob};
use crate::ids::{TaskId, TaskKind};
use crate::job::{InputPattern, JobSpec, OutputLocation, StepKind, StepSpec, is_in_store, is_url};
use crate::networks::{NETWORKS_LABEL, Networks};
use crate::notify::Notify;
use crate::secrets;
use crate::settings::{ADMIN_COMMANDS_LABEL, ADMIN_FILES_LABEL, KEEPS_CREDENTIALS_LABEL};

/// A worker's labels.
pub type Labels = BTreeMap<String, String>;

/// A worker's settings, as they apply to one job.
#[derive(Debug, Clone, Copy)]
pub struct WorkerSettings<'a> {
    /// The worker's labels.
    pub labels: &'a Labels,
    /// True if the job belongs to an admin, for whom a worker may have wider defaults.
    pub is_for_admin: bool,
}

impl WorkerSettings<'_> {
    /// Returns the files that the job may read and write by path.
    #[must_use]
    pub fn open_files(self) -> OpenFiles {
        OpenFiles::from_label(self.files_label())
    }

    /// Returns `None` if the job may use all files.
    fn files_label(&self) -> Option<&str> {
        if self.is_for_admin && self.labels.contains_key(ADMIN_FILES_LABEL) {
            return None;
        }
        self.labels.get(OPEN_FILES_LABEL).map(String::as_str)
    }

    fn refuses_commands(self) -> bool {
        let is_exempt = self.is_for_admin && self.labels.contains_key(ADMIN_COMMANDS_LABEL);
        !is_exempt && refuses_commands(self.labels)
    }
}

/// One thing that a worker must permit.
pub struct Rule {
    /// Returns true if the worker permits it, or the task does not need it.
    pub holds: fn(WorkerSettings<'_>, &JobSpec, TaskId) -> bool,
    /// What the workers do for which it holds.
    pub ability: &'static str,
    /// Why a worker is left out.
    pub refusal: &'static str,
}

/// All rules, in the order in which they are explained.
pub const RULES: [Rule; 8] = [
    Rule {
        holds: has_tables,
        ability: "have SQL, Parquet and Delta (not vivat-lite)",
        refusal: "it runs vivat-lite, which has no SQL, Parquet or Delta",
    },
    Rule {
        holds: knows_settings,
        ability: "know its settings (a newer vivat)",
        refusal: "its vivat is too old for the job",
    },
    Rule {
        holds: runs_program,
        ability: "run its program (--programs)",
        refusal: "its settings forbid the job's programs",
    },
    Rule {
        holds: opens_files,
        ability: "open its files (--files)",
        refusal: "it does not open the job's files (--files)",
    },
    Rule {
        holds: reaches_urls,
        ability: "reach its URLs (--url-networks)",
        refusal: "it may not reach the job's URLs (--url-networks)",
    },
    Rule {
        holds: shares_credentials,
        ability: "share their credentials (--own-credentials)",
        refusal: "it keeps its credentials (--own-credentials), and the job names no --secret",
    },
    Rule {
        holds: confines,
        ability: "can confine its command (--sandbox)",
        refusal: "it cannot confine the job's commands (--sandbox best-effort runs them anyway)",
    },
    Rule {
        holds: gives_network,
        ability: "give commands a network (--command-network)",
        refusal: "it gives commands no network (--command-network)",
    },
];

/// Returns why the worker's settings forbid the task, if they do.
#[must_use]
pub fn refusal(worker: WorkerSettings<'_>, spec: &JobSpec, task: TaskId) -> Option<&'static str> {
    let broken = RULES.iter().find(|rule| !(rule.holds)(worker, spec, task));
    broken.map(|rule| rule.refusal)
}

/// Returns false if the worker must not get the task, even if no other worker may run it.
#[must_use]
pub fn is_safe(labels: &Labels, spec: &JobSpec, task: TaskId) -> bool {
    deciding_step(spec, task).is_none_or(|step| Features::from_labels(labels).is_safe_for(step))
}

fn has_tables(worker: WorkerSettings<'_>, spec: &JobSpec, task: TaskId) -> bool {
    Features::from_labels(worker.labels).has_tables()
        || !deciding_step(spec, task).is_some_and(needs_tables)
}

/// Returns false if the task's step has a setting that the worker has not announced.
fn knows_settings(worker: WorkerSettings<'_>, spec: &JobSpec, task: TaskId) -> bool {
    deciding_step(spec, task)
        .is_none_or(|step| Features::from_labels(worker.labels).knows_settings(step))
}

/// Returns the step whose settings a task must understand.
fn deciding_step(spec: &JobSpec, task: TaskId) -> Option<&StepSpec> {
    match task.kind {
        TaskKind::Plan | TaskKind::Map | TaskKind::Reduce | TaskKind::Close => {
            spec.steps.get(usize::from(task.round.step))
        }
        // Older workers would not give the parts their suffix, nor list failed inputs.
        TaskKind::Commit => {
            let last = spec.steps.last().filter(|step| step.has_stages());
            let first = spec.steps.first();
            last.or(first.filter(|step| step.kind() == StepKind::PerInput))
        }
        TaskKind::Notify => None,
    }
}

/// Returns true if the worker runs the task's program, and builds its environment.
fn runs_program(worker: WorkerSettings<'_>, spec: &JobSpec, task: TaskId) -> bool {
    let program = match task.kind {
        TaskKind::Notify => match spec.notify {
            Some(Notify::Command { .. }) => Some(COMMAND_PROGRAM),
            Some(Notify::Webhook { .. }) | None => None,
        },
        TaskKind::Commit => None,
        TaskKind::Plan | TaskKind::Map | TaskKind::Reduce | TaskKind::Close => {
            let step = spec.steps.get(usize::from(task.round.step));
            if step.is_some_and(|step| refuses_environment(worker.labels, step)) {
                return false;
            }
            step.map(|step| step.program.as_str())
        }
    };
    program.is_none_or(|program| may_run(worker.labels, program))
}

/// Returns false if the task runs a command and the worker refuses commands because it cannot
/// sandbox them. Such a worker could run WebAssembly modules, but this check counts them as
/// commands.
fn confines(worker: WorkerSettings<'_>, spec: &JobSpec, task: TaskId) -> bool {
    let runs_command = match task.kind {
        TaskKind::Map | TaskKind::Reduce => {
            let step = spec.steps.get(usize::from(task.round.step));
            step.is_some_and(runs_commands)
        }
        TaskKind::Notify => matches!(spec.notify, Some(Notify::Command { .. })),
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit => false,
    };
    !runs_command || !worker.refuses_commands()
}

/// Returns false if the task's command needs a network and the worker provides none. Older workers
/// do not report this, so they may refuse the task.
fn gives_network(worker: WorkerSettings<'_>, spec: &JobSpec, task: TaskId) -> bool {
    let setting = |label: &str| worker.labels.get(label).map(String::as_str);
    let is_needed = match task.kind {
        TaskKind::Map | TaskKind::Reduce => {
            let step = spec.steps.get(usize::from(task.round.step));
            step.is_some_and(needs_network)
        }
        // Without a sandbox, a notification command has the worker's network.
        TaskKind::Notify => {
            matches!(spec.notify, Some(Notify::Command { .. }))
                && setting(SANDBOX_LABEL) != Some(SandboxMode::Off.word())
        }
        TaskKind::Plan | TaskKind::Close | TaskKind::Commit => false,
    };
    !is_needed || !refuses_network(worker.labels)
}

/// Returns true if the worker opens the files that the job names. Links are not followed here,
/// because only the worker can see them. So the worker may still refuse a file that passes this
/// check.
fn opens_files(worker: WorkerSettings<'_>, spec: &JobSpec, _: TaskId) -> bool {
    let Some(label) = worker.files_label() else {
        return true;
    };
    let open = OpenFiles::from_label(Some(label));
    let mut inputs = spec.inputs_and_side_files();
    let output = match &spec.output {
        OutputLocation::Directory { path, .. } => Some(path),
        OutputLocation::Dataset { .. } | OutputLocation::Objects { .. } => None,
    };
    inputs.all(|input| !is_file(input) || open.have(Path::new(before_glob(&input.path))))
        && output.is_none_or(|path| open.have(Path::new(path)))
}

/// Returns true if the worker lets jobs reach the URLs that the task needs. Names of hosts are not
/// looked up here, so the worker may still refuse a URL that passes this check.
fn reaches_urls(worker: WorkerSettings<'_>, spec: &JobSpec, task: TaskId) -> bool {
    let Some(label) = worker.labels.get(NETWORKS_LABEL) else {
        return true;
    };
    let open = Networks::from_label(Some(label));
    if task.kind == TaskKind::Notify {
        return match &spec.notify {
            Some(Notify::Webhook { url }) => open.may_have(url),
            Some(Notify::Command { .. }) | None => true,
        };
    }
    let mut inputs = spec.inputs_and_side_files();
    let output = match &spec.output {
        OutputLocation::Objects { url } => Some(url),
        OutputLocation::Dataset { .. } | OutputLocation::Directory { .. } => None,
    };
    inputs.all(|input| !is_url(&input.path) || open.may_have(&input.path))
        && output.is_none_or(|url| open.may_have(url))
}

/// Returns false if the job needs the worker's own credentials, and the worker keeps them. Only
/// workers know what a secret opens, so a job that names one passes.
fn shares_credentials(worker: WorkerSettings<'_>, spec: &JobSpec, task: TaskId) -> bool {
    if !worker.labels.contains_key(KEEPS_CREDENTIALS_LABEL)
        || task.kind == TaskKind::Notify
        || secrets::are_named(spec)
    {
        return true;
    }
    let mut inputs = spec.inputs_and_side_files();
    !matches!(spec.output, OutputLocation::Objects { .. })
        && !inputs.any(|input| is_in_store(&input.path))
}

fn is_file(input: &InputPattern) -> bool {
    input.dataset().is_none() && !is_url(&input.path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn for_client(labels: &Labels) -> WorkerSettings<'_> {
        WorkerSettings {
            labels,
            is_for_admin: false,
        }
    }

    #[test]
    fn wider_defaults_of_a_worker_apply_only_to_admins() {
        let mut labels = Labels::from(
            [
                (OPEN_FILES_LABEL, ""),
                (SANDBOX_LABEL, "basic"),
                (crate::commands::SANDBOX_MISSING_LABEL, "files (why)"),
            ]
            .map(|(label, value)| (label.to_owned(), value.to_owned())),
        );
        let rights = |labels: &Labels, is_for_admin| {
            let worker = WorkerSettings {
                labels,
                is_for_admin,
            };
            [worker.open_files().are_all(), !worker.refuses_commands()]
        };
        assert_eq!(rights(&labels, true), [false; 2]);
        for label in [ADMIN_FILES_LABEL, ADMIN_COMMANDS_LABEL] {
            labels.insert(label.to_owned(), "on".to_owned());
        }
        assert_eq!(rights(&labels, true), [true; 2]);
        assert_eq!(rights(&labels, false), [false; 2]);
    }

    #[test]
    fn worker_without_tables_is_left_out_only_of_steps_that_need_them() {
        let mut full = Labels::new();
        crate::features::announce(&mut full);
        let mut lite = full.clone();
        crate::features::withdraw_tables(&mut lite);
        let round = crate::ids::RoundId {
            job: crate::ids::JobId(1),
            step: 0,
            round: 0,
        };
        let task = TaskId::control(round, TaskKind::Plan);

        for (program, reducers, (name, value), is_for_lite) in [
            ("group-by", 4, ("input.format", "jsonl"), true),
            ("group-by", 0, ("input.format", "jsonl"), false),
            ("k-means", 1, ("input.format", "parquet"), false),
            ("sql", 0, ("query", "select 1"), false),
            ("each", 1, ("serves", "batches"), false),
        ] {
            let mut step = StepSpec::once(program, reducers);
            step.parameters.insert(name.to_owned(), value.to_owned());
            let spec = JobSpec::new(
                Vec::new(),
                vec![step],
                OutputLocation::Dataset { name: None },
            );
            assert_eq!(refusal(for_client(&full), &spec, task), None, "{program}");
            assert_eq!(
                refusal(for_client(&lite), &spec, task).is_none(),
                is_for_lite,
                "{program}"
            );
        }
    }

    #[test]
    fn worker_that_keeps_its_credentials_is_left_out_of_jobs_that_need_them() {
        let mut sharing = Labels::new();
        crate::features::announce(&mut sharing);
        let mut keeping = sharing.clone();
        keeping.insert(KEEPS_CREDENTIALS_LABEL.to_owned(), "on".to_owned());
        let round = crate::ids::RoundId {
            job: crate::ids::JobId(1),
            step: 0,
            round: 0,
        };
        let task = TaskId::control(round, TaskKind::Plan);

        let steps = vec![StepSpec::once("grep", 1)];
        let mut spec = JobSpec::new(Vec::new(), steps, OutputLocation::Dataset { name: None });
        assert_eq!(refusal(for_client(&keeping), &spec, task), None);

        let url = "s3://lake/out".to_owned();
        spec.output = OutputLocation::Objects { url };
        assert_eq!(refusal(for_client(&sharing), &spec, task), None);
        assert!(
            refusal(for_client(&keeping), &spec, task)
                .unwrap()
                .contains("--secret")
        );

        secrets::add(&mut spec, &["lake".to_owned()]);
        assert_eq!(refusal(for_client(&keeping), &spec, task), None);
    }

    #[test]
    fn patterns_are_known_by_what_stands_before_their_wildcards() {
        let open = OpenFiles::these(vec!["/data".into()]);
        let have = |pattern: &str| open.have(Path::new(before_glob(pattern)));
        assert!(have("/data/a.txt") && have("/data/*.txt") && have("/data/{a,b}/x"));
        assert!(!have("/*/a.txt") && !have("/dat*") && !have("/database/x"));
    }
}
