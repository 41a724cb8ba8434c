//! Consensus messages: votes, proposals, and certificates of votes. They correspond to the messages
//! of Malachite's Tendermint core, to whose types the crate `consensus` converts them.
//!
//! The signed bytes are those of the envelope ([`crate::envelope`]), so the same signature is valid on the
//! wire, in certificates and in evidence.

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::codec::Canonical;
use crate::digest::{BlockId, ChainId, Digest};
use crate::envelope::Preimage;
use crate::keys::{PublicKey, Signature};
use crate::limits::CERTIFICATE_BYTES_MAX;
use crate::signed::Message;
use crate::units::{Height, Round};
use crate::validators::ValidatorSet;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum VoteKind {
    Prevote,
    /// The second vote of a round. A quorum of precommits for a block commits that block.
    Precommit,
}

/// A prevote or precommit. It has no timestamp, so the same vote always has the same bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub struct Vote {
    pub kind: VoteKind,
    pub height: Height,
    pub round: Round,
    /// The block voted for; `None` is a nil vote.
    pub block: Option<BlockId>,
    /// The voter's consensus key.
    pub signer: PublicKey,
}

impl Message for Vote {
    fn signing_digest(&self, chain: &ChainId) -> Digest {
        Preimage::of_vote(self).digest(chain)
    }

    fn signer(&self) -> PublicKey {
        self.signer
    }
}

/// Whether a proposal contains its block, which it does if both fit into one gossip message. The
/// proposer signs this flag, so that peers cannot remove or add the block when they forward it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum BodyPlace {
    /// Receivers fetch the block by its id.
    Separate,
    /// The block is appended to the proposal's envelope, except in vote set exchanges and evidence.
    Inline,
}

/// The proposal of a block for one round.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub struct Proposal {
    pub height: Height,
    pub round: Round,
    /// Proof-of-lock round: the earlier round in which the block had a quorum of prevotes, if any.
    pub pol_round: Option<Round>,
    pub block: BlockId,
    pub body: BodyPlace,
    /// The proposer's consensus key.
    pub signer: PublicKey,
}

impl Message for Proposal {
    fn signing_digest(&self, chain: &ChainId) -> Digest {
        Preimage::of_proposal(self).digest(chain)
    }

    fn signer(&self) -> PublicKey {
        self.signer
    }
}

/// A signature in a certificate for one block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CertificateSignature {
    /// The voter's consensus key.
    pub signer: PublicKey,
    /// Signature of the vote with the kind, height, round and block of the certificate.
    pub signature: Signature,
}

/// Proof that more than two thirds of the voting power precommitted a block, which makes it final.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CommitCertificate {
    pub height: Height,
    pub round: Round,
    pub block: BlockId,
    /// In ascending order of the signers' keys.
    pub signatures: Vec<CertificateSignature>,
}

/// Proof that more than two thirds of the voting power prevoted a block.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct PolkaCertificate {
    pub height: Height,
    pub round: Round,
    pub block: BlockId,
    pub signatures: Vec<CertificateSignature>,
}

/// The reason why a round can be entered or left.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum RoundCertificateKind {
    /// A quorum has precommitted in this round, not necessarily for the same value.
    Precommit,
    /// More than a third of the power is in this round already.
    Skip,
}

/// A vote in a [`RoundCertificate`]. It states its own kind and block, because the votes of such a
/// certificate need not agree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RoundSignature {
    pub kind: VoteKind,
    /// The block voted for; `None` is a nil vote.
    pub block: Option<BlockId>,
    /// The voter's consensus key.
    pub signer: PublicKey,
    pub signature: Signature,
}

/// Votes that allow other validators to enter a round.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RoundCertificate {
    pub height: Height,
    pub round: Round,
    pub kind: RoundCertificateKind,
    pub signatures: Vec<RoundSignature>,
}

/// A certificate that allows peers to catch up.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Certificate {
    Polka(PolkaCertificate),
    Round(RoundCertificate),
    Commit(CommitCertificate),
}

impl Canonical for Certificate {
    const BYTES_MAX: usize = CERTIFICATE_BYTES_MAX;
}

impl Canonical for CommitCertificate {
    const BYTES_MAX: usize = CERTIFICATE_BYTES_MAX;
}

