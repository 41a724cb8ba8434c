//! `palisade proof …`: the commands for somebody who sends a proof. Its recipient runs
//! [`verify`](super::verify).

pub(super) mod files;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::digest::JobId;
use palisade_sdk::proof::Proof;
use palisade_sdk::{ModelHandle, ProvenJob, is_withheld, not_proven};
use serde::Serialize;

use super::Context;
use super::job::JobArg;
use super::job::recorded::RecordedJob;
use super::verify::{SourceArgs, read, split_id};
use crate::client::checkpoint::CheckpointArg;
use crate::client::node_client::NodeClient;
use crate::output::as_text;

#[derive(Subcommand, Debug)]
pub(crate) enum ProofCommand {
    /// Download and verify the proof of a request. It has the response if you are the job's client, and the
    /// request if your database has recorded it.
    Fetch(FetchArgs),
    /// Move a proof to another checkpoint, so that whoever trusts that one can verify it offline.
    #[command(mut_arg("checkpoint", |arg| arg.required(true)))]
    Update(UpdateArgs),
    /// Write a copy of a proof without its request, or without its response.
    Redact {
        /// Proof file.
        file: PathBuf,
        /// File to write the copy to.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// The part to leave out of the copy.
        #[arg(long, value_enum, default_value = "request")]
        withhold: Half,
    },
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
pub(crate) enum Half {
    Request,
    Response,
}

#[derive(clap::Args, Debug)]
pub(crate) struct FetchArgs {
    /// Id of the job, or at least its first 8 digits, and the index of the request (by default 0).
    #[arg(value_name = "JOB[-INDEX]", value_parser = split_id)]
    request: (String, Option<u32>),
    /// File to write; by default REFERENCE.json or proof.json, with the id added if that name is taken.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    #[command(flatten)]
    checkpoint: CheckpointArg,
}

#[derive(clap::Args, Debug)]
pub(crate) struct UpdateArgs {
    /// Proof file. It is unchanged if the command fails.
    file: PathBuf,
    #[command(flatten)]
    sources: SourceArgs,
    /// File to write, instead of replacing the proof.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
}

/// The output of all three commands. It lacks the checkpoint's root, which `redact` has not verified.
#[derive(Serialize)]
struct ProofFileDocument {
    schema: &'static str,
    #[serde(serialize_with = "as_text")]
    job: JobId,
    file: String,
    checkpoint_size: u64,
}

pub(crate) fn run(context: &Context, command: &ProofCommand) -> Result<Exit> {
    let (schema, proof, path, text) = match command {
        ProofCommand::Fetch(args) => {
            let (proof, path) = fetch(&context.with_checkpoint(&args.checkpoint)?, args)?;
            if let Some(warning) = files::missing_request(&proof) {
                context.output.notice(warning);
            }
            let saved = files::describe(&proof, &path);
            let next = files::verify_command(&proof, &path);
            ("palisade.proof-fetch/1", proof, path, format!("{saved}\nnext: {next}"))
        }
        ProofCommand::Update(UpdateArgs { file, sources, to }) => {
            let proof = sources.verifier(context)?.update(read(file)?.map_err(not_proven)?)?;
            let path = to.as_ref().unwrap_or(file);
            files::write(path, &proof)?;
            let checkpoint = proof.checkpoint();
            let text =
                format!("proof updated\nnext: palisade verify FILE --checkpoint {checkpoint}");
            ("palisade.proof-update/1", proof, path.clone(), text)
        }
        ProofCommand::Redact { file, to, withhold } => {
            let proof = read(file)?.map_err(not_proven)?;
            let proof = match withhold {
                Half::Request => proof.without_request(),
                Half::Response => proof.without_response(),
            };
            files::write(to, &proof)?;
            let text = files::describe(&proof, to);
            ("palisade.proof-redact/1", proof, to.clone(), text)
        }
    };
    let job = proof.statement().job;
    let checkpoint_size = proof.checkpoint().size;
    let document =
        ProofFileDocument { schema, job, file: path.display().to_string(), checkpoint_size };
    context.output.document(&document, || text);
    Ok(Exit::Ok)
}

/// Jobs without outputs have a proof too, and a statement is public even if the outputs are not.
fn fetch(context: &Context, args: &FetchArgs) -> Result<(Proof, PathBuf)> {
    let node = context.node_client()?;
    let chain = node.chain()?;
    let client = node.client(&chain);
    let (job, index) = args.request.clone();
    let job = client.proven_job(&JobArg { job }.full_id(&node.transport)?)?;
    let wallet = job
        .has_outputs()
        .then(|| node.client_key(&chain, job.statement().client))
        .transpose()?
        .flatten();
    let Some(wallet) = wallet else {
        return files::save(public_proof(&node, &job), args.to.as_deref(), Path::new(""));
    };
    let index = index.unwrap_or(0);
    let proof = match client.result(&job, &wallet) {
        Err(problem) if is_withheld(&problem) => {
            context.output.progress(&format!("no outputs: {problem}"));
            public_proof(&node, &job)
        }
        result => {
            let result = result?;
            let answer = result.answers().nth(index as usize).ok_or_else(|| {
                let last = result.answers().len() - 1;
                Problem::new(
                    ErrorCode::Usage,
                    format!("the job's last request has the index {last}"),
                )
                .hint(format!("palisade proof fetch {}-{last}", job.job()))
            })?;
            files::proof_of(answer)?
        }
    };
    let recorded = RecordedJob::find(&node, &chain, job.job())?;
    if proof.response().is_some() {
        recorded.close()?;
    }
    let stored = recorded.proofs(index..=index)?.pop().flatten();
    files::save(files::completed(proof, stored), args.to.as_deref(), Path::new(""))
}

/// The proof of a job without its outputs. It names the model if a node still has the manifest.
pub(super) fn public_proof(node: &NodeClient, job: &ProvenJob) -> Proof {
    let model = ModelHandle::find(&node.transport, &job.statement().model_root);
    let named = model.and_then(|model| job.clone().with_model(&model));
    named.as_ref().unwrap_or(job).proof().clone()
}
