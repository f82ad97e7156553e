//! `vivat top`: the cluster, its workers and its jobs, live in a terminal. In a pipe it prints them
//! once.

use std::fmt::Write as _;
use std::io::{self, IsTerminal};
use std::time::Duration;

use jiff::ZonedDateTime;
use vivat_client::{ClientOptions, ClusterView, JobPage, LeaderClient, NodeView};
use vivat_shared::shown::{shown, thousands};
use vivat_shared::view::JobView;
use vivat_view::cluster::{Cluster, running_first, status, why_no_leader};
use vivat_view::disks::FullDisks;
use vivat_view::failure::Failure;
use vivat_view::job::Job;
use vivat_view::node::Node;
use vivat_view::progress::{in_list, maps_and_reduces};
use vivat_view::quantity::TimeSpan;
use vivat_view::stages::is_staged;
use vivat_view::{format, health, worker_names};

use crate::app::App;
use crate::app::screen::Screen;
use crate::args::ui::TopArgs;
use crate::process::signals::Interrupt;

/// Maximum number of workers that are listed, unless more have a health record. Those come first,
/// and then busy ones.
const WORKERS_MAX: usize = 16;
/// How long to wait for a leader before the screen says that there is none.
const BUDGET: Duration = Duration::from_millis(500);

/// Runs the command until `q` or Ctrl-C.
pub async fn top(app: &App, args: &TopArgs) -> Result<(), Failure> {
    let client = app.client()?;
    let options = ClientOptions {
        call_budget: BUDGET,
        ..client.options().clone()
    };
    let client = LeaderClient::new(client.endpoints(), options);
    if !io::stdout().is_terminal() || app.print.is_json() {
        return once(app, &client, args.jobs).await;
    }
    let mut interrupt = Interrupt::new()?;
    let screen = Screen::enter(app)?;
    let mut ticks = tokio::time::interval(args.every.0.max(Duration::from_millis(100)));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = interrupt.wait() => return Ok(()),
            () = screen.quit() => return Ok(()),
            _ = ticks.tick() => {}
        }
        let text = tokio::select! {
            () = interrupt.wait() => return Ok(()),
            () = screen.quit() => return Ok(()),
            look = Frame::take(&client, args.jobs, true) => match look {
                Ok(look) => look.text(),
                Err(failure) => failure.message,
            },
        };
        screen.show(app, &text)?;
    }
}

async fn once(app: &App, client: &LeaderClient, jobs: u32) -> Result<(), Failure> {
    let look = Frame::take(client, jobs, false).await?;
    if app.print.is_json() {
        let names = worker_names::from_nodes(&look.nodes);
        let jobs = look.jobs.jobs.iter().map(|job| Job::new(job, &names));
        let mut cluster = serde_json::json!(Cluster::new(&look.cluster));
        look.disks.add_to(&mut cluster);
        return app.json(&serde_json::json!({
            "cluster": cluster,
            "nodes": look.nodes.iter().map(Node::new).collect::<Vec<_>>(),
            "jobs": jobs.collect::<Vec<_>>(),
        }));
    }
    app.data(&look.text())
}

/// The state of the cluster at one moment.
struct Frame {
    cluster: ClusterView,
    nodes: Vec<NodeView>,
    jobs: JobPage,
    disks: FullDisks,
}

impl Frame {
    /// Queries the cluster. `brief` skips counting each worker's blocks and segments, which is
    /// slow. Only the JSON shows those counts.
    async fn take(client: &LeaderClient, limit: u32, brief: bool) -> Result<Self, Failure> {
        let cluster = status(client).await?;

        let none = JobPage {
            jobs: Vec::new(),
            matching: 0,
            total: 0,
            unstored: None,
        };
        let workers = async {
            match brief {
                true => client.list_workers_briefly().await,
                false => client.list_workers().await,
            }
        };
        // Only a leader knows workers and jobs. Without one, the first line says so.
        let (nodes, jobs) = match cluster.leader_seat {
            Some(_) => tokio::join!(workers, running_first(client, limit.max(1))),
            None => (Ok(Vec::new()), Ok(none)),
        };
        let mut nodes = nodes?;
        nodes.sort_by_key(|node| {
            (
                node.worker.health.is_none(),
                !node.worker.state.is_connected(),
                std::cmp::Reverse(node.worker.busy),
                node.worker.worker_id,
            )
        });
        let listed = cluster.leader_seat.is_some().then_some(nodes.as_slice());
        let disks = FullDisks::fetch(client, listed).await;
        Ok(Self {
            cluster,
            nodes,
            jobs: jobs?,
            disks,
        })
    }

