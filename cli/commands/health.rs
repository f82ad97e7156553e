//! `vivat health`: checks the master or worker of a directory.

use serde_json::json;
use vivat_view::failure::Failure;

use crate::app::App;
use crate::args::process::HealthArgs;
use crate::process::control_socket::{self, Question};

/// Runs the command.
pub async fn health(app: &App, args: HealthArgs) -> Result<(), Failure> {
    let question = match args.live {
        true => Question::Live,
        false => Question::Ready,
    };
    let answer = control_socket::ask(&args.dir, question).await?;
    let (state, warnings) = answer.split_once('\n').unwrap_or((&answer, ""));
    let warnings: Vec<&str> = warnings.lines().collect();
    if app.print.is_json() {
        return app.json(&json!({"state": state, "warnings": warnings}));
    }
    app.data(&format!("{state}\n"))?;
    // The warnings are about other processes: this one is healthy.
    warnings.into_iter().for_each(|warning| app.note(warning));
    Ok(())
}
