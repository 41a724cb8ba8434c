//! Takes a request to its handler. The cheapest checks come first:
//!
//! ```text
//! token -> method -> role -> body, within the memory budget -> its turn among retries -> task -> handler
//! ```
//! The register's files need no token, and a form has its token in its body.

use std::sync::Arc;
use std::time::Instant;

use palisade_api::Problem;
use palisade_http::IncomingBody;
use palisade_http::header::{AUTHORIZATION, CONTENT_ENCODING, HeaderValue};
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::body;
use super::router::{RouteMatch, Router};
use crate::apis::gateway::Gateway;
use crate::apis::protocol::Protocol;
use crate::apis::register::page;
use crate::calls::faults::Fault;
use crate::calls::request::{HttpRequest, decode_form};
use crate::calls::{Delivery, OVERRULED, RetryIdentity, STORE_HEADER};
use crate::server::access::AccessControl;
use crate::server::health::{self, ReadinessProbe};
use crate::server::route::{Handler, HandlerFn, Route};
use crate::server::routes;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::memory::{Memory, Reservation};
use crate::shared::metrics::OpenRequest;
use crate::shared::response::HttpResponse;
use crate::shared::roles::Caller;
use crate::shared::timing::SERVER_TIMING;
use crate::shared::warning::WARNINGS;

/// The most requests that are handled at once, including those whose callers have left.
const REQUESTS_MAX: usize = 1_536;
/// A larger body may take long to decode, so it is not handled on the threads that serve connections.
const SMALL_BODY_BYTES_MAX: usize = 16 << 10;

pub(super) struct RequestDispatcher {
    gateway: Arc<Gateway>,
    router: Router,
    access: Arc<AccessControl>,
    request_permits: Arc<Semaphore>,
    readiness: ReadinessProbe,
    /// Runs the handlers of large requests.
    bulk: Handle,
    pub(super) memory: Memory,
}

/// What a handler leaves for the time in which its response is sent.
#[derive(Default)]
struct PendingDelivery {
    delivery: Delivery,
    memory: Option<Arc<Reservation>>,
    server_timing: Option<String>,
    fault: Option<Fault>,
    /// An error says so too, because its request may have been recorded.
    is_store_overruled: bool,
}

/// The body of a request, with its share of the memory budget.
struct ReadBody {
    bytes: Vec<u8>,
    memory: Arc<Reservation>,
    /// When its head had arrived.
    arrived: Instant,
}

#[derive(Deserialize)]
struct FormToken {
    #[serde(default)]
    token: String,
}

/// Any site can make a browser submit a form. It cannot know the reader's token, but with one of its own
/// it could put records on the reader's disk, and the reader's address into the access log.
fn refuse_other_sites(http: &palisade_http::RequestHead) -> Result<()> {
    if http.headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin") {
        return Err(HttpRefusal::new(
            RefusalCode::CrossSite,
            "only the gateway's own page may send this form",
        ));
    }
    Ok(())
}

/// Logs a refusal if it concerns the operator, and puts it in the form of a protocol, or of a page.
fn refuse(
    http: &palisade_http::RequestHead,
    refusal: HttpRefusal,
    protocol: Protocol,
    routes: &[&Route],
) -> HttpResponse {
    let HttpRefusal { code, id, .. } = refusal;
    // Callers without a valid token must not fill the log.
    let is_anonymous = matches!(code, RefusalCode::NotReady | RefusalCode::TokensUnavailable);
    if (refusal.status() >= 500 || id.is_some()) && !is_anonymous {
        let status = refusal.status();
        let id = id.map(|id| id.to_string());
        // A template's refusal may quote the caller's text, which does not belong in the log.
        let message = if status == 400 { "a paid request was refused" } else { &refusal.message };
        tracing::warn!(status, code = code.name(), id, "{message}");
    }
    match code {
        _ if page::is_navigation(http) => page::refuse(http, &refusal),
        RefusalCode::MethodNotAllowed => {
            protocol.refuse(refusal).with_header("allow", methods(routes))
        }
        _ => protocol.refuse(refusal),
    }
}

fn methods(routes: &[&Route]) -> String {
    routes.iter().flat_map(|route| route.methods()).collect::<Vec<_>>().join(", ")
}

