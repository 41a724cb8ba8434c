//! [`Verifier`]: checks a proof that somebody else has sent. It uses only the sources that it is
//! given, writes nothing and remembers nothing, so one file cannot change the verdict on another.

use std::path::Path;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Stopwatch;
use palisade_keystore::file::read_user_file;
use palisade_proof::report::Proven;
use palisade_proof::{Expected, Failure, PROOF_BYTES_MAX, Proof, Report, Trusted, Verdict};
use palisade_protocol::history::{Checkpoint, HistoryPath};
use palisade_terminal::Task;

use crate::error::Result;
use crate::sources::{CheckpointSource, HistorySource};
use crate::transport::POLL_INTERVAL;

/// A trusted URL that is at most this many blocks behind a proof gets [`LAG_TIMEOUT`] to catch up. A
/// members' chain makes as many in that time.
const LAG_BLOCKS_MAX: u64 = 50;
const LAG_TIMEOUT: Duration = Duration::from_secs(5);
/// While a proof is younger than this, a trusted URL is waited for however far it is behind. A node can stall
/// for many seconds while it stores a large model, and the others then decide jobs without it.
const FRESH_PROOF_AGE: Duration = Duration::from_secs(60);

/// What the recipient of a proof trusts and expects.
#[derive(Clone, Debug, Default)]
pub struct Verifier {
    /// All must be consistent with each other. Each URL must answer, and include the job.
    pub checkpoints: Vec<CheckpointSource>,
    /// Asked in turn for the path to a checkpoint, before the URLs among `checkpoints`.
    pub histories: Vec<HistorySource>,
    pub expected: Expected,
}

/// The verdict on a proof, and why sources have failed.
#[derive(Clone, Debug)]
#[must_use]
pub struct Verification {
    pub report: Report,
    pub source_errors: Vec<Problem>,
}

impl Verification {
    /// What the proof shows, if it is true, its model is confirmed, and it has an answer.
    ///
    /// # Errors
    /// `proof.false`, `proof.undecided` or `proof.inconclusive`.
    pub fn conclusive(self) -> Result<Box<Proven>> {
        let proven = self.proven()?;
        inconclusive(&proven).map_or(Ok(proven), Err)
    }

    /// What a true proof shows, even if it is not [conclusive](Self::conclusive).
    ///
    /// # Errors
    /// `proof.false` or `proof.undecided`.
    pub fn proven(self) -> Result<Box<Proven>> {
        match self.report {
            Report::Proven(proven) => Ok(proven),
            Report::NotProven(failure) => Err(with_causes(&failure, &self.source_errors)),
        }
    }
}

impl Verifier {
    /// Decides whether a proof is proven, false or undecided.
    pub fn verify(&self, proof: &Proof) -> Verification {
        self.verify_to_newest(proof).0
    }

    /// Verifies a proof, and returns it with the path to the newest trusted checkpoint. Whoever trusts
    /// that checkpoint can then verify it offline.
    ///
    /// # Errors
    /// `proof.false` or `proof.undecided`.
    pub fn update(&self, proof: Proof) -> Result<Proof> {
        let (verification, newest) = self.verify_to_newest(&proof);
        verification.proven()?;
        let Some(newest) = newest.filter(|newest| *newest != proof.checkpoint()) else {
            return Ok(proof);
        };
        let size = proof.checkpoint().size;
        let mut errors = Vec::new();
        let path = self.find_path(proof.path().index, &newest, &mut errors);
        path.and_then(|path| proof.updated(path))
            .ok_or_else(|| with_causes(&Failure::NoPath { size }, &errors))
    }

    fn verify_to_newest(&self, proof: &Proof) -> (Verification, Option<Checkpoint>) {
        let fetched = self.checkpoints.iter().map(|source| {
            let checkpoint = self.fetch(source, proof)?;
            Ok::<_, Problem>(Trusted { checkpoint, source: source.host() })
        });
        // Skipping a source would let an attacker silence the one that contradicts the others.
        let (trusted, mut source_errors) = match fetched.collect() {
            Ok(trusted) => (trusted, Vec::new()),
            Err(problem) => (Vec::new(), vec![problem]),
        };
        let mut report =
            palisade_proof::verify(proof, &trusted, &self.expected, |index, checkpoint| {
                self.find_path(index, checkpoint, &mut source_errors)
            });
        // The true history with a forged block appended is consistent with every honest source.
        let early = self.checkpoints.iter().zip(&trusted).find(|(source, trusted)| {
            source.literal().is_none() && trusted.checkpoint.size <= proof.path().index
        });
        if matches!(report, Report::Proven(_))
            && let Some((source, Trusted { checkpoint, .. })) = early
        {
            let detail = format!("{source} has only {} blocks", checkpoint.size);
            source_errors.push(Problem::new(ErrorCode::HistoryUnknown, detail));
            report = Failure::EarlyCheckpoint { size: proof.checkpoint().size }.into();
        }
        if matches!(report, Report::NotProven(Failure::EarlyCheckpoint { .. }))
            && let Some(source) =
                self.checkpoints.iter().find(|source| source.denies_chain(proof.statement().chain))
        {
            let detail = format!("{source} is of another chain than the file");
            source_errors.push(Problem::new(ErrorCode::ChainOther, detail));
        }
        (Verification { report, source_errors }, trusted.iter().map(|it| it.checkpoint).max())
    }

