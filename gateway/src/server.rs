//! The HTTP server: the token, the bounds of a request, and the form of errors.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::{StatusCode, header};
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use api::amount::format_pal;
use api::{ErrorCode, Problem};
use protocol::digest::{Digest, JobId, sha256};
use rustls::ServerConfig;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::error::{Refusal, Result};
use crate::options::{Format, Options};
use crate::routes::Route;
use crate::{Gateway, clock};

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
    pub(crate) body: web::Bytes,
}

/// A response with status 200.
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
    let shared = web::Data::new(Server { gateway, token_hash: sha256(token.as_bytes()), places });
    let (for_app, for_sweeper) = (shared.clone(), shared.clone());
    std::thread::spawn(move || for_sweeper.gateway.payer.sweep_for_ever());
    let app = move || App::new().app_data(for_app.clone()).default_service(web::to(handle));
    actix_web::rt::System::new().block_on(async {
        let server = HttpServer::new(app)
            .workers(1)
            .worker_max_blocking_threads(REQUESTS_MAX)
            .tcp_nodelay(true)
            .keep_alive(Duration::from_secs(75));
        let (scheme, server) = match tls {
            Some(tls) => ("https", server.bind_rustls_0_23(options.listen, tls)),
            None => ("http", server.bind(options.listen)),
        };
        let server = server.map_err(|error| {
            Problem::new(ErrorCode::PortTaken, format!("{}: {error}", options.listen))
                .hint("Choose another address with --listen.")
        })?;
        let address = server.addrs().first().copied().unwrap_or(options.listen);
        announce(&shared.gateway, options, &format!("{scheme}://{address}"));
        server.run().await.map_err(|error| Problem::new(ErrorCode::Internal, error))
    })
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

async fn handle(http: HttpRequest, body: web::Payload, server: web::Data<Server>) -> HttpResponse {
    let started = clock::instant();
    let route = Route::of(http.method(), http.path());
    let name = route.as_ref().map_or("none", Route::name);
    let response = match answer(route, &http, body, &server).await {
        Ok(response) => success(response),
        Err(refusal) => failure(http.path(), &refusal),
    };
    let metrics = &server.gateway.metrics;
    metrics.requests.with_label_values(&[name, response.status().as_str()]).inc();
    metrics.request_seconds.with_label_values(&[name]).observe(started.elapsed().as_secs_f64());
    response
}

async fn answer(
    route: Result<Route>,
    http: &HttpRequest,
    body: web::Payload,
    server: &web::Data<Server>,
) -> Result<Response> {
    let header = |name: &str| http.headers().get(name).map(|value| value.as_bytes());
    if !route.as_ref().is_ok_and(Route::is_public) {
        check_token(header("authorization"), &server.token_hash)?;
    }
    let route = route?;
    if header("content-encoding").is_some_and(|encoding| encoding != b"identity") {
        return Err(Refusal::unsupported("Content-Encoding", "compression is not supported"));
    }
    let place = server.places.clone().try_acquire_owned().map_err(|_| {
        Refusal::new(429, "rate_limit_exceeded", format!("{REQUESTS_MAX} requests are open"))
    })?;
    let body = read_body(body, route.body_bytes_max()).await?;
    let (query, json_length) = (http.query_string().to_owned(), header(HEADER_LENGTH));
    let json_length = json_length.map(|value| String::from_utf8_lossy(value).into_owned());
    let own_key = sha256(header("idempotency-key").unwrap_or_default());
    let server = server.clone();
    // The thread goes on if the client hangs up, so that its next attempt finds the result.
    let answered = web::block(move || {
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

async fn read_body(body: web::Payload, bytes_max: usize) -> Result<web::Bytes> {
    match tokio::time::timeout(BODY_TIMEOUT, body.to_bytes_limited(bytes_max)).await {
        Ok(Ok(Ok(bytes))) => Ok(bytes),
        Ok(Ok(Err(error))) => Err(Refusal::new(400, "invalid_body", error)),
        Ok(Err(_)) => Err(too_large(bytes_max)),
        Err(_) => Err(Refusal::new(408, "timeout", "the body has not arrived within a minute")),
    }
}

pub(crate) fn too_large(bytes_max: usize) -> Refusal {
    Refusal::new(413, "request_too_large", format!("at most {bytes_max} bytes are allowed here"))
}

fn success(response: Response) -> HttpResponse {
    let mut http = HttpResponse::Ok();
    if let Some(job) = response.job {
        http.insert_header(("x-request-id", job.to_string()));
    }
    if let Some(length) = response.json_length {
        http.insert_header((HEADER_LENGTH, length));
    }
    http.content_type(response.content_type).body(response.body)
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
            500.. => "server_error",
            _ => "invalid_request_error",
        };
        json!({ "error": { "message": message, "type": kind, "param": param, "code": code } })
    };
    let mut http = HttpResponse::build(
        StatusCode::from_u16(*status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
    );
    http.insert_header(("x-should-retry", refusal.is_temporary().to_string()));
    if let Some(job) = job {
        http.insert_header(("x-request-id", job.to_string()));
    }
    if *status == 401 {
        http.insert_header((header::WWW_AUTHENTICATE, "Bearer"));
    }
    http.json(body)
}
