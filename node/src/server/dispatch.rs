//! Entry point of all HTTP requests: [`dispatch`] checks a request and calls its route's handler.
//!
//! The checks run in this order, the cheap ones first:
//! 1. the rate limit of the client's address, which counts every request;
//! 2. the request target, the `Host` header and the route;
//! 3. the role that an admin connection proves, and CSRF;
//! 4. the form of the signature headers, and the length of the body;
//! 5. the signature, the membership of a client, and the roles of the caller.
//!
//! The body is read last, and only if the caller is authorized. The signature covers a digest of
//! the body, which is compared afterwards.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use palisade_api::admin::CHANGE_TIMEOUT;
use palisade_api::auth::NODE_HEADER;
use palisade_api::endpoints::Method;
use palisade_api::{ErrorCode, Problem};
use palisade_http::header::{ACCEPT, ALLOW, HOST, HeaderMap, HeaderName};
use palisade_http::{ConnectionHandle, IncomingBody, RequestHead, Response, StatusCode, Uri};

use super::access::authorization::{
    authorize, check_member, check_scope, record_change, role_of_connection, signing,
};
use super::access::roles::{Caller, CallerRole};
use super::access::signature::{self, RequestSignature, header};
use super::access::{browser, client_address, host_names};
use super::api_state::ApiState;
use super::limits::body;
use super::limits::connections::{RESPONSES, SIGNED_BODIES, UNSIGNED_BODIES};
use super::limits::rate_limits::CostClass;
use super::request::{ApiRequest, parse_query};
use super::response;
use super::response::ErrorFormat;
use super::routes::{ListenerKind, Route, RouteMatch, find_route};

/// Applies only while a handler awaits something; a synchronous handler is never interrupted.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the path and the query. Handlers and errors keep several copies.
const TARGET_BYTES_MAX: usize = 2 << 10;
/// Delay of the response to a rate-limited request. A connection has one request at a time, so this
/// bounds the work that a client can cause by ignoring the limit.
const RATE_LIMIT_DELAY: Duration = Duration::from_millis(250);
/// The `Retry-After` of a status 429 whose cause does not tell how long to wait.
const RETRY_AFTER_SECONDS: u64 = 1;
/// By how much a response may have grown when its handler runs a second time.
const RESPONSE_GROWTH_BYTES: usize = 4 << 10;

/// Number of the next request, which becomes its `x-request-id`.
static NEXT_REQUEST: AtomicU64 = AtomicU64::new(1);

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
        let is_rate_limited = problem.status == StatusCode::TOO_MANY_REQUESTS.as_u16();
        let retry_after = is_rate_limited.then_some(RETRY_AFTER_SECONDS);
        Self { problem, retry_after, allow: None }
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
    request: RequestHead,
    mut payload: IncomingBody,
    shared: Arc<ApiState>,
    listener: ListenerKind,
) -> Response {
    let start = palisade_clock::now();
    // The memory budgets do not apply to the admin socket, whose clients have no address.
    let connection = request.peer.address.map(|_| &request.connection);
    let id = format!("{:016x}", NEXT_REQUEST.fetch_add(1, Ordering::Relaxed));
    let found = match_route(&request, listener);
    let route = found.as_ref().ok().map(|(route, _)| *route);
    let work = handle(&request, &mut payload, &shared, listener, connection, found);
    let result = std::panic::AssertUnwindSafe(work).catch_unwind().await;
    // A panic in a handler becomes a response with status 500.
    let result = result.unwrap_or_else(|_| {
        shared.metrics.panics.inc();
        tracing::error!(request_id = %id, path = request.uri.path(), "http_handler_panicked");
        Err(Problem::new(ErrorCode::Internal, "the handler failed").into())
    });
    let mut response = result.unwrap_or_else(|rejection| {
        shared.metrics.count_signature_failure(rejection.problem.code);
        let response = error_response(rejection, &id, error_format(route, &request));
        // Only an unusually long error needs memory from the budget.
        match try_reserve(&response, connection) {
            Ok(()) => response,
            Err(_) => response::error(&RESPONSES.exhausted(), &id, None, ErrorFormat::Json),
        }
    });
    // The label is the route's pattern. The path itself would let a client create any number of
    // series.
    shared.metrics.count_request(
        request.method.as_str(),
        route.map_or("none", |route| route.path),
        response.status().as_u16(),
        start.elapsed(),
    );
    if response.status() == StatusCode::TOO_MANY_REQUESTS {
        tokio::time::sleep(RATE_LIMIT_DELAY).await;
    }
    for (name, value) in [("x-request-id", &id), (NODE_HEADER, &shared.node_id)] {
        if let Ok(value) = value.parse() {
            response.headers_mut().insert(HeaderName::from_static(name), value);
        }
    }
    match listener {
        ListenerKind::Metrics => palisade_http::metrics::compress(&request, response),
        _ => response,
    }
}

