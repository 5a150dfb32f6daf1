//! Decides which requests are served. The console has its user's rights, and loopback is open to
//! the machine's other users and to every web page in the browser.

use std::fmt;
use std::net::IpAddr;

use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::uri::Authority;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use subtle::ConstantTimeEq;

use super::error::ApiError;

/// With Trusted Types, assigning text to `innerHTML` throws.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types lit-html";

const RESPONSE_HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", POLICY),
    ("cache-control", "no-store"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
];

type Check = fn(&Request, Token) -> Result<(), ApiError>;
const CHECKS: [Check; 2] = [check_host, check_token];

/// The secret of one run. It is not a cookie, because all ports of a host share those.
#[derive(Clone, Copy)]
pub(super) struct Token(u128);

impl Token {
    pub(super) fn random() -> Self {
        Self(rand::random())
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

pub(super) async fn protect(State(token): State<Token>, request: Request, next: Next) -> Response {
    let verdict = CHECKS.iter().try_for_each(|check| check(&request, token));
    let mut response = match verdict {
        Ok(()) => next.run(request).await,
        Err(error) => error.into_response(),
    };
    for (name, value) in RESPONSE_HEADERS {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Stops DNS rebinding. Any port is accepted, because `ssh -L` may forward from another.
fn check_host(request: &Request, _: Token) -> Result<(), ApiError> {
    let is_loopback = |authority: Authority| {
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
    };
    if header(request, HOST).parse().is_ok_and(is_loopback) {
        return Ok(());
    }
    let message = "the console answers only as localhost, 127.0.0.1 or [::1]";
    Err(ApiError::new(StatusCode::MISDIRECTED_REQUEST, message))
}

/// The page's own files need no token: a browser cannot send one for them.
fn check_token(request: &Request, token: Token) -> Result<(), ApiError> {
    let (given, expected) = (header(request, AUTHORIZATION), format!("Bearer {token}"));
    let matches = bool::from(given.as_bytes().ct_eq(expected.as_bytes()));
    if matches || !request.uri().path().starts_with("/api/") {
        return Ok(());
    }
    let message =
        "the token is missing or outdated: open the address that `corelog console` printed";
    Err(ApiError::new(StatusCode::UNAUTHORIZED, message))
}

/// Empty if the header is missing or is not text.
fn header(request: &Request, name: HeaderName) -> &str {
    let value = request.headers().get(name);
    value.and_then(|it| it.to_str().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    const RIGHT: &str = "Bearer 0000000000000000000000000000002a";
    const WRONG: &str = "Bearer 0000000000000000000000000000002b";

    /// Path, `Host`, `Authorization`, and the expected status.
    type Case = (&'static str, &'static str, &'static str, u16);
    const CASES: [Case; 16] = [
        ("/", "127.0.0.1:9180", "", 200),
        ("/api.js", "localhost", "", 200),
        ("/api/topics", "127.0.0.1:1", RIGHT, 200),
        ("/api/topics", "LOCALHOST:9180", RIGHT, 200),
        ("/api/topics", "[::1]:9180", RIGHT, 200),
        ("/api/topics", "localhost", "", 401),
        ("/api/topics", "localhost", WRONG, 401),
        ("/api/topics", "localhost", "Bearer 0", 401),
        ("/api/topics", "localhost", "Bearer ", 401),
        ("/", "a.example", "", 421),
        ("/api/topics", "", RIGHT, 421),
        ("/api/topics", "a.example:9180", RIGHT, 421),
        ("/api/topics", "localhost.a.example", RIGHT, 421),
        ("/api/topics", "127.0.0.1.a.example", RIGHT, 421),
        ("/api/topics", "localhost:1@a.example", RIGHT, 421),
        ("/api/topics", "0.0.0.0:9180", RIGHT, 421),
    ];

    fn first_wrong_case(checks: &[Check]) -> Option<Case> {
        CASES.into_iter().find(|&(path, host, token, expected)| {
            let request = axum::http::Request::get(path)
                .header(HOST, host)
                .header(AUTHORIZATION, token);
            let request = request.body(Body::empty()).expect("the case is valid");
            let refusal = checks.iter().find_map(|it| it(&request, Token(42)).err());
            refusal.map_or(200, |it| it.status.as_u16()) != expected
        })
    }

    #[test]
    fn foreign_hosts_and_wrong_tokens_are_refused() {
        assert_eq!(first_wrong_case(&CHECKS), None);
    }

    #[test]
    fn the_cases_catch_a_guard_that_lacks_either_check() {
        assert!(first_wrong_case(&[check_host]).is_some());
        assert!(first_wrong_case(&[check_token]).is_some());
    }
}
