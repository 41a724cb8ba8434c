//! [`TrustedHistory`]: verifies many proofs against checkpoints that are fetched once.

use std::collections::BTreeMap;

use palisade_api::{ErrorCode, Problem};
use palisade_proof::{Expected, Failure, Proof, Report, Trusted};
use palisade_protocol::history::{Checkpoint, HistoryPath};

use crate::error::Result;
use crate::transport::Transport;
use crate::verifier::{Verifier, not_proven, with_causes};

/// The paths that are remembered: those between the checkpoints, and those of the last blocks.
const PATHS_MAX: usize = 256;

/// Says only whether jobs have happened, and nothing about their models or warnings. Consecutive proofs of a
/// job are verified as one.
#[derive(Debug)]
pub struct TrustedHistory {
    verifier: Verifier,
    /// Asked for the paths that the verifier's sources lack. They need not be trusted.
    nodes: Option<Transport>,
    trusted: Vec<Trusted>,
    newest: Checkpoint,
    /// The number of blocks that every trusted URL has.
    served_size: u64,
    /// From blocks to `newest`.
    paths: BTreeMap<u64, HistoryPath>,
    /// The statement that was verified last, as its file had it, and the verdict.
    last: Option<(Proof, Result<Proof>)>,
}

/// A proof whose job, and whose own checkpoint, are in a [`TrustedHistory`].
#[derive(Debug)]
pub struct TrustedProof(Proof);

impl TrustedProof {
    #[must_use]
    pub fn into_proof(self) -> Proof {
        self.0
    }
}

impl TrustedHistory {
    /// # Errors
    /// If the verifier has no checkpoint, or one of its sources does not answer.
    pub fn fetch(verifier: Verifier, nodes: Option<Transport>) -> Result<Self> {
        let mut trusted = Vec::new();
        let mut served_size = u64::MAX;
        for source in &verifier.checkpoints {
            let checkpoint = source.fetch()?;
            if source.literal().is_none() {
                served_size = served_size.min(checkpoint.size);
            }
            trusted.push(Trusted { checkpoint, source: source.host() });
        }
        let newest = trusted.iter().map(|it| it.checkpoint).max();
        let newest = newest.ok_or_else(|| not_proven(Failure::NoCheckpoint { size: 0 }))?;
        let paths = BTreeMap::new();
        Ok(Self { verifier, nodes, trusted, newest, served_size, paths, last: None })
    }

    /// The inner error is about this proof: `proof.false` or `proof.undecided`.
    ///
    /// # Errors
    /// `api.unreachable` if it needs a path, and a source does not answer. Other proofs would fare no better.
    pub fn verify(&mut self, proof: Proof) -> Result<Result<TrustedProof>> {
        let is_same = |(known, _): &(Proof, _)| {
            known.statement() == proof.statement() && known.path() == proof.path()
        };
        let (known, verdict) = match self.last.take().filter(is_same) {
            Some(last) => last,
            None => {
                let job = proof.clone().without_leaf();
                let verdict = self.verify_job(&job)?;
                (job, verdict)
            }
        };
        let merged = verdict.clone().and_then(|job| {
            job.merged(proof).map(TrustedProof).ok_or_else(|| not_proven(Failure::OtherJob))
        });
        self.last = Some((known, verdict));
        Ok(merged)
    }

    fn verify_job(&mut self, job: &Proof) -> Result<Result<Proof>> {
        let mut errors = Vec::new();
        let failure = match self.anchor(job, &mut errors) {
            Ok(job) => return Ok(Ok(job)),
            Err(failure) => failure,
        };
        let lacks_path = matches!(failure, Failure::NoPath { .. } | Failure::CheckpointsUnlinked);
        match errors.iter().find(|error| lacks_path && error.code == ErrorCode::ApiUnreachable) {
            Some(unreachable) => Err(unreachable.clone()),
            None => Ok(Err(with_causes(&failure, &errors))),
        }
    }

    /// The proof of a true statement, with a path to a true checkpoint.
    fn anchor(&mut self, job: &Proof, errors: &mut Vec<Problem>) -> Result<Proof, Failure> {
        let index = job.path().index;
        let own = job.checkpoint();
        let trusted = self.trusted.clone();
        let find_path = |index, _: &Checkpoint| self.path(index, errors);
        let report = palisade_proof::verify(job, &trusted, &Expected::default(), find_path);
        if let Report::NotProven(failure) = report {
            return Err(failure);
        }
        // The true history with a forged block appended is consistent with every honest source.
        if index >= self.served_size {
            return Err(Failure::EarlyCheckpoint { size: own.size });
        }
        // A true block can come with the path to an invented checkpoint, which nobody else would accept.
        let newest = self.newest;
        let is_own_true = trusted.iter().any(|it| it.checkpoint == own)
            || (own.size < newest.size
                && self.path(own.size - 1, errors).and_then(|it| it.prefix_of(&newest))
                    == Some(own));
        if is_own_true {
            return Ok(job.clone());
        }
        let updated = self.path(index, errors).and_then(|path| job.clone().updated(path));
        updated.ok_or(Failure::NoPath { size: own.size })
    }

    fn path(&mut self, index: u64, errors: &mut Vec<Problem>) -> Option<HistoryPath> {
        if let Some(path) = self.paths.get(&index) {
            return Some(path.clone());
        }
        let path = self.verifier.find_path(index, &self.newest, errors).or_else(|| {
            let asked = self.nodes.as_ref()?.on_any_node(|node| self.path_from(node, index));
            asked.map_err(|problem| errors.push(problem)).ok()
        })?;
        if self.paths.len() == PATHS_MAX {
            self.paths.clear();
        }
        self.paths.insert(index, path.clone());
        Some(path)
    }

    fn path_from(&self, node: &Transport, index: u64) -> Result<HistoryPath> {
        let path = node.history_path(index, self.newest.size)?;
        // The index is compared too, because the true path of another leaf leads to the same checkpoint.
        if path.index == index && path.checkpoint() == Some(self.newest) {
            return Ok(path);
        }
        Err(Problem::new(ErrorCode::HistoryMissing, "a node has no path to your checkpoint"))
    }
}