impl RequestDispatcher {
    pub(super) fn new(
        gateway: Arc<Gateway>,
        access: Arc<AccessControl>,
        bulk: Handle,
    ) -> Result<Self, Problem> {
        Ok(Self {
            gateway,
            router: Router::new(routes::all()),
            access,
            request_permits: Arc::new(Semaphore::new(REQUESTS_MAX)),
            readiness: ReadinessProbe::new()?,
            bulk,
            memory: Memory::default(),
        })
    }

    pub(super) async fn handle(
        self: Arc<Self>,
        http: palisade_http::RequestHead,
        body: IncomingBody,
    ) -> palisade_http::Response {
        let started = palisade_clock::now();
        let target = self.router.find(http.uri.path());
        let (name, protocol) = match target.routes.first() {
            Some(route) => (route.name, route.protocol),
            None if target.path.starts_with("/v2/") => ("none", Protocol::Inference),
            None => ("none", Protocol::OpenAi),
        };
        let mut unsent = PendingDelivery::default();
        let open = OpenRequest::new(&self.gateway.metrics, name, started);
        let answer = self.answer(&http, body, &target, &mut unsent).await;
        match unsent.fault {
            Some(Fault::Timeout) => self.gateway.payer.faults.end_of_timeout().await,
            Some(Fault::AnswerLost) => {
                // When a proxy loses an answer, the gateway believes that it was delivered.
                std::mem::take(&mut unsent.delivery).confirm();
                http.connection.close().await;
            }
            _ => {}
        }
        if let Some(open) = open {
            open.finish(answer.as_ref().err());
        }
        let response =
            answer.unwrap_or_else(|refusal| refuse(&http, refusal, protocol, &target.routes));
        let is_private = target.routes.first().is_some_and(|route| route.is_about_records());
        let response = if is_private { response.uncached() } else { response };
        let response = match unsent.server_timing {
            Some(phases) => response.with_header(SERVER_TIMING, phases),
            None => response,
        };
        let response = if unsent.is_store_overruled {
            response.with_header(STORE_HEADER, OVERRULED)
        } else {
            response
        };
        let response = response.into_http(Box::new(move || {
            unsent.delivery.confirm();
            drop(unsent.memory);
        }));
        if name == "metrics" { palisade_http::metrics::compress(&http, response) } else { response }
    }

    /// What the listener of `--metrics` serves.
    pub(super) fn scrape(&self) -> String {
        self.measure_memory();
        self.gateway.metrics.text()
    }

    fn measure_memory(&self) {
        self.gateway.metrics.reserved.set(self.memory.reserved().try_into().unwrap_or(i64::MAX));
    }

