//! State machine of one *seat*: this validator's place in the committee of a job, from the draw of
//! the committee to the reveal of the result. See [`super::workflow`] for a diagram. Pure.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::BTreeSet;

use protocol::job::DeclineReason;
use protocol::limits::{INLINE_OUTPUT_BYTES_MAX, SLACK_BLOCKS_MIN};
use protocol::tx::{CommitResult, Decline, InputUnavailable, TxBody};
use protocol::units::Height;

use super::commit_opening::Opening;
use super::workflow::{Artifact, Intent};
use crate::execution::workflow::RunOrder;

/// A seat that has no result this many blocks before its commit window closes is given up, so that its
/// `Decline` is included in time. A reveal stops waiting for storage at the same margin.
const GIVE_UP_BLOCKS: u64 = 2;
const _: () = assert!(GIVE_UP_BLOCKS < SLACK_BLOCKS_MIN);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Model and input are being fetched from peers.
    Fetching,
    /// All files are stored; the run waits for a free sandbox slot.
    Ready,
    Running,
    /// The run has a result, and its commit is being stored.
    SavingCommit,
    /// The commit is durable. It is submitted until a block includes it; then it is revealed.
    Submitting,
    /// The chain or storage has another commit for this seat, so a reveal of the last run would be
    /// invalid. The seat submits nothing; it goes unpaid and counts as missed.
    Conflicting,
    /// There is no result: the files are unavailable (`None`), or the seat is declined (`Some`).
    GivenUp(Option<DeclineReason>),
}

#[derive(Clone, Debug)]
pub(super) struct Assignment {
    /// Job, deadlines and on-chain commit of the seat, read from the newest state.
    pub(super) order: RunOrder,
    pub(super) stage: Stage,
    /// Files that are being fetched.
    pub(super) missing: BTreeSet<Artifact>,
    /// Files whose prefetch began before the draw. If the prefetch fails, the file is requested
    /// once more, because peers may have received it since.
    prefetching: BTreeSet<Artifact>,
    /// The result of the run with the preimage of its commit.
    opening: Option<Box<Opening>>,
    /// Whether the output is too long for the reveal, and not stored yet.
    is_output_unstored: bool,
}

impl Assignment {
    pub(super) const fn new(order: RunOrder, prefetching: BTreeSet<Artifact>) -> Self {
        Self {
            order,
            stage: Stage::Fetching,
            missing: BTreeSet::new(),
            prefetching,
            opening: None,
            is_output_unstored: false,
        }
    }

    const fn has_committed(&self) -> bool {
        self.order.committed.is_some()
    }

    /// Requests model and input. The blob fetch actor also confirms files that are stored already.
    pub(super) fn fetch_files(&mut self) -> Vec<Intent> {
        self.stage = Stage::Fetching;
        self.missing = files(&self.order);
        self.missing.iter().copied().map(Intent::Fetch).collect()
    }

    /// Called with the result of [`Intent::Fetch`]. `held` is true if the artifact is now stored completely.
    pub(super) fn fetched(
        &mut self,
        artifact: Artifact,
        held: bool,
        height: Height,
    ) -> Vec<Intent> {
        let was_prefetching = self.prefetching.remove(&artifact);
        if !self.missing.remove(&artifact) || self.stage != Stage::Fetching {
            return Vec::new();
        }
        if held {
            if self.missing.is_empty() {
                self.stage = Stage::Ready;
            }
            return Vec::new();
        }
        if was_prefetching {
            self.missing.insert(artifact);
            return vec![Intent::Fetch(artifact)];
        }
        self.stage = Stage::GivenUp(None);
        self.pending_intents(height)
    }

    pub(super) fn run_ended(
        &mut self,
        end: Result<Box<Opening>, DeclineReason>,
        height: Height,
    ) -> Vec<Intent> {
        match end {
            Ok(opening) => {
                self.stage = match self.order.committed {
                    None => Stage::SavingCommit,
                    Some(on_chain) if on_chain == opening.commit() => Stage::Submitting,
                    Some(_) => Stage::Conflicting,
                };
                if self.stage != Stage::Conflicting {
                    self.is_output_unstored = opening.result.output.len() > INLINE_OUTPUT_BYTES_MAX;
                    self.opening = Some(opening);
                }
            }
            Err(reason) => self.stage = Stage::GivenUp(Some(reason)),
        }
        self.pending_intents(height)
    }

