//! `vivat cluster identity list|revoke|allow`: the members of a cluster, their keys, and what to do
//! when one is lost.

use serde_json::json;
use vivat_client::LeaderClient;
use vivat_client::enrolment::{KeyView, MemberView};
use vivat_proto::v1::error_detail::Kind;
use vivat_shared::caller::{Principal, Sort};
use vivat_shared::ids::JobId;
use vivat_shared::job_query::{JobFilter, JobQuery};
use vivat_shared::joining::Digest;
use vivat_shared::view::JobState;
use vivat_view::failure::Failure;
use vivat_view::format;

use crate::app::App;
use crate::app::table::{Column, or_dash, text};
use crate::args::Print;
use crate::args::admission::{AllowArgs, RevokeArgs};
use crate::commands::job;

const COLUMNS: &[Column<(MemberView, Option<KeyView>)>] = &[
    Column::Usual("MEMBER", |it| text(&it.0.member)),
    Column::Usual("ROLE", |it| or_dash(Some(&it.0.role))),
    Column::Usual("STATE", |it| {
        let is_revoked = it.0.shut_out || it.1.as_ref().is_some_and(|key| key.revoked);
        text(if is_revoked { "revoked" } else { "allowed" })
    }),
    Column::Usual("JOINED WITH", |it| or_dash(it.0.token)),
    Column::Usual("AGE", |it| text(format::age(it.0.since_ms))),
    Column::Usual("KEY", |it| or_dash(it.1.as_ref().map(|key| short(key.key)))),
    Column::Usual("KEY AGE", |it| {
        or_dash(it.1.as_ref().map(|key| format::age(key.since_ms)))
    }),
    Column::Usual("LAST USED", |it| {
        or_dash(it.1.as_ref().and_then(|key| key.used_ms).map(format::age))
    }),
];

/// Number of digits of a key that are shown. That is enough to tell the keys of a member apart.
const KEY_DIGITS_SHOWN: usize = 16;

/// Lists the members that the cluster knows, with a row for each of their keys.
pub async fn list(app: &App) -> Result<(), Failure> {
    let members = app.client()?.list_members().await?;
    if app.print.is_json() {
        return app.json_list(&members);
    }
    if app.print == Print::Name {
        return app.lines(members.iter().map(|it| &it.member));
    }
    // A row for each key, and one for a member that has none.
    let rows = members.iter().flat_map(|member| {
        let row = |key| (member.clone(), member.keys.get(key).cloned());
        (0..member.keys.len().max(1)).map(row)
    });
    let when_empty = "nobody has joined or changed anything yet";
    app.table(&Vec::from_iter(rows), COLUMNS, when_empty)
}

fn short(key: Digest) -> String {
    key.to_string().chars().take(KEY_DIGITS_SHOWN).collect()
}

/// Revokes a member, or one of its keys.
pub async fn revoke(app: &App, args: &RevokeArgs) -> Result<(), Failure> {
    let (client, who) = (app.client()?, &args.who.member);
    if let Some(key) = &args.key {
        return set_revoked(app, &client, who, key, true).await;
    }
    // First revoke the member, so that it submits no further jobs.
    client.shut_out(who, true).await?;
    let cancelled = match args.cancel_jobs {
        true => cancel_jobs(&client, who).await?,
        false => Vec::new(),
    };
    // The member is revoked, even if the leader is too old to find its jobs.
    let left = unended_jobs(&client, who).await.map(|jobs| jobs.len());
    let paused = stopped_schedules(&client, who).await;
    let cancelled: Vec<String> = cancelled.iter().map(JobId::to_string).collect();
    let form = json!({
        "member": who.to_string(),
        "revoked": true,
        "cancelled_jobs": cancelled,
        "jobs_left": left.as_ref().ok(),
        "paused_schedules": paused,
    });
    app.print_change(&form, &who.to_string(), "revoked")?;
    if !app.print.is_json() {
        for job in &cancelled {
            app.print_change(&form, job, "cancelled")?;
        }
    }
    tell_unknown(app, &client, who).await;
    if !paused.is_empty() {
        app.note(&format!(
            "schedules of {who} that are paused now: {}. They stay paused after `allow`, until \
             `vivat schedule resume NAME`",
            vivat_view::schedule::listed(&paused)
        ));
    }
    match left {
        Ok(0) => {}
        Ok(left) if args.cancel_jobs => app.note(&format!(
            "jobs of {who} that are committing their output and cannot be cancelled: {left}"
        )),
        Ok(left) => app.note(&format!(
            "jobs of {who} that are still active: {left}. To cancel them:\n\n  \
             vivat cluster identity revoke {who} --cancel-jobs"
        )),
        Err(failure) => app.note(&format!(
            "jobs of {who} may still run, but cannot be listed: {}",
            failure.message
        )),
    }
    Ok(())
}

/// Returns the names of a member's schedules that are paused.
async fn stopped_schedules(client: &LeaderClient, who: &Principal) -> Vec<String> {
    // Ignore errors: the member is revoked, and this is only a remark.
    let mut schedules = client.schedules().troubled().await.unwrap_or_default();
    schedules.retain(|schedule| {
        who.sort == Sort::Client
            && schedule.owner == who.name.as_str()
            && schedule.pause_reason.is_some()
    });
    let names = schedules.into_iter().map(|schedule| schedule.view.name);
    names.collect()
}

