//! What url-count must write, computed with regular expressions and one sorted map.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Write};
use std::net::SocketAddr;

use regex::bytes::Regex;
use serde_json::Value;
use vivat_engine::log::{Times, escaped, unescaped};
use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::oracle::{lines, part_of};
use vivat_engine::program::parameters::Parameters;

use super::asked::{LineQuery, names};
use crate::tables::ask;

const LINE: &str = concat!(
    r#"(?s-u)^([^ ]+) [^ ]+ ([^\[]+) \[([^\]]*)\] "((?:[^"\\]|\\.)*)" ([0-9]{3}) (-|[0-9]+)"#,
    r#"(?: |$)(?:"((?:[^"\\]|\\.)*)" "((?:[^"\\]|\\.)*)")?"#
);
/// Captures the first address of a comma-separated list that ends the text.
const CLIENT: &str = r"(?s-u)([^ ]+?)(?:, [^ ]+)*$";
const REQUEST: &str = r"(?s-u)^([^ ]+) (.*)$";
const PROTOCOL: &str = r"(?s-u) [A-Za-z]+/[0-9]+(?:\.[0-9]+)*$";

/// A parsed line: the fields by the names of their columns, and whether they have escapes.
type Line = (HashMap<&'static str, Vec<u8>>, bool);

struct Shapes {
    line: Regex,
    client: Regex,
    request: Regex,
    protocol: Regex,
}

impl Shapes {
    fn new() -> Result<Self, regex::Error> {
        Ok(Self {
            line: Regex::new(LINE)?,
            client: Regex::new(CLIENT)?,
            request: Regex::new(REQUEST)?,
            protocol: Regex::new(PROTOCOL)?,
        })
    }

    /// Returns the method and the address of a request.
    fn request(&self, request: &[u8]) -> (Vec<u8>, Vec<u8>) {
        let Some(found) = self.request.captures(request) else {
            return (Vec::new(), Vec::new());
        };
        let address = [&b" "[..], &found[2]].concat();
        let address = self.protocol.replace(&address, &b""[..]);
        (found[1].to_vec(), address.trim_ascii().to_vec())
    }

    /// Parses a line in the Common or the Combined Log Format.
    fn common(&self, line: &[u8]) -> Option<Line> {
        // There may be more text before the client; ` - ` follows the client.
        let dash = line.windows(3).position(|three| three == b" - ");
        let from_client = dash.and_then(|dash| {
            let client = self.client.captures(&line[..dash])?;
            Some([&client[1], &line[dash..]].concat())
        });
        let found = from_client.as_ref().and_then(|it| self.line.captures(it));
        let found = found.or_else(|| self.line.captures(line))?;
        let group = |number| found.get(number).map_or(&b""[..], |text| text.as_bytes());
        let (method, address) = self.request(group(4));
        let names = [
            "host", "user", "time", "request", "status", "bytes", "referrer", "agent",
        ];
        let fields = (1..)
            .zip(names)
            .map(|(number, name)| (name, group(number).to_vec()));
        Some((
            fields
                .chain([("url", address), ("method", method)])
                .collect(),
            true,
        ))
    }

    /// Parses a line in JSON.
    fn json(&self, line: &[u8]) -> Option<Line> {
        let begin = line.iter().position(|byte| *byte == b'{')?;
        let before = String::from_utf8_lossy(&line[..begin]);
        let console: Vec<&str> = before.split('\t').collect();
        let line = String::from_utf8_lossy(&line[begin..]);
        let parsed = serde_json::from_str(&line);
        let parsed = parsed.or_else(|_| serde_json::from_str(&line.replace("\\x", "\\u00")));
        let line: Value = parsed.ok()?;
        let text = |places: &str| text_at(&line, places);
        let request = line["request"].as_str().filter(|it| !is_address(it));
        let (method, requested) = self.request(request.unwrap_or_default().as_bytes());
        let path = text("/uri /url /path /RequestPath /request");
        let query = text("/args /query_string /query");
        let mut address = text("/request/uri /request_uri");
        if address.is_empty() && request.is_some() {
            address = String::from_utf8_lossy(&requested).into_owned();
        } else if address.is_empty() && (query.is_empty() || query == "-" || path.contains('?')) {
            address = path;
        } else if address.is_empty() && !path.is_empty() {
            address = format!("{path}?{}", query.trim_start_matches('?'));
        }
        let client = text(
            "/request/client_ip /request/remote_ip /request/remote_addr /remote_addr /remote_ip \
             /client_ip /clientip /ClientHost /client /ip",
        );
        let with_port = client.parse().map(|it: SocketAddr| it.ip().to_string());
        let status = text("/status /status_code /response /DownstreamStatus");
        let named = text("/request/method /request_method /method /RequestMethod /verb");
        let agent = text(
            "/request/headers/User-Agent/0 /request/headers/User-Agent /http_user_agent \
             /user_agent /request_User-Agent /userAgent /agent",
        );
        let logger = line["logger"]
            .as_str()
            .or(console.get(2).copied())
            .unwrap_or_default();
        let is_other = logger.starts_with("http.") && !logger.starts_with("http.log.access");
        let is_request = !address.is_empty() || request.is_some();
        let is_answered = !status.is_empty() || !named.is_empty();
        let method = String::from_utf8_lossy(&method).into_owned();
        let method = if named.is_empty() { method } else { named };
        let mut time = text(
            "/ts /time_iso8601 /time_local /time /timestamp /@timestamp /StartUTC /msec /date",
        );
        if time.is_empty() && console.len() > 2 {
            time = console[0].to_owned();
        }
        let size = text("/size /body_bytes_sent /bytes_sent /bytes /DownstreamContentSize");
        let referrer = text(
            "/request/headers/Referer/0 /request/headers/Referer /http_referer /request_Referer \
             /referer /referrer",
        );
        let user = text("/user_id /remote_user /ClientUsername /user");
        let fields = [
            time,
            with_port.unwrap_or(client),
            user,
            method,
            address,
            status,
            size,
            referrer,
            agent,
        ];
        let fields = names()
            .zip(fields)
            .map(|((name, _), it)| (name, escaped(it.as_bytes(), b"\"\\")));
        (is_request && is_answered && !is_other).then(|| (fields.collect(), true))
    }
}

/// Returns the first text or number that one of these JSON pointers finds.
fn text_at(line: &Value, places: &str) -> String {
    let found = places.split(' ').filter_map(|place| line.pointer(place));
    let mut texts = found.filter_map(|value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    });
    texts.find(|text| !text.is_empty()).unwrap_or_default()
}

