//! Tests the calls whose timing a real cluster cannot fix: hang-ups, lost leaderships and floods.

use std::fs;
use std::future::pending;

use bytes::Bytes;
use http_body_util::Full;
use tonic::Code;
use vivat_proto::v1;
use vivat_proto::v1::error_detail::Kind;

use super::line::ANONYMOUS_AT_ONCE_MAX;
use super::*;

/// Begins the line of a call without an identity.
fn join(limits: &Arc<LineLimits>, is_leading: bool) -> Line {
    let mut request = Request::new(empty_message());
    *request.uri_mut() = "/vivat.v1.EnrolmentService/JoinCluster".parse().unwrap();
    Line::begin(&mut request, limits, || is_leading).unwrap()
}

fn empty_message() -> Body {
    Body::new(Full::new(Bytes::from_static(&[0; 5])))
}

fn not_leader() -> Response<Body> {
    let kind = Kind::NotLeader(v1::NotLeader::default());
    vivat_proto::error::status(Code::FailedPrecondition, "", kind).into_http()
}

/// The clock is paused, so a sleep ends only after all earlier work.
#[tokio::test(start_paused = true)]
async fn abandoned_calls_have_a_line_but_redirects_and_floods_have_none() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt()
        .with_ansi(false)
        .with_writer(file.reopen().unwrap())
        .finish();
    let _default = tracing::subscriber::set_default(subscriber);
    let count = |text: &str| {
        fs::read_to_string(file.path())
            .unwrap()
            .matches(text)
            .count()
    };
    let limits = Arc::<LineLimits>::default();

    join(&limits, false).finish(not_leader()).await;
    assert_eq!(count("vivat::audit"), 0);
    join(&limits, true).finish(not_leader()).await;
    assert_eq!(count(r#"outcome="unknown""#), 1);

    // Both clients hang up. One call succeeds afterwards, and the other never ends.
    let late: Answer = Box::pin(async {
        tokio::time::sleep(ABANDONED_DEADLINE / 2).await;
        Ok(Response::new(empty_message()))
    });
    let stuck: Answer = Box::pin(pending());
    for answer in [late, stuck] {
        drop(spawn_call(
            join(&limits, true),
            answer,
            Arc::new(Semaphore::new(1)),
        ));
    }
    tokio::time::sleep(ABANDONED_DEADLINE * 2).await;
    assert_eq!(count(r#"outcome="done""#), 1);
    assert_eq!(count(r#"outcome="unknown""#), 2);

    let limits = Arc::<LineLimits>::default();
    for _ in 0..ANONYMOUS_AT_ONCE_MAX + 7 {
        let refusal = Status::permission_denied("no").into_http();
        join(&limits, true).finish(refusal).await;
    }
    assert_eq!(count("allowed=false"), ANONYMOUS_AT_ONCE_MAX as usize);
    join(&limits, true)
        .finish(Response::new(empty_message()))
        .await;
    assert_eq!(count(r#"outcome="done""#), 2);
    assert_eq!(count("omitted_before=7"), 1);
}