/// Chooses the format of an error: HTML for explorer pages, and for requests that match no route
/// and accept HTML; otherwise JSON.
fn error_format(route: Option<&Route>, request: &RequestHead) -> ErrorFormat {
    let accept = request.headers.get(ACCEPT);
    let accepts_html = accept
        .and_then(|value| value.to_str().ok())
        .is_some_and(|types| types.contains("text/html"));
    if route.map_or(accepts_html, |route| route.is_page) {
        ErrorFormat::Page
    } else {
        ErrorFormat::Json
    }
}

fn error_response(rejection: Rejection, id: &str, format: ErrorFormat) -> Response {
    let mut response = response::error(&rejection.problem, id, rejection.retry_after, format);
    if let Some(allow) = rejection.allow.and_then(|text| text.parse().ok()) {
        response.headers_mut().insert(ALLOW, allow);
    }
    response
}

/// Checks a request and calls the handler of its route.
async fn handle(
    request: &RequestHead,
    payload: &mut IncomingBody,
    shared: &Arc<ApiState>,
    listener: ListenerKind,
    connection: Option<&ConnectionHandle>,
    found: Result<(&'static Route, Vec<String>), Rejection>,
) -> Result<Response, Rejection> {
    let headers = &request.headers;
    let trusted = &shared.config.api.trusted_proxies;
    let peer = request.peer.address.map(|address| address.ip());
    let client = peer.map(|peer| client_address::client(peer, headers, trusted));
    if let Some((connection, client)) = connection.zip(client) {
        connection.set_client(client);
    }
    check_rate_limit(found.as_ref().ok().map(|(route, _)| *route), client, shared)?;
    check_target(&request.uri, headers)?;
    let host = check_host(request, shared, listener)?;
    // An unknown path is reported only here, so that it costs a token, and tells nothing to a page
    // that has failed the check of `Host`.
    let (route, path_params) = found?;
    let admin_role = role_of_connection(request, listener)?;
    check_scope(route, shared)?;
    // A halted node is still up only to report why. Its state may be the one that has diverged.
    if route.class != CostClass::Health && shared.halted.load(Ordering::SeqCst) {
        return Err(Problem::new(ErrorCode::NodeStopping, "it has halted").into());
    }
    browser::check_origin(route, headers, &host)?;
    let signature = signature::parse(signing(route, request), headers, shared)?;
    let length = body::content_length(route, headers)?;
    let mut signer = None;
    if let Some(signature) = &signature {
        signature::check_authority(&host, client, shared)?;
        signer = Some(authenticate(signature, route, request, &host, shared)?);
    }
    let caller = authorize(route, admin_role, signer)?;
    // Anonymous clients have a budget of their own, so their slow bodies cannot hold up uploads.
    let budget = if caller.key.is_some() { SIGNED_BODIES } else { UNSIGNED_BODIES };
    let body = body::read(length, budget, payload, connection).await?;
    if let Some(signature) = &signature {
        signature.check_body(&body)?;
    }
    if is_admin_change(route) {
        record_change(request, &caller, &body, shared);
    }
    let header_text = |name: &str| headers.get(name)?.to_str().ok().map(str::to_owned);
    let query = parse_query(request.uri.query().unwrap_or_default())?;
    let api_request = |body| ApiRequest {
        target: request.uri.to_string(),
        path_params: path_params.clone(),
        query: query.clone(),
        body,
        last_event_id: header_text("last-event-id"),
        output_grant: header_text(palisade_api::delivery::OUTPUT_GRANT_HEADER),
        wants_bytes: header_text("accept").is_some_and(|mime| mime == "application/octet-stream"),
        caller: caller.clone(),
        client,
        connection: connection.cloned(),
    };
    let response = call_handler(route, shared, || api_request(body)).await?;
    // A transaction that the node knows already gets status 200, so repeating one earns no credits.
    let is_admitted = route.class == CostClass::Tx && response.status() == StatusCode::ACCEPTED;
    if is_admitted && let Some(client) = client {
        shared.rate_limits.credit(client);
    }
    let Err(bytes) = try_reserve(&response, connection) else { return Ok(response) };
    // A response never waits for memory, because it would have that memory meanwhile. It is made
    // again when memory is free.
    drop(response);
    // Only a `GET` can run twice. Any other handler has had its effect.
    if route.method == Method::GET
        && let Some(connection) = connection
    {
        connection.reserve(RESPONSES, bytes + RESPONSE_GROWTH_BYTES).await?;
        let response = call_handler(route, shared, || api_request(Vec::new())).await?;
        if try_reserve(&response, Some(connection)).is_ok() {
            return Ok(response);
        }
    }
    Err(RESPONSES.exhausted().into())
}

fn is_admin_change(route: &Route) -> bool {
    route.listener == ListenerKind::Admin && route.method != Method::GET
}

/// Waits for a permit, and calls the handler of a route.
async fn call_handler(
    route: &Route,
    shared: &Arc<ApiState>,
    request: impl FnOnce() -> ApiRequest,
) -> Result<Response, Problem> {
    let _permit = shared.budgets.handlers.acquire(route).await?;
    let handler = (route.handler)(shared.clone(), request());
    let too_long = |_| Problem::new(ErrorCode::ApiTimeout, "the handler took too long");
    let limit = if is_admin_change(route) { CHANGE_TIMEOUT } else { HANDLER_TIMEOUT };
    Ok(tokio::time::timeout(limit, handler).await.map_err(too_long)??.into_http())
}

/// Reserves the memory of a response until it is sent. The error is the number of bytes that it
/// needs. An event stream needs none, because it makes one part at a time.
fn try_reserve(response: &Response, connection: Option<&ConnectionHandle>) -> Result<(), usize> {
    let (Some(connection), Some(bytes)) = (connection, response.body().remaining()) else {
        return Ok(());
    };
    if connection.try_reserve(RESPONSES, bytes) { Ok(()) } else { Err(bytes) }
}

/// Rejects long targets, and requests that a proxy and this server might parse differently. The
/// target must be a normalized path of unreserved characters, and `Host` must not be repeated.
/// hyper has already refused conflicting values of `Content-Length`.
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
    if uri.path_and_query().is_some_and(|target| target.as_str().len() > TARGET_BYTES_MAX) {
        let text = format!("at most {TARGET_BYTES_MAX} bytes of path and query");
        return Err(Problem::new(ErrorCode::ApiHeadTooLarge, text));
    }
    if headers.get_all(HOST).iter().count() > 1 {
        return bad("Host appears twice");
    }
    Ok(())
}

