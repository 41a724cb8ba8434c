//! `palisade proof …`: the commands for somebody who sends a proof. Its recipient runs
//! [`verify`](super::verify).

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::Exit;
use palisade_protocol::digest::JobId;
use palisade_sdk::not_proven;
use serde::Serialize;

use crate::context::Context;
use crate::output::as_text;
use crate::proofs::files;
use crate::proofs::sources::{SourceArgs, read};
use crate::shared_options::{DeclareOptions as _, HTTPS};

#[derive(Subcommand, Debug)]
pub(crate) enum ProofCommand {
    /// Move a proof to another checkpoint, so that whoever trusts that one can verify it offline.
    #[command(mut_arg("checkpoint", |arg| arg.required(true)))]
    #[command(uses = &[HTTPS])]
    Update(UpdateArgs),
    /// Write a copy of a proof without its request, or without its response.
    Redact {
        /// Proof file.
        file: PathBuf,
        /// File to write the copy to.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// The part to leave out of the copy.
        #[arg(long, value_enum, value_name = "PART", default_value = "request")]
        withhold: Half,
    },
}

#[derive(clap::ValueEnum, Clone, Copy, Debug)]
pub(crate) enum Half {
    Request,
    Response,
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

/// The output of both commands. It lacks the checkpoint's root, which `redact` has not verified.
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