    /// Called with the result of [`Intent::SaveCommit`]. `allowed` is false if storage already has
    /// another commit for this seat.
    pub(super) fn commit_saved(&mut self, allowed: bool, height: Height) -> Vec<Intent> {
        if self.stage != Stage::SavingCommit {
            return Vec::new();
        }
        if !allowed {
            self.stage = Stage::Conflicting;
            self.is_output_unstored = false;
            return Vec::new();
        }
        self.stage = Stage::Submitting;
        self.pending_intents(height)
    }

    pub(super) fn output_stored(&mut self, height: Height) -> Vec<Intent> {
        if !std::mem::take(&mut self.is_output_unstored) {
            return Vec::new();
        }
        self.pending_intents(height)
    }

    /// Called after each block. Restarts a failed seat that must reveal, gives up a seat that is
    /// about to miss its commit deadline, and repeats the pending intents.
    pub(super) fn tick(&mut self, height: Height) -> Vec<Intent> {
        // A seat with a commit on the chain must reveal, so it runs again after a failure.
        if self.has_committed() && matches!(self.stage, Stage::GivenUp(_)) {
            return self.fetch_files();
        }
        let mut intents = Vec::new();
        let is_late = height.plus(GIVE_UP_BLOCKS) >= self.order.commit_closes;
        if is_late && !self.has_committed() {
            match self.stage {
                Stage::Fetching => self.stage = Stage::GivenUp(None),
                Stage::Ready => self.stage = Stage::GivenUp(Some(DeclineReason::Unavailable)),
                Stage::Running => {
                    self.stage = Stage::GivenUp(Some(DeclineReason::HostTimeout));
                    intents.push(Intent::Stop(self.order.seat));
                }
                _ => {}
            }
        }
        intents.extend(self.pending_intents(height));
        intents
    }

    /// Returns what the seat has to store and to submit now. Called at each height, because queues may be
    /// full and writes may fail; repetition has no further effect.
    pub(super) fn pending_intents(&self, height: Height) -> Vec<Intent> {
        let unstored = self.opening.as_ref().filter(|_| self.is_output_unstored);
        let store = unstored.map(|opening| Intent::StoreOutput {
            seat: self.order.seat,
            bytes: opening.result.output.clone(),
        });
        store.into_iter().chain(self.next_step(height)).collect()
    }

    /// Returns the intent that the current stage requires: save the commit or submit a transaction.
    fn next_step(&self, height: Height) -> Option<Intent> {
        let seat = self.order.seat;
        let closes = self.order.commit_closes;
        let (body, valid_until) = match (self.stage, &self.opening) {
            (Stage::GivenUp(_), _) if self.has_committed() => return None,
            (Stage::GivenUp(Some(reason)), _) => {
                (TxBody::Decline(Decline { seat, reason }), closes)
            }
            (Stage::GivenUp(None), _) => {
                (TxBody::InputUnavailable(InputUnavailable { seat }), closes)
            }
            (Stage::SavingCommit, Some(opening)) => {
                let commit = opening.commit();
                return Some(Intent::SaveCommit { seat, commit });
            }
            (Stage::Submitting, Some(opening)) if !self.has_committed() => {
                let commit = opening.commit();
                (TxBody::CommitResult(CommitResult { seat, commit }), closes)
            }
            (Stage::Submitting, Some(opening)) => {
                let closes = self.order.reveal_closes?;
                if self.delays_reveal(height, closes) {
                    return None;
                }
                (TxBody::RevealResult(opening.reveal()), closes)
            }
            _ => return None,
        };
        let body = Box::new(body);
        Some(Intent::Submit { body, valid_until })
    }

    /// Whether the reveal waits for its output to be stored. It stops waiting shortly before the
    /// window closes, because a missing reveal is punished and other seats have the output too.
    fn delays_reveal(&self, height: Height, closes: Height) -> bool {
        self.is_output_unstored && height.plus(GIVE_UP_BLOCKS) < closes
    }
}

/// Returns the model and the input that a seat needs.
pub(super) fn files(order: &RunOrder) -> BTreeSet<Artifact> {
    [Artifact::Model(order.spec.model_root()), Artifact::Input(order.spec.input_root())].into()
}