fn is_address(request: &str) -> bool {
    request.starts_with('/') || (request.contains("://") && !request.contains(' '))
}

/// Parses a line in the W3C's format. `names` are the names of its columns.
fn extended(line: &[u8], names: &[Vec<u8>]) -> Option<Line> {
    let columns: Vec<&[u8]> = line.split(|it| b" \t".contains(it)).collect();
    if columns.len() != names.len() {
        return None;
    }
    let column = |name: &str| {
        let at = names.iter().position(|it| it == name.as_bytes());
        at.map_or(Vec::new(), |at| columns[at].to_vec())
    };
    let (path, query) = (column("cs-uri-stem"), column("cs-uri-query"));
    let mut agent = String::from_utf8_lossy(&column("cs(User-Agent)")).into_owned();
    if !line.contains(&b'\t') {
        // The second of two pluses is a real plus, all others are spaces.
        agent = agent
            .replace("++", " \0")
            .replace('+', " ")
            .replace('\0', "+");
    }
    let url = match &query[..] {
        _ if path.is_empty() => column("cs-uri"),
        b"" | b"-" => path,
        query => [&path[..], b"?", query].concat(),
    };
    let time = [column("date"), column("time")].join(&b' ');
    let fields = HashMap::from([
        ("url", url),
        ("host", column("c-ip")),
        ("user", column("cs-username")),
        ("status", column("sc-status")),
        ("agent", agent.into_bytes()),
        ("method", column("cs-method")),
        ("bytes", column("sc-bytes")),
        ("referrer", column("cs(Referer)")),
        ("time", time.trim_ascii().to_vec()),
    ]);
    Some((fields, false))
}

/// Returns the key to count a line under, or `None` if the condition excludes the line.
fn asked_key(
    parameters: &Parameters,
    asked: Option<&LineQuery>,
    (line, has_escapes): &Line,
) -> io::Result<Option<Vec<u8>>> {
    let logged = |name: &str| &line[name.trim_start_matches("user-")];
    if let Some(asked) = asked {
        let value = |name: &str| match &logged(name)[..] {
            b"-" => Vec::new(),
            time if name == "time" => Times::default().convert(time).to_vec(),
            field if *has_escapes => unescaped(field).into_owned(),
            field => field.to_vec(),
        };
        let row = || ask::oracle::NamedRow {
            names: names().map(|(name, _)| name.into()).collect(),
            fields: names().map(|(name, _)| value(name)).collect(),
        };
        if let Some((condition, _)) = &asked.condition
            && !ask::oracle::holds(condition, row(), &asked.missing)?
        {
            return Ok(None);
        }
        if let Some((key, _)) = &asked.key {
            let key = ask::oracle::text_of(key, row(), &asked.missing)?;
            return Ok(Some(escaped(&key, b"")));
        }
    }
    let mut key = logged(parameters.text("field")).clone();
    if parameters.text("query") == "false" && parameters.text("field") == "url" {
        let end = key.iter().position(|byte| b"?#".contains(byte));
        key.truncate(end.unwrap_or(key.len()));
    }
    Ok(Some(key))
}

pub(super) fn oracle(
    parameters: &Parameters,
    inputs: &[OracleInput],
    reducers: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let shapes = Shapes::new().map_err(io::Error::other)?;
    let asked = LineQuery::from_parameters(parameters).map_err(io::Error::other)?;
    let mut sums: BTreeMap<Vec<u8>, (u64, u128)> = BTreeMap::new();
    for input in inputs {
        let mut names: Vec<Vec<u8>> = Vec::new();
        for line in lines(&std::fs::read(&input.path)?) {
            if let Some(named) = line.strip_prefix(b"#Fields:") {
                let named = named.trim_ascii().split(|it| b" \t".contains(it));
                names = named.map(<[u8]>::to_vec).collect();
            }
            let found = shapes.common(&line).or_else(|| shapes.json(&line));
            let is_remark = line.first().is_none_or(|first| *first == b'#');
            let found = found.or_else(|| extended(&line, &names).filter(|_| !is_remark));
            if let Some(found) = found {
                let Some(key) = asked_key(parameters, asked.as_ref(), &found)? else {
                    continue;
                };
                let key = if key.is_empty() { b"-".to_vec() } else { key };
                let bytes = String::from_utf8_lossy(&found.0["bytes"]).parse::<u128>();
                let sum = sums.entry(key).or_default();
                sum.0 += 1;
                sum.1 += bytes.unwrap_or(0);
            }
        }
    }
    for part in 0..reducers as usize {
        for (key, (lines, bytes)) in &sums {
            if part_of(key, reducers) != part {
                continue;
            }
            out.write_all(key)?;
            match parameters.is_true("bytes") {
                true => writeln!(out, "\t{lines}\t{bytes}")?,
                false => writeln!(out, "\t{lines}")?,
            }
        }
    }
    Ok(())
}
