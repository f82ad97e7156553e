//! Tests of failures: their codes, texts and JSON.

use serde_json::Value;
use vivat_proto::v1::error_detail::Kind;

use super::refusals::refusal;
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

#[test]
fn hint_after_an_outage_names_the_store_and_the_wait_and_no_credentials() {
    let cause = FailureCause::OutputUnwritable {
        path: "s3://lake/out".to_owned(),
        detail: "the server answered with an error (503)".to_owned(),
    };
    let mut details = Details::default();
    assert_eq!(hint_of_outage(&details, &cause), None);
    details.add(&StoreGivenUp {
        store: "s3://lake".to_owned(),
        waited_ms: 900_000,
    });
    let hint = hint_of_outage(&details, &cause).unwrap();
    assert!(hint.starts_with("s3://lake was away, and the job waited 15 min"));
    assert!(hint.contains("--outage-wait") && !hint.contains("credentials"));
}

#[test]
fn failure_begins_with_its_cause_and_ends_with_its_ids() {
    let mut failure = JobFailure {
        cause: FailureCause::InvalidInput {
            path: "a.csv".to_owned(),
            detail: "line 3 is wrong".to_owned(),
        },
        attempt: Some("job-1.0.0.plan-0.2".parse().unwrap()),
        worker: Some(WorkerId(1)),
        input: None,
        failures: 2,
        output_tail: String::new(),
    };
    assert_eq!(
        failure.describe(JobId(1)),
        "invalid input in a.csv: line 3 is wrong (after 2 attempts, job-1, \
         plan job-1.0.0.plan-0.2 on worker-1)"
    );
    assert_eq!(
        failure.describe_for(JobId(1), Some(EACH_PROGRAM)),
        "a.csv: line 3 is wrong (after 2 attempts, job-1 on worker-1)"
    );

    failure.cause = FailureCause::Program {
        detail: "at\n^".to_owned(),
    };
    assert!(failure.describe(JobId(1)).contains("\n^\n(after"));
}

#[test]
fn invalid_input_has_a_hint_only_if_its_message_lacks_the_advice() {
    let hint = |detail: &str| {
        hint_of(&FailureCause::InvalidInput {
            path: "a.csv.gz".to_owned(),
            detail: detail.to_owned(),
        })
    };
    assert!(hint("its gzip data end too early").contains("copy it again"));
    assert_eq!(hint("it has changed since it was loaded: move it away"), "");
}

#[test]
fn hint_for_a_wrong_parameter_names_its_program() {
    let cause = FailureCause::InvalidParameter {
        program: "grep".to_owned(),
        parameter: "pattern".to_owned(),
        detail: "it is missing".to_owned(),
    };
    assert!(hint_of(&cause).starts_with("`vivat program show grep`"));
    assert_eq!(hint_of(&FailureCause::no_result(None)), "");
}
