//! Signature verification for Malachite's core, with a cache, and conversion of certificates
//! between the core's types and those of `protocol`.
//!
//! The core's verifier trait is async. This implementation never waits, so its futures are polled once.

use std::future::Future;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context as TaskContext, Poll, Waker};

use arc_malachitebft_core_types::{
    self as core, NilOrVal, Round, ValidatorProof, VoteExtensionScope, VoteType,
};
use arc_malachitebft_signing::{Error, VerificationResult, Verifier};
use async_trait::async_trait;
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::keys::{PublicKey, Signature};
use palisade_protocol::vote::{
    CertificateSignature, CommitCertificate, PolkaCertificate, RoundCertificate,
    RoundCertificateKind, RoundSignature, VoteKind,
};

use crate::context::{CoreAddress, CoreHeight, CoreProposal, CoreVote, Ctx, our_round};
use crate::signature_cache::SignatureCache;

#[derive(Debug, Default)]
struct VerifierState {
    cache: SignatureCache,
    verifications: u64,
    failures: u64,
}

/// Verifies signatures and caches the valid ones. The lock is never contended; it is needed because the
/// core's trait takes `&self`.
#[derive(Debug)]
pub(crate) struct CachedVerifier {
    chain: ChainId,
    state: Mutex<VerifierState>,
}

impl CachedVerifier {
    pub(crate) fn new(chain: ChainId) -> Self {
        Self { chain, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, VerifierState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Number of signatures verified, cache hits not counted.
    pub(crate) fn verifications(&self) -> u64 {
        self.state().verifications
    }

    /// Number of invalid signatures.
    pub(crate) fn failures(&self) -> u64 {
        self.state().failures
    }

    /// Number of cached signatures.
    pub(crate) fn cached_signatures(&self) -> usize {
        self.state().cache.len()
    }

    /// Caches a signature that the network verified, or that this node made.
    pub(crate) fn cache_valid(&self, digest: Digest, key: PublicKey, signature: Signature) {
        self.state().cache.insert((digest, key, signature));
    }

    /// Verifies a signature unless it is cached. `digest` is `None` for a message of the core that
    /// lacks a round or a signer; such a message is invalid.
    pub(crate) fn is_valid_signature(
        &self,
        digest: Option<Digest>,
        key: &PublicKey,
        signature: &Signature,
    ) -> bool {
        let Some(digest) = digest else { return false };
        // The signature is part of the key. Otherwise a false one for a known vote would pass, and
        // could end up in a stored certificate.
        let entry = (digest, *key, *signature);
        let mut state = self.state();
        if state.cache.contains(&entry) {
            return true;
        }
        state.verifications = state.verifications.saturating_add(1);
        let is_valid = key.verify(&digest, signature).is_ok();
        if is_valid {
            state.cache.insert(entry);
        } else {
            state.failures = state.failures.saturating_add(1);
        }
        is_valid
    }

    pub(crate) fn is_valid_vote(
        &self,
        vote: &CoreVote,
        key: &PublicKey,
        signature: &Signature,
    ) -> bool {
        vote.address.0.as_ref() == Some(key)
            && self.is_valid_signature(vote.digest(&self.chain), key, signature)
    }

    pub(crate) fn is_valid_proposal(
        &self,
        proposal: &CoreProposal,
        key: &PublicKey,
        signature: &Signature,
    ) -> bool {
        proposal.address.0.as_ref() == Some(key)
            && self.is_valid_signature(proposal.digest(&self.chain), key, signature)
    }
}

#[async_trait]
impl Verifier<Ctx> for CachedVerifier {
    async fn verify_signed_vote(
        &self,
        vote: &CoreVote,
        signature: &Signature,
        key: &PublicKey,
    ) -> Result<VerificationResult, Error> {
        let is_valid = self.is_valid_vote(vote, key, signature);
        Ok(VerificationResult::from_bool(is_valid))
    }

    async fn verify_signed_proposal(
        &self,
        proposal: &CoreProposal,
        signature: &Signature,
        key: &PublicKey,
    ) -> Result<VerificationResult, Error> {
        let is_valid = self.is_valid_proposal(proposal, key, signature);
        Ok(VerificationResult::from_bool(is_valid))
    }

    /// Vote extensions are off, so none is valid.
    async fn verify_signed_vote_extension(
        &self,
        _scope: &VoteExtensionScope<Ctx>,
        _extension: &(),
        _signature: &Signature,
        _key: &PublicKey,
    ) -> Result<VerificationResult, Error> {
        Ok(VerificationResult::Invalid)
    }

    /// Malachite's validator proofs are not used; the `net` crate has its own peer proofs.
    async fn verify_validator_proof(
        &self,
        _proof: &ValidatorProof<Ctx>,
    ) -> Result<VerificationResult, Error> {
        Ok(VerificationResult::Invalid)
    }
}

/// Polls a future once; `None` if it is not ready.
pub(crate) fn poll_once<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut TaskContext::from_waker(Waker::noop())) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    }
}

