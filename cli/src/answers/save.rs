//! The options that name files for the results of a job. Without them, a command writes none.

use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::private_dir;
use palisade_sdk::proof::Proof;

use super::outputs;
use super::row_name::RowName;
use crate::proofs::files;

/// Files to write when a job has ended.
#[derive(clap::Args, Debug)]
pub(crate) struct SaveArgs {
    /// Directory to write output tensors (.npy) and proofs to.
    #[arg(long, value_name = "DIR")]
    pub(crate) output_dir: Option<PathBuf>,
    /// Save the proof in this file. With several requests, or if this is a directory or ends in /, each proof
    /// is saved in it as REFERENCE.json. The database has the proofs in any case.
    #[arg(long, value_name = "FILE|DIR")]
    proof: Option<PathBuf>,
}

/// Where proofs are saved.
#[derive(Clone, Copy)]
pub(crate) enum ProofTarget<'a> {
    File(&'a Path),
    Dir(&'a Path),
}

impl ProofTarget<'_> {
    /// Returns what was written. `row` is `None` for the only proof of a command.
    pub(crate) fn save(self, proof: Proof, row: Option<&RowName<'_>>) -> Result<(Proof, PathBuf)> {
        match (self, row) {
            (Self::File(file), _) => files::save(proof, Some(file), palisade_fs::parent_dir(file)),
            // The number is the one that is printed. The job tells it from that row of another run.
            (Self::Dir(dir), Some(number @ RowName::Number(_))) => {
                let file =
                    dir.join(format!("proof-{:.12}-{}.json", proof.id(), number.file_stem()));
                files::save(proof, Some(&file), dir)
            }
            (Self::Dir(dir), _) => files::save(proof, None, dir),
        }
    }
}

impl SaveArgs {
    /// The value of `--proof`, unless it is a directory whatever the number of requests.
    pub(crate) fn proof_file(&self) -> Option<&Path> {
        let is_dir = |path: &Path| path.is_dir() || path.as_os_str().as_bytes().ends_with(b"/");
        self.proof.as_deref().filter(|path| !is_dir(path))
    }

    /// `None` if the user has not asked for proofs.
    pub(crate) fn proof_target(&self, requests: usize) -> Option<ProofTarget<'_>> {
        match self.proof_file() {
            Some(file) if requests <= 1 => Some(ProofTarget::File(file)),
            _ => self.proof.as_deref().or(self.output_dir.as_deref()).map(ProofTarget::Dir),
        }
    }

    /// Fails before a node is asked if the outputs or the proof could not be stored.
    pub(crate) fn check_writable(&self) -> Result<()> {
        self.output_dir.as_deref().map(outputs::create_writable_dir).transpose()?;
        self.proof_file()
            .map_or(Ok(()), |file| outputs::create_writable_dir(palisade_fs::parent_dir(file)))
    }

    /// Creates the directory of `--proof`, if this many requests need one.
    pub(crate) fn prepare_for(&self, requests: usize) -> Result<()> {
        let (Some(_), Some(ProofTarget::Dir(dir))) = (&self.proof, self.proof_target(requests))
        else {
            return Ok(());
        };
        if self
            .proof_file()
            .is_some_and(|it| it.exists() || it.extension().is_some_and(|it| it == "json"))
        {
            let text =
                format!("--proof names one file, and each of the {requests} requests has a proof");
            return Err(Problem::new(ErrorCode::Usage, text)
                .hint("Name a directory: --proof DIR")
                .into());
        }
        // The names of its files are references.
        private_dir(dir)?;
        outputs::create_writable_dir(dir)
    }
}
