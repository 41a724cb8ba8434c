//! `palisade job …`: submits jobs, follows them and prints their results.
//!
//! A job is one paid run of an ONNX model by a committee of validators. A seat is one validator's
//! place in that committee.

pub(super) mod inputs;
mod limits;
pub(super) mod outputs;
mod probe;
mod seats;
mod submit;
mod text;
mod watch;

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::Exit;
use api::amount::format_pal;
use api::events::Event;
use api::jobs::Job;
use clap::Subcommand;
use palisade_sdk::Transport;
use protocol::digest::JobId;
use protocol::tx::{CancelJob, TxBody};
use serde::Serialize;

pub(crate) use self::submit::SubmitArgs;
use self::text::{format_event, format_job};
use super::Context;
use super::account::IncludedTx;
use crate::client::node_client::NodeClient;

#[derive(Subcommand, Debug)]
pub(crate) enum JobCommand {
    /// Run the job once on this machine and print its price.
    Estimate(SubmitArgs),
    /// Submit a job. Outputs of up to 4 KiB are public, and so is the input if results differ.
    Submit {
        #[command(flatten)]
        args: SubmitArgs,
        /// Follow the job to its end (implied by --output-dir). Ctrl-C detaches; the job continues.
        #[arg(long)]
        watch: bool,
        #[command(flatten)]
        save: SaveArgs,
    },
    /// Follow a job to its end, and print its result once its receipt has verified.
    Watch {
        #[command(flatten)]
        job: JobArg,
        #[command(flatten)]
        save: SaveArgs,
    },
    /// Show state, seats and payments of a job, and whether a receipt proves them.
    Show(JobArg),
    /// List jobs, newest first, as the node reports them.
    List {
        /// Maximum number of jobs, up to 100.
        #[arg(long, default_value_t = 20)]
        limit: u8,
    },
    /// Show how the outcome of a job came about: seats, reveals, payments, reasons.
    Explain(JobArg),
    /// Cancel a job that still waits for its committee.
    Cancel(JobArg),
}

/// Argument of commands about one job.
#[derive(clap::Args, Debug)]
pub(crate) struct JobArg {
    /// Id of the job, or at least its first 8 digits.
    job: String,
}

/// Files to write when a watched job has ended.
#[derive(clap::Args, Debug)]
pub(crate) struct SaveArgs {
    /// Directory to write the outputs (.npy), the receipt and the result to when the job has ended.
    #[arg(long, value_name = "DIR")]
    output_dir: Option<PathBuf>,
    /// Verify the receipt, but do not save it and the result file. Otherwise they are written to
    /// --output-dir, or to the current directory.
    #[arg(long)]
    no_receipt: bool,
}

impl JobCommand {
    /// The directory that this command writes outputs to, if any.
    fn output_dir(&self) -> Option<&Path> {
        match self {
            Self::Submit { save, .. } | Self::Watch { save, .. } => save.output_dir.as_deref(),
            _ => None,
        }
    }
}

pub(crate) fn run(context: &Context, command: &JobCommand) -> Result<Exit> {
    // Fail before a job is paid for if its outputs could not be stored.
    command.output_dir().map(outputs::create_writable_dir).transpose()?;
    let node = context.node_client()?;
    match command {
        JobCommand::Estimate(args) => submit::estimate(context, &node, args),
        JobCommand::Submit { args, watch, save } => {
            let (job, document) = submit::submit(context, &node, args)?;
            let id = job.id;
            if !watch && save.output_dir.is_none() {
                context
                    .output
                    .document(&document, || format!("{id}\nnext: palisade job watch {id}"));
                return Ok(Exit::Ok);
            }
            context.output.event(&document, &format!("submitted {id}"));
            watch::run(context, &node, id, save)
                .map_err(|error| job.in_doubt(node::problem::from_error(&error)).into())
        }
        JobCommand::Watch { job, save } => {
            watch::run(context, &node, job.full_id(&node.transport)?, save)
        }
        JobCommand::Show(job) => {
            let job = ShownJob::fetch(&node, job)?;
            context.output.document(&job, || job.to_text());
            Ok(Exit::Ok)
        }
        JobCommand::List { limit } => list(context, &node, *limit),
        JobCommand::Explain(job) => explain(context, &node, job),
        JobCommand::Cancel(job) => cancel(context, &node, job),
    }
}

impl JobArg {
    /// The full id of the job. The node is asked if the argument is only a prefix.
    pub(crate) fn full_id(&self, transport: &Transport) -> Result<JobId> {
        Ok(self.job.parse().or_else(|_| transport.job(&self.job).map(|job| job.id))?)
    }
}

/// A node's description of a job.
#[derive(Serialize)]
struct ShownJob {
    #[serde(flatten)]
    job: Job,
    /// Whether the job has ended and its receipt proves all members but [`text::UNPROVEN`].
    verified: bool,
}

impl ShownJob {
    /// Fetches a job, and its receipt if there is one yet. Fails if they contradict each other.
    fn fetch(node: &NodeClient, job: &JobArg) -> Result<Self> {
        let job = node.transport.job(&job.job)?;
        let verified = match node.chain() {
            Ok(chain) => node.client(&chain).confirm(&job)?.is_some(),
            Err(_) => false,
        };
        Ok(Self { job, verified })
    }

    fn to_text(&self) -> String {
        let job = format_job(&self.job);
        if self.verified {
            format!("{job}\n{}\nverified: a receipt proves the other lines above", text::UNPROVEN)
        } else {
            format!("{job}\nnot verified: this is only what the node says")
        }
    }
}

fn list(context: &Context, node: &NodeClient, limit: u8) -> Result<Exit> {
    let list = node.transport.jobs(limit, None)?;
    let line = |job: &Job| {
        let outcome = job.outcome.map_or("", |outcome| outcome.name());
        format!("{}  {:<10} {outcome:<14} {}", job.id, job.state, format_pal(job.paid.0))
    };
    let lines: Vec<String> = list.jobs.iter().map(line).collect();
    context
        .output
        .document(&list, || if lines.is_empty() { "none".to_owned() } else { lines.join("\n") });
    Ok(Exit::Ok)
}

/// The output of `job explain`. The events are never verified.
#[derive(Serialize)]
struct ExplainDocument {
    schema: &'static str,
    job: ShownJob,
    events: Vec<Event>,
}

fn explain(context: &Context, node: &NodeClient, job: &JobArg) -> Result<Exit> {
    let job = ShownJob::fetch(node, job)?;
    let events = node.transport.job_events(&job.job.id)?.events;
    let document = ExplainDocument { schema: "palisade.job-explain/1", job, events };
    context.output.document(&document, || {
        let events: Vec<String> = document.events.iter().map(format_event).collect();
        format!("{}\n\n{}", document.job.to_text(), events.join("\n"))
    });
    Ok(Exit::Ok)
}

fn cancel(context: &Context, node: &NodeClient, job: &JobArg) -> Result<Exit> {
    let chain = node.chain()?;
    let job = job.full_id(&node.transport)?;
    let body = |_| Ok(TxBody::CancelJob(CancelJob { job }));
    let (tx, inclusion) = node.client(&chain).transact(&node.wallet(&chain)?, body)?;
    let document = IncludedTx::new("palisade.job-cancel/1", &tx, &inclusion);
    context
        .output
        .document(&document, || format!("{job} cancelled at height {}", inclusion.height));
    Ok(Exit::Ok)
}
