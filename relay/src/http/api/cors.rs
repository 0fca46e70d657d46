//! The headers that let web pages read documents, and call the routes of attachments and history.

use axum::body::Body;
use axum::http::{HeaderValue, header};

use super::Answer;

pub(super) fn allow_any_origin(response: &mut Answer) {
    // Allowing every origin to read responses is safe: a request from a disallowed origin gets only an error, and cookies
    // are never used.
    for (name, value) in [
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        (header::ACCESS_CONTROL_EXPOSE_HEADERS, "*"),
        (
            header::CONTENT_SECURITY_POLICY,
            "sandbox; default-src 'none'",
        ),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
}

pub(super) fn preflight(methods: &str) -> Answer {
    axum::http::Response::builder()
        .status(204)
        .header(header::ACCESS_CONTROL_ALLOW_METHODS, methods)
        // The wildcard admits the headers that tracing libraries add, but does not cover Authorization.
        .header(header::ACCESS_CONTROL_ALLOW_HEADERS, "authorization, *")
        .header(header::ACCESS_CONTROL_MAX_AGE, 7200)
        .body(Body::empty())
        .expect("valid headers")
}