    fn text(&self) -> String {
        let mut text = String::new();
        let mut line = |content: String| {
            let _infallible = writeln!(text, "{}", content.trim_end());
        };
        let cluster = &self.cluster;
        let leader = match (cluster.leader_seat, why_no_leader(cluster)) {
            (Some(seat), _) => format!("seat {} leads (term {})", seat.0, cluster.term),
            (None, why) => format!("NO LEADER: {}", why.unwrap_or_default()),
        };
        let answering = cluster.masters.iter().filter(|it| it.reachable).count();
        let now = ZonedDateTime::now().strftime("%H:%M:%S").to_string();
        line(format!(
            "{now}  {leader}, {answering} of {} masters answer",
            cluster.masters.len()
        ));
        let Cluster { workers, jobs, .. } = Cluster::new(cluster);
        line(format!("workers {workers}   jobs {jobs}"));
        for remark in self.disks.lines() {
            line(format!("disk: {}", shown(&remark)));
        }
        line(String::new());
        if cluster.leader_seat.is_none() {
            line("only a leader knows the workers and jobs".to_owned());
            return text;
        }
        line(format!(
            "{:<12} {:<20} {:<9} {:>9}  HELD BACK BY",
            "WORKER", "NAME", "STATE", "BUSY"
        ));
        let healthy_from = self
            .nodes
            .partition_point(|node| node.worker.health.is_some());
        let listed_max = WORKERS_MAX.max(healthy_from);
        for node in self.nodes.iter().take(listed_max) {
            line(of_node(node));
        }
        if self.nodes.len() > listed_max {
            line(format!("and {} more", self.nodes.len() - listed_max));
        }
        line(String::new());
        line(format!(
            "{:<10} {:<22} {:<9} {:>6}  NOW",
            "JOB", "NAME", "STATE", "TIME"
        ));
        for job in &self.jobs.jobs {
            line(of_job(job));
        }
        let (count, matching) = (self.jobs.jobs.len(), self.jobs.matching);
        line(format!("{count} of {} jobs", thousands(matching.into())));
        text
    }
}

fn of_node(node: &NodeView) -> String {
    let worker = &node.worker;
    let busy = format!("{}/{}", worker.busy, worker.slots);
    let remark = match (format::loss(node), &worker.health) {
        (Some(loss), _) => format!("{} {}", worker.state.word(), shown(&loss)),
        (None, Some(record)) => shown(&health::in_short(record)).into_owned(),
        (None, None) => node.held_by.map_or("", |limit| limit.word()).to_owned(),
    };
    format!(
        "{:<12} {} {:<9} {busy:>9}  {remark}",
        worker.worker_id.to_string(),
        short(&node.name, 20),
        worker.state.word(),
    )
}

fn of_job(job: &JobView) -> String {
    let [maps, reduces] = maps_and_reduces(job);
    let tasks = if is_staged(job) {
        String::new()
    } else {
        format!("maps {maps}, reduces {reduces}")
    };
    let phase = if job.current_stage.is_some() {
        String::new()
    } else {
        job.phase.clone()
    };
    let time = format::took(job).map_or_else(
        || format::age(job.submitted_at_ms),
        |took| TimeSpan(took).to_string(),
    );
    let reason = match job.state.is_final() {
        true => String::new(),
        false => shown(&job.reason).into_owned(),
    };
    let now = [in_list(job), tasks, phase, format::granted_of(job), reason];
    let now: Vec<String> = now.into_iter().filter(|text| !text.is_empty()).collect();
    let now = now.join(", ");
    format!(
        "{:<10} {} {:<9} {time:>6}  {now}",
        job.job_id.to_string(),
        short(&format!("{} {}", job.name, job.statement), 22),
        job.state.word()
    )
}

/// Cuts or pads a text to so many columns, without control characters.
fn short(text: &str, columns: usize) -> String {
    console::pad_str(&shown(text), columns, console::Alignment::Left, Some("")).into_owned()
}
