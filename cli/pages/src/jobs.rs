//! The list of jobs, with filters, sorting and pagination. All three are in the address, so a view
//! can be shared as a link.

use maud::{Html, html};
use serde_json::json;
use vivat_client::JobPage;
use vivat_shared::identity::Name;
use vivat_shared::job_query::{JobFilter, JobOrder, JobQuery};
use vivat_shared::shown::thousands;
use vivat_shared::view::{JobState, JobView};
use vivat_view::failure::Failure;
use vivat_view::job::Job;
use vivat_view::parse::parse_state;
use vivat_view::quantity::{Moment, TimeSpan};
use vivat_view::worker_names::{self, WorkerNames};
use vivat_view::{format, progress, stages};

use super::Page;
use super::address::Address;
use super::frame::{job_state, statement, table, text};
use super::site::Site;
use crate::pagination;

/// Jobs on one page.
const PAGE: u32 = 100;
/// The table's columns, each with the sort order that a click on its heading selects.
const COLUMNS: [(&str, JobOrder); 10] = [
    ("Job", JobOrder::Submitted),
    ("Name", JobOrder::Name),
    ("State", JobOrder::State),
    ("Maps", JobOrder::Maps),
    ("Reduces", JobOrder::Reduces),
    ("Program", JobOrder::Program),
    ("Owner", JobOrder::Owner),
    ("Submitted", JobOrder::Submitted),
    ("Took", JobOrder::Duration),
    ("Granted", JobOrder::Granted),
];

/// Makes the page.
pub async fn page(site: &Site, address: &Address) -> Result<Page, Failure> {
    let asked = asked(address)?;
    let command = command(&asked, address);
    let (order, ascending, from) = (asked.order, asked.ascending, asked.from);
    let found = site.client().find_jobs(&asked).await?;
    // The table names no workers.
    let names = match address.wants_json() {
        true => worker_names::from_nodes(&site.nodes().await),
        false => WorkerNames::new(),
    };
    let heads = html! {
        thead { tr {
            @for (name, by) in COLUMNS { (head(address, name, by, order, ascending)) }
        } }
    };
    Ok(Page {
        title: "Jobs".to_owned(),
        command,
        body: html! {
            h1 { "Jobs" }
            (filters(address))
            (pages(address, &found, from))
            @if !found.jobs.is_empty() {
                (table("Jobs", &heads, &html! { @for job in &found.jobs { (row(job)) } }))
            }
            @if found.matching > PAGE { (pages(address, &found, from)) }
        },
        is_live: true,
        json: Box::new(move || {
            json!({
                "jobs": found.jobs.iter().map(|job| Job::new(job, &names)).collect::<Vec<_>>(),
                "from": from,
                "matching": found.matching,
                "total": found.total,
            })
        }),
    })
}

/// Reads the flags of `job list` from an address.
fn asked(address: &Address) -> Result<JobQuery, Failure> {
    fn parsed<T: std::str::FromStr>(address: &Address, name: &str) -> Result<Option<T>, Failure>
    where
        T::Err: std::fmt::Display,
    {
        let value = address.get(name).map(str::parse);
        let value = value.transpose();
        value.map_err(|error| Failure::usage(format!("{name}: {error}")))
    }
    let own = |name: &str| address.get(name).unwrap_or_default().to_owned();
    let state = address.get("state").map(parse_state).transpose();
    let state = state.map_err(|known| Failure::usage(format!("state: it must be {known}")))?;
    let at_ms = |name| Ok::<_, Failure>(parsed(address, name)?.map(|Moment(at_ms)| at_ms));
    Ok(JobQuery {
        filter: JobFilter {
            states: Vec::from_iter(state),
            owner: own("owner"),
            program: own("program"),
            text: own("text"),
            since_ms: at_ms("since")?,
            until_ms: at_ms("until")?,
        },
        limit: PAGE,
        from: pagination::from(address)?,
        order: parsed(address, "sort")?.unwrap_or_default(),
        ascending: address.get("ascending").is_some(),
    })
}

/// Returns the command that prints the same list.
fn command(asked: &JobQuery, address: &Address) -> String {
    let mut words = vec!["vivat".to_owned(), "job".to_owned(), "list".to_owned()];
    for name in [
        "state", "owner", "program", "text", "since", "until", "sort",
    ] {
        words.extend(address.get(name).map(|value| format!("--{name}={value}")));
    }
    words.extend(asked.ascending.then(|| "--ascending".to_owned()));
    words.extend((asked.from > 0).then(|| format!("--from={}", asked.from)));
    shlex::try_join(words.iter().map(String::as_str)).unwrap_or_default()
}

