//! The only listener of a worker: `/metrics`, `/livez` and `/readyz`, in plain HTTP.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use palisade_http::{
    Body, Connections, Limits, Listener, Method, Request, Response, Socket, StatusCode, response,
};
use palisade_metrics::Registry;
use palisade_pool::worker::Health;
use tokio::sync::watch;

use crate::panic;

/// The event loop runs every second, and counts as stuck after this time.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// Leaves most descriptors to the sandboxes.
const CONNECTIONS_MAX: usize = 128;

/// Starts the server, which runs until the process ends.
pub(crate) fn serve_worker(
    socket: TcpListener,
    registry: Registry,
    health: watch::Receiver<Health>,
) -> Result<()> {
    registry.add_program_metrics("worker")?;
    let limits = Limits { connections_max: CONNECTIONS_MAX, ..Limits::default() };
    let mut listener = Listener::new(Socket::Tcp(socket, None), Connections::new(limits));
    listener.on_thread_start = panic::catch_on_this_thread;
    listener.start(Arc::new(move |request, _| {
        Box::pin(std::future::ready(answer(&request, &registry, &health)))
    }))?;
    Ok(())
}

fn answer(request: &Request, registry: &Registry, health: &watch::Receiver<Health>) -> Response {
    match (&request.method, request.uri.path()) {
        (&Method::GET, "/metrics") => palisade_http::metrics::answer(request, registry.text()),
        (&Method::GET, "/livez") => {
            let is_stuck =
                health.borrow().age.as_ref().is_some_and(|age| age.elapsed() > STUCK_AFTER);
            probe(is_stuck.then_some("the worker is stuck; restart it"))
        }
        (&Method::GET, "/readyz") => probe(health.borrow().problem.as_deref()),
        _ => text(StatusCode::NOT_FOUND, "a worker serves GET /metrics, /livez and /readyz"),
    }
}

fn probe(problem: Option<&str>) -> Response {
    match problem {
        None => text(StatusCode::OK, "ok"),
        Some(problem) => text(StatusCode::SERVICE_UNAVAILABLE, problem),
    }
}

fn text(status: StatusCode, line: &str) -> Response {
    response(status, "text/plain; charset=utf-8", Body::new(format!("{line}\n")))
}
