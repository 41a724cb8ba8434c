//! Decides when to store, gossip and report evidence until the validator is slashed. Does no I/O.
//!
//! ```text
//!  proof found --> StorePair --pair is stored--> Gossip and Submit, repeated --on the chain--> RemovePair
//! ```
//! A *pair* is two conflicting votes or proposals that one validator signed. The evidence actor
//! passes each [`Input`] to [`EvidenceWorkflow::step`] and performs the returned [`Intent`]s.
//!
//! A pair is durable before it is gossiped, so that it cannot be lost after others have seen it.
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

use std::collections::BTreeMap;

use palisade_ledger::State;
use palisade_ledger::staking::ExitReason;
use palisade_protocol::digest::{EvidenceId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::evidence::{Equivocation, evidence_id};
use palisade_protocol::limits::VALIDATORS_MAX;
use palisade_protocol::units::Height;

/// Number of blocks after which a pending pair is gossiped again.
pub(crate) const GOSSIP_BLOCKS: u64 = 5;
/// Maximum number of pending pairs against all validators together.
pub(crate) const PAIRS_MAX: usize = 512;
/// Maximum number of pending pairs against one validator. One is enough to tombstone it, and a faulty
/// validator must not be able to fill the pool and keep out evidence against others.
pub(crate) const PAIRS_PER_VALIDATOR: usize = 2;
const _: () = assert!(PAIRS_MAX >= PAIRS_PER_VALIDATOR * VALIDATORS_MAX);

/// A verified pair, with the validator that signed both messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EquivocationProof {
    pub validator: ValidatorId,
    pub pair: Equivocation,
}

