//! Lines of syslog: RFC 3164, the same with a time of ISO 8601 as rsyslog writes it, and RFC 5424.

use memchr::{memchr, memmem};
use vivat_mapreduce::BYTE_ORDER_MARK;

use super::NOTHING;
use super::line::quote_end;
use crate::scalar::{Moment, whole};

/// The columns, in the order of [`fields`].
pub(crate) const COLUMNS: &str = "time,host,program,pid,facility,severity,msgid,data,message";

const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "ntp", "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4",
    "local5", "local6", "local7",
];
const SEVERITIES: [&str; 8] = [
    "emerg", "alert", "crit", "err", "warning", "notice", "info", "debug",
];
/// Applications write these where syslog has the host.
const LEVELS: &str = "trace debug info notice warn warning error severe critical fatal";

/// Returns the fields of a line, or `None` if it is not of syslog. Those that it lacks are empty.
pub(crate) fn fields(line: &[u8]) -> Option<[&[u8]; 9]> {
    let line = line.trim_ascii_end();
    let ([facility, severity], line) = priority(line).unwrap_or(([b""; 2], line));
    if let Some(mut rest) = line.strip_prefix(b"1 ").filter(|_| !severity.is_empty()) {
        let words = [(); 5].map(|()| word(&mut rest));
        let [time, host, program, pid, id] = words.map(|it| if it == NOTHING { &[] } else { it });
        let (data, message) = structured(rest)?;
        let message = message.strip_prefix(BYTE_ORDER_MARK).unwrap_or(message);
        return Some([
            time, host, program, pid, facility, severity, id, data, message,
        ]);
    }
    // The time ends with the word that has the first colon.
    let mut rest = &line[memchr(b':', line)?..];
    let end = line.len() - rest.len() + word(&mut rest).len();
    let time = &line[..end];
    // Applications, but no syslog daemons, write a blank in a time that begins with digits.
    let is_usual = time[0].is_ascii_alphabetic() || !time.contains(&b' ') && time[0] != b'[';
    Moment::read(time).filter(|_| is_usual)?;
    // Local messages may lack the host.
    let has_host = !word(&mut { rest }).ends_with(b":");
    let host = if has_host { word(&mut rest) } else { b"" };
    let is_level = |level: &str| host.eq_ignore_ascii_case(level.as_bytes());
    if host.starts_with(b"[") || LEVELS.split(' ').any(is_level) {
        return None;
    }
    let [program, pid, message] = tagged(rest).unwrap_or([b"", b"", rest]);
    Some([
        time, host, program, pid, facility, severity, b"", b"", message,
    ])
}

/// Reads `<34>`, and returns the names of its facility and its severity.
fn priority(line: &[u8]) -> Option<([&[u8]; 2], &[u8])> {
    let line = line.strip_prefix(b"<")?;
    let end = memchr(b'>', line)?;
    let number = whole(&line[..end])? as usize;
    let names = [*FACILITIES.get(number / 8)?, SEVERITIES[number % 8]];
    Some((names.map(str::as_bytes), &line[end + 1..]))
}

/// Takes a word and the blanks after it.
fn word<'l>(text: &mut &'l [u8]) -> &'l [u8] {
    let (word, rest) = text.split_at(memchr(b' ', text).unwrap_or(text.len()));
    *text = rest.trim_ascii_start();
    word
}

/// Splits `program[pid]: message` or `program: message`. A program's name may have two words.
fn tagged(text: &[u8]) -> Option<[&[u8]; 3]> {
    let colon = memmem::find(text, b": ").or(text.strip_suffix(b":").map(<[u8]>::len))?;
    let (program, pid, rest) = match memchr(b'[', &text[..colon]) {
        Some(open) => {
            let close = open + memchr(b']', &text[open..colon])?;
            (&text[..open], &text[open + 1..close], &text[close + 1..])
        }
        None => (&text[..colon], &b""[..], &text[colon..]),
    };
    let words_max = if pid.is_empty() { 2 } else { 4 };
    let is_name = program.split(|byte| *byte == b' ').count() <= words_max;
    let message = rest.strip_prefix(b":").unwrap_or(rest).trim_ascii_start();
    (is_name && whole(pid).is_some()).then_some([program, pid, message])
}

/// Splits the structured data of RFC 5424, `[id name="value"]` or `-`, from the message.
fn structured(text: &[u8]) -> Option<(&[u8], &[u8])> {
    if let Some(message) = text.strip_prefix(NOTHING) {
        return Some((b"", message.trim_ascii_start()));
    }
    let mut at = usize::from(text.first() == Some(&b'['));
    while at > 0 {
        match &text[at..] {
            [b'"', rest @ ..] => at += quote_end(rest)? + 2,
            [b']'] | [b']', b' ', ..] => {
                return Some((&text[..=at], text[at + 1..].trim_ascii_start()));
            }
            [_, ..] => at += 1,
            [] => break,
        }
    }
    None
}
