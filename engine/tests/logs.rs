//! Tests the rows that logs and tables without a header or quotes become.

#![expect(clippy::unwrap_used, reason = "a helper that fails fails its test")]

use std::collections::BTreeMap;
use std::fs;

use vivat_engine::{InputOptions, LocalFiles, table_format_of, write_as_read};
use vivat_shared::attempt::Counters;
use vivat_shared::job::InputFormat;
use vivat_shared::passed_over::PassedOver;
use vivat_shared::reading::{Reading, TableFormat};

use crate::csv::run_skipping;

fn log(pattern: Option<&str>) -> Reading {
    Reading {
        table: TableFormat::Log,
        log_pattern: pattern.map(str::to_owned),
        ..Reading::default()
    }
}

fn run(text: &str, reading: &Reading, split_bytes: u64) -> Result<(String, Counters), String> {
    let mut parameters = BTreeMap::new();
    reading.add_to(&mut parameters);
    let ran = run_skipping(0, (false, "t", text.as_bytes()), split_bytes, parameters);
    ran.map_err(|error| error.cause().to_string())
}

fn counted(text: &str, reading: &Reading, reason: PassedOver) -> u64 {
    let (_, counters) = run(text, reading, 1 << 20).unwrap();
    counters.get(reason.counter()).copied().unwrap_or(0)
}

/// Returns the lines of the CSV that a text is read as, and the format that is recognised. Checks
/// that splits change nothing.
fn read(text: &str, reading: &Reading) -> (Vec<String>, Option<TableFormat>) {
    let whole = run(text, reading, 1 << 20).unwrap().0;
    for split_bytes in [1, 40] {
        assert_eq!(run(text, reading, split_bytes).unwrap().0, whole, "{text}");
    }
    let directory = tempfile::tempdir().unwrap();
    let [path, copy] = ["table", "copy"].map(|name| directory.path().join(name));
    fs::write(&path, text).unwrap();
    let file = LocalFiles::describe(&path, "table").unwrap();
    let format = InputFormat::Csv;
    assert!(write_as_read(&file, &LocalFiles, InputOptions { format, reading }, &copy).unwrap());
    let csv = fs::read_to_string(copy).unwrap();
    let lines = csv.split(['\r', '\n']).filter(|line| !line.is_empty());
    let format = table_format_of(&file, &LocalFiles).unwrap();
    (lines.map(str::to_owned).collect(), format)
}

fn row(pattern: &str, line: &str) -> String {
    read(line, &log(Some(pattern))).0[1..].concat()
}

#[test]
fn lines_of_all_servers_get_the_same_columns() {
    let text = concat!(
        r#"::1 - anna [21/Nov/2026:17:48:21 +0100] "GET /a?b=\"1\" HTTP/1.1" 200 5 "-" "X, \\Y""#,
        "\nstarted\n",
        r#"{"ts":1795279701,"user_id":"a\\n","request":{"remote_ip":"::2","client_ip":"::1","#,
        r#""uri":"/a"},"status":200}"#,
        "\n2026/11/21 16:48:21.000\tINFO\thttp.log.access\thandled request\t",
        r#"{"request": {"uri": "/b"}, "status": 200}"#,
        "\n2026/11/21 16:48:21.000\tERROR\thttp.log.error\tno route\t",
        r#"{"request": {"uri": "/b"}, "status": 502}"#,
    );
    let expected = [
        "time,host,user,method,url,status,bytes,referrer,agent",
        r#"2026-11-21T16:48:21+00:00,::1,anna,GET,"/a?b=""1""",200,5,,"X, \Y""#,
        r"2026-11-21T16:48:21+00:00,::1,a\n,,/a,200,,,",
        "2026-11-21T16:48:21+00:00,,,,/b,200,,,",
    ];
    assert_eq!(read(text, &log(None)).0, expected);
    assert_eq!(counted(text, &log(None), PassedOver::NoLogLine), 2);
}

#[test]
fn extended_log_has_no_escapes_and_may_change_its_columns() {
    let text = "#Fields: time cs-uri cs-username\n00:34:23 /a CORP\\nancy\n\
        #Fields: cs-uri-stem cs-uri-query\n/b x=1\n";
    let expected = [r"00:34:23,,CORP\nancy,,/a,,,,", ",,,,/b?x=1,,,,"];
    assert_eq!(read(text, &log(None)).0[1..], expected);
}

