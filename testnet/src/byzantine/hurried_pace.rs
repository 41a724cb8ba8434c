//! Byzantine profile `hurried-pace`: tries to make other nodes skip the block interval, the pause
//! between two blocks, as they do when they lag behind the chain.
//!
//! The node withholds its precommit, so that it can publish the commit certificate of each height
//! before its peers can assemble it. After each commit, it also publishes a certificate without
//! signatures for a height far ahead.

use std::collections::BTreeMap;

use palisade_actors::byzantine::{
    ByzantineContext, ByzantineProfile, CommitEvent, OutgoingConsensus,
};
use palisade_protocol::digest::BlockId;
use palisade_protocol::keys::{PublicKey, Signature};
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::{
    Certificate, CertificateSignature, CommitCertificate, RelayedCertificate, Vote, VoteKind,
};
use parking_lot::Mutex;

/// Number of heights by which this node falsely claims to be ahead of the chain.
const CLAIMED_LEAD: u64 = 5_000;

/// The precommits of one height.
#[derive(Debug, Default)]
struct Precommits {
    height: Height,
    set: ValidatorSet,
    /// The signatures received for each round and block.
    votes: BTreeMap<(Round, BlockId), BTreeMap<PublicKey, Signature>>,
}

impl Precommits {
    /// Adds a vote; returns the certificate if this vote completes it.
    fn add(&mut self, vote: &Signed<Vote>) -> Option<CommitCertificate> {
        let height = vote.message.height;
        let round = vote.message.round;
        let block = vote.message.block?;
        if vote.message.kind != VoteKind::Precommit || height != self.height {
            return None;
        }
        let signatures = self.votes.entry((round, block)).or_default();
        let power_before = power(&self.set, signatures);
        signatures.insert(vote.message.signer, vote.signature);
        let is_complete = self.set.is_quorum(power(&self.set, signatures));
        let signatures = signatures.iter().map(|(signer, signature)| {
            let signer = *signer;
            let signature = *signature;
            CertificateSignature { signer, signature }
        });
        (is_complete && !self.set.is_quorum(power_before)).then(|| CommitCertificate {
            height,
            round,
            block,
            signatures: signatures.collect(),
        })
    }
}

fn power(set: &ValidatorSet, signatures: &BTreeMap<PublicKey, Signature>) -> u64 {
    let members = signatures.keys().filter_map(|key| set.get_by_key(key));
    members.map(|member| member.power).sum()
}

#[derive(Debug, Default)]
pub(super) struct HurriedPace {
    precommits: Mutex<Precommits>,
}

impl HurriedPace {
    fn add_precommit(&self, vote: &Signed<Vote>, context: &ByzantineContext) {
        let mut precommits = self.precommits.lock();
        if let Some(certificate) = precommits.add(vote) {
            publish_certificate(certificate, context);
        }
    }
}

fn publish_certificate(certificate: CommitCertificate, context: &ByzantineContext) {
    let Some(session) = &context.session_key else {
        return;
    };
    let relayed = RelayedCertificate {
        certificate: Certificate::Commit(certificate),
        signer: session.public(),
    };
    let signed = Signed::sign(relayed, session, &context.chain);
    context.sender.publish(OutgoingConsensus::Certificate(signed));
}

impl ByzantineProfile for HurriedPace {
    fn name(&self) -> &'static str {
        "hurried-pace"
    }

    /// Sends this node's precommit only as part of the certificate, so that this node reaches the
    /// quorum first. A precommit for nil is dropped.
    fn broadcast(
        &self,
        message: OutgoingConsensus,
        context: &ByzantineContext,
    ) -> Vec<OutgoingConsensus> {
        match &message {
            OutgoingConsensus::Vote(vote) if vote.message.kind == VoteKind::Precommit => {
                self.add_precommit(vote, context);
                Vec::new()
            }
            _ => vec![message],
        }
    }

    fn vote_received(&self, vote: &Signed<Vote>, context: &ByzantineContext) {
        self.add_precommit(vote, context);
    }

    /// Starts to collect the precommits of the next height, and claims to be far ahead.
    fn committed(&self, commit: &CommitEvent, context: &ByzantineContext) {
        let height = commit.height.next();
        *self.precommits.lock() = Precommits {
            height,
            set: commit.state.validator_set(height).cloned().unwrap_or_default(),
            votes: BTreeMap::new(),
        };
        publish_certificate(
            CommitCertificate {
                height: commit.height.plus(CLAIMED_LEAD),
                round: Round::ZERO,
                block: commit.block,
                signatures: Vec::new(),
            },
            context,
        );
    }
}
