//! Pool of verified votes and proposals of recent heights. The machine uses it to detect
//! equivocation and to serve peers that missed a message.
//!
//! The pool keeps one message per validator, height, round and step. A second, different message is
//! evidence of equivocation. Messages are compared, not signatures, because a signer can make many
//! signatures for one message.
//!
//! Malachite's core alone would miss some equivocation, because it drops votes of earlier heights
//! and of rounds below its lock.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_protocol::digest::BlockId;
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::signing::{SignPoint, Step};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Proposal, Vote};

use crate::limits::{POOL_HEIGHTS, POOL_SLOTS_PER_VALIDATOR};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum PoolMessage {
    Vote(Signed<Vote>),
    Proposal(Signed<Proposal>),
}

impl PoolMessage {
    pub(crate) fn point(&self) -> SignPoint {
        match self {
            Self::Vote(vote) => vote.message.point(),
            Self::Proposal(proposal) => proposal.message.point(),
        }
    }

    pub(crate) fn signer(&self) -> PublicKey {
        match self {
            Self::Vote(vote) => vote.message.signer,
            Self::Proposal(proposal) => proposal.message.signer,
        }
    }

    fn conflict_with(&self, other: &Self) -> Option<Equivocation> {
        match (self, other) {
            (Self::Vote(a), Self::Vote(b)) => Equivocation::votes(a.clone(), b.clone()).ok(),
            (Self::Proposal(a), Self::Proposal(b)) => {
                Equivocation::proposals(a.clone(), b.clone()).ok()
            }
            _ => None,
        }
    }
}

/// Result of adding a message to the pool.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum AddResult {
    /// The first message of this validator, round and step.
    New,
    /// The message does not contradict the one in the pool. `CoreHost::add_to_pool` also returns this
    /// for a message that it keeps out: one that is too old, or that contradicts our own.
    Duplicate,
    /// The first message that contradicts the one in the pool.
    Equivocation(Box<Equivocation>),
    /// There is evidence for this validator, round and step already.
    AlreadyProven,
}

#[derive(Clone, Debug)]
struct MessageSlot {
    message: PoolMessage,
    has_conflict: bool,
}

type MessageSlots = BTreeMap<(PublicKey, Round, Step), MessageSlot>;

/// The messages by height. Cloning is cheap because clones share unchanged heights; every
/// `AdmissionWindow` holds a clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct MessagePool {
    /// Heights for which messages still arrive regularly.
    recent: BTreeMap<Height, Arc<MessageSlots>>,
    /// Earlier heights, kept for evidence. They rarely change, so clones share the whole map.
    past: Arc<BTreeMap<Height, Arc<MessageSlots>>>,
}

/// Heights below the current one that count as recent: their last precommits usually arrive late.
const RECENT_HEIGHTS: u64 = 2;
const _: () = assert!(RECENT_HEIGHTS < POOL_HEIGHTS);

impl MessagePool {
    pub(crate) fn add(&mut self, message: PoolMessage) -> AddResult {
        let point = message.point();
        let signer = message.signer();
        let slots = Arc::make_mut(self.height_mut(point.height));
        let key = (signer, point.round, point.step);
        let Some(slot) = slots.get_mut(&key) else {
            evict_lowest_round(slots, signer);
            slots.insert(key, MessageSlot { message, has_conflict: false });
            return AddResult::New;
        };
        match slot.message.conflict_with(&message) {
            None => AddResult::Duplicate,
            Some(_) if slot.has_conflict => AddResult::AlreadyProven,
            Some(pair) => {
                slot.has_conflict = true;
                AddResult::Equivocation(Box::new(pair))
            }
        }
    }

    fn height_mut(&mut self, height: Height) -> &mut Arc<MessageSlots> {
        if self.past.contains_key(&height) {
            return Arc::make_mut(&mut self.past).entry(height).or_default();
        }
        self.recent.entry(height).or_default()
    }

    fn height(&self, height: Height) -> Option<&Arc<MessageSlots>> {
        self.recent.get(&height).or_else(|| self.past.get(&height))
    }

