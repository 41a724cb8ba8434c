//! Entry point of all HTTP requests: [`dispatch`] checks a request and calls its route's handler.
//!
//! The checks run in this order, the cheap ones first:
//! 1. the request target and the `Host` header, then the lookup of the route;
//! 2. the role that an admin connection proves, the rate limit of the client's address, and CSRF;
//! 3. the form of the signature headers, and the memory budget for the body;
//! 4. the signature, and the roles of the caller.
//!
//! The body is read last, and only if the caller is authorized. The signature covers a digest of
//! the body, which is compared afterwards.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix_web::http::header::{ACCEPT, ALLOW, CONTENT_LENGTH, HOST, HeaderMap, HeaderName};
use actix_web::http::{StatusCode, Uri};
use actix_web::{HttpRequest, HttpResponse, web};
use api::endpoints::Method;
use api::{ErrorCode, Problem};
use futures::FutureExt as _;

use super::access::authorization::{
    authorize, check_scope, record_change, role_of_connection, signing,
};
use super::access::browser;
use super::access::roles::Caller;
use super::access::signature::{self, RequestSignature, header};
use super::api_state::ApiState;
use super::limits::body;
use super::limits::rate_limits::CostClass;
use super::request::{ApiRequest, parse_query};
use super::response;
use super::response::ErrorFormat;
use super::routes::{ListenerKind, Route, RouteMatch, find_route};
use super::transport::client_address;
use super::transport::connections::{Connection, ConnectionHandle};
use crate::clock;

/// Applies only while a handler awaits something; a synchronous handler is never interrupted.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(10);
const HEADERS_MAX: usize = 64;
/// Maximum size of the target and of all names and values of headers.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// Number of the next request, which becomes its `x-request-id`.
static NEXT_REQUEST: AtomicU64 = AtomicU64::new(1);

/// App data of an HTTP server: the listener that its requests come from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ListenerData {
    pub(crate) listener: ListenerKind,
}

/// The local address on which a connection was accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalAddress(pub(crate) SocketAddr);

/// Why a request failed, with the headers that the error response needs.
struct Rejection {
    problem: Problem,
    /// The `Retry-After` header, in seconds.
    retry_after: Option<u64>,
    /// The `Allow` header: methods that the path supports.
    allow: Option<String>,
}

impl From<Problem> for Rejection {
    fn from(problem: Problem) -> Self {
        Self { retry_after: (problem.status == 429).then_some(1), problem, allow: None }
    }
}

impl Rejection {
    fn rate_limited(seconds: u64) -> Self {
        let problem = Problem::new(ErrorCode::ApiRate, format!("wait {seconds} s"));
        Self { retry_after: Some(seconds), ..problem.into() }
    }
}

/// Answers every request of every listener.
pub(crate) async fn dispatch(
    request: HttpRequest,
    payload: web::Payload,
    shared: web::Data<ApiState>,
    data: web::Data<ListenerData>,
) -> HttpResponse {
    let start = clock::instant();
    let shared = shared.into_inner();
    let connection = request.conn_data::<Connection>().map(Connection::handle);
    match &connection {
        Some(connection) => connection.serving(),
        // Connections to the admin socket are not registered.
        None if data.listener == ListenerKind::Admin => {}
        // The connection was rejected when it was opened.
        None => return HttpResponse::ServiceUnavailable().finish(),
    }
    let id = format!("{:016x}", NEXT_REQUEST.fetch_add(1, Ordering::Relaxed));
    let mut route = None;
    let work = handle(&request, payload, &shared, data.listener, connection.as_ref(), &mut route);
    let result = std::panic::AssertUnwindSafe(work).catch_unwind().await;
    // A panic in a handler becomes a response with status 500.
    let result = result.unwrap_or_else(|_| {
        shared.metrics.panics.inc();
        tracing::error!(request_id = %id, path = request.path(), "http_handler_panicked");
        Err(Problem::new(ErrorCode::Internal, "the handler failed").into())
    });
    let response = match result {
        Ok(response) => response,
        Err(rejection) => {
            let code = rejection.problem.code;
            shared.metrics.count_signature_failure(code);
            let response = error_response(rejection, &id, error_format(route, &request));
            let responses = &shared.budgets.responses;
            // Short responses need no budget, so `send` can fail only for an unusually long error.
            let sent = responses.send(response, connection.as_ref()).await;
            sent.unwrap_or_else(|_| HttpResponse::ServiceUnavailable().finish())
        }
    };
    shared.metrics.count_request(
        request.method().as_str(),
        route.map_or("none", |route| route.path),
        response.status().as_u16(),
        start.elapsed(),
    );
    with_request_id(response, &id)
}

