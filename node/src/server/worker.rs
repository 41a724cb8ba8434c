//! The only listener of a worker: `/metrics`, `/livez` and `/readyz`, in plain HTTP.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use palisade_http::{
    Body, Connections, Limits, Listener, Method, RequestHead, Response, Socket, StatusCode,
    response,
};
use palisade_metrics::Registry;
use palisade_pool::worker::WorkerHealth;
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
    health: watch::Receiver<WorkerHealth>,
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

fn answer(
    request: &RequestHead,
    registry: &Registry,
    health: &watch::Receiver<WorkerHealth>,
) -> Response {
    match (&request.method, request.uri.path()) {
        (&Method::GET | &Method::HEAD, "/metrics") => {
            palisade_http::metrics::answer(request, registry.text())
        }
        (&Method::GET | &Method::HEAD, "/livez") => {
            let is_stuck =
                health.borrow().age.as_ref().is_some_and(|age| age.elapsed() > STUCK_AFTER);
            probe(is_stuck.then_some("the worker is stuck; restart it"))
        }
        (&Method::GET | &Method::HEAD, "/readyz") => probe(health.borrow().problem.as_deref()),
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

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpStream;

    use super::*;

    #[test]
    fn a_starting_worker_answers_head_with_its_state() {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let (_sender, health) = watch::channel(WorkerHealth::default());
        serve_worker(socket, Registry::new(), health).unwrap();
        for (path, status) in [("/metrics", 200), ("/livez", 200), ("/readyz", 503)] {
            let mut stream = TcpStream::connect(address).unwrap();
            write!(stream, "HEAD {path} HTTP/1.1\r\nConnection: close\r\n\r\n").unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).unwrap();
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
            assert!(response.ends_with("\r\n\r\n"), "{response}");
        }
    }
}
