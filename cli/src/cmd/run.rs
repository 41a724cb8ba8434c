//! `palisade run`: reads a model and its requests, and gets their answers from validators.
//!
//! `requests` takes the arguments, and `check` reads all their rows before anything is paid. `stream` then
//! reads them again in batches, has `paid` decide several at a time, and prints them in their order.
//!
//! `--estimate` stops once the jobs have their price, and `--no-wait` once a block has the job. `--local` answers
//! the same requests on this machine.

mod answers;
mod batch;
mod budget;
mod check;
mod estimate;
mod file_options;
mod inputs;
mod local;
mod no_wait;
mod order;
mod paid;
mod pipeline;
mod printer;
mod probe;
pub(crate) mod references;
mod requests;
mod snapshot;
mod stream;

use std::path::Path;

use anyhow::Result;
use palisade_api::members::Listing;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_home::ChainGenesis;
use palisade_inputs::References;
use palisade_models::ModelStore;
use palisade_protocol::digest::Digest;
use palisade_protocol::names::ListingName;
use palisade_sdk::requests::Tensor;
use palisade_sdk::{ModelHandle, Transport};

use self::answers::Layout;
use self::check::CheckedInput;
use self::order::{CostArgs, Terms};
use self::paid::Payer;
use self::printer::Style;
use self::requests::{RequestArgs, Requests};
use crate::answers::save::SaveArgs;
use crate::client::checkpoint::CheckpointArg;
use crate::client::node_client::NodeClient;
use crate::client::records::KeepArg;
use crate::context::Context;
use crate::models::source::{self, MODEL_HELP};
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
    /// Decide each case anew. Otherwise a request with a reference gets its recorded answer, for free, if this
    /// wallet has sent the same request to the same model before.
    #[arg(long, help_heading = "Cost")]
    again: bool,
    /// Print the answers as CSV, with the columns reference, answer, score, reasons, error, id, earlier and
    /// warnings.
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
    /// Print the fuel limit and the price of the jobs, and what it costs to push the model. Nothing is paid.
    #[arg(long, help_heading = "Mode", conflicts_with_all = ["SaveArgs", "csv", "keep"])]
    estimate: bool,
    /// Pay for one job and print its id. `palisade job watch` gets its answers later.
    #[arg(long, help_heading = "Mode", conflicts_with_all = ["SaveArgs", "csv"])]
    no_wait: bool,
}

pub(crate) fn run(context: &Context, args: &RunArgs) -> Result<Exit> {
    // Otherwise the thread of each batch keeps its own heap. If this fails, a file only takes more memory.
    let _is_small = palisade_heap::tune_for_rows();
    check_destinations(context, args)?;
    if args.mode.local {
        let inputs = args.requests.read()?;
        let model = open_local(context, &args.model)?;
        let requests = args.requests.for_model(&model, inputs)?;
        return local::run(context, args, &args.check(context, &model, &requests)?);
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
    let input = args.check(context, &model, &requests)?;
    args.save.prepare_for(input.rows)?;
    if !waits && model.listing.is_none() {
        suggest_listing(context, &node.transport, &model.root());
    }
    let terms = Terms::new(context, &node, &chain, &args.cost, &model);
    if args.mode.estimate {
        return terms.print_estimate(&node.client(&chain), &input);
    }
    let payer = Payer::new(context, &node, &chain, &terms, args)?;
    if waits { stream::decide(&payer, &input) } else { no_wait::submit(&payer, &input) }
}

impl RunArgs {
    fn check<'a>(
        &self,
        context: &Context,
        model: &'a ModelHandle,
        requests: &'a Requests<'a>,
    ) -> Result<CheckedInput<'a>> {
        let is_recorded = !self.mode.local && !self.mode.estimate;
        let needs_references =
            is_recorded && requests.has_file() && self.requests.reference.is_none();
        let references = if needs_references { References::Expected } else { References::Optional };
        check::check(context.output, model, requests, self.requests.reader_options(references))
    }

    fn layout(&self, context: &Context, input: &CheckedInput<'_>) -> Layout<'_> {
        let style = match context.output.format {
            Format::Human if self.csv => Style::Csv,
            Format::Human => Style::Text,
            Format::Json | Format::Jsonl => Style::Json,
        };
        Layout { style, save: &self.save, rows: input.rows, name_chars: input.name_chars }
    }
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
    source::open(context, name, None)
}

/// Copies the inputs, and opens the model or downloads its manifest.
fn read_job<'a>(
    context: &Context,
    node: &NodeClient,
    chain: &ChainGenesis,
    args: &'a RunArgs,
) -> Result<(ModelHandle, Requests<'a>)> {
    if args.probe_attack {
        if !chain.genesis.is_local() {
            refuse!(ErrorCode::ConfigChain, "the probe engine is for local chains");
        }
        // Every job has a request, although the probe reads none.
        let requests = args.requests.with_requests(vec![Vec::<Tensor>::new().into()]);
        return Ok((probe::model(&args.model), requests));
    }
    let inputs = args.requests.read()?;
    // A missing network is reported before a download that may take minutes.
    node.transport.wait_until_ready()?;
    let model = source::open(context, &args.model, Some(&node.transport))?;
    let requests = args.requests.for_model(&model, inputs)?;
    let name = printable(&model.manifest.name);
    context.output.progress(&format!("model {name} ({} bytes)", model.manifest.file.size));
    Ok((model, requests))
}

/// Tells the user of a listing that the job could name. It is never chosen for the user, because any member
/// can list any root, under any name.
fn suggest_listing(context: &Context, transport: &Transport, root: &Digest) {
    let mut all = transport.listings().into_iter().flatten();
    if let Some(Listing { name, .. }) =
        all.find(|it| it.model == *root && !it.suspended && !it.withdrawn)
    {
        context.output.progress(&format!(
            "note: this model is listed. With {name} as MODEL, the proof would show that name."
        ));
    }
}