/// Chooses the format of an error: HTML for explorer pages, and for requests that match no route
/// and accept HTML; otherwise JSON.
fn error_format(route: Option<&Route>, request: &HttpRequest) -> ErrorFormat {
    let accept = request.headers().get(ACCEPT);
    let accepts_html = accept
        .and_then(|value| value.to_str().ok())
        .is_some_and(|types| types.contains("text/html"));
    if route.map_or(accepts_html, |route| route.is_page) {
        ErrorFormat::Page
    } else {
        ErrorFormat::Json
    }
}

fn error_response(rejection: Rejection, id: &str, format: ErrorFormat) -> HttpResponse {
    let mut response = response::error(&rejection.problem, id, rejection.retry_after, format);
    if let Some(allow) = rejection.allow.and_then(|text| text.parse().ok()) {
        response.headers_mut().insert(ALLOW, allow);
    }
    response
}

fn with_request_id(mut response: HttpResponse, id: &str) -> HttpResponse {
    if let Ok(value) = id.parse() {
        response.headers_mut().insert(HeaderName::from_static("x-request-id"), value);
    }
    response
}

/// Checks a request and calls its handler. Sets `matched` once the route is known, so that the
/// caller can label its metrics and format an error even if a later step fails.
async fn handle(
    request: &HttpRequest,
    payload: web::Payload,
    shared: &Arc<ApiState>,
    listener: ListenerKind,
    connection: Option<&ConnectionHandle>,
    matched: &mut Option<&'static Route>,
) -> Result<HttpResponse, Rejection> {
    let headers = request.headers();
    check_target(request.uri(), headers)?;
    let host = check_host(request, shared, listener)?;
    let (route, path_params) = match_route(request, listener)?;
    *matched = Some(route);
    let admin_role = role_of_connection(request, listener)?;
    check_scope(route, shared)?;
    let trusted = &shared.config.api.trusted_proxies;
    let peer = request.peer_addr().map(|address| address.ip());
    let client = peer.map(|peer| client_address::client(peer, headers, trusted));
    if let Some((connection, client)) = connection.zip(client) {
        connection.set_client(client);
    }
    check_rate_limit(route, client, shared)?;
    browser::check_origin(route, headers, &host)?;
    let signature = signature::parse(signing(route, request), headers, shared)?;
    let length = body::content_length(route, headers)?;
    let bodies = &shared.budgets.bodies;
    let has_credentials = admin_role.is_some() || signature.is_some();
    let _reserved = bodies.reserve(length, has_credentials, connection).await?;
    let signer =
        signature.as_ref().map(|signature| authenticate(signature, route, request, &host, shared));
    let caller = authorize(route, admin_role, signer.transpose()?, &shared.metrics)?;
    let body = body::read(length, payload, connection).await?;
    if let Some(signature) = &signature {
        signature.check_body(&body)?;
    }
    if admin_role.is_some() && route.method != Method::GET {
        record_change(request, &caller, &body, shared);
    }
    let header_text = |name: &str| headers.get(name)?.to_str().ok().map(str::to_owned);
    let api_request = ApiRequest {
        target: request.uri().to_string(),
        path_params,
        query: parse_query(request.query_string())?,
        body,
        last_event_id: header_text("last-event-id"),
        output_grant: header_text(api::delivery::OUTPUT_GRANT_HEADER),
        wants_bytes: header_text("accept").is_some_and(|mime| mime == "application/octet-stream"),
        caller,
        client,
        connection: connection.cloned(),
    };
    // The permit is held until memory is reserved for the response. This bounds the number of
    // responses that wait for memory.
    let _permit = shared.budgets.handlers.acquire(route.class).await?;
    let handler = (route.handler)(shared.clone(), api_request);
    match tokio::time::timeout(HANDLER_TIMEOUT, handler).await {
        Ok(Ok(response)) => {
            let response = response.into_http();
            let is_admitted =
                route.class == CostClass::Tx && response.status() == StatusCode::ACCEPTED;
            if let Some(client) = client.filter(|_| is_admitted) {
                shared.rate_limits.credit(client);
            }
            Ok(shared.budgets.responses.send(response, connection).await?)
        }
        Ok(Err(problem)) => Err(problem.into()),
        Err(_) => Err(Problem::new(ErrorCode::ApiTimeout, "the handler took too long").into()),
    }
}

