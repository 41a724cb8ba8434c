//! The messages of the last seconds, which validators compare to find those that one of them lacks.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use palisade_protocol::digest::{Digest, sha256};

use crate::wire::messages::{INVENTORY_MAX, Inventory, ShortId};

/// A younger message is not offered, because it may still be on its way from the signer.
const OFFERED_FROM: Duration = Duration::from_millis(250);
const OFFERED_UNTIL: Duration = Duration::from_secs(4);
/// A message is listed for longer than it is offered, because peers may have received it later.
const LISTED_UNTIL: Duration = Duration::from_secs(5);
const BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct RecentMessage {
    pub(super) signer: [u8; 33],
    pub(super) digest: Digest,
    pub(super) envelope: Vec<u8>,
    pub(super) received_at: Duration,
}

impl RecentMessage {
    fn short_id(&self, salt: u64) -> ShortId {
        let salted = [salt.to_be_bytes().as_slice(), self.digest.as_bytes()].concat();
        let [a, b, c, d, ..] = sha256(&salted).0;
        [a, b, c, d]
    }
}

/// Only age removes a message, so a flood cannot displace a double vote.
#[derive(Debug, Default)]
pub(super) struct RecentMessages {
    /// The oldest first.
    messages: VecDeque<RecentMessage>,
    bytes: usize,
}

impl RecentMessages {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.messages.len() >= INVENTORY_MAX || self.bytes >= BYTES_MAX
    }

    /// Adds a message unless the list is full.
    pub(super) fn add(&mut self, message: RecentMessage) {
        if !self.is_full() {
            self.bytes += message.envelope.len();
            self.messages.push_back(message);
        }
    }

    pub(super) fn expire(&mut self, now: Duration) {
        while let Some(oldest) = self.messages.front()
            && now.saturating_sub(oldest.received_at) > LISTED_UNTIL
        {
            self.bytes -= oldest.envelope.len();
            self.messages.pop_front();
        }
    }

    pub(super) fn inventory(&self, salt: u64) -> Inventory {
        Inventory {
            salt,
            ids: self.messages.iter().map(|message| message.short_id(salt)).collect(),
        }
    }

    /// The envelopes that a peer's inventory lacks. Signers take turns, so that one of them cannot
    /// fill a response.
    pub(super) fn missing_from(&self, inventory: &Inventory, now: Duration) -> Vec<&[u8]> {
        let listed: HashSet<&ShortId> = inventory.ids.0.iter().collect();
        let mut turns: HashMap<[u8; 33], usize> = HashMap::new();
        let mut missing = Vec::new();
        for message in &self.messages {
            let age = now.saturating_sub(message.received_at);
            if (OFFERED_FROM..=OFFERED_UNTIL).contains(&age)
                && !listed.contains(&message.short_id(inventory.salt))
            {
                let turn = turns.entry(message.signer).or_default();
                *turn += 1;
                missing.push((*turn, message.envelope.as_slice()));
            }
        }
        missing.sort_by_key(|(turn, envelope)| (*turn, envelope.len()));
        missing.into_iter().map(|(_, envelope)| envelope).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first byte of each envelope stands for its signer.
    fn holding(envelopes: &[&[u8]]) -> RecentMessages {
        let mut recent = RecentMessages::default();
        for envelope in envelopes {
            recent.add(RecentMessage {
                signer: [envelope[0]; 33],
                digest: sha256(envelope),
                envelope: envelope.to_vec(),
                received_at: Duration::ZERO,
            });
        }
        recent
    }

    #[test]
    fn unlisted_messages_are_offered_for_a_while_and_signers_take_turns() {
        let recent = holding(&[b"a1", b"a2", b"a3", b"b1"]);
        let inventory = holding(&[b"a2", b"b2"]).inventory(1);
        assert_eq!(recent.missing_from(&inventory, OFFERED_FROM), [b"a1", b"b1", b"a3"]);
        assert!(recent.missing_from(&inventory, OFFERED_FROM / 2).is_empty());
        assert!(recent.missing_from(&inventory, LISTED_UNTIL).is_empty());
        assert_ne!(recent.inventory(1).ids, recent.inventory(2).ids);
    }

    #[test]
    fn a_full_list_keeps_its_messages_until_they_expire() {
        let mut recent = holding(&vec![b"a".as_slice(); INVENTORY_MAX + 1]);
        recent.expire(LISTED_UNTIL);
        assert!(recent.is_full());
        assert_eq!(recent.messages.len(), INVENTORY_MAX);
        recent.expire(LISTED_UNTIL * 2);
        assert_eq!((recent.messages.len(), recent.bytes), (0, 0));
    }
}
