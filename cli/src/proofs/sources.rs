//! Reads a proof that somebody has sent, and the options that say whom its recipient trusts.

use std::path::Path;

use anyhow::Result;
use palisade_api::{Exit, Problem};
use palisade_sdk::proof::{Failure, Proof};
use palisade_sdk::{CheckpointSource, HistorySource, Tls, Verifier, read_proof_file};

use crate::context::Context;
use crate::lifetime::on_end_of_stdin;

#[derive(clap::Args, Debug)]
pub(crate) struct SourceArgs {
    /// Checkpoint from a source you trust, never from the sender, or the address of its site or node
    /// (HTTPS, or loopback). If you repeat the option, all checkpoints must be consistent.
    #[arg(long, value_name = "SIZE:ROOT|URL")]
    checkpoint: Vec<String>,
    /// Any node, site or folder of tiles that has the path from the job to your checkpoint. You need
    /// not trust it. Can be repeated.
    #[arg(long, value_name = "URL|DIR")]
    history: Vec<String>,
    /// Stop waiting for the sources when stdin ends. The Python package uses this.
    #[arg(long, hide = true)]
    exit_with_stdin: bool,
}

impl SourceArgs {
    /// A verifier with these sources. Unlike a node's client, it ignores the authority of a home.
    pub(crate) fn verifier(&self, context: &Context) -> Result<Verifier, Problem> {
        if self.exit_with_stdin {
            on_end_of_stdin(|| std::process::exit(Exit::Unavailable.code().into()));
        }
        let authority = context.global.ca.clone();
        let tls = Tls { system_roots: authority.is_none(), authority, client_certificate: None };
        let mut verifier = Verifier::default();
        for text in &self.checkpoint {
            verifier.checkpoints.push(text.parse::<CheckpointSource>()?.with_tls(tls.clone()));
        }
        for text in &self.history {
            verifier.histories.push(text.parse::<HistorySource>()?.with_tls(tls.clone()));
        }
        Ok(verifier)
    }
}

/// Reads a proof. An error does not name the file.
pub(crate) fn read(path: &Path) -> Result<Result<Proof, Failure>, Problem> {
    read_proof_file(path).map_err(|problem| {
        let cause = path.metadata().err().map(|error| format!(": {error}")).unwrap_or_default();
        Problem::new(problem.code, format!("cannot read the proof file{cause}"))
            .hint("Check the path that you gave, and its permissions.")
    })
}
