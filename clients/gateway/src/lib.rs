//! A local server that speaks the APIs of OpenAI, Hugging Face and Cohere and the Open Inference Protocol,
//! and answers only with what is proven. `palisade gateway` runs it.
//!
//! It translates each *call* of such an API into requests of the crate `requests`, pays for their jobs,
//! and translates the responses back. Tokenizers and chat templates run on validators.
//!
//! ```text
//! server -> routes -> a protocol's handler -> catalog: the model and its card
//!                                          -> generation | texts | ranking: the requests
//!                                          -> payer: limits, retries, stored proofs -> SDK -> nodes
//! ```
//! Reading order: `routes`, `server::dispatch`, `openai`, `payer`, `memory`.
//!
//! Invariants: status 200 is sent only after all outputs are verified. A transaction is on disk, and counted
//! against the limits, before any node sees it. A call that the gateway itself refuses costs nothing.
//!
//! It is not a service for others: whoever has the token spends its one wallet and reads its proofs.
#![forbid(unsafe_code)]

mod access;
mod catalog;
mod checks;
mod client_api;
mod cohere;
mod decision;
mod error;
mod faults;
mod fields;
mod generation;
mod health;
mod huggingface;
mod inference;
mod json;
mod memory;
mod metadata;
mod metrics;
mod openai;
mod openapi;
mod options;
mod payer;
mod proofs;
mod protocol;
mod ranking;
mod receipt;
mod request;
mod request_id;
mod response;
mod routes;
mod server;
mod tables;
mod texts;
mod timing;
mod trial;

use std::io::IsTerminal as _;
use std::sync::{Mutex, MutexGuard, PoisonError};

use palisade_api::{ErrorCode, Problem};
use palisade_sdk::{Client, Wallet};

pub use crate::access::Role;
use crate::catalog::Catalog;
use crate::checks::Checks;
use crate::faults::Faults;
use crate::metrics::Metrics;
pub use crate::metrics::metric_families;
use crate::options::Mode;
pub use crate::options::Options;
use crate::payer::Payer;
pub use crate::server::Started;
pub use crate::trial::Engine;
use crate::trial::Trials;

/// What all requests share.
struct Gateway {
    catalog: Catalog,
    checks: Checks,
    trials: Trials,
    payer: Payer,
    faults: Faults,
    metrics: Metrics,
    mode: Mode,
}

/// Runs the gateway until a signal stops it, and calls `announce` once it listens. It pays from `wallet`,
/// through the nodes of `client`. It also sets up the log and the allocator of the process.
///
/// # Errors
/// If an option does not suit the chain, or if the address or the state directory cannot be used.
pub fn serve(
    options: &Options,
    client: Client,
    wallet: Wallet,
    announce: &dyn Fn(&Started),
    engine: Box<dyn Engine>,
) -> Result<(), Problem> {
    palisade_heap::keep_small();
    let log = tracing_subscriber::fmt().with_writer(std::io::stderr).with_target(false);
    let log = log.with_env_filter("warn,palisade=info");
    log.with_ansi(std::io::stderr().is_terminal()).init();
    let tls = options.tls()?;
    let limits = options.limits(client.genesis())?;
    let models = options.models(client.genesis())?;
    let token = options.token()?;
    let metrics = Metrics::new().map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    let catalog = Catalog::open(models, client.transport())?;
    let payer =
        Payer::open(client, wallet, &options.state_dir(), limits, options.mode, metrics.clone())?;
    let (checks, trials, faults) = (Checks::default(), Trials::new(engine), Faults::default());
    let gateway = Gateway { catalog, checks, trials, payer, faults, metrics, mode: options.mode };
    server::run(gateway, options, &token, tls, announce)
}

/// Locks a mutex. No value in this crate is left inconsistent by a panic, so poisoning is ignored.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
