//! Decides whether a proof is true, by the checkpoints that its recipient trusts.

use std::collections::BTreeSet;

use palisade_primitives::digest::{Digest, JobId};
use palisade_primitives::history::{Checkpoint, HistoryPath};
use palisade_primitives::manifest::ModelManifest;
use palisade_primitives::merkle::{Frontier, roots_of_path};
use palisade_primitives::names::ListingName;
use palisade_primitives::tensor::Tensor;

use crate::content::ProofContent;
use crate::exchange::DisclosedExchange;
use crate::failure::Failure;
use crate::proof::Proof;
use crate::report::Report;

/// A checkpoint that the recipient trusts.
#[derive(Clone, Debug)]
pub struct Trusted {
    pub checkpoint: Checkpoint,
    /// Whom the verifier has asked for it: the host of an address, in lower case. `None` if the recipient
    /// gave the checkpoint itself.
    pub source: Option<String>,
}

impl From<Checkpoint> for Trusted {
    fn from(checkpoint: Checkpoint) -> Self {
        Self { checkpoint, source: None }
    }
}

/// What the recipient expects a proof to be about. Anybody can write a model that gives any answer, so a
/// proof is conclusive only if its model is expected, or was listed by another member than the client.
#[derive(Clone, Debug, Default)]
pub struct Expected {
    pub job: Option<JobId>,
    /// The position of the request in its job.
    pub index: Option<u32>,
    pub model: Option<ExpectedModel>,
    /// Tensors that must be among the request's, bit for bit.
    pub inputs: Vec<Tensor>,
    /// Each must equal a text of the request, of which the model has read everything.
    pub texts: Vec<String>,
}

/// The model that a recipient expects.
#[derive(Clone, Debug)]
pub enum ExpectedModel {
    Root(Digest),
    /// The recipient's own copy. The job may have run the same file and card under another name.
    Manifest(Box<ModelManifest>),
    /// The name under which a member has listed it. The job must have named this very listing.
    Listing(ListingName),
}

impl ExpectedModel {
    /// `None` for a listing, whose root only the proof tells.
    pub(crate) fn root(&self) -> Option<Digest> {
        match self {
            Self::Root(root) => Some(*root),
            Self::Manifest(manifest) => Some(manifest.root()),
            Self::Listing(_) => None,
        }
    }

    fn check(&self, proof: &Proof) -> Result<(), Failure> {
        let statement = proof.statement();
        let root = match (self, proof.model()) {
            (Self::Listing(own), _) => {
                return match &statement.listing {
                    Some(listing) if listing.name == *own => Ok(()),
                    Some(listing) => Err(Failure::OtherListing(listing.name.clone())),
                    None => Err(Failure::NoListing),
                };
            }
            (Self::Manifest(own), Some(theirs)) => {
                // Name and licence do not change what a model computes. All else must be the
                // recipient's, or the root differs.
                let name = theirs.name.clone();
                let licence = theirs.licence.clone();
                Some(ModelManifest { name, licence, ..(**own).clone() }.root())
            }
            _ => self.root(),
        };
        if root == Some(statement.model_root) { Ok(()) } else { Err(Failure::OtherModel) }
    }
}

impl Expected {
    pub(crate) const fn has_input(&self) -> bool {
        !(self.inputs.is_empty() && self.texts.is_empty())
    }

    /// Checks everything but the texts, which are compared with the rows that show them.
    pub(crate) fn check(
        &self,
        proof: &Proof,
        exchange: &DisclosedExchange<'_>,
    ) -> Result<(), Failure> {
        if self.job.is_some_and(|job| job != proof.statement().job)
            || self.index.is_some_and(|index| Some(index) != proof.index())
        {
            return Err(Failure::OtherJob);
        }
        self.model.iter().try_for_each(|model| model.check(proof))?;
        // Only an answer shows that validators have accepted the request, and what was read of it.
        if self.has_input() && !(exchange.request.is_present() && exchange.answer.is_present()) {
            return Err(Failure::NotComparable);
        }
        if !self.inputs.iter().all(|own| exchange.inputs.contains(own)) {
            return Err(Failure::OtherInput);
        }
        Ok(())
    }
}