    /// The checkpoint of a source. A fresh proof may come from a node that is ahead of it.
    fn fetch(&self, source: &CheckpointSource, proof: &Proof) -> Result<Checkpoint> {
        if let Some(checkpoint) = source.literal() {
            return Ok(checkpoint);
        }
        let _task = Task::new(format!("asking {source} for a checkpoint that has the job"));
        let mut first_answer = None;
        loop {
            let checkpoint = source.fetch()?;
            let is_first = first_answer.is_none();
            let waited = first_answer.get_or_insert_with(Stopwatch::start).elapsed();
            let Some(blocks) = proof.path().index.checked_sub(checkpoint.size) else {
                return Ok(checkpoint);
            };
            // This host's clock may be behind the chain's.
            let age_ms = palisade_clock::wall().0.abs_diff(proof.statement().time_ms.0);
            let lag = SourceLag { blocks, waited, proof_age: Duration::from_millis(age_ms) };
            // A node of another chain will never have the job.
            if !lag.is_worth_waiting_for()
                || (is_first && source.denies_chain(proof.statement().chain))
            {
                return Ok(checkpoint);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    pub(crate) fn find_path(
        &self,
        index: u64,
        checkpoint: &Checkpoint,
        errors: &mut Vec<Problem>,
    ) -> Option<HistoryPath> {
        let trusted = self.checkpoints.iter().flat_map(CheckpointSource::servers);
        self.histories.iter().chain(trusted).find_map(|source| {
            let _task = Task::new(format!("asking {source} for a path"));
            source.path(index, checkpoint).map_err(|problem| errors.push(problem)).ok()
        })
    }
}

/// How a trusted URL is behind a proof.
struct SourceLag {
    blocks: u64,
    /// The time since its first answer.
    waited: Duration,
    proof_age: Duration,
}

impl SourceLag {
    /// The proof's block and time are the sender's word, so every wait has an end.
    fn is_worth_waiting_for(&self) -> bool {
        if self.proof_age < FRESH_PROOF_AGE {
            self.waited < FRESH_PROOF_AGE
        } else {
            self.blocks < LAG_BLOCKS_MAX && self.waited < LAG_TIMEOUT
        }
    }
}

/// Reads a proof file. Its parts then match each other, but only a [`Verifier`] shows that it is true.
///
/// # Errors
/// `file.unreadable`, or as [`not_proven`].
pub fn read_proof(path: &Path) -> Result<Proof> {
    read_proof_file(path)?.map_err(not_proven)
}

/// As [`read_proof`], but a fault of the file's content stays a [`Failure`], for a [`Report`].
pub fn read_proof_file(path: &Path) -> Result<Result<Proof, Failure>> {
    match read_user_file(path, PROOF_BYTES_MAX, ErrorCode::ProofFalse) {
        Err(problem) if problem.code == ErrorCode::ProofFalse => Ok(Err(Failure::NotAProof)),
        bytes => Ok(Proof::parse(&bytes?)),
    }
}

/// The error `proof.false` or `proof.undecided`.
#[must_use]
pub fn not_proven(failure: Failure) -> Problem {
    with_causes(&failure, &[])
}

/// The error `proof.inconclusive`; `None` for a conclusive proof.
#[must_use]
pub fn inconclusive(proven: &Proven) -> Option<Problem> {
    if proven.is_conclusive() {
        return None;
    }
    let content = &proven.content;
    let hint = if !content.has_answer {
        "Ask the sender for a proof with an answer, then: palisade verify FILE"
    } else if !content.model.confirmed {
        "Name the model that you expect: palisade verify FILE --model LISTING|NAME|FILE|ROOT"
    } else {
        "Read the warnings that palisade verify FILE prints, and decide whether you accept them."
    };
    let detail = format!("the proof is inconclusive: {}", proven.reservations().join(", "));
    Some(Problem::new(ErrorCode::ProofInconclusive, detail).hint(hint))
}

pub(crate) fn with_causes(failure: &Failure, causes: &[Problem]) -> Problem {
    let code = match failure.verdict() {
        Verdict::False => ErrorCode::ProofFalse,
        _ => ErrorCode::ProofUndecided,
    };
    Problem::new(code, failure).with_causes(causes.iter().map(|cause| &cause.detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_source_is_waited_for_only_while_the_proof_is_fresh() {
        for (blocks, waited_s, age_s, expected) in [
            (3, 20, 21, true),
            (200, 20, 21, true),
            (3, 59, 60, false),
            // A proof that is dated ahead stays fresh for longer.
            (3, 60, 1, false),
            (3, 4, 3_600, true),
            (3, 5, 3_600, false),
            (200, 0, 3_600, false),
        ] {
            let waited = Duration::from_secs(waited_s);
            let lag = SourceLag { blocks, waited, proof_age: Duration::from_secs(age_s) };
            assert_eq!(lag.is_worth_waiting_for(), expected, "{blocks}, {waited_s} s, {age_s} s");
        }
    }
}
