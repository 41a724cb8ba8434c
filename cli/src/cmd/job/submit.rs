//! `palisade job estimate` and `palisade job submit`.
//!
//! Both read the model and the requests, and let the SDK choose fuel limit and price. This program
//! contains the engine, so it offers the SDK a trial run for tensors. The fuel of a text follows from the
//! model's card, so its file is never downloaded for one.

use std::sync::OnceLock;

use anyhow::Result;
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_home::ChainGenesis;
use palisade_protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
use palisade_protocol::manifest::ModelKind;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::requests::{Task, Tensor};
use palisade_sdk::{
    Client, Inclusion, JobOrder, ModelHandle, PriorityFee, Quote, Request, SubmittedJob, Transport,
    TrialRun,
};
use serde::Serialize;

use super::requests::RequestArgs;
use super::{answer, probe};
use crate::client::node_client::NodeClient;
use crate::cmd::account::IncludedTx;
use crate::cmd::{Context, model};
use crate::estimate::{self, Estimate};
use crate::local;

/// The command that explains the arguments, used as a hint in errors.
const HELP: &str = "palisade job submit --help";

/// Arguments of `job estimate` and `job submit`.
#[derive(clap::Args, Debug)]
pub(crate) struct SubmitArgs {
    #[arg(long, required_unless_present = "probe_attack", help = model::MODEL_HELP)]
    model: Option<String>,
    /// Engine to use; `probe` simulates a compromised runner, on local chains only.
    #[arg(long, hide = true, default_value = "onnx")]
    engine: String,
    /// Name of the attack that the compromised runner tries.
    #[arg(long, hide = true)]
    probe_attack: Option<String>,
    #[command(flatten)]
    order: OrderArgs,
}

/// What a job asks, and what it may cost.
#[derive(clap::Args, Debug)]
pub(super) struct OrderArgs {
    #[command(flatten)]
    pub(super) requests: RequestArgs,
    /// Maximum fuel that the job may use, rounded up to 100000; by default from the model's card, or
    /// from a trial run on this machine.
    #[arg(long, help_heading = "Cost")]
    fuel_limit: Option<u64>,
    /// The most to spend on the job, its priority fee, retries, and the fee for pushing the model, such as
    /// 1.5PAL or 300000upal. The model's deposit does not count, because it is returned.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount, help_heading = "Cost")]
    max_price: Option<u64>,
    /// Fee for starting before other queued jobs; none by default. `auto` takes the node's suggestion,
    /// within --max-price or else up to the job's own price.
    #[arg(long, value_name = "AMOUNT|auto", help_heading = "Cost")]
    priority_fee: Option<PriorityFee>,
    /// Number of blocks after which a job that has not started expires, unless it is the next to start;
    /// by default those of about four minutes, plus the estimated wait for queued jobs.
    #[arg(long, help_heading = "Cost")]
    expiry: Option<u64>,
    /// Do not run tensors on this machine first. Texts never are.
    #[arg(long, help_heading = "Cost")]
    no_estimate: bool,
}

/// The job that the arguments describe.
pub(super) struct DescribedJob<'a> {
    context: &'a Context,
    args: &'a OrderArgs,
    transport: Transport,
    model: ModelHandle,
    requests: Vec<Request>,
    /// Whether the job is first run on this machine, which needs the model's file or a node that sends it.
    has_trial: bool,
    /// The run on this machine, if there was one.
    estimate: OnceLock<Estimate>,
}

/// The output of `job estimate`.
#[derive(Serialize)]
struct EstimateDocument {
    schema: &'static str,
    model: String,
    listing: Option<String>,
    engine: u16,
    fuel_limit: u64,
    lane: &'static str,
    max_price: String,
    priority_fee: String,
    suggested_priority_fee: String,
    queued_jobs: u64,
    model_fee: String,
    model_deposit: String,
    outcome: Option<&'static str>,
    remark: Option<String>,
}

/// The output of `job submit`. The id appears under two keys, because scripts may read either.
#[derive(Serialize)]
pub(super) struct SubmitDocument {
    #[serde(flatten)]
    tx: IncludedTx,
    job: String,
    job_id: String,
    model_fee: String,
    model_deposit: String,
    plan: EstimateDocument,
}