    /// Whether this message would be the first that contradicts the one in the pool.
    pub(crate) fn would_contradict(&self, message: &PoolMessage) -> bool {
        self.slot(message.signer(), message.point())
            .is_some_and(|slot| !slot.has_conflict && slot.message.conflict_with(message).is_some())
    }

    /// Whether adding this message would change nothing.
    pub(crate) fn is_redundant(&self, message: &PoolMessage) -> bool {
        let slot = self.slot(message.signer(), message.point());
        slot.is_some_and(|slot| slot.has_conflict || slot.message.conflict_with(message).is_none())
    }

    /// Whether there is evidence of equivocation by this signer at this point.
    pub(crate) fn has_equivocation(&self, signer: PublicKey, point: SignPoint) -> bool {
        self.slot(signer, point).is_some_and(|slot| slot.has_conflict)
    }

    fn slot(&self, signer: PublicKey, point: SignPoint) -> Option<&MessageSlot> {
        self.height(point.height)?.get(&(signer, point.round, point.step))
    }

    /// The first block that this proposer proposed in a round.
    pub(crate) fn proposed_block(
        &self,
        proposer: PublicKey,
        height: Height,
        round: Round,
    ) -> Option<BlockId> {
        let point = SignPoint::new(height, round, Step::Propose);
        match &self.slot(proposer, point)?.message {
            PoolMessage::Proposal(proposal) => Some(proposal.message.block),
            PoolMessage::Vote(_) => None,
        }
    }

    /// Validators that precommitted to a block in a round, or to nil for `None`.
    pub(crate) fn precommitters(
        &self,
        height: Height,
        round: Round,
        block: Option<BlockId>,
    ) -> impl Iterator<Item = PublicKey> {
        let slots = self.height(height).into_iter().flat_map(|slots| slots.iter());
        slots.filter_map(move |((signer, r, step), slot)| match &slot.message {
            PoolMessage::Vote(vote) if (*r, *step) == (round, Step::Precommit) => {
                (vote.message.block == block).then_some(*signer)
            }
            _ => None,
        })
    }

    /// The messages of one round, for peers that missed them.
    pub(crate) fn round_messages(&self, height: Height, round: Round) -> Vec<PoolMessage> {
        let slots = self.height(height).into_iter().flat_map(|slots| slots.iter());
        slots.filter(|((_, r, _), _)| *r == round).map(|(_, slot)| slot.message.clone()).collect()
    }

    /// The messages of one height, in a fixed order.
    pub(crate) fn height_messages(&self, height: Height) -> Vec<PoolMessage> {
        let slots = self.height(height).into_iter();
        slots.flat_map(|slots| slots.values().map(|slot| slot.message.clone())).collect()
    }

    pub(crate) fn height_count(&self) -> usize {
        self.recent.len().saturating_add(self.past.len())
    }

    /// The largest number of messages held of any one validator at this height.
    pub(crate) fn max_messages_per_validator(&self, height: Height) -> usize {
        let slots = self.height(height);
        let mut max = 0_usize;
        // Keys are sorted by signer, so this counts the length of each signer's run.
        let mut counted: Option<(PublicKey, usize)> = None;
        for (signer, _, _) in slots.iter().flat_map(|slots| slots.keys()) {
            let count = match counted {
                Some((last, count)) if last == *signer => count.saturating_add(1),
                _ => 1,
            };
            counted = Some((*signer, count));
            max = max.max(count);
        }
        max
    }

    /// Moves heights that are no longer recent to `past`, and drops those more than
    /// [`POOL_HEIGHTS`] below `current`.
    pub(crate) fn prune(&mut self, current: Height) {
        let recent = self.recent.split_off(&current.minus(RECENT_HEIGHTS));
        let mut older = std::mem::replace(&mut self.recent, recent);
        let past = Arc::make_mut(&mut self.past);
        past.append(&mut older);
        *past = past.split_off(&current.minus(POOL_HEIGHTS));
    }
}

