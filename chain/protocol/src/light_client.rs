//! Light client: follows the present of a chain without executing its blocks. Paying clients and
//! joining nodes use it. The past is proven by the [history](crate::history) instead.
//!
//! The client holds one [`TrustedHeader`] with a validator set, and has one rule: **more than two
//! thirds of that set prove a header**. At least one of the signers is honest, and has computed the
//! header's parent, state root, history and next set itself. The block may still not be the committed
//! one, because honest validators may sign several blocks of one height in different rounds. A block
//! is proven to be committed by the `parent` or the `history` of a later header, or by a quorum of the very
//! set of its height ([`TrustedHeader::follow_to_leaf`]).
//!
//! A set deserves trust only while its stake can be slashed. This module has no clock, so the caller
//! must compare [`TrustedHeader::time_ms`] with the unbonding period.

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::block::{HEADER_BYTES_MAX, Header};
use crate::codec::Canonical;
use crate::digest::{ChainId, Digest};
use crate::genesis::{Genesis, GenesisValidator};
use crate::history::{Checkpoint, HistoryPath, block_leaf};
use crate::limits::CERTIFICATE_BYTES_MAX;
use crate::merkle::Frontier;
use crate::units::{Height, TimeMs};
use crate::validators::{ValidatorEntry, ValidatorSet};
use crate::vote::{CertificateError, CommitCertificate};

/// A header with its commit certificate, and the validator set that the header names.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LightBlock {
    pub header: Header,
    pub certificate: CommitCertificate,
    /// The validator set of the height after the header's.
    pub next_set: ValidatorSet,
}

impl LightBlock {
    /// The checkpoint that ends with this block, if `path` is that of its own leaf, and appends it to the
    /// header's history. This checks no signature.
    #[must_use]
    pub fn checkpoint_with(&self, path: &HistoryPath) -> Option<Checkpoint> {
        let results = self.header.results.filter(|_| self.header.proves_own_results())?;
        let mut history = Frontier::before_path(path.index, &path.siblings)?;
        let extends = Checkpoint::of(&history) == self.header.history;
        history.push(block_leaf(&self.header.id(), &results.root));
        path.checkpoint().filter(|found| extends && *found == Checkpoint::of(&history))
    }
}

impl Canonical for LightBlock {
    const BYTES_MAX: usize = HEADER_BYTES_MAX + CERTIFICATE_BYTES_MAX + ValidatorSet::BYTES_MAX;
}

/// The last block of a checkpoint, with what links it to the checkpoint by hashes alone.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CheckpointBlock {
    pub header: Header,
    pub results_root: Digest,
    /// The history before the block.
    pub before: Frontier,
    /// The validator set of the height after the header's.
    pub next_set: ValidatorSet,
}

impl Canonical for CheckpointBlock {
    const BYTES_MAX: usize = HEADER_BYTES_MAX + 32 + Frontier::BYTES_MAX + ValidatorSet::BYTES_MAX;
}

impl CheckpointBlock {
    /// The checkpoint that ends with this block.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        let mut history = self.before.clone();
        history.push(block_leaf(&self.header.id(), &self.results_root));
        Checkpoint::of(&history)
    }
}

/// Why a header or validator set is not trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TrustError {
    #[error("the block is not the last one of the checkpoint {0}")]
    Checkpoint(Checkpoint),
    #[error("the checkpoint {0} ends with a block of another chain")]
    OtherChain(Checkpoint),
    #[error("the certificate is for another block")]
    OtherBlock,
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error("the validator set is not the one that its header names")]
    NextSet,
    #[error("the header does not prove this leaf of the history")]
    OwnLeaf,
}

/// What a client keeps of the newest header that it has verified.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TrustedHeader {
    chain: ChainId,
    height: Height,
    time_ms: TimeMs,
    history: Checkpoint,
    set: ValidatorSet,
}

impl Canonical for TrustedHeader {
    const BYTES_MAX: usize = 32 + 8 + 8 + Checkpoint::LEN + ValidatorSet::BYTES_MAX;
}

impl TrustedHeader {
    /// Trusts the validators of the genesis file.
    #[must_use]
    pub fn of_genesis(genesis: &Genesis) -> Self {
        let entry = |validator: &GenesisValidator| ValidatorEntry {
            id: validator.id(&genesis.chain_id),
            consensus_key: validator.consensus_pk,
            power: validator.power(&genesis.params).0,
        };
        Self {
            chain: genesis.chain_id,
            height: Height::ZERO,
            time_ms: genesis.time_ms,
            history: Checkpoint::of(&genesis.history),
            set: ValidatorSet::new(genesis.validators.iter().map(entry).collect()),
        }
    }