/// Runs `job estimate`: prices a job without submitting it.
pub(super) fn estimate(context: &Context, node: &NodeClient, args: &SubmitArgs) -> Result<Exit> {
    let chain = node.chain()?;
    let client = node.client(&chain);
    let submission = DescribedJob::read(context, node, &chain, args)?;
    let quote = match (submission.quote(&client), submission.estimate.get()) {
        // A run that fails has a price too.
        (Err(problem), Some(run)) if problem.code == ErrorCode::JobHopeless => {
            let limit = args.order.fuel_limit.map_or(run.fuel.max(Fuel(1)), Fuel);
            client.quote(&submission.order().with_fuel_limit(limit))?
        }
        (quote, _) => quote?,
    };
    context
        .output
        .document(&submission.plan(&quote), || format_quote(&quote, submission.estimate.get()));
    Ok(Exit::Ok)
}

impl<'a> DescribedJob<'a> {
    /// Reads the requests, and opens the model or downloads its manifest.
    pub(super) fn read(
        context: &'a Context,
        node: &NodeClient,
        chain: &ChainGenesis,
        args: &'a SubmitArgs,
    ) -> Result<Self> {
        let (model, requests) = if args.engine == "probe" || args.probe_attack.is_some() {
            // Every job has a request, although the probe reads none.
            (read_probe(chain, args)?, vec![Vec::<Tensor>::new().into()])
        } else if args.engine == "onnx" {
            let name = args.model.as_deref().unwrap_or_default();
            args.order.requests.read(|| model::open(context, name, Some(&node.transport)))?
        } else {
            let text = format!("--engine {}: this release has only onnx", args.engine);
            return Err(Problem::new(ErrorCode::Usage, text).hint(HELP).into());
        };
        let name = printable(&model.manifest.name);
        context.output.progress(&format!("model {name} ({} bytes)", model.manifest.file.size));
        Ok(Self::new(context, node, chain, &args.order, model, requests))
    }

    pub(super) fn new(
        context: &'a Context,
        node: &NodeClient,
        chain: &ChainGenesis,
        args: &'a OrderArgs,
        model: ModelHandle,
        requests: Vec<Request>,
    ) -> Self {
        let transport = node.transport.clone();
        let has_tensors = requests.iter().any(|it: &Request| it.body.task() == Task::Tensors);
        let can_download =
            || chain.genesis.params.access == Access::Open && !model.is_file_missing_at(&transport);
        let has_trial = model.manifest.kind == ModelKind::Onnx
            && has_tensors
            && !args.no_estimate
            && (!model.file.is_empty() || can_download());
        let estimate = OnceLock::new();
        Self { context, args, transport, model, requests, has_trial, estimate }
    }

    pub(super) fn order(&self) -> JobOrder<'_> {
        let args = self.args;
        JobOrder {
            model: &self.model,
            requests: &self.requests,
            fuel_limit: args.fuel_limit.map(Fuel),
            trial: self.has_trial.then_some(self),
            max_price: args.max_price.map(Amount),
            priority_fee: args.priority_fee.unwrap_or_default(),
            expiry_blocks: args.expiry,
        }
    }

    /// Prices the job. A limit that the user has given is tested by a run too.
    pub(super) fn quote(&self, client: &Client) -> Result<Quote, Problem> {
        let order = self.order();
        let quote = client.quote(&order)?;
        if let (Some(trial), Some(_)) = (order.trial, order.fuel_limit) {
            trial.fuel(order.model, order.requests, &client.params()?)?;
        }
        Ok(quote)
    }

    pub(super) fn document(&self, job: &SubmittedJob, inclusion: &Inclusion) -> SubmitDocument {
        SubmitDocument {
            tx: IncludedTx::new("palisade.job-submit/1", &job.tx, inclusion),
            job: job.id.to_string(),
            job_id: job.id.to_string(),
            model_fee: job.prior_costs.model_fee().to_string(),
            model_deposit: job.prior_costs.model_deposit().to_string(),
            plan: self.plan(&job.quote),
        }
    }

    fn plan(&self, quote: &Quote) -> EstimateDocument {
        EstimateDocument {
            schema: "palisade.job-estimate/1",
            model: self.model.root().to_string(),
            listing: self.model.listing.as_ref().map(ToString::to_string),
            engine: match self.model.manifest.kind {
                ModelKind::Onnx => ENGINE_ONNX,
                ModelKind::Probe => ENGINE_PROBE,
            },
            fuel_limit: quote.fuel_limit.0,
            lane: quote.lane.name(),
            max_price: quote.price.to_string(),
            priority_fee: quote.priority_fee.to_string(),
            suggested_priority_fee: quote.suggested_priority_fee.to_string(),
            queued_jobs: quote.queued_jobs,
            model_fee: quote.model_fee.to_string(),
            model_deposit: quote.model_deposit.to_string(),
            outcome: self.estimate.get().map(|estimate| estimate.outcome),
            remark: self.estimate.get().map(|estimate| estimate.remark.clone()),
        }
    }
}

