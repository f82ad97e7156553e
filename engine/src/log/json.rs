//! Lines of access logs in JSON. Each line is an object as Caddy writes it, or one with the field
//! names that are common for nginx and other servers.

use std::borrow::Cow;
use std::net::SocketAddr;

use memchr::memchr;
use serde_json::{Map, Value};

use super::line::url_of;
use super::{Field, NOTHING};

/// JSON pointers to the fields. The first pointer that finds a value is used.
const ADDRESSES: [&str; 2] = ["/request/uri", "/request_uri"];
/// Paths with or without a query.
const PATHS: [&str; 5] = ["/uri", "/url", "/path", "/RequestPath", "/request"];
const QUERIES: [&str; 3] = ["/args", "/query_string", "/query"];
/// Behind a trusted proxy, Caddy has the proxy in `remote_ip`.
const CLIENTS: [&str; 10] = [
    "/request/client_ip",
    "/request/remote_ip",
    "/request/remote_addr",
    "/remote_addr",
    "/remote_ip",
    "/client_ip",
    "/clientip",
    "/ClientHost",
    "/client",
    "/ip",
];
const STATUSES: [&str; 4] = ["/status", "/status_code", "/response", "/DownstreamStatus"];
const AGENTS: [&str; 7] = [
    "/request/headers/User-Agent/0",
    "/request/headers/User-Agent",
    "/http_user_agent",
    "/user_agent",
    "/request_User-Agent",
    "/userAgent",
    "/agent",
];
const METHODS: [&str; 5] = [
    "/request/method",
    "/request_method",
    "/method",
    "/RequestMethod",
    "/verb",
];
const SIZES: [&str; 5] = [
    "/size",
    "/body_bytes_sent",
    "/bytes_sent",
    "/bytes",
    "/DownstreamContentSize",
];

const TIMES: [&str; 9] = [
    "/ts",
    "/time_iso8601",
    "/time_local",
    "/time",
    "/timestamp",
    "/@timestamp",
    "/StartUTC",
    "/msec",
    "/date",
];
const USERS: [&str; 4] = ["/user_id", "/remote_user", "/ClientUsername", "/user"];
const REFERRERS: [&str; 6] = [
    "/request/headers/Referer/0",
    "/request/headers/Referer",
    "/http_referer",
    "/request_Referer",
    "/referer",
    "/referrer",
];

/// A JSON line of an access log.
#[derive(Debug)]
pub struct JsonLine(Value);

impl JsonLine {
    /// Parses a line, if it describes a request. Caddy's console format has time, level and logger
    /// before the object, with tabs between them. Other text there is a log collector's.
    #[must_use]
    pub fn parse(line: &[u8]) -> Option<Self> {
        let (before, object) = line.split_at(memchr(b'{', line)?);
        let text = String::from_utf8_lossy(object);
        let value = serde_json::from_str(&text);
        // Without `escape=json` nginx writes a quote as \x22, which JSON does not have.
        let value = value.or_else(|_| serde_json::from_str(&text.replace("\\x", "\\u00")));
        let mut object: Map<String, Value> = value.ok()?;
        if let [time, _level, logger, ..] = before.split(|it| *it == b'\t').collect::<Vec<_>>()[..]
        {
            for (name, text) in [("date", time), ("logger", logger)] {
                object
                    .entry(name)
                    .or_insert(String::from_utf8_lossy(text).into());
            }
        }
        let line = Self(object.into());
        // Caddy logs a request again when it forwards the request and when that fails.
        let is_repeated = line.text(&["/logger"]).is_some_and(|logger| {
            logger.starts_with("http.") && !logger.starts_with("http.log.access")
        });
        let is_request = line.address().is_some() || line.request_line().is_some();
        let is_answered = line.text(&STATUSES).is_some() || line.text(&METHODS).is_some();
        (is_request && is_answered && !is_repeated).then_some(line)
    }

    /// Returns a field, or `-` if the line does not have it.
    #[must_use]
    pub fn field(&self, field: Field) -> Vec<u8> {
        let text = match field {
            Field::Url => self.address(),
            Field::Host => self.text(&CLIENTS).map(without_port),
            Field::Status => self.text(&STATUSES),
            Field::UserAgent => self.text(&AGENTS),
            Field::Method => self.text(&METHODS).or_else(|| {
                let (method, _) = self.request_line()?.split_once(' ')?;
                Some(Cow::Borrowed(method))
            }),
            Field::Time => self.text(&TIMES),
            Field::User => self.text(&USERS),
            Field::Bytes => self.text(&SIZES),
            Field::Referrer => self.text(&REFERRERS),
        };
        match text {
            Some(text) if !text.is_empty() => text.into_owned().into_bytes(),
            Some(_) | None => NOTHING.to_vec(),
        }
    }

