//! `palisade run`: reads a model and its requests, and gets their answers from validators.
//!
//! `--estimate` stops once the job has its price, and `--no-wait` once a block has it. `--local` answers the
//! same requests on this machine.

mod answers;
mod inputs;
mod local;
mod order;
mod paid;
mod probe;
pub(crate) mod references;
mod requests;

use std::path::Path;

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_home::ChainGenesis;
use palisade_models::ModelStore;
use palisade_protocol::names::ListingName;
use palisade_sdk::requests::Tensor;
use palisade_sdk::{ModelHandle, Request};

use self::order::{CostArgs, DescribedJob};
use self::paid::PricedOrder;
use self::requests::RequestArgs;
use super::Context;
use super::job::save::SaveArgs;
use super::model::listings::suggest_listing;
use super::model::{self, MODEL_HELP};
use crate::client::checkpoint::CheckpointArg;
use crate::client::node_client::NodeClient;
use crate::client::records::KeepArg;
use crate::output::{Format, from_error};

#[cfg(node)]
const EXAMPLE_LISTING: Option<&str> = Some(palisade_testnet::example::LISTING);
/// Without a node there is no testnet.
#[cfg(not(node))]
const EXAMPLE_LISTING: Option<&str> = None;

#[derive(clap::Args, Debug)]
pub(crate) struct RunArgs {
    #[arg(help = MODEL_HELP)]
    model: String,
    /// MODEL is the name of an attack, which simulates a compromised runner. Only for local chains.
    #[arg(long, hide = true, conflicts_with_all = ["kind", "local"])]
    probe_attack: bool,
    #[command(flatten)]
    mode: ModeArgs,
    #[command(flatten)]
    requests: RequestArgs,
    #[command(flatten, next_help_heading = "Cost")]
    cost: CostArgs,
    /// Print the answers as CSV, with the columns reference, answer, score, reasons, error and id.
    #[arg(long, help_heading = "Results")]
    csv: bool,
    #[command(flatten, next_help_heading = "Results")]
    save: SaveArgs,
    #[command(flatten, next_help_heading = "Results")]
    keep: KeepArg,
    #[command(flatten)]
    checkpoint: CheckpointArg,
}

/// The alternatives to paying for a job and waiting for its answers.
#[derive(clap::Args, Debug)]
#[group(multiple = false)]
struct ModeArgs {
    /// Run the model on this machine, exactly as a validator would. This needs no node, costs nothing, and gives
    /// no proof.
    #[arg(
        long,
        help_heading = "Mode",
        conflicts_with_all = ["CostArgs", "proof", "keep", "checkpoint"]
    )]
    local: bool,
    /// Print the fuel limit and the price of the job, and what it costs to push the model. Nothing is paid.
    #[arg(long, help_heading = "Mode", conflicts_with_all = ["SaveArgs", "csv", "keep"])]
    estimate: bool,
    /// Pay for the job and print its id. `palisade job watch` gets its answers later.
    #[arg(long, help_heading = "Mode", conflicts_with_all = ["SaveArgs", "csv"])]
    no_wait: bool,
}

pub(crate) fn run(context: &Context, args: &RunArgs) -> Result<Exit> {
    check_destinations(context, args)?;
    if args.mode.local {
        let (model, requests) = args.requests.read(|| open_local(context, &args.model))?;
        return local::run(context, args, &model, &requests);
    }
    let waits = !args.mode.estimate && !args.mode.no_wait;
    if waits {
        palisade_terminal::hide_notes();
    }
    let context = &context.with_checkpoint(&args.checkpoint)?;
    let node = context
        .node_client()
        .map_err(|error| suggest_example(context, args, ErrorCode::ApiUnreachable, error))?;
    let chain = node.chain()?;
    let (model, requests) = read_job(context, &node, &chain, args).map_err(|error| {
        if chain.genesis.is_local() {
            suggest_example(context, args, ErrorCode::ListingUnknown, error)
        } else {
            error
        }
    })?;
    args.save.prepare_for(requests.len())?;
    if !waits && model.listing.is_none() {
        suggest_listing(context, &node.transport, &model.root());
    }
    let job = DescribedJob::new(context, &node, &chain, &args.cost, model, requests);
    if args.mode.estimate {
        return job.print_estimate(&node.client(&chain));
    }
    let order = PricedOrder::new(context, &node, &chain, &job, &args.keep)?;
    if waits { order.pay_and_wait(&node, args) } else { order.pay() }
}

/// If the model is the testnet's example and the error has this code, says how to get the example.
fn suggest_example(
    context: &Context,
    args: &RunArgs,
    code: ErrorCode,
    error: anyhow::Error,
) -> anyhow::Error {
    let problem = from_error(&error);
    if EXAMPLE_LISTING != Some(args.model.as_str()) || problem.code != code {
        return error;
    }
    let name = match context.global.net.as_str() {
        "default" => String::new(),
        name => format!(" --name {name}"),
    };
    let hint = format!(
        "`palisade testnet up --detach --example{name}` starts a testnet if none runs, and lists the \
         example model under this name."
    );
    problem.hint(hint).into()
}

/// Fails before anything is read or paid if the answers could not be printed or saved as asked.
fn check_destinations(context: &Context, args: &RunArgs) -> Result<()> {
    if args.csv && context.output.format != Format::Human {
        let problem =
            Problem::new(ErrorCode::Usage, "--csv and --output ask for different formats");
        return Err(problem.hint("Leave out one of them.").into());
    }
    if let Some(file) = args.save.proof_file().filter(|file| file.exists()) {
        refuse!(ErrorCode::FileExists, "--proof {}", file.display());
    }
    args.save.check_writable()
}

/// Opens a model without a node. A listing's name would be taken for a repository of Hugging Face.
fn open_local(context: &Context, name: &str) -> Result<ModelHandle> {
    let is_listing = name.parse::<ListingName>().is_ok() && !name.ends_with(".onnx");
    if is_listing && !Path::new(name).exists() && ModelStore::of_user().root_of(name).is_err() {
        let text = format!("--local asks no node, so it cannot use the listing {name}");
        let hint =
            "Leave out --local, or name a model of this machine: palisade model list --local";
        return Err(Problem::new(ErrorCode::Usage, text).hint(hint).into());
    }
    model::open(context, name, None)
}

/// Reads the requests, and opens the model or downloads its manifest.
fn read_job(
    context: &Context,
    node: &NodeClient,
    chain: &ChainGenesis,
    args: &RunArgs,
) -> Result<(ModelHandle, Vec<Request>)> {
    if args.probe_attack {
        if !chain.genesis.is_local() {
            refuse!(ErrorCode::ConfigChain, "the probe engine is for local chains");
        }
        // Every job has a request, although the probe reads none.
        return Ok((probe::model(&args.model), vec![Vec::<Tensor>::new().into()]));
    }
    let (model, requests) = args.requests.read(|| {
        // A missing network is reported before a download that may take minutes.
        node.transport.wait_until_ready()?;
        model::open(context, &args.model, Some(&node.transport))
    })?;
    let name = printable(&model.manifest.name);
    context.output.progress(&format!("model {name} ({} bytes)", model.manifest.file.size));
    Ok((model, requests))
}
