//! Responses of the HTTP API, and their common headers.

use palisade_api::endpoints::NoDocument;
use palisade_api::{ErrorCode, Problem, ProblemResponse};
use palisade_http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderName, HeaderValue, LOCATION, RETRY_AFTER,
    WWW_AUTHENTICATE,
};
use palisade_http::{Body, Bytes, Response, StatusCode, response};
use serde::Serialize;
use serde_json::Value;

use crate::pages::{self, Asset, verifier};

/// Content security policy of the explorer's pages: they may load styles, scripts, images and API
/// responses only from their own origin.
const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'; \
    form-action 'self'";

/// `Cache-Control` of a response whose address will never have another content.
const IMMUTABLE: &str = "public, max-age=31536000, immutable";

const BINARY: &str = "application/octet-stream";

/// Result of a route handler that returns no typed document.
pub(crate) type ApiResult = Result<ApiResponse, Problem>;

/// A document with another status than 200, or its binary encoding. A handler that always returns a
/// document with status 200 returns the document itself.
#[derive(Debug)]
pub(crate) enum DocumentReply<T> {
    /// Status 200.
    Ok(T),
    /// Status 202, for work that has been accepted but not finished.
    Accepted(T),
    /// Status 503, for a probe that fails.
    Unavailable(T),
    /// Status 200 with the canonical encoding instead of the document.
    Bytes(Vec<u8>),
}

impl<T> DocumentReply<T> {
    /// The document; `None` if the request has asked for bytes.
    pub(crate) fn document(self) -> Option<T> {
        match self {
            Self::Ok(document) | Self::Accepted(document) | Self::Unavailable(document) => {
                Some(document)
            }
            Self::Bytes(_) => None,
        }
    }
}

/// What a handler can return.
pub(crate) trait IntoResponse {
    /// The type of the JSON that the client gets.
    type Document;

    fn into_response(self) -> ApiResult;
}

impl<T: Serialize> IntoResponse for T {
    type Document = T;

    fn into_response(self) -> ApiResult {
        DocumentReply::Ok(self).into_response()
    }
}

impl<T: Serialize> IntoResponse for DocumentReply<T> {
    type Document = T;

    fn into_response(self) -> ApiResult {
        let (status, document) = match self {
            Self::Ok(document) => (StatusCode::OK, document),
            Self::Accepted(document) => (StatusCode::ACCEPTED, document),
            Self::Unavailable(document) => (StatusCode::SERVICE_UNAVAILABLE, document),
            Self::Bytes(bytes) => return Ok(ApiResponse::Bytes(bytes)),
        };
        // A `Value` has the members of its objects in alphabetical order.
        let value = serde_json::to_value(document)
            .map_err(|error| Problem::new(ErrorCode::Internal, error))?;
        Ok(ApiResponse::Json(status, value))
    }
}

impl IntoResponse for ApiResponse {
    type Document = NoDocument;

    fn into_response(self) -> ApiResult {
        Ok(self)
    }
}

/// Response of a route handler.
#[derive(Debug)]
pub(crate) enum ApiResponse {
    /// A JSON document with its status, made by [`IntoResponse`].
    Json(StatusCode, Value),
    /// Status 201 without a body.
    Created,
    /// Status 200 with binary data (`application/octet-stream`).
    Bytes(Vec<u8>),
    /// As [`Self::Bytes`], without a copy.
    Shared(Bytes),
    /// As [`Self::Bytes`], for data that never changes and may be cached.
    Immutable(Vec<u8>),
    /// Status 200 with a text of this content type.
    Text(&'static str, String),
    /// Status 200 with an HTML page.
    Page(String),
    /// Status 200 with the page that verifies proofs.
    Verifier,
    /// Status 200 with a style sheet or script. Browsers may cache it for a year, because its file
    /// name contains a hash of its content.
    Asset(&'static Asset),
    /// Status 303, a redirect to this path.
    SeeOther(String),
    /// Status 200 with a stream of server-sent events.
    Events(Body),
}

impl ApiResponse {
    /// Converts to an HTTP response with the headers that every response has.
    pub(crate) fn into_http(self) -> Response {
        let ok = |content_type, body| response(StatusCode::OK, content_type, body);
        let immutable = |response| with_header(response, CACHE_CONTROL, IMMUTABLE);
        let mut response = match self {
            Self::Json(status, value) => {
                response(status, "application/json", Body::new(value.to_string()))
            }
            Self::Created => empty(StatusCode::CREATED),
            Self::Bytes(bytes) => ok(BINARY, Body::new(bytes)),
            Self::Shared(bytes) => ok(BINARY, Body::new(bytes)),
            Self::Immutable(bytes) => immutable(ok(BINARY, Body::new(bytes))),
            Self::Text(content_type, text) => ok(content_type, Body::new(text)),
            Self::Page(html) => page(StatusCode::OK, PAGE_POLICY, html),
            Self::Verifier => page(StatusCode::OK, &verifier::POLICY, verifier::PAGE.clone()),
            Self::Asset(asset) => immutable(ok(asset.content_type, Body::new(asset.text))),
            Self::SeeOther(path) => with_header(empty(StatusCode::SEE_OTHER), LOCATION, &path),
            Self::Events(body) => ok("text/event-stream", body),
        };
        add_common_headers(&mut response);
        response
    }
}

fn page(status: StatusCode, policy: &str, html: String) -> Response {
    let page = response(status, "text/html; charset=utf-8", Body::new(html));
    with_header(page, CONTENT_SECURITY_POLICY, policy)
}

fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

/// Adds a header that the response must not be sent without. An invalid value gives status 500.
fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    let Ok(value) = value.parse() else { return empty(StatusCode::INTERNAL_SERVER_ERROR) };
    response.headers_mut().insert(name, value);
    response
}

/// The format of an error response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorFormat {
    /// A problem document (RFC 9457).
    Json,
    /// An HTML page of the explorer.
    Page,
}

/// The response to a request that failed. `retry_after` is in seconds.
pub(crate) fn error(
    problem: &Problem,
    request_id: &str,
    retry_after: Option<u64>,
    format: ErrorFormat,
) -> Response {
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = match format {
        ErrorFormat::Page => page(status, PAGE_POLICY, pages::error(problem, request_id)),
        ErrorFormat::Json => {
            let request_id = Some(request_id.to_owned());
            let body = ProblemResponse { problem: problem.clone(), request_id };
            let body = serde_json::to_value(body).unwrap_or_default();
            response(status, "application/problem+json", Body::new(body.to_string()))
        }
    };
    let headers = response.headers_mut();
    if let Some(seconds) = retry_after {
        headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
    }
    if problem.status == 401 {
        let headers = response.headers_mut();
        let accept = HeaderName::from_static("accept-signature");
        headers.insert(accept, HeaderValue::from_static(palisade_api::auth::ACCEPT_SIGNATURE));
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Signature"));
    }
    add_common_headers(&mut response);
    response
}

fn add_common_headers(response: &mut Response) {
    let headers = response.headers_mut();
    let mut set = |name: &'static str, value: &'static str| {
        let name = HeaderName::from_static(name);
        headers.insert(name, HeaderValue::from_static(value));
    };
    set("x-content-type-options", "nosniff");
    set("referrer-policy", "no-referrer");
    if !response.headers().contains_key(CACHE_CONTROL) {
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
}