#[test]
fn blank_in_a_pattern_matches_a_run_of_blanks() {
    for (pattern, line, expected) in [
        ("$month $day $rest", "Jan  1 a  b", "Jan,1,a  b"),
        ("$pid  [$level] $rest", "  12\t[INFO ]   a", "12,INFO,a"),
        ("$a\t$b\t$c", "1\t\t3", "1,,3"),
        ("$time $level $message", "16:48:21 INFO", "16:48:21,INFO,"),
    ] {
        assert_eq!(row(pattern, line), expected, "{pattern}");
    }
}

#[test]
fn time_in_a_pattern_takes_a_whole_time_and_no_more() {
    for (time, expected) in [
        ("2026-11-21 16:48:21,5", "2026-11-21T16:48:21.5+00:00"),
        ("2026-11-21 04:48:21 PM", "2026-11-21T16:48:21+00:00"),
        ("2026-11-21 17:48:21 +0100", "2026-11-21T16:48:21+00:00"),
        ("2026-11-21 16:48:21,", "2026-11-21T16:48:21+00:00"),
        ("[21/Nov/2026:16:48:21 +0000]", "2026-11-21T16:48:21+00:00"),
        ("Sat Nov 21 16:48:21 2026", "2026-11-21T16:48:21+00:00"),
        ("1795279701", "2026-11-21T16:48:21+00:00"),
        ("Nov  1 16:48:21", "11-01 16:48:21"),
        ("11-21 16:48:21.811", "11-21 16:48:21.811"),
        ("26/11/21 16:48:21", "26/11/21 16:48:21"),
        ("261121 164821", "261121 164821"),
    ] {
        let found = row("$time $pid $message", &format!("{time} 1702 at 10:00"));
        assert_eq!(found, format!("{expected},1702,at 10:00"));
    }
    let line = "2026-11-21 16:48:21 +0100 a";
    let found = row("$date $time $zone $message", line);
    assert_eq!(found, "2026-11-21,16:48:21,+0100,a");
}

#[test]
fn lines_without_a_time_are_passed_over_and_counted() {
    let text = "2026-03-01T10:00:01Z ERROR failed\nTraceback (most recent call last):\n  \
        File \"app.py\", line 3\n3 errors in all\n\n2026-03-01T10:00:02Z INFO done\n";
    let reading = log(Some("$time $level $message"));
    assert_eq!(read(text, &reading).0.len(), 3);
    assert_eq!(counted(text, &reading, PassedOver::NoLogLine), 3);
}

#[test]
fn fields_of_a_pattern_keep_durations_and_backslashes() {
    let line = r"1500000000 2026-11-21 16:48:21 C:\temp\new 15ms";
    let found = row("$response_time $start_time $path $time", line);
    assert_eq!(
        found,
        r"1500000000,2026-11-21T16:48:21+00:00,C:\temp\new,15ms"
    );
}

#[test]
fn syslog_of_every_form_gets_the_same_columns() {
    let text = "Jan  1 00:00:03 beta cron[12]: started: C:\\new\n\
        <38>Dec 31 23:59:58 alpha Text Editor: closed\n\
        Dec 31 23:59:59 alpha last message repeated 2 times\n\
        \tat line 3\n\
        2026-11-21T17:48:21.5+01:00 alpha kernel: [ 1.5] up\n\
        <165>1 2026-11-21T16:48:21Z alpha app 7 ID1 [a b=\"] \\\"\"][c] \u{FEFF}done\n\
        <14>1 - - app - - -\n";
    let expected = [
        "time,host,program,pid,facility,severity,msgid,data,message",
        r"01-01 00:00:03,beta,cron,12,,,,,started: C:\new",
        "12-31 23:59:58,alpha,Text Editor,,auth,info,,,closed",
        "12-31 23:59:59,alpha,,,,,,,last message repeated 2 times",
        "2026-11-21T16:48:21.5+00:00,alpha,kernel,,,,,,[ 1.5] up",
        r#"2026-11-21T16:48:21+00:00,alpha,app,7,local4,notice,ID1,"[a b=""] \""""][c]",done"#,
        ",,app,,user,info,,,",
    ];
    let (found, format) = read(text, &log(None));
    assert_eq!(found, expected);
    assert_eq!(format, Some(TableFormat::Log));
    assert_eq!(counted(text, &log(None), PassedOver::NoLogLine), 1);
}

