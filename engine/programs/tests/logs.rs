//! Access logs of different servers are counted as the oracle counts them.

use crate::common::{Inputs, Shape};
use proptest::prelude::*;
use vivat_shared::passed_over::PassedOver;

const LARGE: usize = 64 << 20;
const ONE: Shape = Shape {
    split_bytes: 1 << 20,
    reducers: 1,
    memory_bytes: LARGE,
};

const LOG: &[u8] =
    br#"10.0.0.7 - - [21/Nov/2026:16:48:21 +0000] "GET / HTTP/1.1" 200 512 "-" "curl/8.9"
10.0.0.8 - anna [21/Nov/2026:16:48:22 +0000] "POST /a?b=\"c\" HTTP/1.1" 201 17
no log line at all
10.0.0.7 - - [21/Nov/2026:16:48:23 +0000] "GET / HTTP/1.1" 304 - "http://x/" "Mozilla (\"y\")" extra

10.0.0.9 - - [21/Nov/2026:16:48:24 +0000] "-" 408 0 "-" "-"
::1 - two words [21/Nov/2026:16:48:25 +0000] "\x16\x03\x01" 400 166 "-" "a b"
10.0.0.7 - - [21/Nov/2026:16:48:26 +0000] "HEAD / HTTP/1.1" 200 99"#;

/// Two requests in the log formats of different servers.
const KINDS: &str = concat!(
    r#"shop.example:443 ::1 - - [date] "GET /a?x=1 HTTP/1.1" 200 10 "-" "curl \"8\"""#,
    "\n",
    r#"web-1  | ::1 - - [date] "GET /a?x=1 HTTP/1.1" 200 10 "-" "curl \"8\"""#,
    "\n",
    r#"::1, 10.0.0.1 - - [date] "GET /a?x=1 HTTP/2.0" 200 10 "-" "curl \"8\"""#,
    "\n",
    r#"{"request":{"remote_ip":"::1","method":"GET","host":"x","uri":"/a?x=1","#,
    r#""headers":{"User-Agent":["curl \"8\""]}},"size":10,"status":200}"#,
    "\n",
    r#"{"remote_addr":"::1","request":"GET /a?x=1 HTTP/1.1","status":"200","#,
    r#""body_bytes_sent":"10","http_user_agent":"curl \"8\""}"#,
    "\n",
    r#"{"remote_addr":"::1","request_method":"GET","uri":"/a","args":"x=1","status":200,"#,
    r#""bytes_sent":10,"http_user_agent":"curl \x228\x22"}"#,
    "\n",
    r#"192.0.2.9 - - [date] "POST /my file.html HTTP/1.1" 404 7 "-" "-""#,
    "\n",
    r#"192.0.2.9 - - [date] "POST /my file.html" 404 7"#,
    "\n",
    r#"192.0.2.9 ident - [date] "POST  /my file.html HTTP/3" 404 7"#,
    "\n",
    r#"{"remote_ip":"192.0.2.9:512","request":"/my file.html","verb":"POST","#,
    r#""response":404,"bytes":7}"#,
);

#[test]
fn a_field_is_the_same_in_logs_of_every_kind() {
    let inputs = Inputs::new(&[KINDS.as_bytes()]);
    for (field, expected) in [
        ("url", "/a?x=1\t6\t60\n/my file.html\t4\t28\n"),
        ("host", "192.0.2.9\t4\t28\n::1\t6\t60\n"),
        ("status", "200\t6\t60\n404\t4\t28\n"),
        ("user-agent", "-\t4\t28\ncurl \\\"8\\\"\t6\t60\n"),
        ("method", "GET\t6\t60\nPOST\t4\t28\n"),
    ] {
        let parameters = [("field", field), ("bytes", "true")];
        inputs.check("url-count", &parameters, &[300, 1 << 20], &[LARGE]);
        let (out, counters) = inputs.run("url-count", &parameters, ONE);
        assert_eq!(String::from_utf8(out).unwrap(), expected, "{field}");
        assert!(!counters.contains_key(PassedOver::NoLogLine.counter()));
    }
}

