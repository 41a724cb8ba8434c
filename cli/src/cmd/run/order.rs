//! The job that the arguments of `palisade run` describe, and its price.
//!
//! The SDK chooses fuel limit and price. This program contains the engine, so it offers the SDK a trial run
//! for tensors. The fuel of a text follows from the model's card, so its file is never downloaded for one.

use std::sync::OnceLock;

use anyhow::Result;
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::ChainGenesis;
use palisade_protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
use palisade_protocol::manifest::ModelKind;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::requests::Task;
use palisade_sdk::{
    Client, Inclusion, JobOrder, ModelHandle, PriorityFee, Quote, Request, SubmittedJob, Transport,
    TrialRun,
};
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::account::IncludedTx;
use crate::cmd::job::answer;
use crate::estimate::{self, Estimate};
use crate::local;

/// What a job may cost.
#[derive(clap::Args, Debug)]
pub(super) struct CostArgs {
    /// Maximum fuel that the job may use, rounded up to 100000; by default from the model's card, or
    /// from a trial run on this machine.
    #[arg(long, value_name = "FUEL")]
    fuel_limit: Option<u64>,
    /// The most to spend on the job, its priority fee, retries, and the fee for pushing the model, such as
    /// 1.5PAL or 300000upal. The model's deposit does not count, because it is returned.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount)]
    max_price: Option<u64>,
    /// Fee for starting before other queued jobs; none by default. `auto` takes the node's suggestion,
    /// within --max-price or else up to the job's own price.
    #[arg(long, value_name = "AMOUNT|auto")]
    priority_fee: Option<PriorityFee>,
    /// Number of blocks after which a job that has not started expires, unless it is the next to start;
    /// by default those of about four minutes, plus the estimated wait for queued jobs. With this option, a
    /// job also waits for validators that are missing.
    #[arg(long, value_name = "BLOCKS")]
    expiry: Option<u64>,
    /// Skip the trial run on this machine, which measures the fuel of tensors. Texts and rows need none.
    #[arg(long)]
    no_trial: bool,
}

/// The job that the arguments describe.
pub(super) struct DescribedJob<'a> {
    context: &'a Context,
    args: &'a CostArgs,
    transport: Transport,
    model: ModelHandle,
    requests: Vec<Request>,
    /// Whether the job is first run on this machine, which needs the model's file or a node that sends it.
    has_trial: bool,
    /// The run on this machine, if there was one.
    estimate: OnceLock<Estimate>,
}

/// The output of `run --estimate`.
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

/// The output of `run --no-wait`. The id appears under two keys, because scripts may read either.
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

impl<'a> DescribedJob<'a> {
    pub(super) fn new(
        context: &'a Context,
        node: &NodeClient,
        chain: &ChainGenesis,
        args: &'a CostArgs,
        model: ModelHandle,
        requests: Vec<Request>,
    ) -> Self {
        let transport = node.transport.clone();
        let has_tensors = requests.iter().any(|it: &Request| it.body.task() == Task::Tensors);
        let can_download =
            || chain.genesis.params.access == Access::Open && !model.is_file_missing_at(&transport);
        let has_trial = model.manifest.kind == ModelKind::Onnx
            && has_tensors
            && !args.no_trial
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

    pub(super) fn print_estimate(&self, client: &Client) -> Result<Exit> {
        let quote = match (self.quote(client), self.estimate.get()) {
            // A run that fails has a price too.
            (Err(problem), Some(run)) if problem.code == ErrorCode::JobHopeless => {
                let limit = self.args.fuel_limit.map_or(run.fuel.max(Fuel(1)), Fuel);
                client.quote(&self.order().with_fuel_limit(limit))?
            }
            (quote, _) => quote?,
        };
        let text = || format_quote(&quote, self.estimate.get());
        self.context.output.document(&self.plan(&quote), text);
        Ok(Exit::Ok)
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
                .hint("Give the model's file, or add --no-trial."));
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
