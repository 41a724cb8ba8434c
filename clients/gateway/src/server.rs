//! The HTTP server: its start and its stop. [`dispatch`] takes a request to its handler, and the other
//! modules bound what a connection can take.

mod connections;
mod dispatch;
mod exchange;
mod listener;
mod stream;

use std::io::{self, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use rustls::ServerConfig;
use tokio::signal::unix::{SignalKind, signal};

use self::dispatch::Shared;
use crate::Gateway;
use crate::options::{Format, Options};

/// What `--output json` prints.
#[derive(serde::Serialize)]
struct Started<'a> {
    schema: &'static str,
    url: &'a str,
    token_file: String,
    account: String,
    daily_limit: String,
    models: Vec<String>,
}

/// Serves until SIGINT, or until SIGTERM and the end of the open requests. Jobs that are still running
/// then are on disk, where a retry finds them.
pub(crate) fn run(
    gateway: Gateway,
    options: &Options,
    token: &str,
    tls: Option<ServerConfig>,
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
        announce(&gateway, options, &url);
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

fn announce(gateway: &Gateway, options: &Options, url: &str) {
    let (account, limit) = (gateway.payer.account(), gateway.payer.limits().daily);
    let models: Vec<String> = gateway.catalog.list().into_iter().map(|model| model.name).collect();
    let token = options.token_path().display().to_string();
    let text = match options.output {
        Format::Json => serde_json::to_string(&Started {
            schema: "palisade.gateway/1",
            url,
            token_file: token,
            account: account.to_string(),
            daily_limit: limit.to_string(),
            models,
        })
        .expect("all keys are strings"),
        Format::Human => {
            let models = match models.join(", ") {
                none if none.is_empty() => "none yet; palisade model import SOURCE".to_owned(),
                names => names,
            };
            format!(
                "pays    from {account}, up to {} a day\nmodels  {models}\n\
                 next:   export OPENAI_BASE_URL={url}/v1 OPENAI_API_KEY=$(cat {token})",
                format_pal(limit.0)
            )
        }
    };
    drop(writeln!(std::io::stdout(), "{text}"));
}