/// Rejects oversized heads, and requests that a proxy and this server might parse differently. The
/// target must be a normalized path of unreserved characters, and neither `Host` nor
/// `Content-Length` may be repeated.
fn check_target(uri: &Uri, headers: &HeaderMap) -> Result<(), Problem> {
    let bad = |why: &str| Err(Problem::new(ErrorCode::ApiBadRequest, why));
    if uri.scheme().is_some() || uri.authority().is_some() {
        return bad("the target must be a path");
    }
    let path = uri.path();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"/_.~-".contains(&byte);
    if !path.bytes().all(is_allowed)
        || path.contains("//")
        || path.split('/').any(|part| part == "." || part == "..")
    {
        return bad("the path has an invalid character or segment");
    }
    let header_bytes: usize =
        headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    if headers.len() > HEADERS_MAX || uri.to_string().len() + header_bytes > HEAD_BYTES_MAX {
        let text = format!("at most {HEADERS_MAX} headers, {HEAD_BYTES_MAX} bytes with the target");
        return Err(Problem::new(ErrorCode::ApiHeadTooLarge, text));
    }
    for name in [HOST, CONTENT_LENGTH] {
        if headers.get_all(&name).count() > 1 {
            return bad("Host or Content-Length appears twice");
        }
    }
    Ok(())
}

/// The `Host` header, if it names this server. This protects against DNS rebinding, where a web
/// page resolves its own name to our address.
fn check_host(
    request: &HttpRequest,
    shared: &ApiState,
    listener: ListenerKind,
) -> Result<String, Problem> {
    let host = header(request.headers(), HOST.as_str())
        .map_err(|problem| Problem::new(ErrorCode::ApiBadRequest, problem.detail))?;
    let host = host.to_ascii_lowercase();
    let local = match request.conn_data() {
        Some(LocalAddress(local)) => local,
        // The unix socket has no address, and no web page reaches it.
        None if listener == ListenerKind::Admin => return Ok(host),
        None => return Err(Problem::new(ErrorCode::ApiHost, "the connection has no address")),
    };
    let port = local.port();
    let names = [
        local.to_string(),
        format!("localhost:{port}"),
        format!("127.0.0.1:{port}"),
        format!("[::1]:{port}"),
    ];
    let mut authorities = shared.config.api.authorities.iter();
    if names.contains(&host) || authorities.any(|name| name.eq_ignore_ascii_case(&host)) {
        return Ok(host);
    }
    Err(Problem::new(ErrorCode::ApiHost, format!("Host {host:?} is not this server")))
}

/// The route of a request, and the values of the `{}` segments of its path.
fn match_route(
    request: &HttpRequest,
    listener: ListenerKind,
) -> Result<(&'static Route, Vec<String>), Rejection> {
    let path = request.path();
    match find_route(listener, request.method().as_str(), path) {
        RouteMatch::Route(route, path_params) => Ok((route, path_params)),
        RouteMatch::NotFound => Err(Problem::new(ErrorCode::ApiNotFound, path).into()),
        RouteMatch::OtherMethod(methods) => {
            let allow = methods.join(", ");
            let problem = Problem::new(ErrorCode::ApiMethod, format!("{path} takes {allow}"));
            Err(Rejection { allow: Some(allow), ..problem.into() })
        }
    }
}

/// Takes a token from the rate limit of the client's address. Clients of the unix socket have no
/// address and are not limited.
fn check_rate_limit(
    route: &Route,
    client: Option<IpAddr>,
    shared: &ApiState,
) -> Result<(), Rejection> {
    let Some(client) = client else { return Ok(()) };
    let taken = shared.rate_limits.take(route.class, client);
    taken.map_err(|seconds| {
        let throttled = &shared.metrics.throttled;
        throttled.with_label_values(&[route.path]).inc();
        Rejection::rate_limited(seconds)
    })
}

/// Verifies the signature and takes a token from the rate limit of the signer's account.
fn authenticate(
    signature: &RequestSignature<'_>,
    route: &Route,
    request: &HttpRequest,
    host: &str,
    shared: &ApiState,
) -> Result<Caller, Rejection> {
    let signer = signature.verify(request, route.listener, host, shared)?;
    if let Some(account) = signer.account() {
        let taken = shared.rate_limits.take_account(route.class, &account);
        taken.map_err(Rejection::rate_limited)?;
    }
    Ok(signer)
}
