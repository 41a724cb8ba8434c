//! Handles polka, round and commit certificates that other validators relay.
//!
//! The relay signs the certificate with its session key, and the network verifies only that
//! signature. The votes inside are verified here or by Malachite's core. Honest nodes relay only
//! polka and round certificates; they send commit certificates in block sync.

use palisade_protocol::block::is_block_with_id;
use palisade_protocol::signed::{Message, Signed};
use palisade_protocol::vote::{
    Certificate, CertificateSignature, CommitCertificate, RelayedCertificate, Vote, VoteKind,
};

use crate::context::CoreInput;
use crate::input::Peer;
use crate::machine::Machine;
use crate::message_pool::PoolMessage;
use crate::verifier::{polka_to_core, round_to_core};

impl Machine {
    /// Handles a relayed certificate. If a vote in it has an invalid signature, further
    /// certificates signed by that relay are ignored at this height. `peer` only forwarded the
    /// message and is not penalized.
    pub(crate) fn on_certificate(&mut self, peer: &Peer, relayed: RelayedCertificate) {
        let RelayedCertificate { certificate, signer } = relayed;
        let height = certificate.height();
        if self.host.refused_signers.contains(&signer) {
            return;
        }
        // A certificate of a later height implies that the peer has committed the height before it.
        if height > self.host.height {
            self.host.sync.record_tip(peer, height.previous());
        }
        // The core does not report a bad signature in a certificate as an error, so the verifier's
        // count shows it.
        let failures_before = self.host.verifier.failures();
        if self.pool_conflicting_votes(&certificate) {
            self.apply_certificate(peer, certificate);
        }
        if self.host.verifier.failures() > failures_before {
            self.host.refused_signers.insert(signer);
        }
    }

    /// Applies a certificate of the current height. One of another height is only checked for a
    /// fork; unlike a vote, it is not queued for the next height.
    fn apply_certificate(&mut self, peer: &Peer, certificate: Certificate) {
        let height = certificate.height();
        if height != self.host.height {
            if let Certificate::Commit(commit) = certificate {
                self.check_conflicting_commit(&commit);
            }
            return;
        }
        match certificate {
            Certificate::Polka(polka) => {
                self.step_core(CoreInput::PolkaCertificate(polka_to_core(&polka)));
                self.host.blocks.add_peer(height, polka.block, peer);
            }
            Certificate::Round(round) => {
                self.step_core(CoreInput::RoundCertificate(round_to_core(&round)));
            }
            Certificate::Commit(commit) => {
                // The result is not needed: `on_certificate` detects an invalid signature by the
                // verifier's count of failures.
                let _is_valid = self.on_commit_certificate(peer, &commit, None);
            }
        }
    }

    /// Adds to the message pool those votes of a certificate that prove equivocation, because the
    /// certificate may hold their only copy. Only these votes are verified. Returns false if one of
    /// them has an invalid signature.
    fn pool_conflicting_votes(&mut self, certificate: &Certificate) -> bool {
        for vote in votes_of(certificate) {
            let message = PoolMessage::Vote(vote.clone());
            let height = vote.message.height;
            let is_member = self
                .host
                .schedule
                .get(height)
                .is_some_and(|set| set.power_of(&vote.message.signer).is_some());
            if !is_member || !self.host.pool.would_contradict(&message) {
                continue;
            }
            let digest = vote.message.signing_digest(&self.host.chain);
            let is_valid = self.host.verifier.is_valid_signature(
                Some(digest),
                &vote.message.signer,
                &vote.signature,
            );
            if !is_valid {
                return false;
            }
            self.host.add_to_pool(message);
        }
        true
    }

    /// Halts with a fork if `commit` is valid and names a different block than this node decided at
    /// that height.
    pub(crate) fn check_conflicting_commit(&mut self, commit: &CommitCertificate) {
        let Some(decided) = self.host.decided.get(&commit.height) else {
            return;
        };
        // Nodes may hold different certificates for one block, with other signers or of another
        // round.
        if decided.block == commit.block {
            return;
        }
        if self.host.is_valid_commit(commit) {
            let decided = decided.clone();
            self.host.halt_for_fork(decided, commit.clone());
        }
    }

    /// Whether a peer's block is the one that this node decided at its height. Also true if this
    /// node no longer has that decision: the block is not used, and false would penalize the peer.
    /// The certificate is verified only if it names a different block; if it is then valid, the
    /// machine halts with a fork.
    pub(crate) fn is_decided_block(&mut self, commit: &CommitCertificate, block: &[u8]) -> bool {
        self.check_conflicting_commit(commit);
        let decided = self.host.decided.get(&commit.height);
        decided.is_none_or(|decided| {
            decided.block == commit.block && is_block_with_id(block, &decided.block)
        })
    }
}

/// Reconstructs the signed votes that a certificate contains.
fn votes_of(certificate: &Certificate) -> Vec<Signed<Vote>> {
    let height = certificate.height();
    let round = certificate.round();
    let vote = |kind, block, signer, signature| {
        let message = Vote { kind, height, round, block, signer };
        Signed { message, signature }
    };
    let votes_for = |kind, block, parts: &[CertificateSignature]| {
        let to_vote = |part: &CertificateSignature| vote(kind, block, part.signer, part.signature);
        parts.iter().map(to_vote).collect::<Vec<_>>()
    };
    match certificate {
        Certificate::Polka(polka) => {
            votes_for(VoteKind::Prevote, Some(polka.block), &polka.signatures)
        }
        Certificate::Commit(commit) => {
            votes_for(VoteKind::Precommit, Some(commit.block), &commit.signatures)
        }
        Certificate::Round(round) => round
            .signatures
            .iter()
            .map(|part| vote(part.kind, part.block, part.signer, part.signature))
            .collect(),
    }
}