    /// Trusts the validators after a checkpoint. `last` may come from anybody.
    ///
    /// # Errors
    /// [`TrustError`] if `last` does not belong to the checkpoint, or is a block of a predecessor or
    /// successor of this chain.
    pub fn of_checkpoint(
        genesis: &Genesis,
        checkpoint: Checkpoint,
        last: &CheckpointBlock,
    ) -> Result<Self, TrustError> {
        let Header { height, time_ms, next_set, .. } = last.header;
        if last.checkpoint() != checkpoint {
            return Err(TrustError::Checkpoint(checkpoint));
        }
        if genesis.history.size().checked_add(height.0) != Some(checkpoint.size) {
            return Err(TrustError::OtherChain(checkpoint));
        }
        if last.next_set.digest() != next_set {
            return Err(TrustError::NextSet);
        }
        let set = last.next_set.clone();
        Ok(Self { chain: genesis.chain_id, height, time_ms, history: checkpoint, set })
    }

    #[must_use]
    pub const fn chain(&self) -> ChainId {
        self.chain
    }

    /// Zero for the genesis.
    #[must_use]
    pub const fn height(&self) -> Height {
        self.height
    }

    #[must_use]
    pub const fn time_ms(&self) -> TimeMs {
        self.time_ms
    }

    /// The newest checkpoint that is known to be true. It covers all blocks below [`Self::height`], and
    /// may cover that one.
    #[must_use]
    pub const fn history(&self) -> Checkpoint {
        self.history
    }

    /// The validators of the next height.
    #[must_use]
    pub const fn set(&self) -> &ValidatorSet {
        &self.set
    }

    /// Checks that more than two thirds of the trusted set have signed a header of any height. Other
    /// signatures in the certificate are ignored.
    ///
    /// # Errors
    /// [`TrustError`] if they have not.
    pub fn verify(
        &self,
        header: &Header,
        certificate: &CommitCertificate,
    ) -> Result<(), TrustError> {
        if certificate.block != header.id() || certificate.height != header.height {
            return Err(TrustError::OtherBlock);
        }
        // The set may have changed since, and only the power of the trusted validators counts.
        let mut known = certificate.clone();
        known.signatures.retain(|entry| self.set.get_by_key(&entry.signer).is_some());
        Ok(known.verify(&self.set, &self.chain)?)
    }

    /// Verifies a block, and moves on to it if it is newer.
    ///
    /// # Errors
    /// As [`Self::verify`], or [`TrustError::NextSet`]. Nothing changes then.
    pub fn follow(&mut self, block: &LightBlock) -> Result<(), TrustError> {
        let Header { height, time_ms, history, next_set, .. } = block.header;
        if block.next_set.digest() != next_set {
            return Err(TrustError::NextSet);
        }
        self.verify(&block.header, &block.certificate)?;
        if height > self.height {
            let set = block.next_set.clone();
            *self = Self { chain: self.chain, height, time_ms, history, set };
        }
        Ok(())
    }

    /// As [`Self::follow`], and proves that the block is committed. `path` is that of the block's own leaf.
    /// Returns the checkpoint that ends with it.
    ///
    /// # Errors
    /// As [`Self::follow`], or [`TrustError::OwnLeaf`].
    pub fn follow_to_leaf(
        &mut self,
        block: &LightBlock,
        path: &HistoryPath,
    ) -> Result<Checkpoint, TrustError> {
        let checkpoint = block.checkpoint_with(path).ok_or(TrustError::OwnLeaf)?;
        let knew_signers = self.set == block.next_set;
        self.follow(block)?;
        // The keys of an older block's set may have retired.
        if self.set != block.next_set {
            return Err(TrustError::OwnLeaf);
        }
        // A quorum of the set that was trusted before may be too little of the block's own.
        if !knew_signers {
            self.verify(&block.header, &block.certificate)?;
        }
        if block.header.height == self.height {
            self.history = checkpoint;
        }
        Ok(checkpoint)
    }
}

/// The search for the blocks that lead from a trusted header to a target that other validators have
/// signed. It bisects the heights between them (Braithwaite et al., "A Tendermint Light Client", 2020),
/// so many small changes of the set cost no more than one large change.
#[derive(Clone, Debug)]
pub struct CatchUp {
    /// Blocks that are not proven yet: the target first, then ever lower ones.
    pending: Vec<LightBlock>,
    /// The node has no block at this height, and so none below it.
    pruned: Height,
}