    async fn answer(
        &self,
        http: &palisade_http::RequestHead,
        body: IncomingBody,
        target: &RouteMatch<'_>,
        unsent: &mut PendingDelivery,
    ) -> Result<HttpResponse> {
        let routes = &target.routes;
        if let Some(file) = page::respond(http, &target.path) {
            return Ok(file);
        }
        let route =
            routes.iter().find(|route| route.methods().any(|it| it == http.method.as_str()));
        let is_public = routes.first().is_some_and(|route| route.is_public());
        let is_form = route.is_some_and(|route| matches!(route.handler, Handler::Form(_)));
        let header = http.headers.get(AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
        let needs_header = !is_public && !is_form;
        // This comes before the error for an unknown path, so only a caller with a token gets that.
        let caller = needs_header.then(|| self.authenticate(http, header)).transpose()?;
        match route.map(|route| (*route, &route.handler)) {
            Some((_, Handler::Live)) => Ok(health::live()),
            Some((_, Handler::Ready)) => health::ready(self.gateway.clone(), &self.readiness).await,
            Some((route, Handler::Task { run, body_bytes_max })) => {
                let caller = caller.expect("only probes and forms need no header");
                // The body is read last, so that a caller who may not use the route takes no memory.
                self.access.authorize(&caller, route)?;
                let body = self.read_body(http, body, *body_bytes_max).await?;
                self.run((http, caller), body, (target, route), unsent, run.clone()).await
            }
            Some((route, Handler::Form(run))) => {
                refuse_other_sites(http)?;
                // The caller is not known yet, so it may take no memory from the budget.
                let body = self.read_body(http, body, body::UNRESERVED_BYTES).await?;
                let FormToken { token } = decode_form(&body.bytes)?;
                let caller = self.authenticate(http, format!("Bearer {token}").as_bytes())?;
                self.access.authorize(&caller, route)?;
                self.run((http, caller), body, (target, route), unsent, run.clone()).await
            }
            None if routes.is_empty() => {
                let text = format!("no route {:.100}; GET /openapi.json lists all", target.path);
                Err(HttpRefusal::new(RefusalCode::UnknownUrl, text))
            }
            None => Err(HttpRefusal::new(
                RefusalCode::MethodNotAllowed,
                format!("use {} here", methods(routes)),
            )),
        }
    }

    fn authenticate(&self, http: &palisade_http::RequestHead, header: &[u8]) -> Result<Caller> {
        let address = http.peer.address.map(|address| address.ip().to_canonical());
        let caller = self.access.authenticate(header, address)?;
        if !http.connection.authenticate() {
            return Err(HttpRefusal::busy(
                "the gateway's limit on open files allows no more requests",
            ));
        }
        Ok(caller)
    }

    async fn read_body(
        &self,
        http: &palisade_http::RequestHead,
        body: IncomingBody,
        bytes_max: usize,
    ) -> Result<ReadBody> {
        // The limit on a body and its share of the memory budget count the bytes as they arrive, which
        // compression would defeat.
        if http.headers.get(CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
            return Err(HttpRefusal::unsupported(
                "Content-Encoding",
                "compression is not supported",
            ));
        }
        let memory = Arc::new(self.memory.reservation());
        self.measure_memory();
        let arrived = palisade_clock::now();
        let bytes = body::read(body, bytes_max, &memory).await?;
        Ok(ReadBody { bytes, memory, arrived })
    }

    async fn run(
        &self,
        (http, caller): (&palisade_http::RequestHead, Caller),
        ReadBody { bytes: body, memory, arrived }: ReadBody,
        (target, route): (&RouteMatch<'_>, &Route),
        unsent: &mut PendingDelivery,
        handler: Arc<HandlerFn>,
    ) -> Result<HttpResponse> {
        let gateway = self.gateway.clone();
        // Taken before the wait for an earlier attempt, so that waiting retries are bounded too.
        let permit = self.request_permits.clone().try_acquire_owned();
        let permit =
            permit.map_err(|_| HttpRefusal::busy(format!("{REQUESTS_MAX} requests are open")))?;
        let attempt = if route.may_pay() {
            let identity = RetryIdentity::of(&target.path, &http.headers, &body);
            Some(gateway.payer.attempt(identity.within_test(gateway.payer.faults.test_id())).await)
        } else {
            None
        };
        let request =
            HttpRequest::new(http, caller, target.parameter.clone(), attempt, memory.clone());
        let is_small = body.len() <= SMALL_BODY_BYTES_MAX;
        // The task continues if the client hangs up, so that a retry finds the result.
        let task = async move {
            let _permit = permit;
            let result = handler(&gateway, &request, body).await;
            let result = result.map(|it| it.with_earlier_answers(request.earlier_answers()));
            let result = result.map(|response| match request.warnings.get() {
                Some(Some(warnings)) => response.with_header(WARNINGS, warnings),
                _ => response,
            });
            let fault = request.fault.get().copied().flatten();
            let histograms = &gateway.metrics.phase_seconds;
            let server_timing = request.timing().map(|it| it.report(arrived.elapsed(), histograms));
            // From here on the request holds only its response, until that is sent.
            memory.set(result.as_ref().map_or(0, |response| response.body.len()));
            let is_store_overruled = request.storage.get().is_some_and(|it| it.is_overruled());
            let delivery = request.finish(result.as_ref().err());
            let memory = Some(memory);
            (result, PendingDelivery { delivery, memory, server_timing, fault, is_store_overruled })
        };
        let handled = if is_small { tokio::spawn(task) } else { self.bulk.spawn(task) };
        let (result, left) = handled.await.map_err(|_| HttpRefusal::panicked())?;
        *unsent = left;
        result
    }
}