    fn address(&self) -> Option<Cow<'_, str>> {
        if let Some(address) = self.text(&ADDRESSES) {
            return Some(address);
        }
        if let Some(request) = self.request_line() {
            let address = url_of(request.as_bytes());
            return Some(String::from_utf8_lossy(address));
        }
        let path = self.text(&PATHS)?;
        match self.text(&QUERIES) {
            Some(query) if query != "-" && !path.contains('?') => {
                Some(format!("{path}?{}", query.trim_start_matches('?')).into())
            }
            Some(_) | None => Some(path),
        }
    }

    /// Returns the request line, such as `GET /a HTTP/1.1`, if the log has it as one text.
    fn request_line(&self) -> Option<&str> {
        let request = self.0.get("request")?.as_str()?;
        let is_url = request.contains("://") && !request.contains(' ');
        (!is_url && !request.starts_with('/')).then_some(request)
    }

    /// Returns the text at the first of these JSON pointers that has one.
    fn text(&self, places: &[&str]) -> Option<Cow<'_, str>> {
        places
            .iter()
            .find_map(|place| match self.0.pointer(place)? {
                Value::String(text) if !text.is_empty() => Some(Cow::Borrowed(text.as_str())),
                Value::Number(number) => Some(number.to_string().into()),
                Value::String(_) | Value::Null | Value::Bool(_) => None,
                Value::Array(_) | Value::Object(_) => None,
            })
    }
}

/// Removes the port from a client's address, because it differs for each connection.
fn without_port(client: Cow<'_, str>) -> Cow<'_, str> {
    match client.parse::<SocketAddr>() {
        Ok(address) => address.ip().to_string().into(),
        Err(_no_port) => client,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNTED: [Field; 5] = [
        Field::Url,
        Field::Host,
        Field::Status,
        Field::UserAgent,
        Field::Method,
    ];

    fn fields(line: &str) -> Option<Vec<String>> {
        let line = JsonLine::parse(line.as_bytes())?;
        let text = |field| String::from_utf8(line.field(field)).expect("it was text");
        let bytes = text(Field::Bytes);
        Some(COUNTED.into_iter().map(text).chain([bytes]).collect())
    }

    #[test]
    fn fields_are_found_where_caddy_nginx_and_traefik_write_them() {
        let expected = [
            "/a b?x=1&y",
            "2001:db8::7",
            "404",
            "curl \"8\"",
            "GET",
            "12",
        ];
        for line in [
            r#"{"logger":"http.log.access.log0","request":{"remote_ip":"10.0.0.1",
                "client_ip":"2001:db8::7","method":"GET","host":"x.example","uri":"/a b?x=1&y",
                "headers":{"User-Agent":["curl \"8\""]}},"bytes_read":7,"size":12,"status":404}"#,
            r#"{"request":{"remote_addr":"[2001:db8::7]:5123","method":"GET","uri":"/a b?x=1&y",
                "headers":{"User-Agent":["curl \"8\""]}},"size":12,"status":404}"#,
            r#"web-1  | {"remote_addr":"2001:db8::7","request":"GET /a b?x=1&y HTTP/2.0",
                "status":"404","uri":"/index.php","body_bytes_sent":"12",
                "http_user_agent":"curl \x228\x22"}"#,
            r#"{"remote_addr":"2001:db8::7","request_method":"GET","uri":"/a b","args":"x=1&y",
                "status":404,"bytes_sent":12,"http_user_agent":"curl \"8\"","host":"x.example"}"#,
            r#"{"ClientHost":"2001:db8::7","RequestMethod":"GET","RequestPath":"/a b?x=1\u0026y",
                "DownstreamStatus":404,"DownstreamContentSize":12,
                "request_User-Agent":"curl \"8\""}"#,
        ] {
            assert_eq!(fields(line).unwrap_or_default(), expected, "{line}");
        }
    }

    #[test]
    fn what_a_line_lacks_is_a_dash() {
        let broken = r#"{"remote_addr":"::1","request":"\u0016\u0003","status":400}"#;
        let expected = ["-", "::1", "400", "-", "-", "-"];
        assert_eq!(fields(broken).unwrap_or_default(), expected);
    }

    #[test]
    fn lines_that_tell_of_no_request_or_of_one_again_are_none_of_an_access_log() {
        for line in [
            r#"{"level":"info","msg":"serving initial configuration"}"#,
            r#"{"msg":"fetching","url":"https://x.example/"}"#,
            r#"{"logger":"http.log.error","request":{"uri":"/a","method":"GET"},"status":502}"#,
            r#"{"request":{"uri":"/a""#,
            "{}",
            "[1]",
        ] {
            assert!(fields(line).is_none(), "{line}");
        }
    }
}
