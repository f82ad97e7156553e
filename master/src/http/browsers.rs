//! Refuses the requests that [pages of other sites](vivat_ground::browsers) send to a master.
//!
//! Requests to this endpoint change nothing, and no answer echoes text from the request.

use axum::extract::{Request, State as Shared};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use vivat_ground::browsers::{Foreign, Names};

/// Checks every request, and adds security headers to every answer.
pub(super) async fn guard(Shared(names): Shared<Names>, request: Request, next: Next) -> Response {
    let mut answer = match names.refusal(request.headers()) {
        Some(Foreign::Host) => {
            let why = "unknown host name: use this master's address or its --advertise name\n";
            (StatusCode::FORBIDDEN, why).into_response()
        }
        Some(Foreign::Origin) => {
            let why = "pages of other origins are not answered\n";
            (StatusCode::FORBIDDEN, why).into_response()
        }
        None => next.run(request).await,
    };
    for (name, value) in [
        (
            header::CONTENT_SECURITY_POLICY,
            "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        ),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        let headers = answer.headers_mut();
        headers.insert(name, HeaderValue::from_static(value));
    }
    answer
}
