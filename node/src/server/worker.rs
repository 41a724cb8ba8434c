//! The only listener of a worker: `/metrics`, `/livez` and `/readyz`, in plain HTTP.

use std::net::TcpListener;
use std::time::Duration;

use actix_web::dev::Server;
use actix_web::{App, HttpResponse, HttpServer, web};
use anyhow::Result;
use palisade_metrics::Registry;
use palisade_pool::worker::Health;
use prometheus::{TEXT_FORMAT, TextEncoder};
use tokio::sync::watch;

use super::metrics::add_program_metrics;
use super::transport::listeners::{DISCONNECT_TIMEOUT, HEAD_TIMEOUT};
use crate::panic;

/// The event loop runs every second, and counts as stuck after this time.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// Leaves most descriptors to the sandboxes.
const CONNECTIONS_MAX: usize = 128;

type SharedHealth = web::Data<watch::Receiver<Health>>;

/// Creates the server, which runs when it is polled.
pub(crate) fn worker_server(
    listener: TcpListener,
    registry: Registry,
    health: watch::Receiver<Health>,
) -> Result<Server> {
    add_program_metrics(&registry)?;
    let (registry, health) = (web::Data::new(registry), web::Data::new(health));
    let server = HttpServer::new(move || {
        panic::catch_on_this_thread();
        App::new()
            .app_data(registry.clone())
            .app_data(health.clone())
            .route("/metrics", web::get().to(metrics))
            .route("/livez", web::get().to(livez))
            .route("/readyz", web::get().to(readyz))
    });
    let server = server
        .workers(1)
        .max_connections(CONNECTIONS_MAX)
        .keep_alive(None)
        .client_request_timeout(HEAD_TIMEOUT)
        .client_disconnect_timeout(DISCONNECT_TIMEOUT)
        .disable_signals();
    Ok(server.listen(listener)?.run())
}

async fn metrics(registry: web::Data<Registry>) -> HttpResponse {
    match TextEncoder::new().encode_to_string(&registry.gather()) {
        Ok(text) => HttpResponse::Ok().content_type(TEXT_FORMAT).body(text),
        Err(error) => HttpResponse::InternalServerError().body(error.to_string()),
    }
}

async fn livez(health: SharedHealth) -> HttpResponse {
    let is_stuck = health.borrow().age.as_ref().is_some_and(|age| age.elapsed() > STUCK_AFTER);
    probe(is_stuck.then_some("the worker is stuck; restart it"))
}

async fn readyz(health: SharedHealth) -> HttpResponse {
    probe(health.borrow().problem.as_deref())
}

fn probe(problem: Option<&str>) -> HttpResponse {
    let mut response =
        problem.map_or_else(HttpResponse::Ok, |_| HttpResponse::ServiceUnavailable());
    response
        .content_type("text/plain; charset=utf-8")
        .body(format!("{}\n", problem.unwrap_or("ok")))
}