/// The `Host` header, if it names this server. This protects against DNS rebinding, where a web
/// page resolves its own name to our address.
fn check_host(
    request: &RequestHead,
    shared: &ApiState,
    listener: ListenerKind,
) -> Result<String, Problem> {
    let host = header(&request.headers, HOST.as_str())
        .map_err(|problem| Problem::new(ErrorCode::ApiBadRequest, problem.detail))?;
    let host = host.to_ascii_lowercase();
    // Scrapers and probes use whatever name their service discovery or tunnel gives them, and this
    // listener has no route that changes anything or shows a client's data.
    if listener == ListenerKind::Metrics {
        return Ok(host);
    }
    let local = match request.peer.local_address {
        Some(local) => local,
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
    let is_name_of_testnet = || {
        shared.chain.genesis.is_local() && host_names::needs_no_dns(&host)
            || shared.is_open_testnet() && host_names::is_private(&host)
    };
    if names.contains(&host) || shared.config.api.lists_authority(&host) || is_name_of_testnet() {
        return Ok(host);
    }
    Err(Problem::new(ErrorCode::ApiHost, format!("Host {host:?} is not this server")))
}

/// The route of a request, and the values of the `{}` segments of its path.
fn match_route(
    request: &RequestHead,
    listener: ListenerKind,
) -> Result<(&'static Route, Vec<String>), Rejection> {
    let path = request.uri.path();
    match find_route(listener, request.method.as_str(), path) {
        RouteMatch::Route(route, path_params) => Ok((route, path_params)),
        RouteMatch::NotFound => Err(Problem::new(ErrorCode::ApiNotFound, path).into()),
        RouteMatch::OtherMethod(methods) => {
            let allow = methods.join(", ");
            let problem = Problem::new(ErrorCode::ApiMethod, format!("{path} takes {allow}"));
            Err(Rejection { allow: Some(allow), ..problem.into() })
        }
    }
}

/// Takes a token from the rate limit of the client's address. A request without a route counts
/// as a read. Clients of the unix socket have no address and are not limited.
fn check_rate_limit(
    route: Option<&Route>,
    client: Option<IpAddr>,
    shared: &ApiState,
) -> Result<(), Rejection> {
    let Some(client) = client else { return Ok(()) };
    let taken = shared.rate_limits.take(route.map_or(CostClass::Read, |route| route.class), client);
    taken.map_err(|seconds| {
        let throttled = &shared.metrics.throttled;
        throttled.with_label_values(&[route.map_or("none", |route| route.path)]).inc();
        Rejection::rate_limited(seconds)
    })
}

/// Verifies the signature and takes a token from the rate limit of the signer's account. On a route for
/// clients, that account must be one that may use the chain.
fn authenticate(
    signature: &RequestSignature<'_>,
    route: &Route,
    request: &RequestHead,
    host: &str,
    shared: &ApiState,
) -> Result<Caller, Rejection> {
    let signer = signature.verify(request, route.listener, host, shared)?;
    // The account's token is taken after the verification, so nobody can use up the limit of
    // another by naming its key.
    if let Some(account) = signer.account() {
        let taken = shared.rate_limits.take_account(route.class, &account);
        taken.map_err(Rejection::rate_limited)?;
        if route.roles.contains(&CallerRole::Client) {
            check_member(account, shared)?;
        }
    }
    Ok(signer)
}
