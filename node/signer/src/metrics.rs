//! The signer's metrics, at `/metrics` in plain HTTP.

use std::io;
use std::net::TcpListener;

use actix_web::dev::Server;
use actix_web::{App, HttpResponse, HttpServer, web};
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

    /// Creates the server, which runs when it is polled.
    pub(crate) fn server(&self, listener: TcpListener) -> io::Result<Server> {
        let registry = web::Data::new(self.registry.clone());
        let app =
            move || App::new().app_data(registry.clone()).route("/metrics", web::get().to(scrape));
        let server = HttpServer::new(app).workers(1).max_connections(CONNECTIONS_MAX);
        Ok(server.disable_signals().listen(listener)?.run())
    }
}

async fn scrape(registry: web::Data<Registry>) -> io::Result<HttpResponse> {
    let text = TextEncoder::new().encode_to_string(&registry.gather()).map_err(io::Error::other)?;
    Ok(HttpResponse::Ok().content_type(TEXT_FORMAT).body(text))
}