impl CatchUp {
    #[must_use]
    pub fn to(target: LightBlock) -> Self {
        Self { pending: vec![target], pruned: Height::ZERO }
    }

    /// Moves `trusted` as far as the supplied blocks allow. Returns the height whose block to
    /// [supply](Self::supply) next, or `None` when the target is proven.
    ///
    /// # Errors
    /// [`TrustError`] if a block is invalid, or no block of this node leads further. `trusted` keeps
    /// the progress that it has made.
    pub fn step(&mut self, trusted: &mut TrustedHeader) -> Result<Option<Height>, TrustError> {
        while let Some(block) = self.pending.last() {
            match trusted.follow(block) {
                Ok(()) => drop(self.pending.pop()),
                // Too much of the set has changed, so a block in between must lead to a newer one.
                // Any other error shows a false block.
                Err(
                    error @ TrustError::Certificate(CertificateError::InsufficientPower { .. }),
                ) => {
                    let low = trusted.height.max(self.pruned).0;
                    let middle = low.midpoint(block.header.height.0);
                    return if middle > low { Ok(Some(Height(middle))) } else { Err(error) };
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Takes a node's answer for the height that [`Self::step`] has named: `None` if it is pruned.
    pub fn supply(&mut self, height: Height, block: Option<LightBlock>) {
        // A block of another height counts as none, so that every answer narrows the search.
        match block.filter(|block| block.header.height == height) {
            Some(block) => self.pending.push(block),
            None => self.pruned = height,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::block::OwnResults;
    use crate::digest::{ValidatorId, sha256};
    use crate::keys::SecretKey;
    use crate::signed::Signed;
    use crate::units::Round;
    use crate::vote::CertificateSignature;

    fn key(seed: u64) -> SecretKey {
        SecretKey::from_bytes(&sha256(&seed.to_be_bytes()).0).unwrap()
    }

    /// A set of validators with equal power, whose keys have these seeds.
    fn set(seeds: Range<u64>) -> ValidatorSet {
        let member = |seed: u64| ValidatorEntry {
            id: ValidatorId(sha256(&seed.to_be_bytes())),
            consensus_key: key(seed).public(),
            power: 1,
        };
        ValidatorSet::new(seeds.map(member).collect())
    }

    fn trusted(seeds: Range<u64>) -> TrustedHeader {
        let Header { height, time_ms, history, .. } = Header::ZERO;
        TrustedHeader { chain: ChainId::ZERO, height, time_ms, history, set: set(seeds) }
    }

    fn block(height: u64, signers: Range<u64>, next: Range<u64>) -> LightBlock {
        certified(Header { height: Height(height), ..Header::ZERO }, signers, next)
    }

    fn certified(header: Header, signers: Range<u64>, next: Range<u64>) -> LightBlock {
        let height = header.height;
        let next_set = set(next);
        let header = Header { next_set: next_set.digest(), ..header };
        let round = Round::ZERO;
        let block = header.id();
        let signatures = Vec::new();
        let mut certificate = CommitCertificate { height, round, block, signatures };
        for key in signers.map(key) {
            let vote = Signed::sign(certificate.vote(key.public()), &key, &ChainId::ZERO);
            let entry = CertificateSignature { signer: key.public(), signature: vote.signature };
            certificate.signatures.push(entry);
        }
        certificate.signatures.sort_by_key(|entry| entry.signer);
        LightBlock { header, certificate, next_set }
    }

    /// A block of a chain whose three validators replace their keys every 1,000 heights.
    fn rotating(height: u64) -> LightBlock {
        let keys = |height: u64| height / 1_000 * 3..height / 1_000 * 3 + 3;
        block(height, keys(height), keys(height + 1))
    }

    /// Returns the result, and the number of requests to `node`.
    fn catch_up(
        trusted: &mut TrustedHeader,
        target: LightBlock,
        node: impl Fn(u64) -> Option<LightBlock>,
    ) -> (Result<(), TrustError>, usize) {
        let mut search = CatchUp::to(target);
        let mut requests = 0;
        loop {
            match search.step(trusted) {
                Ok(Some(height)) => search.supply(height, node(height.0)),
                end => return (end.map(drop), requests),
            }
            requests += 1;
        }
    }

    #[test]
    fn more_than_two_thirds_of_the_trusted_set_prove_a_header() {
        for (signers, is_proven) in [(0..5, true), (1..20, true), (0..4, false), (2..20, false)] {
            let mut trusted = trusted(0..6);
            assert_eq!(trusted.follow(&block(9, signers, 7..9)).is_ok(), is_proven);
            assert_eq!(*trusted.set(), set(if is_proven { 7..9 } else { 0..6 }));
        }
    }

    /// Block 7 of the validators `own`, and the path of its leaf.
    fn with_results(
        own: Range<u64>,
        signers: Range<u64>,
        next: Range<u64>,
    ) -> (LightBlock, HistoryPath) {
        let before: Frontier = (0..6).map(|leaf| sha256(&[leaf])).collect();
        let results = OwnResults { root: sha256(b"results"), set: set(own).digest() };
        let history = Checkpoint::of(&before);
        let header = Header { height: Height(7), history, results: Some(results), ..Header::ZERO };
        let block = certified(header, signers, next);
        let leaf = block_leaf(&block.header.id(), &results.root);
        (block, HistoryPath { index: 6, size: 7, leaf, siblings: before.path_of_next() })
    }

    #[test]
    fn only_a_quorum_of_its_own_set_proves_the_leaf_of_a_block() {
        for (own, signers, next, is_proven) in [
            (0..4, 0..3, 0..4, true),
            (0..7, 0..5, 0..7, true),
            // Three of the four that the client knows have signed, but the block may never be committed.
            (0..7, 0..4, 0..7, false),
            (0..7, 0..4, 0..4, false),
            (4..8, 4..8, 4..8, false),
        ] {
            let mut trusted = trusted(0..4);
            let (block, path) = with_results(own.clone(), signers, next);
            let proven = trusted.follow_to_leaf(&block, &path).ok();
            assert_eq!(proven, path.checkpoint().filter(|_| is_proven), "{own:?}");
            assert_eq!(Some(trusted.history()) == path.checkpoint(), is_proven, "{own:?}");
        }
    }

    #[test]
    fn a_header_proves_no_other_leaf_and_no_other_past() {
        let (block, path) = with_results(0..4, 0..4, 0..4);
        for forged in [
            HistoryPath { leaf: Digest::ZERO, ..path.clone() },
            HistoryPath { siblings: vec![Digest::ZERO; 2], ..path.clone() },
            HistoryPath { index: 5, size: 6, ..path.clone() },
            HistoryPath { size: 8, ..path },
        ] {
            assert_eq!(trusted(0..4).follow_to_leaf(&block, &forged), Err(TrustError::OwnLeaf));
        }
    }

    #[test]
    fn the_parts_of_a_light_block_must_belong_together() {
        let mut trusted = trusted(0..3);
        let good = block(5, 0..3, 0..3);
        let other_set = LightBlock { next_set: set(3..6), ..good.clone() };
        assert_eq!(trusted.follow(&other_set), Err(TrustError::NextSet));
        let other_header = LightBlock { certificate: good.certificate, ..block(5, 0..0, 3..6) };
        assert_eq!(trusted.follow(&other_header), Err(TrustError::OtherBlock));
    }

    #[test]
    fn the_trusted_header_only_moves_forward() {
        let mut trusted = trusted(0..3);
        trusted.follow(&block(9, 0..3, 0..4)).unwrap();
        trusted.follow(&block(5, 0..3, 0..3)).unwrap();
        assert_eq!((trusted.height(), trusted.set()), (Height(9), &set(0..4)));
    }

    #[test]
    fn bisection_follows_twelve_rotations_and_leaves_the_old_keys_behind() {
        let mut trusted = trusted(0..3);
        let (result, requests) = catch_up(&mut trusted, rotating(12_500), |at| Some(rotating(at)));
        assert_eq!((result, trusted.height()), (Ok(()), Height(12_500)));
        assert!(requests <= 12 * 11, "{requests}");

        let forged = |height| block(height, 0..36, 0..3);
        let (result, requests) = catch_up(&mut trusted, forged(u64::MAX), |at| Some(forged(at)));
        assert!(result.is_err() && requests <= 64, "{requests}");
        assert_eq!(trusted.height(), Height(12_500));
    }

    #[test]
    fn a_pruned_node_helps_while_it_has_the_first_rotation() {
        for (first, helps) in [(999, true), (1_000, false)] {
            let node = |height| (height >= first).then(|| rotating(height));
            assert_eq!(catch_up(&mut trusted(0..3), rotating(2_500), node).0.is_ok(), helps);
        }
    }
}
