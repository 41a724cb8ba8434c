//! The jobs that the arguments of `palisade run` describe, and their price.
//!
//! The SDK chooses fuel limit and price. This program contains the engine, so it offers the SDK a trial run
//! for tensors. The fuel of a text follows from the model's card, so its file is never downloaded for one.

use std::sync::OnceLock;

use anyhow::{Context as _, Result};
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

use super::check::CheckedInput;
use super::estimate::{self, Estimate};
use crate::answers::answer;
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::local::{self, LocalModel};
use crate::transactions::included::IncludedTx;

pub(super) const SUBMIT_SCHEMA: &str = "palisade.job-submit/1";

/// What a job may cost.
#[derive(clap::Args, Debug)]
pub(super) struct CostArgs {
    /// Maximum fuel that each job may use, rounded up to 100000; by default from the model's card, or
    /// from a trial run on this machine.
    #[arg(long, value_name = "FUEL")]
    fuel_limit: Option<u64>,
    /// The most to spend on all jobs together, their priority fees, retries, and the fee for pushing the model, such as
    /// 1.5PAL or 300000upal. The model's deposit does not count, because it is returned.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount)]
    max_price: Option<u64>,
    /// Fee of each job for starting before other queued jobs; none by default. `auto` takes the node's suggestion,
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

/// What all jobs of a command have in common.
pub(super) struct Terms<'a> {
    context: &'a Context,
    args: &'a CostArgs,
    transport: Transport,
    access: Access,
    pub(super) model: &'a ModelHandle,
}

/// One job.
pub(super) struct DescribedJob<'a> {
    terms: &'a Terms<'a>,
    requests: &'a [Request],
    /// Whether the job is first run on this machine, which needs the model's file or a node that sends it.
    has_trial: bool,
    /// The run on this machine, if there was one.
    estimate: OnceLock<Estimate>,
}

/// The output of `run --estimate`. Fuel, price and priority fee are those of all jobs together.
#[derive(Serialize)]
struct EstimateDocument {
    schema: &'static str,
    model: String,
    listing: Option<String>,
    engine: u16,
    jobs: usize,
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

impl<'a> Terms<'a> {
    pub(super) fn new(
        context: &'a Context,
        node: &NodeClient,
        chain: &ChainGenesis,
        args: &'a CostArgs,
        model: &'a ModelHandle,
    ) -> Self {
        let transport = node.transport.clone();
        Self { context, args, transport, access: chain.genesis.params.access, model }
    }

    pub(super) fn max_price(&self) -> Option<Amount> {
        self.args.max_price.map(Amount)
    }

    pub(super) fn job<'b>(&'b self, requests: &'b [Request]) -> DescribedJob<'b> {
        let model = self.model;
        let has_tensors = requests.iter().any(|it: &Request| it.body.task() == Task::Tensors);
        let can_download =
            || self.access == Access::Open && !model.is_file_missing_at(&self.transport);
        let has_trial = model.manifest.kind == ModelKind::Onnx
            && has_tensors
            && !self.args.no_trial
            && (!model.file.is_empty() || can_download());
        DescribedJob { terms: self, requests, has_trial, estimate: OnceLock::new() }
    }

    /// Prices all good rows. It needs no wallet, and so does not know which cases are decided.
    pub(super) fn print_estimate(&self, client: &Client, input: &CheckedInput<'_>) -> Result<Exit> {
        let params = client.params()?;
        let mut total: Option<Quote> = None;
        let mut trial = None;
        let mut jobs = 0;
        for batch in input.batches(&params) {
            let batch = batch?;
            if batch.requests.is_empty() {
                continue;
            }
            let job = self.job(&batch.requests);
            let quote = job.quote_despite_failure(client)?;
            total = Some(total.map_or(quote, |total| sum(total, &quote)));
            trial = trial.or(job.estimate.into_inner());
            jobs += 1;
        }
        let total = total.context("no row is left")?;
        if jobs > 1 {
            self.check_limit(total.price.saturating_add(total.model_fee))?;
        }
        let document = EstimateDocument { jobs, ..self.plan(&total, trial.as_ref()) };
        self.context.output.document(&document, || format_quote(&total, jobs, trial.as_ref()));
        Ok(Exit::Ok)
    }

    /// Fails if the price of several jobs exceeds `--max-price`.
    pub(super) fn check_limit(&self, total: Amount) -> Result<(), Problem> {
        let Some(limit) = self.max_price().filter(|limit| total > *limit) else { return Ok(()) };
        let [total, limit] = [total, limit].map(|amount| format_pal(amount.0));
        let text = format!("these rows may cost up to {total}, but the limit is {limit}");
        Err(Problem::new(ErrorCode::JobPriceLimit, text))
    }

