//! One file with everything about a job, for example for a bug report. It needs no network, no
//! script and no other file.

use maud::{DOCTYPE, Html, html};
use vivat_client::LeaderClient;
use vivat_client::json::timestamp;
use vivat_shared::ids::JobId;
use vivat_view::failure::Failure;
use vivat_view::format;

use super::STYLE;
use super::job::{Facts, body, title};
use super::site::Site;

/// Stops browsers from loading any resource, whatever the file contains.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";

/// Returns the file's content.
///
/// # Errors
///
/// If a request to the cluster fails.
pub async fn report(client: &LeaderClient, job: JobId) -> Result<String, Failure> {
    let mut facts = Facts::fetch(&Site::new(client), job).await?;
    facts.is_served = false;
    let made = timestamp(format::now_ms());
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                meta name="viewport" content="width=device-width";
                title { (title(&facts.job)) " · Vivat" }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body.report {
                main {
                    (body(&facts, None))
                    footer { "Written " (made) " by " code { "vivat job report " (job) } }
                }
            }
        }
    };
    Ok(document.into_string())
}
