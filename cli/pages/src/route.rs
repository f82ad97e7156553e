//! Maps addresses to pages.

use axum::response::Response;
use vivat_shared::ids::{AttemptId, JobId};
use vivat_view::failure::Failure;
use vivat_view::parse::parse_job;

use super::address::Address;
use super::site::Site;
use super::{Page, attempt, cluster, data, job, jobs, replay, schedules, worker};

/// Makes the page of an address.
///
/// # Errors
///
/// Exit 3 if there is no such page. Errors from the cluster are passed on.
pub async fn page(site: &Site, address: &Address) -> Result<Page, Failure> {
    let parts = address.parts();
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    match parts[..] {
        [] => cluster::page(site, address).await,
        ["jobs"] => jobs::page(site, address).await,
        ["jobs", job] => job::page(site, address, parsed(job)?).await,
        ["workers", name] => worker::page(site, name).await,
        ["jobs", job, "replay"] => replay::page(site, address, parsed(job)?).await,
        ["attempts", attempt] => attempt::page(site, parsed_attempt(attempt)?).await,
        ["schedules"] => schedules::page(site, address).await,
        ["schedules", name] => schedules::schedule(site, name).await,
        ["data"] => data::page(site, address).await,
        ["data", name] => data::dataset(site, address, name).await,
        _ => Err(Failure::not_found("there is no such page")),
    }
}

/// Returns the file to download from an address.
///
/// # Errors
///
/// Exit 3 if there is no such file.
pub async fn download(site: &Site, address: &Address) -> Result<Response, Failure> {
    match address.parts().as_slice() {
        [section, attempt] if section == "attempts" => {
            attempt::download(site, parsed_attempt(attempt)?).await
        }
        _ => Err(Failure::not_found("there is no such file")),
    }
}

fn parsed(job: &str) -> Result<JobId, Failure> {
    parse_job(job).map_err(Failure::not_found)
}

fn parsed_attempt(attempt: &str) -> Result<AttemptId, Failure> {
    let attempt = attempt.parse();
    attempt.map_err(|error| Failure::not_found(format!("{error}")))
}
