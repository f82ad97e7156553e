//! `vivat dev`: a real cluster of child processes on this machine.
//!
//! The children run this same executable. Each has a process group of its own. So Ctrl-C reaches
//! only this process, which then ends the children in order.
//!
//! Not even SIGKILL of this process leaves a child behind: on Linux, the kernel kills a child when
//! the thread that started it ends. So only the main task may start children, because it runs on
//! the main thread.

mod child;
mod layout;

use std::collections::VecDeque;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::Instant;
use vivat_client::LeaderClient;
use vivat_shared::view::WorkerState;
use vivat_view::failure::{Failure, exit};

use crate::access::identity;
use crate::app::App;
use crate::app::page_server::{PageServer, serve_in_background};
use crate::app::table::{TextTable, number, text};
use crate::args::process::DevArgs;
use crate::process::signals::Interrupt;
use crate::process::temporary::TemporaryDir;
use crate::process::terminal::note;
use child::{Child, Role};
use layout::Layout;

/// Pause before a child that died is started again.
const RESTART_PAUSE: Duration = Duration::from_millis(500);
/// How often to check whether the cluster is ready.
const READY_POLL: Duration = Duration::from_millis(50);
/// If the cluster is not ready after this time, the user is told where the logs are.
const READY_SLOW: Duration = Duration::from_secs(10);
/// How often new identities are issued. They are valid for 24 hours, so one renewal may fail.
const RENEWAL: Duration = Duration::from_secs(8 * 3_600);
/// How long children may take to end before they are killed.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the cluster until Ctrl-C or SIGTERM.
pub async fn dev(app: &App, args: DevArgs) -> Result<(), Failure> {
    let mut interrupt = Interrupt::new()?;
    let scratch;
    let directory = match &args.dir {
        Some(directory) => directory.as_path(),
        None => {
            scratch = TemporaryDir::new("vivat-dev-")?;
            scratch.path()
        }
    };
    let layout = Layout::open(directory, &args)?;
    layout.issue_identities()?;
    let (deaths, died) = mpsc::channel(layout.members.len() * 2);
    let mut cluster = DevCluster {
        app,
        restart: !args.no_restart,
        ui: args.ui,
        children: Vec::new(),
        deaths,
        died,
        due: Vec::new(),
        later: VecDeque::new(),
    };
    let outcome = match cluster.start_all(&layout, &args) {
        Ok(()) => cluster.run(&layout, &mut interrupt).await,
        Err(failure) => Err(failure),
    };
    cluster.end().await;
    outcome
}

struct DevCluster<'a> {
    app: &'a App,
    restart: bool,
    /// Whether to serve the web pages, too.
    ui: bool,
    children: Vec<Child>,
    deaths: mpsc::Sender<(usize, ExitStatus)>,
    died: mpsc::Receiver<(usize, ExitStatus)>,
    /// Children to start again, and when.
    due: Vec<(Instant, usize)>,
    /// Workers that have not been started yet.
    later: VecDeque<usize>,
}