impl Certificate {
    /// The height of the certificate's votes.
    #[must_use]
    pub const fn height(&self) -> Height {
        match self {
            Self::Polka(polka) => polka.height,
            Self::Round(round) => round.height,
            Self::Commit(commit) => commit.height,
        }
    }

    /// The round of the certificate's votes.
    #[must_use]
    pub const fn round(&self) -> Round {
        match self {
            Self::Polka(polka) => polka.round,
            Self::Round(round) => round.round,
            Self::Commit(commit) => commit.round,
        }
    }
}

/// A certificate that a validator relays. The validator signs the whole message, so that it can be
/// held responsible for an invalid certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RelayedCertificate {
    pub certificate: Certificate,
    /// The relaying validator's session key.
    pub signer: PublicKey,
}

impl Message for RelayedCertificate {
    fn signing_digest(&self, chain: &ChainId) -> Digest {
        Preimage::of_certificate(self).digest(chain)
    }

    fn signer(&self) -> PublicKey {
        self.signer
    }
}

/// Evidence of equivocation that a validator relays: two conflicting messages of one signer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RelayedPair {
    pub height: Height,
    pub round: Round,
    /// One signed message: envelope bytes without a body.
    pub first: Vec<u8>,
    /// A message that conflicts with it, in the same form.
    pub second: Vec<u8>,
    /// The relaying validator's session key.
    pub signer: PublicKey,
}

impl Message for RelayedPair {
    fn signing_digest(&self, chain: &ChainId) -> Digest {
        Preimage::of_pair(self).digest(chain)
    }

    fn signer(&self) -> PublicKey {
        self.signer
    }
}

/// Why a commit certificate is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// Keys are not in strictly ascending order, so a voter could be counted twice.
    #[error("signers are not in strictly ascending order")]
    Order,
    /// A signer is not in the set of this height.
    #[error("{0} is not a validator at this height")]
    UnknownSigner(PublicKey),
    /// A signature is not valid for the precommit [`CommitCertificate::vote`].
    #[error("signature of {0} does not verify")]
    BadSignature(PublicKey),
    /// The signers have two thirds of the power or less.
    #[error("power {found} of {total} is not more than two thirds")]
    InsufficientPower { found: u64, total: u64 },
}

impl CommitCertificate {
    /// The precommit that a signer of this certificate signed.
    #[must_use]
    pub const fn vote(&self, signer: PublicKey) -> Vote {
        Vote {
            kind: VoteKind::Precommit,
            height: self.height,
            round: self.round,
            block: Some(self.block),
            signer,
        }
    }

