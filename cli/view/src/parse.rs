//! Parses what users type in flags and in the addresses of pages.

use vivat_shared::ids::JobId;
use vivat_shared::view::JobState;

/// Parses a job id as it is printed, or its number alone.
pub fn parse_job(text: &str) -> Result<JobId, String> {
    if let Ok(number) = text.parse() {
        return Ok(JobId(number));
    }
    text.parse()
        .map_err(|_| "a job id is needed, like job-17".to_owned())
}

/// Parses the word for a job's state.
pub fn parse_state(text: &str) -> Result<JobState, String> {
    let mut all = JobState::ALL.into_iter();
    all.find(|state| state.word() == text)
        .ok_or_else(|| "queued, running, succeeded, failed or cancelled".to_owned())
}

/// Checks that a text is `HOST:PORT`.
pub fn endpoint(text: &str) -> Result<String, String> {
    let expected = || format!("`{text}` is not HOST:PORT, like 127.0.0.1:7070");
    let (host, port) = text.rsplit_once(':').ok_or_else(expected)?;
    let plain = !host.is_empty() && !host.contains(|c: char| c.is_whitespace() || c == '/');
    if !plain || port.parse::<u16>().is_err() {
        return Err(expected());
    }
    Ok(text.to_owned())
}