impl DevCluster<'_> {
    /// Starts the masters and, if the cluster existed before, its workers.
    fn start_all(&mut self, layout: &Layout, args: &DevArgs) -> Result<(), Failure> {
        for index in 0..layout.members.len() {
            let mut child = Child::new(layout, index, args)?;
            if layout.is_new && child.role == Role::Worker {
                self.later.push_back(index);
            } else {
                child.start(index, &self.deaths)?;
            }
            self.children.push(child);
        }
        Ok(())
    }

    /// Returns true if the cluster is ready. Otherwise starts the next worker as soon as the
    /// previous ones have registered, so that the ids of the workers match their names.
    async fn advance(&mut self, client: &LeaderClient) -> Result<bool, Failure> {
        if !self.are_registered(client).await {
            return Ok(false);
        }
        let Some(next) = self.later.pop_front() else {
            return Ok(true);
        };
        self.children[next].start(next, &self.deaths)?;
        Ok(false)
    }

    async fn run(&mut self, layout: &Layout, interrupt: &mut Interrupt) -> Result<(), Failure> {
        let options = identity::client_options(Some(&layout.admin()))?;
        let client = LeaderClient::new(layout.endpoints(), options);
        let mut renewal = tokio::time::interval_at(Instant::now() + RENEWAL, RENEWAL);
        let slow = tokio::time::sleep(READY_SLOW);
        tokio::pin!(slow);
        let mut told_slow = false;
        let mut ready = false;
        // Held until the cluster ends.
        let mut _page: Option<PageServer> = None;
        let mut polls = tokio::time::interval(READY_POLL);
        polls.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let next_start = self.due.iter().map(|(at, _)| *at).min();
            tokio::select! {
                () = interrupt.wait() => return Ok(()),
                Some((index, status)) = self.died.recv() => {
                    self.note_end(index, status, ready)?;
                }
                () = until(next_start) => self.start_due(),
                _ = renewal.tick() => if let Err(failure) = layout.issue_identities() {
                    // The next renewal comes before the old identities expire.
                    note(&failure.message);
                },
                _ = polls.tick(), if !ready => {
                    ready = self.advance(&client).await?;
                    if ready {
                        self.announce(layout)?;
                        if self.ui {
                            _page = Some(serve_in_background(self.app, &client).await?);
                        }
                    }
                }
                () = &mut slow, if !ready && !told_slow => {
                    told_slow = true;
                    self.app.note(&format!(
                        "still waiting for a leader and all workers; logs are in {}",
                        layout.logs().display()
                    ));
                }
            }
        }
    }

    /// Reports a child that ended by itself, and schedules its restart.
    fn note_end(&mut self, index: usize, status: ExitStatus, ready: bool) -> Result<(), Failure> {
        let child = &mut self.children[index];
        let pid = child.pid.take().unwrap_or(0);
        let how = child::describe(status);
        // A restart does not help if the command line is wrong or a port is taken.
        let hopeless = [
            Some(i32::from(exit::USAGE)),
            Some(i32::from(exit::CONFLICT)),
        ];
        if !ready && hopeless.contains(&status.code()) {
            return Err(Failure::conflict(format!(
                "{} could not start: {}",
                child.name,
                child.log_tail()
            )));
        }
        if self.restart {
            note(&format!(
                "{} (pid {pid}) {how}; it is started again in 0.5 s",
                child.name
            ));
            self.due.push((Instant::now() + RESTART_PAUSE, index));
        } else {
            note(&format!(
                "{} (pid {pid}) {how}; it is not restarted",
                child.name
            ));
        }
        Ok(())
    }

    fn start_due(&mut self) {
        let now = Instant::now();
        let (due, later): (Vec<_>, Vec<_>) = self.due.drain(..).partition(|(at, _)| *at <= now);
        self.due = later;
        for (_, index) in due {
            let child = &mut self.children[index];
            match child.start(index, &self.deaths) {
                Ok(()) => note(&format!(
                    "{} is started again: pid {}",
                    child.name,
                    child.pid.unwrap_or(0)
                )),
                // The other children keep running. The problem may go away, so try again.
                Err(failure) => {
                    note(&failure.message);
                    self.due.push((now + RESTART_PAUSE, index));
                }
            }
        }
    }

    /// Returns true if there is a leader that knows every worker that was started.
    async fn are_registered(&self, client: &LeaderClient) -> bool {
        let budget = Duration::from_millis(500);
        let workers = tokio::time::timeout(budget, client.list_workers()).await;
        let Ok(Ok(workers)) = workers else {
            return false;
        };
        let live = |pid: u32| {
            workers
                .iter()
                .any(|node| node.worker.pid == pid && node.worker.state == WorkerState::Live)
        };
        let children = self.children.iter().enumerate();
        children
            .filter(|(index, child)| child.role == Role::Worker && !self.later.contains(index))
            .all(|(_, child)| child.pid.is_some_and(live))
    }

    fn announce(&self, layout: &Layout) -> Result<(), Failure> {
        let cluster = layout.endpoints().join(",");
        if self.app.print.is_json() {
            let members: Vec<_> = self
                .children
                .iter()
                .map(|child| {
                    json!({
                        "role": child.role.word(),
                        "id": child.id,
                        "pid": child.pid,
                        "address": child.addresses[0],
                        "raft_address": child.addresses.get(1),
                        "http_address": child.addresses.get(2),
                        "log": child.log,
                    })
                })
                .collect();
            return self.app.json(&json!({
                "cluster": cluster,
                "identity": layout.admin(),
                "dir": layout.directory,
                "members": members,
            }));
        }
        let identity = layout.admin().to_string_lossy().into_owned();
        let identity = shlex::try_quote(&identity)
            .map_err(|_| Failure::usage("--dir cannot be written in a shell"))?;
        let mut sheet = TextTable::new(self.app, &["ROLE", "ID", "PID", "ADDRESSES"]);
        for child in &self.children {
            let addresses = match child.addresses.as_slice() {
                [client, raft, http] => format!("{client}  raft {raft}  http {http}"),
                others => others.join("  "),
            };
            sheet.row([
                text(child.role.word()),
                number(child.id),
                number(child.pid.unwrap_or(0)),
                text(addresses),
            ]);
        }
        sheet.print(self.app, "no members")?;
        self.app.data(&format!(
            "\nexport VIVAT_CLUSTER={cluster} VIVAT_IDENTITY={identity}\n"
        ))?;
        self.app.note(&format!(
            "\nlogs are in {}; Ctrl-C ends the cluster",
            layout.logs().display()
        ));
        Ok(())
    }

    /// Ends all children, and waits until they are gone.
    async fn end(&mut self) {
        for child in &self.children {
            child.terminate();
        }
        let timeout = tokio::time::sleep(END_TIMEOUT);
        tokio::pin!(timeout);
        let mut is_killed = false;
        while self.children.iter().any(|child| child.pid.is_some()) {
            tokio::select! {
                died = self.died.recv() => {
                    let Some((index, _)) = died else { return };
                    self.children[index].pid = None;
                }
                () = &mut timeout, if !is_killed => {
                    is_killed = true;
                    self.children.iter().for_each(Child::kill);
                }
            }
        }
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Returns the last lines of a log.
fn log_tail(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let start = lines.len().saturating_sub(5);
    lines[start..].join("\n")
}
