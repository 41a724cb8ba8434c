//! A local server that speaks the APIs of OpenAI, Hugging Face and Cohere and the Open Inference Protocol,
//! and answers only with what is proven. `palisade gateway` runs it.
//!
//! It translates each *call* of such an API into requests of the crate `requests`, pays for their jobs,
//! and translates the responses back. Tokenizers and chat templates run on validators.
//!
//! ```text
//! server   listener, routes, tokens and limits
//! apis     a handler for each route: OpenAI, Hugging Face, Cohere, Open Inference, Python's, records
//! calls    retries, cases, the queue of each model, and paying -> SDK -> nodes
//! models   the models that are served, and the checks of a request
//! shared   errors, responses, memory, metrics
//! ```
//! Each uses only those below it. Reading order: `server::routes`, `server::dispatch`, `apis::openai`, `calls`.
//!
//! Invariants: status 200 is sent only after all outputs are verified and recorded. A transaction is in the
//! database, and counted against the limits, before any node sees it. A call that the gateway itself refuses
//! costs nothing. Handlers are futures, so the number of threads does not depend on the number of calls.
//!
//! It is not a service for others: all callers spend one wallet, and share one database.
#![forbid(unsafe_code)]

mod apis;
mod calls;
mod models;
mod server;
mod shared;

use std::io::IsTerminal as _;
use std::sync::Arc;

use palisade_api::{ErrorCode, Problem};
use palisade_metrics::Family;
use palisade_records::{AnswerWords, Database};
use palisade_sdk::{Client, Wallet};

use crate::apis::gateway::Gateway;
pub use crate::apis::register::page::REGISTER_PATH;
use crate::calls::Payer;
use crate::models::catalog::Catalog;
pub use crate::models::trial::TrialEngine;
pub use crate::server::Started;
pub use crate::server::options::{GatewayOptions, LogFormat};
use crate::server::routes;
use crate::shared::blocking;
use crate::shared::metrics::Metrics;

/// Runs the gateway until a signal stops it, and calls `announce` once it listens. It pays from `wallet`,
/// through the nodes of `client`, and records into `database`. Neither has to answer yet. It also sets up
/// the log and the allocator of the process. `answer_words` describes answers in exported tables.
///
/// # Errors
/// If an option does not suit the chain, or if the address or the token file cannot be used.
pub fn serve(
    options: &GatewayOptions,
    client: Client,
    wallet: Wallet,
    database: Database,
    announce: &dyn Fn(&Started),
    engine: Box<dyn TrialEngine>,
    answer_words: AnswerWords,
) -> Result<(), Problem> {
    palisade_heap::tune_for_rows();
    start_log(options.log_format);
    let certificate = options.certificate()?;
    let limits = options.limits(client.genesis())?;
    let models = options.models(client.genesis())?;
    let token = options.token()?;
    let metrics =
        Metrics::new(routes::names()).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    blocking::start()?;
    let payer = Payer::new(
        &client,
        wallet,
        database.clone(),
        limits,
        options.mode,
        metrics.clone(),
        engine,
    );
    let nodes = payer.client().transport().each_node().map(|node| Arc::new(node.into())).collect();
    let gateway = Gateway {
        catalog: Catalog::open(models, client.transport())?,
        payer: Arc::new(payer),
        erasing: tokio::sync::Mutex::default(),
        counting: tokio::sync::Mutex::default(),
        checkpoint_nodes: nodes,
        answer_words,
        database,
        metrics,
        mode: options.mode,
    };
    server::run(gateway, options, &token, certificate, announce)
}

fn start_log(format: LogFormat) {
    let log = tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_env_filter("warn,palisade=info")
        // A line that cannot be written, as on a full disk, is lost. Reporting that on stderr would panic.
        .log_internal_errors(false);
    match format {
        LogFormat::Text => log.with_target(false).with_ansi(std::io::stderr().is_terminal()).init(),
        LogFormat::Json => {
            log.json().flatten_event(true).init();
            std::panic::set_hook(Box::new(|panic| tracing::error!("{panic}")));
        }
    }
}

/// Describes the metrics that only a gateway has, in the order of their names.
///
/// # Errors
/// If a metric has an invalid name, or two have the same name.
pub fn metric_families() -> Result<Vec<Family>, palisade_metrics::Error> {
    let mut families = Metrics::new(routes::names())?.families();
    families.retain(|family| family.name.contains("_gateway_"));
    Ok(families)
}
