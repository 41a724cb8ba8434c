//! The HTTP server: the token, the bounds of a request, and the form of errors.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::{Body as _, Bytes, Incoming};
use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use hyper::{StatusCode, header};
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Digest, JobId, sha256};
use rustls::ServerConfig;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::Gateway;
use crate::connections::{HttpRequest, HttpResponse, Listener};
use crate::error::{Refusal, Result};
use crate::options::{Format, Options};
use crate::routes::Route;

/// The most requests that are handled at once. Each has a thread.
const REQUESTS_MAX: usize = 256;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// The length of the JSON with which a body with binary tensors begins.
pub(crate) const HEADER_LENGTH: &str = "inference-header-content-length";

/// A request with its whole body.
#[derive(Debug)]
pub(crate) struct Request {
    /// Equal for requests that are repetitions of each other.
    pub(crate) key: Digest,
    pub(crate) query: String,
    /// The value of [`HEADER_LENGTH`].
    pub(crate) json_length: Option<String>,
    pub(crate) body: Bytes,
}

/// The body of a response, and what its headers say about it.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) content_type: &'static str,
    pub(crate) body: Vec<u8>,
    /// The job that has computed the answer, or the first of them.
    pub(crate) job: Option<JobId>,
    /// The value of [`HEADER_LENGTH`].
    pub(crate) json_length: Option<usize>,
}

impl Response {
    pub(crate) fn new(content_type: &'static str, body: Vec<u8>) -> Self {
        Self { content_type, body, job: None, json_length: None }
    }

    pub(crate) fn json(value: &Value) -> Self {
        Self::new("application/json", value.to_string().into_bytes())
    }

    pub(crate) fn of_job(self, job: JobId) -> Self {
        Self { job: Some(job), ..self }
    }
}

struct Server {
    gateway: Gateway,
    /// Hashes are compared, so that the time of a comparison says nothing about the token.
    token_hash: Digest,
    places: Arc<Semaphore>,
}

/// Serves until SIGINT or SIGTERM.
pub(crate) fn run(
    gateway: Gateway,
    options: &Options,
    token: &str,
    tls: Option<ServerConfig>,
) -> Result<(), Problem> {
    let places = Arc::new(Semaphore::new(REQUESTS_MAX));
    let server = Arc::new(Server { gateway, token_hash: sha256(token.as_bytes()), places });
    let for_sweeper = server.clone();
    std::thread::spawn(move || for_sweeper.gateway.payer.sweep_for_ever());
    let for_follower = server.clone();
    std::thread::spawn(move || for_follower.gateway.payer.catch_up_for_ever());
    let internal = |error| Problem::new(ErrorCode::Internal, error);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(REQUESTS_MAX)
        .build()
        .map_err(internal)?;
    let served = runtime.block_on(async {
        let socket = TcpListener::bind(options.listen).await.map_err(|error| {
            Problem::new(ErrorCode::PortTaken, format!("{}: {error}", options.listen))
                .hint("Choose another address with --listen.")
        })?;
        let listener = Listener::new(socket, tls).map_err(internal)?;
        announce(&server.gateway, options, &listener.url().map_err(internal)?);
        listener.serve(move |request| handle(request, server.clone())).await;
        Ok(())
    });
    // Jobs that are still running are on disk, where the repetition of their request finds them.
    runtime.shutdown_background();
    served
}

fn announce(gateway: &Gateway, options: &Options, url: &str) {
    let (account, limit) = (gateway.payer.account(), gateway.payer.limits().daily);
    let models: Vec<String> = gateway.catalog.list().into_iter().map(|model| model.name).collect();
    let token = options.token_path().display().to_string();
    let text = match options.output {
        Format::Json => json!({
            "schema": "palisade.gateway/1",
            "url": url,
            "token_file": token,
            "account": account.to_string(),
            "daily_limit": limit.to_string(),
            "models": models,
        })
        .to_string(),
        Format::Human => {
            let models = match models.join(", ") {
                none if none.is_empty() => "none yet; palisade model import SOURCE".to_owned(),
                names => names,
            };
            format!(
                "pays    from {account}, up to {} a day\nmodels  {models}\n\
                 next:   export OPENAI_BASE_URL={url}/v1 OPENAI_API_KEY=$(cat {token})",
                format_pal(limit.0)
            )
        }
    };
    drop(writeln!(std::io::stdout(), "{text}"));
}