/// Warns if the cluster does not know the name. After a typo, the intended member would still have
/// access. This is only a warning, because the cluster also does not know members who never joined
/// or changed anything.
async fn tell_unknown(app: &App, client: &LeaderClient, who: &Principal) {
    // Ignore errors: the command has succeeded, and this is only a remark.
    let Ok(members) = client.list_members().await else {
        return;
    };
    let name = who.to_string();
    let mut known = members.iter().filter(|member| !member.role.is_empty());
    if !known.any(|member| member.member == name) {
        app.note(&format!(
            "nobody called {name} has joined or changed anything yet. If this is a typing error, \
             `vivat cluster identity list` shows the members"
        ));
    }
}

/// Allows the calls of a member, or of one of its keys, again.
pub async fn allow(app: &App, args: &AllowArgs) -> Result<(), Failure> {
    let (client, who) = (app.client()?, &args.who.member);
    if let Some(key) = &args.key {
        return set_revoked(app, &client, who, key, false).await;
    }
    client.shut_out(who, false).await?;
    let form = json!({"member": who.to_string(), "revoked": false});
    app.print_change(&form, &who.to_string(), "allowed")
}

async fn set_revoked(
    app: &App,
    client: &LeaderClient,
    who: &Principal,
    typed: &str,
    revoked: bool,
) -> Result<(), Failure> {
    let key = find_key(client, who, typed).await?;
    client.revoke_key(who, key, revoked).await?;
    let became = if revoked { "revoked" } else { "allowed" };
    let form = json!({
        "member": who.to_string(),
        "key": key.to_string(),
        "revoked": revoked,
    });
    app.print_change(&form, &short(key), became)
}

/// Returns the member's key that has the typed prefix. A complete key is accepted without a lookup,
/// because the cluster does not list a key that was never used.
async fn find_key(client: &LeaderClient, who: &Principal, typed: &str) -> Result<Digest, Failure> {
    if let Ok(key) = typed.parse() {
        return Ok(key);
    }
    let keys = keys_of(client, who).await?.into_iter().map(|key| key.key);
    let mut found = keys.filter(|key| key.to_string().starts_with(typed));
    match (found.next(), found.next()) {
        (Some(key), None) => Ok(key),
        (None, _) => Err(Failure::not_found(format!("{who} has no key {typed}"))
            .hint("`vivat cluster identity list` shows the keys")),
        (Some(_), Some(_)) => Err(Failure::usage(format!(
            "several keys of {who} begin with {typed}"
        ))
        .hint("type more digits: `vivat cluster identity list -o json` shows all")),
    }
}

async fn keys_of(client: &LeaderClient, who: &Principal) -> Result<Vec<KeyView>, Failure> {
    let (members, name) = (client.list_members().await?, who.to_string());
    let found = members.into_iter().find(|member| member.member == name);
    Ok(found.map(|member| member.keys).unwrap_or_default())
}

/// Says which keys of a member stay valid when it gets another one.
pub async fn note_valid_keys(app: &App, client: &LeaderClient, who: &Principal) {
    // Ignore errors: the command has succeeded, and this is only a remark.
    let keys = keys_of(client, who).await.unwrap_or_default();
    let valid = keys.iter().filter(|key| !key.revoked).map(|key| key.key);
    note_other_keys(app, who, &valid.collect::<Vec<_>>());
}

/// Says that a member still has these older keys, and how to revoke them.
pub fn note_other_keys(app: &App, who: &Principal, keys: &[Digest]) {
    if keys.is_empty() {
        return;
    }
    let revoke = |key: &Digest| {
        let key = short(*key);
        format!("\n  vivat cluster identity revoke {who} --key {key}")
    };
    let commands: String = keys.iter().map(revoke).collect();
    app.note(&format!(
        "\nOlder identities of {who} stay valid. If one is lost, an admin can revoke its \
         key:\n{commands}"
    ));
}

/// Returns the jobs of a member that have not ended.
async fn unended_jobs(client: &LeaderClient, who: &Principal) -> Result<Vec<JobId>, Failure> {
    if who.sort != Sort::Client {
        return Ok(Vec::new());
    }
    let query = JobQuery {
        filter: JobFilter {
            states: vec![JobState::Queued, JobState::Running],
            owner: who.name.to_string(),
            ..JobFilter::default()
        },
        ascending: true,
        limit: u32::MAX,
        ..JobQuery::default()
    };
    let found = job::find(client, query).await?.jobs.into_iter();
    // The filter also finds jobs that a user of this name submitted with another identity.
    let own = found.filter(|job| job.owner.as_ref() == Some(&who.name));
    Ok(own.map(|job| job.job_id).collect())
}

/// Cancels the jobs of a member that have not ended, and returns those that it cancelled.
async fn cancel_jobs(client: &LeaderClient, who: &Principal) -> Result<Vec<JobId>, Failure> {
    let mut cancelled = Vec::new();
    // Jobs that end meanwhile shift the pages of the list. So repeat until nothing is left to
    // cancel.
    loop {
        let before = cancelled.len();
        for job in unended_jobs(client, who).await? {
            match client.cancel_job(job).await {
                Ok(()) => cancelled.push(job),
                Err(error) => {
                    let is_over = matches!(
                        error.detail(),
                        Some(Kind::JobEnded(_) | Kind::TooLate(_) | Kind::UnknownJob(_))
                    );
                    if !is_over {
                        return Err(error.into());
                    }
                }
            }
        }
        if cancelled.len() == before {
            return Ok(cancelled);
        }
    }
}