    /// Checks that more than two thirds of this set's power signed, each member once.
    ///
    /// # Errors
    /// [`CertificateError`] for the first check that fails.
    pub fn verify(&self, set: &ValidatorSet, chain: &ChainId) -> Result<(), CertificateError> {
        let mut power: u64 = 0;
        let mut previous_signer: Option<PublicKey> = None;
        for entry in &self.signatures {
            if previous_signer.is_some_and(|previous| previous >= entry.signer) {
                return Err(CertificateError::Order);
            }
            previous_signer = Some(entry.signer);
            let member = set
                .get_by_key(&entry.signer)
                .ok_or(CertificateError::UnknownSigner(entry.signer))?;
            entry
                .signer
                .verify(&self.vote(entry.signer).signing_digest(chain), &entry.signature)
                .map_err(|_| CertificateError::BadSignature(entry.signer))?;
            power = power.saturating_add(member.power);
        }
        if set.is_quorum(power) {
            return Ok(());
        }
        Err(CertificateError::InsufficientPower { found: power, total: set.total_power() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode_canonical, encode};
    use crate::digest::{ValidatorId, sha256};
    use crate::keys::SecretKey;
    use crate::signed::Signed;
    use crate::validators::ValidatorEntry;

    fn chain() -> ChainId {
        ChainId::of_genesis(b"palisade-local")
    }

    fn keys() -> Vec<SecretKey> {
        (1..=4).map(|seed| SecretKey::from_bytes(&[seed; 32]).unwrap()).collect()
    }

    fn set() -> ValidatorSet {
        let member = |key: &SecretKey| ValidatorEntry {
            id: ValidatorId(sha256(key.public().as_bytes())),
            consensus_key: key.public(),
            power: 1,
        };
        ValidatorSet::new(keys().iter().map(member).collect())
    }

    /// A commit certificate that the first `signers` of the four validators have signed.
    fn certificate(signers: usize) -> CommitCertificate {
        let mut certificate = CommitCertificate {
            height: Height(7),
            round: Round(1),
            block: BlockId(sha256(b"block")),
            signatures: Vec::new(),
        };
        for key in keys().iter().take(signers) {
            let vote = certificate.vote(key.public());
            let signature = Signed::sign(vote, key, &chain()).signature;
            certificate.signatures.push(CertificateSignature { signer: key.public(), signature });
        }
        certificate.signatures.sort_by_key(|part| part.signer);
        certificate
    }

    #[test]
    fn vote_digest_and_signature_match_golden_values() {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let vote = Vote {
            kind: VoteKind::Precommit,
            height: Height(7),
            round: Round(0),
            block: None,
            signer: key.public(),
        };
        let digest = vote.signing_digest(&chain()).to_string();
        assert!(digest.starts_with("bce47d3b") && digest.ends_with("9b35bc9"), "{digest}");
        let signature = format!("{:?}", Signed::sign(vote, &key, &chain()).signature);
        assert!(signature.starts_with("6cead166") && signature.ends_with("69717"), "{signature}");
    }

    #[test]
    fn three_of_four_commit_and_two_do_not() {
        assert_eq!(certificate(3).verify(&set(), &chain()), Ok(()));
        assert_eq!(
            certificate(2).verify(&set(), &chain()),
            Err(CertificateError::InsufficientPower { found: 2, total: 4 })
        );
    }

    #[test]
    fn duplicate_forged_and_unknown_signers_are_rejected() {
        let mut duplicate = certificate(3);
        duplicate.signatures[1] = duplicate.signatures[0];
        assert_eq!(duplicate.verify(&set(), &chain()), Err(CertificateError::Order));

        let mut forged = certificate(3);
        forged.signatures[0].signature.0[5] ^= 1;
        let signer = forged.signatures[0].signer;
        assert_eq!(forged.verify(&set(), &chain()), Err(CertificateError::BadSignature(signer)));

        let fewer = ValidatorSet::new(set().members()[1..].to_vec());
        let result = certificate(4).verify(&fewer, &chain());
        assert!(matches!(result, Err(CertificateError::UnknownSigner(_))), "{result:?}");
    }

    #[test]
    fn other_domain_rejected() {
        let other = ChainId::of_genesis(b"another chain");
        assert!(certificate(3).verify(&set(), &other).is_err());
    }

    /// The decoder's length limits must allow a certificate with a signature of every validator.
    #[test]
    fn certificates_of_the_largest_validator_set_round_trip() {
        let signature = Signature([7; 64]);
        let key = |number: usize| {
            let seed = sha256(&number.to_be_bytes());
            SecretKey::from_bytes(seed.as_bytes()).unwrap().public()
        };
        let signers: Vec<PublicKey> = (0..crate::limits::VALIDATORS_MAX).map(key).collect();
        let block = BlockId(sha256(b"block"));
        let height = Height(u64::MAX);
        let round = Round(u32::MAX);
        let votes = signers.iter().map(|signer| RoundSignature {
            kind: VoteKind::Precommit,
            block: Some(block),
            signer: *signer,
            signature,
        });
        let parts = signers
            .iter()
            .map(|signer| CertificateSignature { signer: *signer, signature })
            .collect::<Vec<_>>();
        let certificates = [
            Certificate::Round(RoundCertificate {
                height,
                round,
                kind: RoundCertificateKind::Skip,
                signatures: votes.collect(),
            }),
            Certificate::Polka(PolkaCertificate {
                height,
                round,
                block,
                signatures: parts.clone(),
            }),
            Certificate::Commit(CommitCertificate { height, round, block, signatures: parts }),
        ];
        for certificate in certificates {
            let bytes = encode(&certificate);
            assert_eq!(decode_canonical(&bytes), Ok(certificate));
        }
    }
}