#[test]
fn logs_of_applications_are_not_taken_for_syslog_or_logfmt() {
    for text in [
        "2026-03-01T10:00:00Z INFO server: started\n",
        "2026-03-01 10:00:00 web server: started\n",
        "set the limit to n=3\n",
        "retrying n=3\n",
        "a=1\nb=2\n",
    ] {
        let (rows, format) = read(text, &log(None));
        assert_eq!((rows.len(), format), (1, None), "{text}");
    }
}

#[test]
fn logfmt_has_a_column_for_each_key_however_late_it_comes() {
    let first = "ts=1795279701 msg=\"a \\\"b\\\" \\u00e4\" path=C:\\new\n";
    let text = format!("{first}panic: out of memory\nmsg= cached wait_time=1500000000\n");
    let expected = [
        "ts,msg,path,cached,wait_time",
        r#"2026-11-21T16:48:21+00:00,"a ""b"" ä",C:\new,,"#,
        ",,,true,1500000000",
    ];
    assert_eq!(
        read(&text, &log(None)),
        (expected.map(String::from).into(), Some(TableFormat::Log))
    );
    assert_eq!(counted(&text, &log(None), PassedOver::NoLogLine), 1);
    let long = first.repeat(3_000) + "late=1\n";
    let (rows, _) = run(&long, &log(None), 50_000).unwrap();
    assert!(rows.ends_with("[[], [], [], [49]]\n"));
    let endless: String = (0..9_000).map(|id| format!("a=1 key{id}=1\n")).collect();
    let refused = run(&endless, &log(None), 1 << 20).unwrap_err();
    assert!(refused.contains("too many different keys"), "{refused}");
}

#[test]
fn table_without_a_header_gets_numbered_columns_and_keeps_its_line_numbers() {
    let reading = Reading {
        no_header: true,
        ..Reading::default()
    };
    let (found, _) = read("\u{FEFF}\"a\";1\nb;2;x\n", &reading);
    assert_eq!(found, ["column1,column2,column3", "a,1", "b,2,x"]);
    let refused = run(&("a,1\n".repeat(100) + "a,1,2\n"), &reading, 1 << 20).unwrap_err();
    assert!(refused.contains("line 101"), "{refused}");
}

#[test]
fn header_that_looks_like_a_record_is_counted() {
    for (text, expected) in [
        ("2026-01-01,Oslo,5\n2026-01-02,Rome,7\n", 1),
        ("Oslo;5.5\nRome;7\n", 1),
        ("Oslo,2025\nRome,2026\n", 1),
        ("city,2025,2026\nRome,7,8\n", 0),
        ("city,2026-01-01\nRome,7\n", 0),
        ("id,50\n1,7\n", 0),
        ("17,2.5,north\n", 1),
        ("city,2025,2026\n", 0),
        (",0,1\n0,7,8\n", 0),
        ("city,country\nRome,Italy\n", 0),
    ] {
        let found = counted(text, &Reading::default(), PassedOver::NoHeader);
        assert_eq!(found, expected, "{text}");
    }
}

#[test]
fn stray_quotes_never_merge_the_rows_of_a_table_with_tabs() {
    let (header, stray) = ("id\ttitle\n", "1\t\"Open\n2\tPlain\n3\t12\"\n");
    let expected = ["id,title", r#"1,"""Open""#, "2,Plain", r#"3,"12""""#];
    let usual = Reading::default();
    assert_eq!(read(&format!("{header}{stray}"), &usual).0, expected);
    let late = format!("{header}{}{stray}", "0\t\"two\nlines\"\n".repeat(10_000));
    let refused = run(&late, &usual, 1 << 20).unwrap_err();
    assert!(
        refused.contains("line 20002") && refused.contains("--quote none"),
        "{refused}"
    );
    let with = |quote: &str| Reading {
        quote: quote.parse().ok(),
        ..Reading::default()
    };
    assert_eq!(
        run(&late, &with("\""), 1 << 20).unwrap().0.lines().count(),
        10_001
    );
    assert_eq!(read("a,b\n\"x,y\"\n", &with("none")).0[1], r#""""x","y""""#);
}