async fn handle(request: HttpRequest, server: Arc<Server>) -> HttpResponse {
    let (head, body) = request.into_parts();
    let started = palisade_clock::now();
    let route = Route::of(head.uri.path());
    let name = route.as_ref().map_or("none", Route::name);
    let method = route.as_ref().map_or("", Route::method);
    let mut response = match answer(route, &head, body, &server).await {
        Ok(response) => to_http(response),
        Err(refusal) => failure(head.uri.path(), &refusal),
    };
    if response.status() == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(method));
    }
    let metrics = &server.gateway.metrics;
    metrics.requests.with_label_values(&[name, response.status().as_str()]).inc();
    metrics.request_seconds.with_label_values(&[name]).observe(started.elapsed().as_secs_f64());
    response
}

async fn answer(
    route: Result<Route>,
    head: &Parts,
    body: Incoming,
    server: &Arc<Server>,
) -> Result<Response> {
    let header = |name: &str| head.headers.get(name).map(HeaderValue::as_bytes);
    if !route.as_ref().is_ok_and(Route::is_public) {
        check_token(header("authorization"), &server.token_hash)?;
    }
    let route = route?;
    if head.method != route.method() {
        return Err(Refusal::new(
            405,
            "method_not_allowed",
            format!("use {} here", route.method()),
        ));
    }
    if header("content-encoding").is_some_and(|encoding| encoding != b"identity") {
        return Err(Refusal::unsupported("Content-Encoding", "compression is not supported"));
    }
    let place = server.places.clone().try_acquire_owned().map_err(|_| {
        Refusal::new(429, "rate_limit_exceeded", format!("{REQUESTS_MAX} requests are open"))
    })?;
    let body = read_body(body, route.body_bytes_max()).await?;
    let (query, json_length) =
        (head.uri.query().unwrap_or_default().to_owned(), header(HEADER_LENGTH));
    let json_length = json_length.map(|value| String::from_utf8_lossy(value).into_owned());
    let own_key = sha256(header("idempotency-key").unwrap_or_default());
    let server = server.clone();
    // The thread goes on if the client hangs up, so that its next attempt finds the result.
    let answered = tokio::task::spawn_blocking(move || {
        let _place = place;
        let name = sha256(format!("{} {json_length:?}", route.name()).as_bytes());
        let key = sha256(&[name.0, own_key.0, sha256(&body).0].concat());
        route.answer(&server.gateway, &Request { key, query, json_length, body })
    });
    answered.await.map_err(|_| Refusal::new(500, "internal", "the gateway's log has the cause"))?
}

fn check_token(authorization: Option<&[u8]>, token_hash: &Digest) -> Result<()> {
    match authorization.and_then(|value| value.split_at_checked("Bearer ".len())) {
        Some((scheme, token))
            if scheme.eq_ignore_ascii_case(b"Bearer ") && sha256(token) == *token_hash =>
        {
            Ok(())
        }
        _ => {
            let text = "send Authorization: Bearer TOKEN; palisade-gateway token prints the token";
            Err(Refusal::new(401, "invalid_api_key", text))
        }
    }
}

async fn read_body(body: Incoming, bytes_max: usize) -> Result<Bytes> {
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large(bytes_max));
    }
    match tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, bytes_max).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large(bytes_max)),
        Ok(Err(error)) => Err(Refusal::new(400, "invalid_body", error)),
        Err(_) => Err(Refusal::new(408, "timeout", "the body has not arrived within a minute")),
    }
}

pub(crate) fn too_large(bytes_max: usize) -> Refusal {
    Refusal::new(413, "request_too_large", format!("at most {bytes_max} bytes are allowed here"))
}

fn to_http(response: Response) -> HttpResponse {
    let mut http = HttpResponse::new(response.body.into());
    let headers = http.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(response.content_type));
    if let Some(job) = response.job {
        headers.insert("x-request-id", job.to_string().parse().expect("hex digits"));
    }
    if let Some(length) = response.json_length {
        headers.insert(HEADER_LENGTH, length.into());
    }
    http
}

/// The error in the form of the protocol to which the path belongs.
fn failure(path: &str, refusal: &Refusal) -> HttpResponse {
    let Refusal { status, code, message, param, job } = refusal;
    if *status >= 500 || job.is_some() {
        tracing::warn!(status, code, job = job.map(|job| job.to_string()), "{message}");
    }
    let body = if path == "/v2" || path.starts_with("/v2/") {
        json!({ "error": message })
    } else {
        let kind = match status {
            402 => "insufficient_quota",
            429 => "rate_limit_error",
            500.. => "server_error",
            _ => "invalid_request_error",
        };
        json!({ "error": { "message": message, "type": kind, "param": param, "code": code } })
    };
    let mut http = to_http(Response { job: *job, ..Response::json(&body) });
    *http.status_mut() = StatusCode::from_u16(*status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let should_retry = if refusal.is_temporary() { "true" } else { "false" };
    http.headers_mut().insert("x-should-retry", HeaderValue::from_static(should_retry));
    if *status == 401 {
        http.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    http
}
