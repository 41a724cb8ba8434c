//! Everything that a consensus key signs.

use bincode::{Decode, Encode};

use super::{SignMark, SignPoint};
use crate::digest::{Address, BlockId, ChainId, Digest, ValidatorId};
use crate::keys::PublicKey;
use crate::signed::Message;
use crate::tx::{Registrant, heartbeat_digest};
use crate::vote::{Proposal, Vote};

/// A message for a consensus key. A signer gets these fields and computes the digest itself, so a vote
/// cannot be passed off as something that needs no watermark.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Signable {
    Vote(Vote),
    Proposal(Proposal),
    /// The key's part of a [`Heartbeat`](crate::tx::Heartbeat).
    Heartbeat {
        key: PublicKey,
        validator: ValidatorId,
        block: BlockId,
    },
    /// A proof of possession; see [`Registrant`].
    Possession {
        key: PublicKey,
        operator: Address,
        nonce: u64,
    },
}

impl Signable {
    /// The position of a vote or proposal. The other messages cannot contradict each other, and have none.
    #[must_use]
    pub fn point(&self) -> Option<SignPoint> {
        match self {
            Self::Vote(vote) => Some(vote.point()),
            Self::Proposal(proposal) => Some(proposal.point()),
            Self::Heartbeat { .. } | Self::Possession { .. } => None,
        }
    }

    /// The position and digest of a vote or proposal.
    #[must_use]
    pub fn mark(&self, chain: &ChainId) -> Option<SignMark> {
        Some(SignMark { point: self.point()?, digest: self.signing_digest(chain) })
    }
}

impl Message for Signable {
    fn signing_digest(&self, chain: &ChainId) -> Digest {
        match *self {
            Self::Vote(vote) => vote.signing_digest(chain),
            Self::Proposal(proposal) => proposal.signing_digest(chain),
            Self::Heartbeat { validator, block, .. } => heartbeat_digest(chain, &validator, &block),
            Self::Possession { key, operator, nonce } => {
                Registrant { chain: *chain, operator, nonce }.digest(&key)
            }
        }
    }

    fn signer(&self) -> PublicKey {
        match *self {
            Self::Vote(vote) => vote.signer,
            Self::Proposal(proposal) => proposal.signer,
            Self::Heartbeat { key, .. } | Self::Possession { key, .. } => key,
        }
    }
}
