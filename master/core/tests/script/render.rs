//! Writes replies, events and answers as lines.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use vivat_core::command::{Event, Grant, Reply};
use vivat_core::placement;
use vivat_core::{Duties, Reconciliation, State};
use vivat_shared::attempt::SegmentLocation;
use vivat_shared::ids::{AttemptId, WorkerEpoch};
use vivat_shared::logs::LogEntry;
use vivat_shared::timeline::{AttemptEnd, AttemptSpan};
use vivat_shared::view::{JobView, TaskCounts, WorkerView};

pub fn reply(reply: &Reply) -> String {
    match reply {
        Reply::Done => "done".to_owned(),
        Reply::Job { job, created: true } => format!("{job}, created"),
        Reply::Job {
            job,
            created: false,
        } => format!("{job}, known"),
        Reply::Registered(worker) => format!("registered {worker}"),
        Reply::Dataset {
            dataset,
            sealed,
            blocks,
        } => {
            let state = if *sealed { "sealed" } else { "open" };
            format!("{dataset}, {state}, {blocks} blocks")
        }
        Reply::Retried { step } => format!("goes on with step {step}"),
        Reply::Version(version) => format!("version {version}"),
        Reply::Token(token) => token.to_string(),
        Reply::Assigned(answers) => answers
            .iter()
            .map(|answer| match answer {
                Ok(attempt) => format!("granted {attempt}"),
                Err(rejection) => format!("refused: {rejection}"),
            })
            .collect::<Vec<_>>()
            .join("; "),
        Reply::Rejected(rejection) => format!("rejected: {rejection}"),
    }
}

pub fn event(event: &Event) -> String {
    match event {
        Event::TermOpened { term } => format!("term {term} opened"),
        Event::JobChanged { job } => format!("{job} changed"),
        Event::JobEnded { job } => format!("{job} ended"),
        Event::JobRetried { job } => format!("{job} retried"),
        Event::TasksReused { job } => format!("{job} reuses its tasks"),
        Event::WorkerRegistered { worker } => format!("{worker} registered"),
        Event::WorkerExpired { worker, reason } => format!("{worker} expired: {reason}"),
        Event::WorkerStopped { worker } => format!("{worker} stopped"),
        Event::AttemptGranted { attempt, worker } => format!("{attempt} granted to {worker}"),
        Event::AttemptRevoked { attempt, worker } => format!("{attempt} revoked from {worker}"),
        Event::AttemptFinished {
            attempt,
            worker,
            accepted,
        } => {
            let verdict = if *accepted { "accepted" } else { "over" };
            format!("{attempt} {verdict} from {worker}")
        }
        Event::TaskIdle { task } => format!("{task} idle"),
        Event::SegmentsLocated { map, holder } => format!("segments of {map} at {holder}"),
        Event::SegmentsLost { map } => format!("segments of {map} lost"),
        Event::SegmentSuspected { map, holder } => {
            format!("segments of {map} at {holder} suspected")
        }
        Event::DatasetChanged { dataset } => format!("{dataset} changed"),
    }
}

pub fn workers(state: &State) -> String {
    let workers = vivat_core::view::workers(state).into_iter();
    let line = |worker: WorkerView| {
        let (id, state) = (worker.worker_id, worker.state.word());
        format!("{id} {state} {}", worker.reason)
            .trim_end()
            .to_owned()
    };
    workers.map(line).collect::<Vec<_>>().join("\n")
}

fn counts(counts: TaskCounts) -> String {
    format!(
        "{} idle, {} running, {} completed of {}",
        counts.idle, counts.running, counts.completed, counts.total
    )
}

