//! Lets a command wait for a store or a web server that it reads itself.

use vivat_files::remote::ClientWait;
use vivat_shared::task_settings::OUTAGE_WAIT_DEFAULT_MS;
use vivat_view::quantity::TimeSpan;

use crate::app::App;
use crate::process::terminal;

/// Lets reads wait for up to `--outage-wait`, until the result is dropped. If the command has
/// begun to handle Ctrl-C, it must also await that.
pub fn wait_for_stores(app: &App, outage_wait: Option<TimeSpan>) -> ClientWait {
    let TimeSpan(limit) = outage_wait.unwrap_or(TimeSpan::from_ms(OUTAGE_WAIT_DEFAULT_MS));
    if app.quiet || app.print.is_json() {
        ClientWait::new(limit, |_| {})
    } else {
        ClientWait::new(limit, terminal::note)
    }
}