const EXTENDED: &str = "#Software: Microsoft Internet Information Services 10.0\r
#Fields: date time cs-method cs-uri-stem cs-uri-query c-ip cs(User-Agent) sc-status\r
2026-03-01 10:00:00 GET /a x=1 ::1 Bot/2+(;++http://bot.example/) 200\r
#Fields: cs-method cs-uri-stem c-ip sc-status sc-bytes\r
GET /a?x=1 ::1 200 5\r
GET /a?x=1\r
";

#[test]
fn columns_of_an_extended_log_are_those_that_it_names() {
    let inputs = Inputs::new(&[EXTENDED.as_bytes()]);
    for field in ["url", "host", "status", "user-agent", "method"] {
        let parameters = [("field", field), ("bytes", "true")];
        inputs.check("url-count", &parameters, &[1 << 20], &[LARGE]);
    }
    let (out, counters) = inputs.run("url-count", &[("bytes", "true")], ONE);
    assert_eq!(out, b"/a?x=1\t2\t5\n");
    assert_eq!(counters[PassedOver::NoLogLine.counter()], 1);
    let cut = Shape {
        split_bytes: 100,
        ..ONE
    };
    let error = inputs.try_run("url-count", &[], cut).unwrap_err();
    let text = error.cause().to_string();
    assert!(text.contains("--split-size"), "{text}");
}

#[test]
fn access_logs_are_counted_by_every_field_as_the_oracle_counts() {
    let inputs = Inputs::new(&[LOG, b"", &LOG.repeat(3)]);
    for field in ["url", "host", "status", "user-agent", "method"] {
        for bytes in ["true", "false"] {
            let parameters = [("field", field), ("bytes", bytes)];
            // Where lines are cut does not depend on what is counted.
            let splits = &[1, 50, 1 << 20][usize::from(field != "url")..];
            inputs.check("url-count", &parameters, splits, &[300, LARGE]);
        }
    }
}

#[test]
fn lines_that_are_no_log_lines_are_counted_and_passed_over() {
    let inputs = Inputs::new(&[LOG]);
    let (out, counters) = inputs.run("url-count", &[("bytes", "true")], ONE);
    let expected = "-\t2\t166\n/\t3\t611\n/a?b=\\\"c\\\"\t1\t17\n";
    assert_eq!(String::from_utf8(out).unwrap(), expected);
    assert_eq!(counters["url-count.not-log-lines"], 1);
    assert_eq!(counters[PassedOver::NoLogLine.counter()], 1);
}

/// One request in each format.
const REQUEST: &str = concat!(
    r#"::1 - CORP\\tom [21/Nov/2026:00:30:00 +0100] "GET /a\"b HTTP/1.1" 200 5 "/r" "curl""#,
    "\n",
    r#"{"ts":1795217400,"user_id":"CORP\\tom","size":5,"status":200,"request":{"client_ip":"::1","#,
    r#""remote_ip":"::2","method":"GET","uri":"/a\"b","#,
    r#""headers":{"Referer":["/r"],"User-Agent":["curl"]}}}"#,
    "\n2026/11/20 23:30:00.000\tINFO\thttp.log.access\thandled request\t",
    r#"{"user":"CORP\\tom","size":5,"status":200,"ip":"::1","request":"GET /a\"b HTTP/2.0","#,
    r#""referer":"/r","agent":"curl"}"#,
    "\n#Fields: date time c-ip cs-username cs-method cs-uri sc-status sc-bytes cs(Referer) ",
    "cs(User-Agent)\n",
    r#"2026-11-20 23:30:00 ::1 CORP\tom GET /a"b 200 5 /r curl"#,
);

#[test]
fn expressions_see_the_columns_and_values_of_the_log_as_a_table() {
    let inputs = Inputs::new(&[REQUEST.as_bytes()]);
    for (key, value) in [
        ("time", "2026-11-20T23:30:00+00:00"),
        ("date(time)", "2026-11-20"),
        ("host", "::1"),
        ("user", r"CORP\tom"),
        ("method", "GET"),
        ("url", "/a\"b"),
        ("status", "200"),
        ("bytes", "5"),
        ("referrer", "/r"),
        ("agent", "curl"),
        ("{user-agent}", "curl"),
    ] {
        let parameters = [("key", key), ("where", "time >= '2026-11-01'")];
        inputs.check("url-count", &parameters, &[1 << 20], &[LARGE]);
        let (out, _) = inputs.run("url-count", &parameters, ONE);
        assert_eq!(String::from_utf8(out).unwrap(), format!("{value}\t4\n"));
    }
    for field in ["user", "referrer", "agent"] {
        inputs.check("url-count", &[("field", field)], &[1 << 20], &[LARGE]);
    }
}

/// Makes lines that are log lines, or nearly so.
fn nearly_a_line() -> impl Strategy<Value = String> {
    let before = &[
        "a", "::1", " ", " - ", " - - ", ", ", "-", "[x]", "b:80", "{",
    ][..];
    let request = &[
        "GET",
        " ",
        " /a",
        "b",
        " HTTP/1.1",
        " x/2",
        "-",
        "\\\"",
        "/",
        ".",
    ][..];
    let behind = &["5", "-", " ", " \"-\"", " \"a b\"", "x"][..];
    let some = |pieces: &'static [&'static str]| {
        let pieces = prop::collection::vec(prop::sample::select(pieces), 0..6);
        pieces.prop_map(|pieces: Vec<&str>| pieces.concat())
    };
    let parts = (some(before), some(request), some(behind));
    parts.prop_map(|(before, request, behind)| {
        format!(
            "{before} - - [d] \"GET /{request}\" 200 5\n{before} [d] \"{request}\" 200 {behind}\n"
        )
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn any_line_is_read_as_the_oracle_reads_it(
        lines in prop::collection::vec(nearly_a_line(), 1..8),
        field in prop::sample::select(&["url", "host", "user-agent", "method"][..]),
    ) {
        // A log fails its job unless half of its lines are requests.
        let requests = "::1 - - [d] \"GET /ok HTTP/1.1\" 200 5\n".repeat(2 * lines.len());
        let inputs = Inputs::new(&[(lines.concat() + &requests).as_bytes()]);
        let parameters = [("field", field), ("bytes", "true")];
        inputs.check("url-count", &parameters, &[1 << 20], &[LARGE]);
    }
}
