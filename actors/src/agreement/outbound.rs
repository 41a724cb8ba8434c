//! Converts messages of the consensus machine to those that the network sends. The consensus actor
//! calls it for each `Effect::Broadcast`.

use protocol::digest::ChainId;
use protocol::keys::SecretKey;
use protocol::signed::Signed;
use protocol::units::{Height, Round};
use protocol::vote::RelayedCertificate;

use crate::byzantine::Outgoing;

pub(super) fn round_of(message: &consensus::Outgoing) -> (Height, Round) {
    match message {
        consensus::Outgoing::Vote(vote) => (vote.message.height, vote.message.round),
        consensus::Outgoing::Proposal(proposal, _) => {
            (proposal.message.height, proposal.message.round)
        }
        consensus::Outgoing::Certificate(certificate) => {
            (certificate.height(), certificate.round())
        }
    }
}

/// Converts a message for the network. A certificate is signed with the session key; returns `None`
/// if this node has no such key. [`Outgoing`] is defined in `byzantine` because test profiles
/// replace these messages, but honest nodes use the same type.
pub(super) fn to_network(
    message: consensus::Outgoing,
    session: Option<&SecretKey>,
    chain: &ChainId,
) -> Option<Outgoing> {
    Some(match message {
        consensus::Outgoing::Vote(vote) => Outgoing::Vote(vote),
        consensus::Outgoing::Proposal(proposal, block) => {
            Outgoing::Proposal { proposal, block: block.unwrap_or_default() }
        }
        consensus::Outgoing::Certificate(certificate) => {
            let session = session?;
            let signer = session.public();
            let relayed = RelayedCertificate { certificate, signer };
            Outgoing::Certificate(Signed::sign(relayed, session, chain))
        }
    })
}
