//! Verification of headers without the blocks between them, from genesis or a checkpoint on.
//!
//! ```text
//! genesis or checkpoint -> set of voters -> certified header -> next set -> certified header -> ..
//! ```
//! Each header commits to the validator set of the next height. A trusted set proves a later header if keys
//! with more than two thirds of its power have signed it, also if other validators have joined since. So a
//! path needs a further header only after a third of the stake has changed hands.
//!
//! At least one of the signers is honest, and has computed parent, state root and next set itself. Honest
//! validators may sign several blocks of one height, in different rounds. To prove which of these is committed,
//! a path must end with the header of the height before, which names the validators that decide.
//!
//! A set is trusted as long as less than a third of its power is byzantine. That cannot be assumed once its
//! stake can be withdrawn, so a checkpoint must be younger than the unbonding time.

use std::fmt;
use std::str::FromStr;

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::block::{HEADER_BYTES, Header};
use crate::codec::Canonical;
use crate::digest::{BlockId, ChainId};
use crate::genesis::{Genesis, GenesisValidator};
use crate::limits::CERTIFICATE_BYTES_MAX;
use crate::units::Height;
use crate::validators::{ValidatorEntry, ValidatorSet};
use crate::vote::{CertificateError, CommitCertificate};

/// A committed block that the operator has from a trusted source. Its text form is `HEIGHT:HASH`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Checkpoint {
    pub height: Height,
    pub block: BlockId,
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.height, self.block)
    }
}

/// The text is not a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("expected HEIGHT:HASH, a height above 0 and the 64 hexadecimal digits of the block's id")]
pub struct BadCheckpoint;

impl FromStr for Checkpoint {
    type Err = BadCheckpoint;

    fn from_str(text: &str) -> Result<Self, BadCheckpoint> {
        let (height, block) = text.split_once(':').ok_or(BadCheckpoint)?;
        let height = height.parse().map(Height).map_err(|_| BadCheckpoint)?;
        let block = block.parse().map_err(|_| BadCheckpoint)?;
        if height == Height::ZERO {
            return Err(BadCheckpoint);
        }
        Ok(Self { height, block })
    }
}

/// A certified header with the validator set that it commits to.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CertifiedSet {
    pub header: Header,
    pub certificate: CommitCertificate,
    /// The validator set of the height after the header's.
    pub next_set: ValidatorSet,
}

impl Canonical for CertifiedSet {
    const BYTES_MAX: usize = HEADER_BYTES + CERTIFICATE_BYTES_MAX + ValidatorSet::BYTES_MAX;
}

/// Why a header or validator set is not trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TrustError {
    #[error("block {found} is not the checkpoint {expected}")]
    Checkpoint { found: BlockId, expected: BlockId },
    #[error("the header of height {found} does not follow height {last}")]
    Height { found: Height, last: Height },
    #[error("the certificate is for another block")]
    OtherBlock,
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error("the validator set is not the one that its header names")]
    NextSet,
}

/// A trusted validator set. The headers that it certifies are trusted as well.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrustedSet {
    chain: ChainId,
    /// The last height before the set came into force, or a later one at which it was verified again.
    height: Height,
    set: ValidatorSet,
}

impl TrustedSet {
    /// The set that genesis names.
    #[must_use]
    pub fn of_genesis(genesis: &Genesis) -> Self {
        let entry = |validator: &GenesisValidator| ValidatorEntry {
            id: validator.id(&genesis.chain_id),
            consensus_key: validator.consensus_pk,
            power: validator.self_bond.0,
        };
        Self {
            chain: genesis.chain_id,
            height: Height::ZERO,
            set: ValidatorSet::new(genesis.validators.iter().map(entry).collect()),
        }
    }

    /// The set of the height after a checkpoint. The certificate is not needed: the block is trusted.
    ///
    /// # Errors
    /// [`TrustError`] if the header or the set is another one.
    pub fn after_checkpoint(
        chain: ChainId,
        checkpoint: &Checkpoint,
        link: &CertifiedSet,
    ) -> Result<Self, TrustError> {
        let (found, expected) = (link.header.id(), checkpoint.block);
        if found != expected || link.header.height != checkpoint.height {
            return Err(TrustError::Checkpoint { found, expected });
        }
        let mut trusted = Self {
            chain,
            height: Height::ZERO,
            set: ValidatorSet::default(),
        };
        trusted.adopt(link)?;
        Ok(trusted)
    }

    #[must_use]
    pub const fn chain(&self) -> ChainId {
        self.chain
    }

