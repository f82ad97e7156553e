//! Says how good the model of a built-in program is.
//!
//! Without a cluster the job is gone when its command ends, so nobody could ask for it later.

use vivat_shared::shown::thousands;
use vivat_shared::view::{JobView, RoundView};

use crate::quantity::counted;

/// Returns a line for each step that has trained a model, or tested one on labelled rows.
pub fn summary(job: &JobView) -> Vec<String> {
    let mut lines = Vec::new();
    for rounds in job.rounds.chunk_by(|one, next| one.step == next.step) {
        let program = job.programs.get(usize::from(rounds[0].step));
        lines.extend(match program.map(String::as_str) {
            Some("mlp-train") => network(rounds),
            Some("linear-regression") => rounds.last().and_then(linear_fit),
            Some("k-means") => rounds.last().and_then(clusters),
            Some(_) | None => None,
        });
    }
    if job.programs.iter().any(|program| program == "mlp-predict") {
        lines.extend(predictions(job));
    }
    lines
}

fn metric(round: &RoundView, name: &str) -> Option<f64> {
    round.metrics.get(name).map(|metric| metric.value())
}

/// Tells the errors of the round whose weights are the result. With `patience`, that is the best
/// round and not the last.
fn network(rounds: &[RoundView]) -> Option<String> {
    let last = rounds.last()?;
    let count = last.round + 1;
    let Some(best) = metric(last, "best_round") else {
        return Some(format!("after round {count}: {}", errors(last)?));
    };
    let kept = format!("kept round {best} of {count}");
    // A job remembers only its last rounds.
    Some(
        match rounds.iter().rfind(|round| f64::from(round.round) < best) {
            Some(round) => format!("{kept}: {}", errors(round)?),
            None => format!("{kept}; the last round had {}", errors(last)?),
        },
    )
}

fn errors(round: &RoundView) -> Option<String> {
    let training = format!("training error {:.4}", metric(round, "train_error")?);
    Some(match metric(round, "validation_error") {
        Some(error) => format!("validation error {error:.4}, {training}"),
        None => format!("{training}; -p validate=FILE tests the model on other rows"),
    })
}

fn linear_fit(round: &RoundView) -> Option<String> {
    let rmse = significant(metric(round, "rmse")?);
    Some(match metric(round, "r2") {
        Some(r2) => format!("the fit has R2 {r2:.4} and RMSE {rmse}"),
        None => format!("the fit has RMSE {rmse}"),
    })
}

fn clusters(round: &RoundView) -> Option<String> {
    Some(format!(
        "in round {}, the last: inertia {}, and the centroids moved by at most {}",
        round.round + 1,
        significant(metric(round, "inertia")?),
        significant(metric(round, "movement")?)
    ))
}

fn predictions(job: &JobView) -> Option<String> {
    let labelled = *job.counters.get("mlp.labelled").filter(|rows| **rows > 0)?;
    let missed = job.counters.get("mlp.errors").copied().unwrap_or_default();
    Some(format!(
        "the model missed {} of {}",
        thousands(missed),
        counted(labelled, "labelled row")
    ))
}

/// Rounds to five significant digits, for figures that have the scale of the user's data.
fn significant(number: f64) -> f64 {
    format!("{number:.4e}").parse().unwrap_or(number)
}