/// Converts the signatures of a certificate and keeps their order. Returns `None` if the address of
/// a signer holds no public key.
fn certificate_signatures(
    signed: impl Iterator<Item = (CoreAddress, Signature)>,
) -> Option<Vec<CertificateSignature>> {
    let convert = |(address, signature): (CoreAddress, Signature)| {
        let signer = address.0?;
        Some(CertificateSignature { signer, signature })
    };
    signed.map(convert).collect()
}

/// Converts a commit certificate to its canonical form, with the signers sorted by key.
pub(crate) fn commit_from_core(
    certificate: &core::CommitCertificate<Ctx>,
) -> Option<CommitCertificate> {
    let mut signatures = certificate_signatures(
        certificate.commit_signatures.iter().map(|vote| (vote.address, vote.signature)),
    )?;
    signatures.sort_by_key(|vote| vote.signer);
    Some(CommitCertificate {
        height: certificate.height.0,
        round: our_round(certificate.round)?,
        block: certificate.value_id,
        signatures,
    })
}

pub(crate) fn commit_to_core(
    certificate: &CommitCertificate,
) -> core::ExtendedCommitCertificate<Ctx> {
    let signature = |vote: &CertificateSignature| {
        core::ExtendedCommitSignature::new(CoreAddress(Some(vote.signer)), vote.signature, None)
    };
    core::ExtendedCommitCertificate {
        height: CoreHeight(certificate.height),
        round: Round::new(certificate.round.0),
        value_id: certificate.block,
        commit_signatures: certificate.signatures.iter().map(signature).collect(),
    }
}

/// Converts a polka certificate: a quorum of prevotes for one block.
pub(crate) fn polka_from_core(polka: &core::PolkaCertificate<Ctx>) -> Option<PolkaCertificate> {
    let signatures = certificate_signatures(
        polka.polka_signatures.iter().map(|vote| (vote.address, vote.signature)),
    )?;
    Some(PolkaCertificate {
        height: polka.height.0,
        round: our_round(polka.round)?,
        block: polka.value_id,
        signatures,
    })
}

pub(crate) fn polka_to_core(polka: &PolkaCertificate) -> core::PolkaCertificate<Ctx> {
    let signature = |vote: &CertificateSignature| {
        core::PolkaSignature::new(CoreAddress(Some(vote.signer)), vote.signature)
    };
    core::PolkaCertificate {
        height: CoreHeight(polka.height),
        round: Round::new(polka.round.0),
        value_id: polka.block,
        polka_signatures: polka.signatures.iter().map(signature).collect(),
    }
}

/// Converts a round certificate: the votes that justify entering a later round.
pub(crate) fn round_from_core(
    certificate: &core::RoundCertificate<Ctx>,
) -> Option<RoundCertificate> {
    let convert = |vote: &core::RoundSignature<Ctx>| {
        Some(RoundSignature {
            kind: match vote.vote_type {
                VoteType::Prevote => VoteKind::Prevote,
                VoteType::Precommit => VoteKind::Precommit,
            },
            block: match vote.value_id {
                NilOrVal::Nil => None,
                NilOrVal::Val(id) => Some(id),
            },
            signer: vote.address.0?,
            signature: vote.signature,
        })
    };
    Some(RoundCertificate {
        height: certificate.height.0,
        round: our_round(certificate.round)?,
        kind: match certificate.cert_type {
            core::RoundCertificateType::Precommit => RoundCertificateKind::Precommit,
            core::RoundCertificateType::Skip => RoundCertificateKind::Skip,
        },
        signatures: certificate.round_signatures.iter().map(convert).collect::<Option<Vec<_>>>()?,
    })
}

pub(crate) fn round_to_core(certificate: &RoundCertificate) -> core::RoundCertificate<Ctx> {
    let convert = |vote: &RoundSignature| {
        let kind = match vote.kind {
            VoteKind::Prevote => VoteType::Prevote,
            VoteKind::Precommit => VoteType::Precommit,
        };
        let value = vote.block.map_or(NilOrVal::Nil, NilOrVal::Val);
        core::RoundSignature::new(kind, value, CoreAddress(Some(vote.signer)), vote.signature)
    };
    core::RoundCertificate {
        height: CoreHeight(certificate.height),
        round: Round::new(certificate.round.0),
        cert_type: match certificate.kind {
            RoundCertificateKind::Precommit => core::RoundCertificateType::Precommit,
            RoundCertificateKind::Skip => core::RoundCertificateType::Skip,
        },
        round_signatures: certificate.signatures.iter().map(convert).collect(),
    }
}