impl TrialRun for DescribedJob<'_> {
    /// Runs are deterministic, so after a failed one the client would pay validators for the same failure.
    fn fuel(
        &self,
        model: &ModelHandle,
        requests: &[Request],
        params: &Params,
    ) -> Result<Fuel, Problem> {
        if model.file.is_empty()
            && let Some(why) = local::missing_sandbox()?
        {
            let text = format!("a model from the network is not run without a sandbox: {why}");
            return Err(Problem::new(ErrorCode::CheckSandbox, text)
                .hint("Give the model's file, or add --no-estimate."));
        }
        let download = || ModelHandle::download(&self.transport, &model.root());
        let downloaded = model.file.is_empty().then(download).transpose()?;
        let model = downloaded.as_ref().unwrap_or(model);
        let mut run = estimate::run(self.context, model, requests, params)?;
        if let Some(limit) = self.args.fuel_limit {
            run.apply_fuel_limit(Fuel(limit).rounded_up());
        }
        let run = self.estimate.get_or_init(|| run);
        if run.outcome != "ok" {
            let problem =
                Problem::new(ErrorCode::JobHopeless, format!("{}: {}", run.outcome, run.remark));
            return Err(answer::with_advice(problem, run.first_error()));
        }
        Ok(run.fuel_limit)
    }
}

fn format_quote(quote: &Quote, run: Option<&Estimate>) -> String {
    let outcome = run.map_or("not run", |run| run.outcome);
    let [price, fee, suggested] =
        [quote.price, quote.priority_fee, quote.suggested_priority_fee].map(|it| format_pal(it.0));
    let fuel = quote.fuel_limit;
    let lane = quote.lane.name();
    let queued = quote.queued_jobs;
    let lines = [
        Some(format!("outcome {outcome}, fuel {fuel} in the {lane} lane, locks {price}")),
        run.filter(|run| run.outcome != "ok").map(|run| format!("why: {}", run.remark)),
        Some("it pays for its run, for a tenth of its unused fuel, and for a load if the model was idle; \
              the rest is refunded".to_owned()),
        (quote.priority_fee.0 > 0).then(|| format!("that includes a priority fee of {fee}")),
        (quote.model_fee.0 > 0 || quote.model_deposit.0 > 0).then(|| {
            format!(
                "the model is pushed first, for a fee of {} and a deposit of {}, which is returned",
                format_pal(quote.model_fee.0),
                format_pal(quote.model_deposit.0)
            )
        }),
        (queued > 0).then(|| match quote.suggested_priority_fee.0 {
            0 => format!("jobs in the queue: {queued}; they wait for validators to become available"),
            _ => format!("jobs in the queue: {queued}; a priority fee of {suggested} passes them"),
        }),
    ];
    lines.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

fn read_probe(chain: &ChainGenesis, args: &SubmitArgs) -> Result<ModelHandle, Problem> {
    if !chain.genesis.is_local() {
        refuse!(ErrorCode::ConfigChain, "the probe engine is for local chains");
    }
    let missing =
        || Problem::new(ErrorCode::Usage, "the probe engine needs --probe-attack").hint(HELP);
    args.probe_attack.as_deref().map(probe::model).ok_or_else(missing)
}
