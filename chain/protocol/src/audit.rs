//! Anchors of audit logs, which are [Merkle trees](crate::merkle).
//!
//! A validator publishes size and root of its audit log on the chain, with a proof that the log
//! still begins with the records of its previous anchor. The log itself is in `storage::audit`.

use bincode::de::Decoder;
use bincode::error::DecodeError;
use bincode::{Decode, Encode};

use crate::digest::Digest;
use crate::limits::ANCHOR_PROOF_HASHES_MAX;
use crate::merkle::{Frontier, PathRoots, roots_of_path};

/// The first `size` records of an audit log, by the root of their Merkle tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Anchor {
    pub size: u64,
    pub root: Digest,
}

impl Anchor {
    #[must_use]
    pub fn of(log: &Frontier) -> Self {
        Self { size: log.size(), root: log.root() }
    }

    /// Whether `proof` shows that the log of `newer` begins with the records of this anchor. The
    /// proof is the leaf hash of this anchor's last record, then its inclusion path in `newer`.
    #[must_use]
    pub fn is_prefix_of(&self, newer: &Self, proof: &[Digest]) -> bool {
        let roots = self.size.checked_sub(1).zip(proof.split_first());
        let roots =
            roots.and_then(|(index, (leaf, path))| roots_of_path(*leaf, index, newer.size, path));
        roots == Some(PathRoots { up_to_leaf: self.root, whole: newer.root })
    }
}

/// A new anchor, which a validator transaction carries.
#[derive(Clone, PartialEq, Eq, Debug, Encode)]
pub struct AnchorUpdate {
    /// The anchor on the chain with which the node has compared its log. The ledger ignores the
    /// update if it has another one, so a node that is behind replaces nothing unseen.
    pub replaces: Option<Anchor>,
    pub anchor: Anchor,
    /// See [`Anchor::is_prefix_of`]. Without a valid proof, the ledger records a gap.
    pub proof: Vec<Digest>,
}

impl<Context> Decode<Context> for AnchorUpdate {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let (replaces, anchor, proof): (_, _, Vec<Digest>) = Decode::decode(decoder)?;
        if proof.len() > ANCHOR_PROOF_HASHES_MAX {
            return Err(DecodeError::Other("the proof of the anchor is too long"));
        }
        Ok(Self { replaces, anchor, proof })
    }
}

bincode::impl_borrow_decode!(AnchorUpdate);