impl EquivocationProof {
    /// The id of the offence, which is the same for all pairs that prove it.
    #[must_use]
    pub fn id(&self) -> EvidenceId {
        let pair = &self.pair;
        evidence_id(pair.kind(), &self.validator, pair.height(), pair.round())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvidenceSource {
    /// This node's consensus machine received both messages.
    Consensus,
    Gossip,
    /// The pair was on disk at start.
    Disk,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    Found(Box<EquivocationProof>, EvidenceSource),
    /// Evidence for which [`EvidenceWorkflow::is_redundant`] is true.
    Redundant(EvidenceId, EvidenceSource),
    /// From storage: the pair is durable.
    PairStored(EvidenceId),
    Committed {
        height: Height,
        /// The lowest height whose evidence the chain still accepts.
        height_min: Height,
        /// This node's validator, which may be registered while the node runs.
        own: Option<ValidatorId>,
        events: Vec<Event>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    StorePair(EvidenceId, EquivocationProof),
    Gossip(EquivocationProof),
    /// Sign and send `SubmitEvidence`.
    Submit(EquivocationProof),
    /// Remove the pair from the disk, because it is no longer needed.
    RemovePair(EvidenceId),
    /// Write an audit record with this action.
    Audit(&'static str, EvidenceId),
    /// Halt: there is evidence against this node's own key, so another process signs with it. The
    /// pair is not gossiped or reported.
    OwnKey(EquivocationProof),
    /// Halt: a block contains evidence against this node's own key.
    OwnKeyPunished(EvidenceId),
    /// Store this height as processed by the actor.
    SaveHeight(Height),
}

#[derive(Clone, Debug)]
struct PendingPair {
    proof: EquivocationProof,
    is_stored: bool,
    last_gossip: Option<Height>,
}

/// State of the workflow. After a restart, the stored pairs return as [`EvidenceSource::Disk`].
#[derive(Clone, Debug)]
pub struct EvidenceWorkflow {
    /// This node's validator, if it is registered.
    own: Option<ValidatorId>,
    pending: BTreeMap<EvidenceId, PendingPair>,
    height: Height,
}

impl EvidenceWorkflow {
    /// Creates the state without pending pairs. `height` is the last height that was processed.
    #[must_use]
    pub const fn new(own: Option<ValidatorId>, height: Height) -> Self {
        Self { own, pending: BTreeMap::new(), height }
    }

    /// Returns the number of pairs that are not on the chain yet.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Whether the chain would reject this evidence, because the offence is recorded or the
    /// validator is tombstoned. Evidence against this node's own validator is never redundant: the
    /// node has to halt.
    #[must_use]
    pub fn is_redundant(&self, state: &State, proof: &EquivocationProof) -> bool {
        let record = state.validators.get(&proof.validator);
        let is_tombstoned =
            record.is_some_and(|record| matches!(record.exit, Some(ExitReason::Tombstoned(_))));
        !self.is_own(proof) && (is_tombstoned || state.evidence.contains(&proof.id()))
    }

    fn is_own(&self, proof: &EquivocationProof) -> bool {
        self.own == Some(proof.validator)
    }

    /// Processes an input and returns the intents to perform, in order.
    pub fn step(&mut self, input: Input) -> Vec<Intent> {
        match input {
            Input::Found(proof, source) => self.record_pair(*proof, source),
            // Only pairs on disk have to be removed.
            Input::Redundant(id, EvidenceSource::Disk) => vec![Intent::RemovePair(id)],
            Input::Redundant(..) => Vec::new(),
            Input::PairStored(id) => self.pair_stored(id),
            Input::Committed { height, height_min, own, events } => {
                self.committed(height, height_min, own, &events)
            }
        }
    }

    fn record_pair(&mut self, proof: EquivocationProof, source: EvidenceSource) -> Vec<Intent> {
        // Before the limits, so that a full pool cannot hide that this node's key is in use twice.
        if self.is_own(&proof) {
            return vec![Intent::OwnKey(proof)];
        }
        let id = proof.id();
        let against_signer = self
            .pending
            .values()
            .map(|pair| pair.proof.validator)
            .filter(|other| *other == proof.validator)
            .count();
        let is_full = self.pending.len() >= PAIRS_MAX || against_signer >= PAIRS_PER_VALIDATOR;
        if self.pending.contains_key(&id) || is_full {
            return Vec::new();
        }
        let is_stored = source == EvidenceSource::Disk;
        self.pending.insert(id, PendingPair { proof: proof.clone(), is_stored, last_gossip: None });
        match source {
            EvidenceSource::Consensus => {
                vec![Intent::Audit("evidence_seen", id), Intent::StorePair(id, proof)]
            }
            EvidenceSource::Gossip => {
                vec![Intent::Audit("evidence_received", id), Intent::StorePair(id, proof)]
            }
            // The pair is durable already. It is gossiped after the next block.
            EvidenceSource::Disk => vec![Intent::Submit(proof)],
        }
    }

    fn pair_stored(&mut self, id: EvidenceId) -> Vec<Intent> {
        let height = self.height;
        // The pair may have expired, or a block may have included it, while it was being written.
        let Some(pair) = self.pending.get_mut(&id) else {
            return Vec::new();
        };
        if pair.is_stored {
            return Vec::new();
        }
        pair.is_stored = true;
        pair.last_gossip = Some(height);
        vec![Intent::Gossip(pair.proof.clone()), Intent::Submit(pair.proof.clone())]
    }

    fn committed(
        &mut self,
        height: Height,
        height_min: Height,
        own: Option<ValidatorId>,
        events: &[Event],
    ) -> Vec<Intent> {
        self.own = own;
        if height <= self.height {
            return Vec::new();
        }
        self.height = height;
        let mut intents = Vec::new();
        for event in events {
            if let Event::EvidenceAccepted { evidence, validator, .. } = event {
                if own == Some(*validator) {
                    // This must precede `SaveHeight`, which a halting node skips so that it halts
                    // again after a restart.
                    intents.push(Intent::OwnKeyPunished(*evidence));
                }
                intents.push(Intent::Audit("evidence_punished", *evidence));
                intents.push(Intent::RemovePair(*evidence));
                self.pending.remove(evidence);
                intents.extend(self.remove_redundant(validator));
            }
        }
        self.pending.retain(|id, pair| {
            let expired = pair.proof.pair.height() < height_min;
            if expired {
                intents.push(Intent::RemovePair(*id));
            }
            !expired
        });
        for (id, pair) in &mut self.pending {
            if !pair.is_stored {
                // The storage queue may have been full. Storing a pair twice has no further effect.
                intents.push(Intent::StorePair(*id, pair.proof.clone()));
                continue;
            }
            // Submitted after every block, because the mempool may have dropped the transaction,
            // and each copy soon expires.
            intents.push(Intent::Submit(pair.proof.clone()));
            if pair.last_gossip.is_none_or(|last| last.plus(GOSSIP_BLOCKS) <= height) {
                pair.last_gossip = Some(height);
                intents.push(Intent::Gossip(pair.proof.clone()));
            }
        }
        intents.push(Intent::SaveHeight(height));
        intents
    }

    /// Removes all evidence against a tombstoned validator, which the chain would reject.
    fn remove_redundant(&mut self, validator: &ValidatorId) -> Vec<Intent> {
        let is_against = |pair: &PendingPair| pair.proof.validator == *validator;
        let redundant: Vec<EvidenceId> =
            self.pending.iter().filter(|(_, pair)| is_against(pair)).map(|(id, _)| *id).collect();
        self.pending.retain(|_, pair| !is_against(pair));
        redundant.into_iter().map(Intent::RemovePair).collect()
    }
}
