//! HTTP server with TLS, for the API, metrics and administration.
//!
//! actix's `HttpServer` reports a connection only after its TLS handshake, and stops accepting
//! while too many handshakes are pending, so a few silent sockets would block all clients. This
//! module builds the server from actix's lower layers and registers each connection with the
//! [`ConnectionGuard`] before the handshake. The limits of plain HTTP then hold for TLS as well.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;

use actix_http::HttpService;
use actix_service::{
    IntoServiceFactory as _, ServiceFactoryExt as _, apply_fn_factory, map_config,
};
use actix_tls::accept::max_concurrent_tls_connect;
use actix_tls::accept::rustls_0_23::TlsStream;
use actix_web::dev::{AppConfig, Extensions, Server, Service as _};
use actix_web::rt::net::TcpStream;
use actix_web::{App, web};
use anyhow::Result;
use rustls::{ServerConfig, ServerConnection};

use super::connections::Connection;
use super::listeners::{
    BACKLOG, CONNECTIONS_PER_WORKER, ConnectionGuard, DISCONNECT_TIMEOUT, HEAD_TIMEOUT, KEEP_ALIVE,
    SHUTDOWN_SECONDS, WORKERS,
};
use crate::panic;
use crate::server::access::authorization::CertificateRole;
use crate::server::api_state::ApiState;
use crate::server::dispatch::{ListenerData, LocalAddress, dispatch};
use crate::tls::ClientRole;

/// Connections of one worker that are in their TLS handshake, by client address.
type Handshaking = Rc<RefCell<BTreeMap<SocketAddr, Connection>>>;

/// The role in a client's certificate. Only the admin listener requests client certificates, and
/// rustls has verified them during the handshake.
fn certificate_role(session: &ServerConnection) -> Option<CertificateRole> {
    let certificate = session.peer_certificates()?.first()?;
    ClientRole::of(certificate).map(|role| CertificateRole(role.into()))
}

/// Starts the server on threads of its own.
pub(super) fn start(
    shared: Arc<ApiState>,
    listener: ListenerData,
    socket: TcpListener,
    guard: ConnectionGuard,
    config: ServerConfig,
) -> Result<Server> {
    let (shared, listener) = (web::Data::from(shared), web::Data::new(listener));
    // Connections are limited already, so pending handshakes need no smaller limit.
    max_concurrent_tls_connect(CONNECTIONS_PER_WORKER);
    let worker = move || {
        panic::catch_on_this_thread();
        let app = App::new()
            .app_data(shared.clone())
            .app_data(listener.clone())
            .default_service(web::to(dispatch))
            .into_factory()
            .map_err(|error: actix_web::Error| error.error_response());
        let handshaking = Handshaking::default();
        let registered = handshaking.clone();
        let after_handshake = move |stream: &TlsStream<TcpStream>, data: &mut Extensions| {
            let (stream, session) = stream.get_ref();
            let peer = stream.peer_addr().ok();
            let connection = peer.and_then(|peer| registered.borrow_mut().remove(&peer));
            let (Some(connection), Ok(local)) = (connection, stream.local_addr()) else {
                return;
            };
            data.insert(connection);
            data.insert(LocalAddress(local));
            if let Some(role) = certificate_role(session) {
                data.insert(role);
            }
        };
        let http = HttpService::build()
            .keep_alive(KEEP_ALIVE)
            .client_request_timeout(HEAD_TIMEOUT)
            .client_disconnect_timeout(DISCONNECT_TIMEOUT)
            .on_connect_ext(after_handshake)
            .h1(map_config(app, |()| AppConfig::default()))
            .rustls_0_23(config.clone());
        let guard = guard.clone();
        // Runs for each accepted socket, before the handshake.
        apply_fn_factory(http, move |stream: TcpStream, http| {
            let peer = stream.peer_addr().ok();
            let admitted = peer.and_then(|peer| Some((peer, guard.register(&stream)?)));
            let serving = admitted.map(|(peer, connection)| {
                handshaking.borrow_mut().insert(peer, connection);
                (peer, http.call(stream))
            });
            let handshaking = handshaking.clone();
            async move {
                let Some((peer, serving)) = serving else {
                    return Ok(());
                };
                let result = serving.await;
                // If the handshake failed, the entry is still in the map.
                handshaking.borrow_mut().remove(&peer);
                result
            }
        })
    };
    let server = Server::build()
        .workers(WORKERS)
        .max_concurrent_connections(CONNECTIONS_PER_WORKER)
        .backlog(BACKLOG)
        .shutdown_timeout(SHUTDOWN_SECONDS)
        .disable_signals()
        .listen("api", socket, worker)?;
    Ok(server.run())
}