    /// Headers up to and including this height are no longer accepted.
    #[must_use]
    pub const fn height(&self) -> Height {
        self.height
    }

    #[must_use]
    pub const fn set(&self) -> &ValidatorSet {
        &self.set
    }

    /// Checks that more than two thirds of this set have signed a header.
    ///
    /// # Errors
    /// [`TrustError`] naming the first flaw.
    pub fn verify(
        &self,
        header: &Header,
        certificate: &CommitCertificate,
    ) -> Result<(), TrustError> {
        let (found, last) = (header.height, self.height);
        if found <= last {
            return Err(TrustError::Height { found, last });
        }
        if certificate.block != header.id() || certificate.height != header.height {
            return Err(TrustError::OtherBlock);
        }
        Ok(certificate.verify(&self.set, &self.chain)?)
    }

    /// Replaces the trusted set by the one to which a certified header commits.
    ///
    /// # Errors
    /// [`TrustError`] naming the first flaw; the trusted set then stays the same.
    pub fn follow(&mut self, link: &CertifiedSet) -> Result<(), TrustError> {
        self.verify(&link.header, &link.certificate)?;
        self.adopt(link)
    }

    fn adopt(&mut self, link: &CertifiedSet) -> Result<(), TrustError> {
        if link.next_set.digest() != link.header.next_set {
            return Err(TrustError::NextSet);
        }
        self.height = link.header.height;
        self.set.clone_from(&link.next_set);
        Ok(())
    }
}

/// The headers by which a set proves a later one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrustPath {
    /// Headers to follow in this order.
    pub links: Vec<CertifiedSet>,
    /// Certificate of the proven header, with no signatures but those of the last set.
    pub certificate: CommitCertificate,
}

impl TrustPath {
    /// Finds a short path from a set to a certificate that is known to be valid; `None` if the headers do not
    /// lead there. `heights` are those of the headers that may be in the path, in ascending order. Each must
    /// be certified by the set that the one before it names.
    ///
    /// # Errors
    /// Those of `read`, which returns the header of a height. It is called for a few of them only.
    pub fn find<E>(
        start: &ValidatorSet,
        heights: &[Height],
        certificate: &CommitCertificate,
        read: impl Fn(Height) -> Result<CertifiedSet, E>,
    ) -> Result<Option<Self>, E> {
        let mut links: Vec<CertifiedSet> = Vec::new();
        let mut later = heights;
        loop {
            let set = links.last().map_or(start, |link| &link.next_set);
            if let Some(certificate) = signed_by(set, certificate) {
                return Ok(Some(Self { links, certificate }));
            }
            let Some(link) = farthest_signed_by(set, later, &read)? else {
                return Ok(None);
            };
            let passed = later.partition_point(|height| *height <= link.header.height);
            later = later.get(passed..).unwrap_or_default();
            links.push(link);
        }
    }

    /// The path with the proven header at its end.
    #[must_use]
    pub fn through(self, proven: CertifiedSet) -> Vec<CertifiedSet> {
        let Self {
            mut links,
            certificate,
        } = self;
        links.push(CertifiedSet {
            certificate,
            ..proven
        });
        links
    }
}

/// The certificate without the signatures of others, if more than two thirds of a set have signed it.
fn signed_by(set: &ValidatorSet, certificate: &CommitCertificate) -> Option<CommitCertificate> {
    let mut power: u64 = 0;
    let mut signatures = certificate.signatures.clone();
    signatures.retain(|part| {
        let member = set.get_by_key(&part.signer);
        power = power.saturating_add(member.map_or(0, |member| member.power));
        member.is_some()
    });
    set.is_quorum(power).then_some(CommitCertificate {
        signatures,
        ..*certificate
    })
}

/// Finds the last header that a quorum of a set has signed. Bisection assumes that later headers have ever fewer of
/// its signatures. Where they do not, the result may be an earlier header: at least the first, which the set itself
/// has certified.
fn farthest_signed_by<E>(
    set: &ValidatorSet,
    mut heights: &[Height],
    read: &impl Fn(Height) -> Result<CertifiedSet, E>,
) -> Result<Option<CertifiedSet>, E> {
    let mut found = None;
    while let Some((nearer, [height, farther @ ..])) = heights.split_at_checked(heights.len() / 2) {
        let link = read(*height)?;
        match signed_by(set, &link.certificate) {
            Some(certificate) => {
                found = Some(CertifiedSet {
                    certificate,
                    ..link
                });
                heights = farther;
            }
            None => heights = nearer,
        }
    }
    Ok(found)
}

#[cfg(test)]
#[path = "light_client_tests.rs"]
mod tests;