/// Verifies a proof against checkpoints that the recipient trusts. They must be consistent with each
/// other, and at least one must include the job.
///
/// `find_path(index, checkpoint)` asks anybody for the path of a leaf to a checkpoint. It is not called
/// if the only checkpoint is the proof's own. A wrong answer counts as none. Without a path the verdict
/// is undecided.
pub fn verify(
    proof: &Proof,
    trusted: &[Trusted],
    expected: &Expected,
    find_path: impl FnMut(u64, &Checkpoint) -> Option<HistoryPath>,
) -> Report {
    let checkpoints = Vec::from_iter(trusted.iter().map(|trusted| trusted.checkpoint));
    let content = ProofContent::new(proof, expected, Some(proof.statement()));
    match (check_history(proof, &checkpoints, find_path), content) {
        (Ok(()), Ok(content)) => Report::proven(proof, trusted, content),
        // `OtherListing` quotes the file, so it is reported only for a job that is in the history.
        (Err(failure), Err(Failure::OtherListing(_)))
        // A proven forgery comes before any difference from what the recipient expects, and such a
        // difference before a mere lack of checkpoints or paths.
        | (Err(failure @ Failure::NotInHistory), _)
        | (_, Err(failure))
        | (Err(failure), _) => failure.into(),
    }
}

/// Checks that the history of the trusted checkpoints has the proof's block.
fn check_history(
    proof: &Proof,
    trusted: &[Checkpoint],
    mut find_path: impl FnMut(u64, &Checkpoint) -> Option<HistoryPath>,
) -> Result<(), Failure> {
    let own = proof.checkpoint();
    let index = proof.path().index;
    let size = own.size;
    let mut older: BTreeSet<Checkpoint> = trusted.iter().copied().collect();
    let newest = older.pop_last().ok_or(Failure::NoCheckpoint { size })?;
    // The true leaf at an index, and the checkpoint that ends with it.
    let mut look_up = |index| {
        let path = find_path(index, &newest).filter(|path| path.index == index)?;
        Some((path.leaf, path.prefix_of(&newest)?))
    };
    // Every checkpoint must be a prefix of the newest. Otherwise one lying source could prove a job
    // that the others contradict.
    for checkpoint in older.into_iter().rev() {
        let prefix = match checkpoint.size.checked_sub(1) {
            // Two different checkpoints of one size conflict, which takes no path to see.
            _ if checkpoint.size == newest.size => newest,
            Some(last) => look_up(last).ok_or(Failure::CheckpointsUnlinked)?.1,
            None => Checkpoint::of(&Frontier::new()),
        };
        if prefix != checkpoint {
            return Err(Failure::CheckpointsConflict);
        }
    }
    // A `Proof` exists only if its path leads to its own checkpoint.
    if trusted.contains(&own) {
        return Ok(());
    }
    if index >= newest.size {
        return Err(Failure::EarlyCheckpoint { size });
    }
    // Whether the file agrees with the trusted history on all blocks before its own. If not, hashes
    // cannot tell a forgery from a true proof of another chain.
    let shares_past = |leaf, prefix: Checkpoint| {
        let roots = roots_of_path(leaf, index, size, &proof.path().in_history);
        index > 0 && roots.is_some_and(|roots| roots.up_to_leaf == prefix.root)
    };
    match look_up(index) {
        Some((leaf, _)) if leaf == proof.leaf() => Ok(()),
        Some((leaf, prefix)) if shares_past(leaf, prefix) => Err(Failure::NotInHistory),
        // If a trusted checkpoint has the proof's size, no path is needed: it is not the proof's,
        // so the histories differ.
        None if trusted.iter().all(|other| other.size != size) => Err(Failure::NoPath { size }),
        _ => Err(Failure::OtherHistory),
    }
}
