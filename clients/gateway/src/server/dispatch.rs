//! Takes a request to its handler. The cheapest checks come first:
//!
//! ```text
//! token -> method -> role -> body, within the memory budget -> its turn among retries -> thread -> handler
//! ```

use std::sync::Arc;

use palisade_http::header::{AUTHORIZATION, CONTENT_ENCODING, HeaderValue};
use palisade_http::{Method, RequestBody};
use tokio::sync::Semaphore;

use super::body;
use super::router::{self, Target};
use crate::Gateway;
use crate::access::{Role, Tokens};
use crate::error::{Code, Refusal, Result};
use crate::faults::Fault;
use crate::health::{self, Readiness};
use crate::memory::{Memory, Reservation};
use crate::metrics::{self, OpenRequest};
use crate::payer::{Delivery, Identity};
use crate::protocol::Protocol;
use crate::request::HttpRequest;
use crate::response::HttpResponse;
use crate::routes::{self, Blocking, Handler, Route};
use crate::timing::SERVER_TIMING;

/// The most requests that are handled at once. Each may have a thread.
const REQUESTS_MAX: usize = 1_536;

pub(super) struct Shared {
    gateway: Arc<Gateway>,
    routes: Vec<Route>,
    tokens: Tokens,
    places: Arc<Semaphore>,
    readiness: Readiness,
    pub(super) memory: Memory,
}

/// What a handler leaves for the time in which its response is sent.
#[derive(Default)]
struct Unsent {
    delivery: Delivery,
    memory: Option<Reservation>,
    server_timing: Option<String>,
    fault: Option<Fault>,
}

/// Logs a refusal if it concerns the operator, and puts it in the form of a protocol.
fn refuse(refusal: Refusal, protocol: Protocol, routes: &[&Route]) -> HttpResponse {
    let Refusal { code, id, .. } = refusal;
    // Probes need no token, and must not fill the log.
    if (refusal.status() >= 500 || id.is_some()) && code != Code::NotReady {
        let (status, id) = (refusal.status(), id.map(|id| id.to_string()));
        // A template's refusal may quote the caller's text, which does not belong in the log.
        let message = if status == 400 { "a paid request was refused" } else { &refusal.message };
        tracing::warn!(status, code = code.name(), id, "{message}");
    }
    match code {
        Code::MethodNotAllowed => protocol.refuse(refusal).with_header("allow", methods(routes)),
        _ => protocol.refuse(refusal),
    }
}

fn authorize(role: Option<Role>, route: &Route) -> Result<Role> {
    let allowed = Role::of_route(route);
    role.filter(|role| *role == Role::Owner || allowed.contains(role)).ok_or_else(|| {
        let needed = allowed[0].name();
        let text = format!("this needs another token: palisade gateway token --role {needed}");
        Refusal::new(Code::WrongRole, text)
    })
}

fn methods(routes: &[&Route]) -> String {
    routes.iter().flat_map(|route| route.methods()).collect::<Vec<_>>().join(", ")
}

impl Shared {
    pub(super) fn new(gateway: Arc<Gateway>, token: &str) -> Self {
        Self {
            gateway,
            routes: routes::all(),
            tokens: Tokens::new(token),
            places: Arc::new(Semaphore::new(REQUESTS_MAX)),
            readiness: Readiness::default(),
            memory: Memory::default(),
        }
    }

