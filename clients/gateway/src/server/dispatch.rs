//! The way of a request to its handler. Each step comes before the next, more expensive one:
//!
//! ```text
//! token -> method -> body, within the memory budget -> its turn among retries -> thread -> handler
//! ```

use std::rc::Rc;
use std::sync::Arc;

use actix_web::http::Method;
use actix_web::http::header::{AUTHORIZATION, CONTENT_ENCODING, HeaderValue};
use actix_web::web::{self, Data, Payload, ServiceConfig};
use actix_web::{HttpRequest, HttpResponse};
use indexmap::IndexMap;
use palisade_protocol::digest::{Digest, sha256};
use tokio::sync::Semaphore;

use super::connections::{Connections, Phase};
use super::exchange::Exchange;
use crate::Gateway;
use crate::error::{Code, Refusal, Result};
use crate::health::{self, Readiness};
use crate::memory::Memory;
use crate::payer::Identity;
use crate::protocol::Protocol;
use crate::request::Request;
use crate::response::Response;
use crate::routes::{self, Blocking, Handler, Route};

/// The most requests that are handled at once. Each may have a thread.
pub(super) const REQUESTS_MAX: usize = 256;

pub(super) struct Shared {
    gateway: Arc<Gateway>,
    /// Hashes are compared, so that the time of a comparison says nothing about the token.
    token_hash: Digest,
    places: Arc<Semaphore>,
    readiness: Readiness,
    pub(super) memory: Memory,
}

pub(super) fn configure(config: &mut ServiceConfig) {
    let mut resources = IndexMap::<_, Vec<Route>>::new();
    for route in routes::all() {
        resources.entry(route.pattern).or_default().push(route);
    }
    let to = |routes: Rc<[Route]>| {
        web::to(move |shared, http, payload| handle(shared, http, payload, routes.clone()))
    };
    for (pattern, routes) in resources {
        config.service(web::resource(pattern).route(to(routes.into())));
    }
    config.default_service(to(Rc::default()));
}

/// `routes` are those of the request's path, one for each method.
async fn handle(
    shared: Data<Shared>,
    http: HttpRequest,
    payload: Payload,
    routes: Rc<[Route]>,
) -> HttpResponse {
    let (started, mut exchange) = (palisade_clock::now(), Exchange::begin(&http, payload));
    let (name, protocol) = match routes.first() {
        Some(route) => (route.name, route.protocol),
        None if http.path().starts_with("/v2/") => ("none", Protocol::Inference),
        None => ("none", Protocol::OpenAi),
    };
    let response = shared.answer(&http, &mut exchange, &routes).await.unwrap_or_else(|refusal| {
        let Refusal { code, job, .. } = refusal;
        // Probes need no token, and must not fill the log.
        if (refusal.status() >= 500 || job.is_some()) && code != Code::NotReady {
            let (status, job) = (refusal.status(), job.map(|job| job.to_string()));
            tracing::warn!(status, code = code.name(), job, "{}", refusal.message);
        }
        match code {
            Code::MethodNotAllowed => {
                protocol.refuse(refusal).with_header("allow", methods(&routes))
            }
            _ => protocol.refuse(refusal),
        }
    });
    let (response, metrics) = (exchange.respond(response), &shared.gateway.metrics);
    metrics.requests.with_label_values(&[name, response.status().as_str()]).inc();
    metrics.request_seconds.with_label_values(&[name]).observe(started.elapsed().as_secs_f64());
    response
}

fn methods(routes: &[Route]) -> String {
    routes.iter().map(|route| route.method.as_str()).collect::<Vec<_>>().join(", ")
}

impl Shared {
    pub(super) fn new(gateway: Arc<Gateway>, token: &str) -> Self {
        Self {
            gateway,
            token_hash: sha256(token.as_bytes()),
            places: Arc::new(Semaphore::new(REQUESTS_MAX)),
            readiness: Readiness::default(),
            memory: Memory::default(),
        }
    }

    async fn answer(
        &self,
        http: &HttpRequest,
        exchange: &mut Exchange,
        routes: &[Route],
    ) -> Result<Response> {
        if !routes.first().is_some_and(Route::is_public) {
            self.authenticate(http, exchange)?;
        }
        match routes.iter().find(|route| route.method == http.method()).map(|route| &route.handler)
        {
            Some(Handler::Live) => Ok(health::live()),
            Some(Handler::Ready) => health::ready(self.gateway.clone(), &self.readiness).await,
            Some(Handler::Blocking { run, body_bytes_max }) => {
                self.run(http, exchange, run.clone(), *body_bytes_max).await
            }
            None if routes.is_empty() => {
                let text = format!("no route {:.100}; GET /openapi.json lists all", http.path());
                Err(Refusal::new(Code::UnknownUrl, text))
            }
            None => {
                Err(Refusal::new(Code::MethodNotAllowed, format!("use {} here", methods(routes))))
            }
        }
    }

    fn authenticate(&self, http: &HttpRequest, exchange: &Exchange) -> Result<()> {
        let value = http.headers().get(AUTHORIZATION).map_or(&[][..], HeaderValue::as_bytes);
        let (scheme, token) = value.split_at_checked("Bearer ".len()).unwrap_or_default();
        if !scheme.eq_ignore_ascii_case(b"Bearer ") || sha256(token) != self.token_hash {
            let text = "send Authorization: Bearer TOKEN; palisade gateway token prints the token";
            return Err(Refusal::new(Code::InvalidApiKey, text));
        }
        let connections = http.app_data::<Rc<Connections>>().expect("set by the listener");
        if !connections.authenticate(&exchange.connection) {
            return Err(Refusal::busy("the gateway's limit on open files allows no more requests"));
        }
        Ok(())
    }

    async fn run(
        &self,
        http: &HttpRequest,
        exchange: &mut Exchange,
        handler: Arc<Blocking>,
        body_bytes_max: usize,
    ) -> Result<Response> {
        if http.headers().get(CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
            return Err(Refusal::unsupported("Content-Encoding", "compression is not supported"));
        }
        let (gateway, memory) = (self.gateway.clone(), self.memory.reservation());
        gateway.metrics.reserved.set(self.memory.reserved().try_into().unwrap_or(i64::MAX));
        let body = exchange.read_body(body_bytes_max, &memory).await?;
        let place = self.places.clone().try_acquire_owned();
        let place =
            place.map_err(|_| Refusal::busy(format!("{REQUESTS_MAX} requests are open")))?;
        exchange.connection.enter(Phase::Handling);
        let attempt = match *http.method() {
            Method::POST => Some(gateway.payer.attempt(Identity::of(http, &body)).await),
            _ => None,
        };
        let request = Request::new(http, attempt, memory);
        // The thread continues if the client hangs up, so that a retry finds the result.
        let handled = web::block(move || {
            let _place = place;
            let result = handler(&gateway, &request, body);
            let (delivery, memory) = request.finish(result.as_ref().err());
            memory.set(result.as_ref().map_or(0, |response| response.body.len()));
            (result, delivery, memory)
        });
        let panicked = |_| Refusal::new(Code::Internal, "the gateway's log has the cause");
        let (result, delivery, memory) = handled.await.map_err(panicked)?;
        (exchange.delivery, exchange.memory) = (delivery, Some(memory));
        result
    }
}
