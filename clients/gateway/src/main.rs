//! A local server that speaks the APIs of OpenAI, Hugging Face and Cohere and the Open Inference Protocol,
//! pays for a job for each request, and answers only with what is proven.
//!
//! ```text
//! server -> routes -> a protocol's handler -> catalog: the model, its text and its trial runs
//!                                          -> generation | rows: text to tensors and back
//!                                          -> payer: limits, retries, stored proofs -> SDK -> nodes
//! ```
//! Reading order: `routes`, `server::dispatch`, `openai`, `payer`, `memory`.
//!
//! Invariants: status 200 is sent only after all outputs are verified. A transaction is on disk, and counted
//! against the limits, before any node sees it. A request that is refused costs nothing.
//!
//! It is not a service for others: whoever has the token spends its one wallet and reads its proofs.
#![forbid(unsafe_code)]

mod catalog;
mod cohere;
mod error;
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
mod request;
mod response;
mod routes;
mod rows;
mod server;
mod trial;

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};

use clap::Parser as _;
use palisade_api::{ErrorCode, Problem};

use crate::catalog::Catalog;
use crate::generation::Automata;
use crate::metrics::Metrics;
use crate::options::{Command, Options};
use crate::payer::Payer;

/// What all requests share.
struct Gateway {
    catalog: Catalog,
    automata: Automata,
    payer: Payer,
    metrics: Metrics,
}

fn main() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|mode| mode == palisade_text::WORKER_MODE) {
        return palisade_text::worker_main();
    }
    palisade_heap::keep_small();
    let options = Options::parse();
    let log = tracing_subscriber::fmt().with_writer(std::io::stderr).with_target(false);
    // actix logs every malformed request, which anybody can send.
    let log = log.with_env_filter("warn,palisade=info,actix_http=off");
    log.with_ansi(std::io::stderr().is_terminal()).init();
    let result = match &options.command {
        None => serve(&options),
        Some(Command::Token) => options.token().map(|token| println!("{token}")),
    };
    let Err(problem) = result else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {problem}\nnext:  {}\n{}", problem.hint, problem.to_json_line());
    ExitCode::from(problem.exit_code)
}

fn serve(options: &Options) -> Result<(), Problem> {
    let (tls, client) = (options.tls()?, options.client()?);
    let limits = options.limits(client.genesis())?;
    let models = options.models(client.genesis())?;
    let wallet = options.wallet(client.genesis())?;
    let token = options.token()?;
    let metrics = Metrics::new().map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    let catalog = Catalog::open(models)?;
    let payer = Payer::open(client, wallet, &options.state_dir(), limits, metrics.clone())?;
    server::run(
        Gateway { catalog, automata: Automata::default(), payer, metrics },
        options,
        &token,
        tls,
    )
}

/// Locks a mutex. No value in this crate is left inconsistent by a panic, so poisoning is ignored.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
