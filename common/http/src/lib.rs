//! The HTTP/1.1 listener of the node, the gateway, the worker and the signer. hyper parses requests;
//! this crate decides which connections are served, and for how long.
//!
//! ```no_run
//! use std::net::TcpListener;
//! use std::sync::Arc;
//!
//! use palisade_http::{Body, Connections, Limits, Listener, Socket, StatusCode, response};
//!
//! let socket = Socket::Tcp(TcpListener::bind("127.0.0.1:8080")?, None);
//! let listener = Listener::new(socket, Connections::new(Limits::default()));
//! let server = listener.start(Arc::new(|head, _body| {
//!     let text = format!("you asked for {}\n", head.uri.path());
//!     Box::pin(async move { response(StatusCode::OK, "text/plain", Body::new(text)) })
//! }))?;
//! server.join();
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! ```text
//! Listener -> Connections: admits or evicts -> TLS -> hyper -> Handler(RequestHead, IncomingBody) -> Response
//! ```
//! Reading order: [`Limits`], `listener`, `exchange`, `connections`.
//!
//! Invariants: a connection counts against the limits before anything is read from it. It has one
//! request at a time, and buffers of a fixed size whatever its client sends or fails to read.
//!
//! It has no routes but that of [`metrics`], and does not limit the size of a body: the handler does,
//! as it reads. `docs/design/network.md` says why it uses no web framework.
#![forbid(unsafe_code)]

mod connections;
mod exchange;
mod limits;
mod listener;
pub mod metrics;
mod request;
mod response;
#[cfg(test)]
mod tests;
mod tls;

pub use hyper::body::Bytes;
pub use hyper::http::{Method, StatusCode, Uri, header, uri};

pub use self::connections::{
    CONNECTIONS_PER_NETWORK, ConnectionHandle, Connections, MemoryBudget, network_of,
};
pub use self::exchange::Handler;
pub use self::limits::{Admission, Limits};
pub use self::listener::{Listener, Server, Socket};
pub use self::request::{IncomingBody, Peer, RequestHead};
pub use self::response::{Body, Response, response};