fn filters(address: &Address) -> Html {
    let value = |name: &str| address.get(name).unwrap_or_default().to_owned();
    let fields = [
        ("text", "Text", "id, name, query"),
        ("owner", "Owner", ""),
        ("program", "Program", ""),
        ("since", "Since", "24h or 2026-11-20"),
        ("until", "Until", ""),
    ];
    html! {
        form method="get" action="/jobs" role="search" aria-label="Filter jobs" {
            label {
                "State "
                select name="state" {
                    option value="" { "all" }
                    @for known in JobState::ALL.map(JobState::word) {
                        option value=(known) selected[value("state") == known] { (known) }
                    }
                }
            }
            @for (name, label, example) in fields {
                label {
                    (label) " "
                    input name=(name) value=(value(name)) placeholder=(example) size="14";
                }
            }
            @for kept in ["sort", "ascending"] {
                @if let Some(value) = address.get(kept) {
                    input type="hidden" name=(kept) value=(value);
                }
            }
            button { "Filter" }
            " " a href="/jobs" { "Reset" }
        }
    }
}

/// Says which part of the list is shown, with links to the parts before and after it.
fn pages(address: &Address, found: &JobPage, from: u32) -> Html {
    let shown = u32::try_from(found.jobs.len()).unwrap_or(u32::MAX);
    let until = from.saturating_add(shown);
    let count = |number: u32| thousands(number.into());
    let before = from.saturating_sub(PAGE).to_string();
    let before = if before == "0" { "" } else { &before };
    html! {
        nav.pages aria-label="Parts of the list" {
            @if from > 0 {
                a rel="prev" href=(address.with(&[("from", before)])) { "← Before" } " "
            }
            @if found.total == 0 { "There are no jobs yet." }
            @else if shown == 0 { "None of " (count(found.total)) " jobs matches." }
            @else {
                (count(from + 1)) "–" (count(until)) " of " (count(found.matching))
                @if found.matching < found.total { " that match, of " (count(found.total)) }
            }
            @if until < found.matching {
                " " a rel="next" href=(address.with(&[("from", &until.to_string())])) { "Next →" }
            }
        }
    }
}

/// Returns a column heading. A click sorts by the column, and a second click reverses the order.
fn head(address: &Address, name: &str, by: JobOrder, order: JobOrder, ascending: bool) -> Html {
    let is_sorted = by == order;
    let turned = if is_sorted && !ascending { "true" } else { "" };
    let sorted = match (is_sorted, ascending) {
        (false, _) => None,
        (true, true) => Some("ascending"),
        (true, false) => Some("descending"),
    };
    // Two columns sort by submission, but only one column may be marked as sorted.
    let sorted = sorted.filter(|_| name != COLUMNS[0].0);
    let link = address.with(&[("sort", by.word()), ("ascending", turned), ("from", "")]);
    let is_number = matches!(by, JobOrder::Maps | JobOrder::Reduces | JobOrder::Duration);
    html! { th.number[is_number] scope="col" aria-sort=[sorted] { a href=(link) { (name) } } }
}

fn row(job: &JobView) -> Html {
    let submitter = job.submission.submitted_by.as_str();
    let owner = job.owner.as_ref().map_or(submitter, Name::as_str);
    html! {
        tr {
            th scope="row" { a href={ "/jobs/" (job.job_id) } { (job.job_id) } }
            td { (text(&job.name)) (statement(job)) }
            td { (job_state(job)) }
            @if stages::is_staged(job) {
                td.number colspan="2" { (progress::in_list(job)) }
            } @else {
                @for tasks in [job.map, job.reduce] {
                    td.number {
                        (thousands(tasks.completed.into())) "/" (thousands(tasks.total.into()))
                    }
                }
            }
            td { (text(&job.programs.join(" + "))) }
            td { (text(owner)) }
            td { (format::age(job.submitted_at_ms)) " ago" }
            td.number { @if let Some(took) = format::took(job) { (TimeSpan(took)) } }
            td { (format::granted_of(job)) }
        }
    }
}