pub fn job(job: &JobView) -> String {
    let mut text = format!("{} {} {}\n", job.job_id, job.state.word(), job.phase);
    writeln!(text, "maps: {}", counts(job.map)).unwrap();
    writeln!(text, "reduces: {}", counts(job.reduce)).unwrap();
    let attempts = job.attempts;
    writeln!(
        text,
        "attempts: {} started, {} succeeded, {} failed, {} lost, {} killed, {} reruns",
        attempts.started,
        attempts.succeeded,
        attempts.failed,
        attempts.lost,
        attempts.killed,
        attempts.reruns_of_completed
    )
    .unwrap();
    if job.reduce_resets > 0 {
        writeln!(text, "resets: {}", job.reduce_resets).unwrap();
    }
    if job.tasks_kept + job.tasks_reused > 0 || job.input_changed {
        let (kept, reused, changed) = (job.tasks_kept, job.tasks_reused, job.input_changed);
        writeln!(
            text,
            "tasks: {kept} kept, {reused} reused; input changed: {changed}"
        )
        .unwrap();
    }
    for (name, sum) in &job.counters {
        writeln!(text, "{name}: {sum}").unwrap();
    }
    for round in &job.rounds {
        let mut line = format!(
            "round {}.{}: {} ms",
            round.step, round.round, round.elapsed_ms
        );
        for (name, metric) in &round.metrics {
            write!(line, ", {name} {}", metric.value()).unwrap();
        }
        // Don't show a single round without metrics, because every simple job has one.
        if job.rounds.len() > 1 || !round.metrics.is_empty() {
            writeln!(text, "{line}").unwrap();
        }
    }
    for record in &job.skipped {
        let (display, offset) = (&record.display, record.offset);
        writeln!(text, "skipped {display} at {offset}: {}", record.problem).unwrap();
    }
    let typed = &job.submission;
    if !typed.submitted_by.is_empty() {
        let inputs = typed.inputs.join(" ");
        writeln!(
            text,
            "typed by {}: {inputs} and {} more",
            typed.submitted_by, typed.more_inputs
        )
        .unwrap();
        for step in &typed.steps {
            writeln!(text, "step {} {:?}", step.program, step.parameters).unwrap();
        }
    }
    if job.retries > 0 {
        writeln!(text, "retries: {}", job.retries).unwrap();
    }
    if let Some(notify) = &job.notify {
        writeln!(text, "notify: {notify}").unwrap();
    }
    if !job.reason.is_empty() {
        writeln!(text, "reason: {}", job.reason).unwrap();
    }
    text
}

pub fn spans(spans: &[AttemptSpan], more: bool) -> String {
    let mut text = String::new();
    for span in spans {
        let end = span.end.map_or("runs", AttemptEnd::word);
        let until = span.ended_ms.map_or(String::new(), |at| at.to_string());
        let (attempt, worker) = (span.attempt, span.worker);
        writeln!(text, "{attempt} {worker} {}..{until} {end}", span.began_ms).unwrap();
    }
    if more {
        text.push_str("and more\n");
    }
    text
}

pub fn scores(state: &State) -> String {
    let workers = vivat_core::view::workers(state).into_iter();
    let lines = workers.map(|worker| format!("{} {}", worker.worker_id, worker.score));
    lines.collect::<Vec<_>>().join("\n")
}

pub fn grants(grants: &[Grant]) -> String {
    let lines = grants.iter().map(|grant| {
        let what = if grant.backup { "backed up at" } else { "to" };
        format!("{} {what} {}", grant.task, grant.worker)
    });
    lines.collect::<Vec<_>>().join("\n")
}

pub fn overtaken(orders: &[(WorkerEpoch, Vec<AttemptId>)]) -> String {
    let mut text = String::new();
    for (worker, attempts) in orders {
        let attempts: Vec<String> = attempts.iter().map(ToString::to_string).collect();
        writeln!(text, "{} gives back {}", worker.worker, attempts.join(" ")).unwrap();
    }
    text
}

pub fn duties(duties: &Duties) -> String {
    let mut text = String::new();
    for (map, holder) in &duties.suspects {
        writeln!(text, "probe {map} at {holder}").unwrap();
    }
    for job in &duties.timed_out {
        writeln!(text, "time out {job}").unwrap();
    }
    for job in &duties.forget {
        writeln!(text, "forget {job}").unwrap();
    }
    if text.is_empty() {
        text.push_str("nothing is due\n");
    }
    text
}

pub fn reconciliation(found: &Reconciliation) -> String {
    let missing = found.missing.iter().map(|id| format!("missing {id}"));
    let unknown = found.unknown.iter().map(|id| format!("unknown {id}"));
    missing.chain(unknown).collect::<Vec<_>>().join("\n")
}

pub fn locations(locations: &[SegmentLocation]) -> String {
    let lines = locations.iter().map(|there| {
        format!(
            "map {} attempt {} at {}, size code {}",
            there.map, there.attempt, there.holder, there.size.0
        )
    });
    lines.collect::<Vec<_>>().join("\n")
}

