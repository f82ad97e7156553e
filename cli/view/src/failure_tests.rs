//! Tests of failures: their codes, texts and JSON.

use serde_json::Value;

use super::*;

#[test]
fn job_exits_by_its_typed_cause() {
    let path = || "books/*.txt".to_owned();
    let cases = [
        (FailureCause::InputNotFound { path: path() }, 3),
        (FailureCause::InputIsDirectory { path: path() }, 2),
        (FailureCause::OutputExists { path: path() }, 4),
        (FailureCause::ProgramNotFound { program: path() }, 3),
        (FailureCause::WorkerCrashed, 1),
    ];
    for (cause, exit) in cases {
        assert_eq!(cause_code(&cause).1, exit, "{cause}");
    }
    let unreadable = FailureCause::InputUnreadable {
        path: path(),
        detail: "permission denied".to_owned(),
    };
    assert_eq!(Failure::from(&unreadable).exit, 6);
}

#[test]
fn json_form_has_the_four_fields_of_the_contract_and_workers_if_it_mentions_any() {
    let mut failure = Failure::usage("no such flag").hint("see --help");
    let value: Value = serde_json::from_str(&failure.render_json()).unwrap();
    assert_eq!(
        value,
        json!({"error": {
            "code": "usage",
            "message": "no such flag",
            "hint": "see --help",
            "exit": 2,
        }})
    );
    failure.workers = vec![NamedWorker::new(
        WorkerId(1),
        &[(WorkerId(1), "attic".to_owned())].into(),
    )];
    let value: Value = serde_json::from_str(&failure.render_json()).unwrap();
    assert_eq!(value["error"]["workers"][0]["worker_name"], "attic");
}

#[test]
fn refused_caller_is_told_whom_to_ask_for_the_role() {
    let refused = |role: &str| {
        let detail = vivat_proto::v1::NotAllowed {
            problem: "this needs the role submit".to_owned(),
            role: role.to_owned(),
        };
        refusal(&Kind::NotAllowed(detail), String::new())
    };
    let lacks_role = refused("submit");
    assert_eq!(lacks_role.exit, exit::NOT_ALLOWED);
    assert_eq!(lacks_role.message, "this needs the role submit");
    let hint = &lacks_role.hint;
    assert!(
        hint.starts_with("ask an admin") && hint.contains("--access submit --id NAME`"),
        "{hint}"
    );
    assert!(!refused("").hint.contains("vivat"));
}

#[test]
fn closed_pipe_is_silent_and_no_failure() {
    let failure = Failure::output(&io::Error::from(io::ErrorKind::BrokenPipe));
    assert_eq!(
        (failure.exit, failure.render_text(true)),
        (0, String::new())
    );
}

#[test]
fn refusal_for_lack_of_tables_does_not_advise_a_setting() {
    let hint = |detail: &str| {
        let detail = detail.to_owned();
        hint_of(&FailureCause::Refused { detail })
    };
    assert!(hint(LACKS_TABLES).contains("the whole `vivat`"));
    assert!(hint("commands").contains("vivat node show"));
}
