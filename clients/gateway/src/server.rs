//! The HTTP server: its start and its stop. [`dispatch`] takes a request to its handler, and the other
//! modules bound what a connection can take.

mod connections;
mod dispatch;
mod exchange;
mod listener;
mod stream;

use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Address;
use palisade_protocol::units::Amount;
use rustls::ServerConfig;
use tokio::signal::unix::{SignalKind, signal};

use self::dispatch::Shared;
use crate::Gateway;
use crate::options::Options;

/// What a gateway reports once it listens.
#[derive(Debug)]
pub struct Started {
    /// The address of the gateway, such as `http://127.0.0.1:8650`.
    pub url: String,
    /// The file with the bearer token.
    pub token_file: PathBuf,
    /// The account that pays.
    pub account: Address,
    /// The most that it spends in a day.
    pub daily_limit: Amount,
    /// The names of the models that it serves.
    pub models: Vec<String>,
}

/// Serves until SIGINT, or until SIGTERM and the end of the open requests. Jobs that are still running
/// then are on disk, where a retry finds them.
pub(crate) fn run(
    gateway: Gateway,
    options: &Options,
    token: &str,
    tls: Option<ServerConfig>,
    announce: &dyn Fn(&Started),
) -> Result<(), Problem> {
    let socket = TcpListener::bind(options.listen).map_err(|error| {
        Problem::new(ErrorCode::PortTaken, format!("{}: {error}", options.listen))
            .hint("Choose another address with --listen.")
    })?;
    let gateway = Arc::new(gateway);
    let (for_sweeper, for_follower) = (gateway.clone(), gateway.clone());
    std::thread::spawn(move || for_sweeper.payer.sweep_for_ever());
    std::thread::spawn(move || for_follower.payer.catch_up_for_ever());
    let served: io::Result<()> = actix_web::rt::System::new().block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", socket.local_addr()?);
        let server = listener::start(Shared::new(gateway.clone(), token), socket, tls)?;
        announce(&Started {
            url,
            token_file: options.token_path(),
            account: gateway.payer.account(),
            daily_limit: gateway.payer.limits().daily,
            models: gateway.catalog.list().into_iter().map(|model| model.name).collect(),
        });
        let handle = server.handle();
        actix_web::rt::spawn(async move {
            terminate.recv().await;
            handle.stop(true).await;
        });
        tokio::select! {
            stopped = server => stopped,
            _ = interrupt.recv() => Ok(()),
        }
    });
    served.map_err(|error| Problem::new(ErrorCode::Internal, error))
}