/// If `signer` has reached its limit of messages at this height, removes its lowest-round message.
fn evict_lowest_round(slots: &mut MessageSlots, signer: PublicKey) {
    let of_signer = (signer, Round::ZERO, Step::Propose)..=(signer, Round::MAX, Step::Precommit);
    let lowest = slots.range(of_signer.clone()).next().map(|(key, _)| *key);
    if slots.range(of_signer).count() >= POOL_SLOTS_PER_VALIDATOR
        && let Some(lowest) = lowest
    {
        slots.remove(&lowest);
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::{BlockId, ChainId, sha256};
    use palisade_protocol::keys::{SecretKey, Signature};
    use palisade_protocol::vote::{BodyPlace, VoteKind};

    use super::*;

    fn vote(round: u32, block: Option<&[u8]>) -> PoolMessage {
        let secret = SecretKey::from_bytes(&[1; 32]).unwrap();
        let message = Vote {
            kind: VoteKind::Prevote,
            height: Height(1),
            round: Round(round),
            block: block.map(|b| BlockId(sha256(b))),
            signer: secret.public(),
        };
        PoolMessage::Vote(Signed::sign(message, &secret, &ChainId::ZERO))
    }

    #[test]
    fn a_second_value_is_equivocation_and_a_third_adds_nothing() {
        let mut pool = MessagePool::default();
        assert_eq!(pool.add(vote(0, None)), AddResult::New);
        assert_eq!(pool.add(vote(0, None)), AddResult::Duplicate);
        assert!(matches!(pool.add(vote(0, Some(b"a"))), AddResult::Equivocation(_)));
        assert_eq!(pool.add(vote(0, Some(b"b"))), AddResult::AlreadyProven);
        assert_eq!(pool.add(vote(1, Some(b"a"))), AddResult::New, "another round is another slot");
    }

    #[test]
    fn two_signatures_of_one_message_are_not_equivocation() {
        let mut pool = MessagePool::default();
        let PoolMessage::Vote(first) = vote(0, None) else { panic!("a vote") };
        let second = Signed { signature: Signature([9; 64]), ..first.clone() };
        assert_eq!(pool.add(PoolMessage::Vote(first)), AddResult::New);
        assert_eq!(pool.add(PoolMessage::Vote(second)), AddResult::Duplicate);
    }

    #[test]
    fn inlining_the_block_is_not_equivocation() {
        let secret = SecretKey::from_bytes(&[1; 32]).unwrap();
        let proposal = |body| {
            let message = Proposal {
                height: Height(1),
                round: Round(0),
                pol_round: None,
                block: BlockId::ZERO,
                body,
                signer: secret.public(),
            };
            PoolMessage::Proposal(Signed::sign(message, &secret, &ChainId::ZERO))
        };
        let mut pool = MessagePool::default();
        assert_eq!(pool.add(proposal(BodyPlace::Inline)), AddResult::New);
        assert_eq!(pool.add(proposal(BodyPlace::Separate)), AddResult::Duplicate);
    }

    #[test]
    fn late_equivocation_is_detected_until_its_height_is_pruned() {
        let mut pool = MessagePool::default();
        pool.add(vote(0, None));
        for current in 1..=POOL_HEIGHTS {
            pool.prune(Height(current));
            let window = pool.clone();
            assert_eq!(window.round_messages(Height(1), Round(0)).len(), 1, "at {current}");
        }
        pool.prune(Height(POOL_HEIGHTS + 1));
        let added = pool.add(vote(0, Some(b"a")));
        assert!(matches!(added, AddResult::Equivocation(_)));
        pool.prune(Height(POOL_HEIGHTS + 2));
        assert!(pool.round_messages(Height(1), Round(0)).is_empty());
    }

    #[test]
    fn messages_of_one_validator_are_limited_per_height() {
        let mut pool = MessagePool::default();
        (0..100).for_each(|round| {
            pool.add(vote(round, None));
        });
        let slots = pool.height(Height(1)).unwrap();
        assert_eq!(slots.len(), POOL_SLOTS_PER_VALIDATOR);
        assert_eq!(pool.round_messages(Height(1), Round(99)).len(), 1, "the newest stays");
    }
}