pub fn datasets(state: &State) -> String {
    let mut text = String::new();
    for dataset in state.directory().iter() {
        let visible = match &dataset.sealed {
            None => "open",
            Some(sealed) if sealed.named => "sealed",
            Some(_) => "replaced",
        };
        let bytes = dataset.blocks.bytes_before(u32::MAX);
        let name = &dataset.spec.name;
        write!(text, "{} `{name}` {visible}, {bytes} bytes", dataset.id).unwrap();
        if let Some(owner) = &dataset.owner {
            write!(text, " of {owner}").unwrap();
        }
        for job in &dataset.readers {
            write!(text, ", read by {job}").unwrap();
        }
        text.push('\n');
        for row in dataset.blocks.rows() {
            let workers: Vec<String> = row.workers.iter().map(ToString::to_string).collect();
            let holders = workers.join(", ");
            writeln!(text, "block {} to {} at {holders}", row.index, row.end).unwrap();
        }
    }
    text
}

pub fn values(state: &State) -> String {
    let mut text = String::new();
    for (name, value) in state.values().after("") {
        let shown = String::from_utf8_lossy(&value.bytes);
        writeln!(text, "{name} = {shown}, version {}", value.version).unwrap();
    }
    text
}

pub fn admission(state: &State, age_ms: u64) -> String {
    let admission = state.admission();
    let mut text = String::new();
    for (id, token) in admission.tokens() {
        let over = token.is_over(age_ms).map_or("usable", |over| over.word());
        let (role, uses) = (token.role, token.uses_left);
        writeln!(text, "{id} for a {role}, {uses} uses left: {over}").unwrap();
    }
    if let Some(party) = admission.party() {
        writeln!(text, "a party of {:?}", party.invited).unwrap();
    }
    for (who, member) in admission.members(None) {
        let role = member
            .role
            .map_or("never seen".to_owned(), |it| it.to_string());
        let shut_out = if member.shut_out { ", shut out" } else { "" };
        writeln!(text, "{who}: {role}{shut_out}").unwrap();
        for known in &member.keys {
            let key = String::from_utf8_lossy(&known.key.0);
            let (key, since_ms) = (key.trim_end_matches('\0'), known.since_ms);
            let used = known
                .used_ms
                .map_or("not used".to_owned(), |at| format!("used {at}"));
            let revoked = if known.revoked { ", revoked" } else { "" };
            writeln!(text, "  key {key} since {since_ms}, {used}{revoked}").unwrap();
        }
    }
    text
}

pub fn usage(state: &State) -> String {
    let mut owners: Vec<_> = state.jobs().map(|job| job.owner.clone()).collect();
    owners.sort();
    owners.dedup();
    let mut text = String::new();
    for owner in owners {
        let usage = state.owners().usage(&owner);
        let name = owner.map_or("nobody".to_owned(), |owner| owner.to_string());
        let (jobs, running, tasks) = (usage.jobs, usage.running, usage.tasks);
        writeln!(
            text,
            "{name}: {jobs} jobs, {running} running of {tasks} tasks"
        )
        .unwrap();
    }
    text
}

pub fn logs(entries: &[LogEntry]) -> String {
    let mut text = String::new();
    for entry in entries {
        let (attempt, worker, end) = (entry.attempt, entry.worker, entry.end.word());
        let holders: Vec<String> = entry
            .blocks
            .iter()
            .flat_map(|block| &block.holders)
            .map(|holder| holder.worker.to_string())
            .collect();
        writeln!(
            text,
            "{attempt} {worker} {end}: {} bytes at [{}]; {}; {}",
            entry.bytes,
            holders.join(", "),
            entry.problem,
            entry.tail
        )
        .unwrap();
    }
    text
}

/// Lists what would be copied next: segments of draining workers, and blocks.
pub fn handovers(state: &State, turn: usize) -> String {
    let mut text = String::new();
    for order in placement::handovers(
        state,
        &placement::DiskView::default(),
        &BTreeSet::new(),
        turn,
    ) {
        let maps: Vec<String> = order.maps.iter().map(ToString::to_string).collect();
        let (from, to) = (order.from.worker, order.to.worker);
        writeln!(text, "{from} to {to}: {}", maps.join(", ")).unwrap();
    }
    let free = state.workers().map(|worker| (worker.id, 1_000)).collect();
    let bounds = placement::CopyBounds {
        copies_max: 10,
        weight_from_one_max: 10,
        weight_to_one_max: 10,
    };
    let disks = placement::DiskView {
        free,
        ..Default::default()
    };
    for order in placement::replication(state, &disks, &BTreeMap::new(), bounds) {
        writeln!(text, "{} to {}: {}", order.from, order.to, order.block.id).unwrap();
    }
    text
}
