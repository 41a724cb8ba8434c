//! The signer's metrics, at `/metrics` in plain HTTP.

use std::io;
use std::net::TcpListener;

use palisade_metrics::{DEFAULT_BUCKETS, Histogram, IntCounter, IntGauge, Registry};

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
        registry.add_program_metrics("signer")?;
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
        palisade_http::metrics::serve(socket, move || registry.text())
    }
}
