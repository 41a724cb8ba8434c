//! The signer's metrics, at `/metrics` in plain HTTP.

use std::io;
use std::net::TcpListener;
use std::sync::Arc;

use palisade_http::{
    Body, Connections, Limits, Listener, Method, Request, Response, Socket, StatusCode, response,
};
use palisade_metrics::{DEFAULT_BUCKETS, Histogram, IntCounter, IntGauge, Registry};
use prometheus::{TEXT_FORMAT, TextEncoder};

/// Leaves the descriptors to the nodes and the sign-state.
const CONNECTIONS_MAX: usize = 16;

#[derive(Clone)]
pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) height: IntGauge,
    pub(crate) duration: Histogram,
    pub(crate) refusals: IntCounter,
    pub(crate) failed_handshakes: IntCounter,
}

impl Metrics {
    pub(crate) fn new() -> Result<Self, palisade_metrics::Error> {
        let registry = Registry::new();
        registry.add_process_metrics()?;
        Ok(Self {
            height: registry.gauge("palisade_signer_height", "Height of the watermark")?,
            duration: registry.histogram(
                "palisade_signer_duration_seconds",
                "Time that the key took for a signature",
                DEFAULT_BUCKETS,
            )?,
            refusals: registry.counter(
                "palisade_signer_refusals_total",
                "Requests of nodes that were refused or failed",
            )?,
            failed_handshakes: registry.counter(
                "palisade_signer_failed_handshakes_total",
                "Connections that did not authenticate as one of the nodes",
            )?,
            registry,
        })
    }

    /// Starts the server, which runs until the process ends.
    pub(crate) fn serve(&self, socket: TcpListener) -> io::Result<()> {
        let registry = self.registry.clone();
        let limits = Limits { connections_max: CONNECTIONS_MAX, ..Limits::default() };
        let listener = Listener::new(Socket::Tcp(socket, None), Connections::new(limits));
        listener.start(Arc::new(move |request, _| {
            Box::pin(std::future::ready(scrape(&request, &registry)))
        }))?;
        Ok(())
    }
}

fn scrape(request: &Request, registry: &Registry) -> Response {
    if request.method != Method::GET || request.uri.path() != "/metrics" {
        return response(StatusCode::NOT_FOUND, "text/plain", Body::new("use GET /metrics\n"));
    }
    match TextEncoder::new().encode_to_string(&registry.gather()) {
        Ok(page) => response(StatusCode::OK, TEXT_FORMAT, Body::new(page)),
        Err(error) => {
            response(StatusCode::INTERNAL_SERVER_ERROR, "text/plain", Body::new(error.to_string()))
        }
    }
}