    fn plan(&self, quote: &Quote, trial: Option<&Estimate>) -> EstimateDocument {
        EstimateDocument {
            schema: "palisade.job-estimate/1",
            model: self.model.root().to_string(),
            listing: self.model.listing.as_ref().map(ToString::to_string),
            engine: match self.model.manifest.kind {
                ModelKind::Onnx => ENGINE_ONNX,
                ModelKind::Probe => ENGINE_PROBE,
            },
            jobs: 1,
            fuel_limit: quote.fuel_limit.0,
            lane: quote.lane.name(),
            max_price: quote.price.to_string(),
            priority_fee: quote.priority_fee.to_string(),
            suggested_priority_fee: quote.suggested_priority_fee.to_string(),
            queued_jobs: quote.queued_jobs,
            model_fee: quote.model_fee.to_string(),
            model_deposit: quote.model_deposit.to_string(),
            outcome: trial.map(|estimate| estimate.outcome),
            remark: trial.map(|estimate| estimate.remark.clone()),
        }
    }
}

fn sum(mut total: Quote, other: &Quote) -> Quote {
    total.fuel_limit = total.fuel_limit.saturating_add(other.fuel_limit);
    total.price = total.price.saturating_add(other.price);
    total.priority_fee = total.priority_fee.saturating_add(other.priority_fee);
    total
}

impl DescribedJob<'_> {
    pub(super) fn order(&self) -> JobOrder<'_> {
        let args = self.terms.args;
        JobOrder {
            model: self.terms.model,
            requests: self.requests,
            fuel_limit: args.fuel_limit.map(Fuel),
            trial: self.has_trial.then_some(self),
            max_price: args.max_price.map(Amount),
            priority_fee: args.priority_fee.unwrap_or_default(),
            expiry_blocks: args.expiry,
        }
    }

    /// The SDK makes no trial run if the user has given a fuel limit, but that may be too low.
    pub(super) fn try_given_limit(&self, client: &Client) -> Result<(), Problem> {
        let order = self.order();
        if let (Some(trial), Some(_)) = (order.trial, order.fuel_limit) {
            // This refuses a limit that no job may have.
            client.quote(&order)?;
            trial.fuel(order.model, order.requests, &client.params()?)?;
        }
        Ok(())
    }

    /// A run that fails has a price too.
    fn quote_despite_failure(&self, client: &Client) -> Result<Quote, Problem> {
        let quote = self.try_given_limit(client).and_then(|()| client.quote(&self.order()));
        match (quote, self.estimate.get()) {
            (Err(problem), Some(run)) if problem.code == ErrorCode::JobHopeless => {
                let limit = self.terms.args.fuel_limit.map_or(run.fuel.max(Fuel(1)), Fuel);
                client.quote(&self.order().with_fuel_limit(limit))
            }
            (quote, _) => quote,
        }
    }

    pub(super) fn document(&self, job: &SubmittedJob, inclusion: &Inclusion) -> SubmitDocument {
        SubmitDocument {
            tx: IncludedTx::new(SUBMIT_SCHEMA, &job.tx, inclusion),
            job: job.id.to_string(),
            job_id: job.id.to_string(),
            model_fee: job.prior_costs.model_fee().to_string(),
            model_deposit: job.prior_costs.model_deposit().to_string(),
            plan: self.terms.plan(&job.quote, self.estimate.get()),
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
        let download = || ModelHandle::download(&self.terms.transport, &model.root());
        let downloaded = model.file.is_empty().then(download).transpose()?;
        let model = downloaded.as_ref().unwrap_or(model);
        let context = self.terms.context;
        let loaded = LocalModel::new(context.output, model)?;
        let mut run = estimate::run(context, &loaded, model, requests, params)?;
        if let Some(limit) = self.terms.args.fuel_limit {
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

fn format_quote(quote: &Quote, jobs: usize, run: Option<&Estimate>) -> String {
    let outcome = run.map_or("not run", |run| run.outcome);
    let [price, fee, suggested] =
        [quote.price, quote.priority_fee, quote.suggested_priority_fee].map(|it| format_pal(it.0));
    let fuel = quote.fuel_limit;
    let lane = quote.lane.name();
    let queued = quote.queued_jobs;
    let lines = [
        Some(format!("outcome {outcome}, fuel {fuel} in the {lane} lane, locks {price}")),
        (jobs > 1).then(|| format!("that is the sum of {jobs} jobs; cases that are decided already cost nothing")),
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