    pub(super) async fn handle(
        self: Arc<Self>,
        http: palisade_http::Request,
        body: RequestBody,
    ) -> palisade_http::Response {
        let (started, target) =
            (palisade_clock::now(), router::find(&self.routes, http.uri.path()));
        let (name, protocol) = match target.routes.first() {
            Some(route) => (route.name, route.protocol),
            None if target.path.starts_with("/v2/") => ("none", Protocol::Inference),
            None => ("none", Protocol::OpenAi),
        };
        let mut unsent = Unsent::default();
        let open = OpenRequest::new(&self.gateway.metrics, name, started);
        let answer = self.answer(&http, body, &target, &mut unsent).await;
        match unsent.fault {
            Some(Fault::Timeout) => self.gateway.faults.end_of_timeout().await,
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
        let response = answer.unwrap_or_else(|refusal| refuse(refusal, protocol, &target.routes));
        let response = match unsent.server_timing {
            Some(phases) => response.with_header(SERVER_TIMING, phases),
            None => response,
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
        metrics::text(&self.gateway)
    }

    fn measure_memory(&self) {
        self.gateway.metrics.reserved.set(self.memory.reserved().try_into().unwrap_or(i64::MAX));
    }

    async fn answer(
        &self,
        http: &palisade_http::Request,
        body: RequestBody,
        target: &Target<'_>,
        unsent: &mut Unsent,
    ) -> Result<HttpResponse> {
        let routes = &target.routes;
        let is_public = routes.first().is_some_and(|route| route.is_public());
        let role = (!is_public).then(|| self.authenticate(http)).transpose()?;
        let route =
            routes.iter().find(|route| route.methods().any(|it| it == http.method.as_str()));
        match route.map(|route| (route, &route.handler)) {
            Some((_, Handler::Live)) => Ok(health::live()),
            Some((_, Handler::Ready)) => health::ready(self.gateway.clone(), &self.readiness).await,
            Some((route, Handler::Blocking { run, body_bytes_max })) => {
                let role = authorize(role, route)?;
                self.run((http, role), body, target, unsent, run.clone(), *body_bytes_max).await
            }
            None if routes.is_empty() => {
                let text = format!("no route {:.100}; GET /openapi.json lists all", target.path);
                Err(Refusal::new(Code::UnknownUrl, text))
            }
            None => {
                Err(Refusal::new(Code::MethodNotAllowed, format!("use {} here", methods(routes))))
            }
        }
    }

    fn authenticate(&self, http: &palisade_http::Request) -> Result<Role> {
        let value = http.headers.get(AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
        let (scheme, token) = value.split_at_checked("Bearer ".len()).unwrap_or_default();
        let role = self.tokens.role_of(token).filter(|_| scheme.eq_ignore_ascii_case(b"Bearer "));
        let Some(role) = role else {
            let text = "send Authorization: Bearer TOKEN; palisade gateway token prints the token";
            return Err(Refusal::new(Code::InvalidApiKey, text));
        };
        if !http.connection.authenticate() {
            return Err(Refusal::busy("the gateway's limit on open files allows no more requests"));
        }
        Ok(role)
    }

    async fn run(
        &self,
        (http, role): (&palisade_http::Request, Role),
        body: RequestBody,
        target: &Target<'_>,
        unsent: &mut Unsent,
        handler: Arc<Blocking>,
        body_bytes_max: usize,
    ) -> Result<HttpResponse> {
        if http.headers.get(CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
            return Err(Refusal::unsupported("Content-Encoding", "compression is not supported"));
        }
        let (gateway, memory) = (self.gateway.clone(), self.memory.reservation());
        self.measure_memory();
        let arrived = palisade_clock::now();
        let body = body::read(body, body_bytes_max, &memory).await?;
        let place = self.places.clone().try_acquire_owned();
        let place =
            place.map_err(|_| Refusal::busy(format!("{REQUESTS_MAX} requests are open")))?;
        let attempt = match http.method {
            Method::POST => {
                let identity = Identity::of(&target.path, &http.headers, &body);
                Some(gateway.payer.attempt(identity.within_test(gateway.faults.test_id())).await)
            }
            _ => None,
        };
        let request = HttpRequest::new(http, role, target.parameters.clone(), attempt, memory);
        // The thread continues if the client hangs up, so that a retry finds the result.
        let handled = tokio::task::spawn_blocking(move || {
            let _place = place;
            let result = handler(&gateway, &request, body);
            let histogram = &gateway.metrics.phase_seconds;
            let server_timing = request.timing().map(|it| it.report(arrived.elapsed(), histogram));
            let fault = request.fault.get().copied().flatten();
            let (delivery, memory) = request.finish(result.as_ref().err());
            memory.set(result.as_ref().map_or(0, |response| response.body.len()));
            (result, Unsent { delivery, memory: Some(memory), server_timing, fault })
        });
        let panicked = |_| Refusal::new(Code::Internal, "the gateway's log has the cause");
        let (result, left) = handled.await.map_err(panicked)?;
        *unsent = left;
        result
    }
}
