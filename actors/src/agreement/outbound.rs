//! Converts messages of the consensus machine to those that the network sends. The consensus actor
//! calls it for each `Effect::Broadcast`.

use palisade_consensus::BroadcastKind;
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{BodyPlace, RelayedCertificate};

use crate::byzantine::OutgoingConsensus;

pub(super) fn round_of(message: &palisade_consensus::OutgoingMessage) -> (Height, Round) {
    match message {
        palisade_consensus::OutgoingMessage::Vote(vote) => {
            (vote.message.height, vote.message.round)
        }
        palisade_consensus::OutgoingMessage::Proposal(proposal, _) => {
            (proposal.message.height, proposal.message.round)
        }
        palisade_consensus::OutgoingMessage::Certificate(certificate) => {
            (certificate.height(), certificate.round())
        }
    }
}

/// Gossip would drop a repeated message as a duplicate. And peers penalize a proposal that declares its
/// block as inline and lacks it. That declaration is signed, so it remains if this node has lost the block.
pub(super) fn can_gossip(
    message: &palisade_consensus::OutgoingMessage,
    delivery: BroadcastKind,
) -> bool {
    let lacks_block = matches!(message, palisade_consensus::OutgoingMessage::Proposal(proposal, None)
        if proposal.message.body == BodyPlace::Inline);
    delivery == BroadcastKind::First && !lacks_block
}

/// Converts a message for the network. A certificate is signed with the session key; returns `None`
/// if this node has no such key. [`OutgoingConsensus`] is defined in `byzantine` because test profiles
/// replace these messages, but honest nodes use the same type.
pub(super) fn to_network(
    message: palisade_consensus::OutgoingMessage,
    session: Option<&SecretKey>,
    chain: &ChainId,
) -> Option<OutgoingConsensus> {
    Some(match message {
        palisade_consensus::OutgoingMessage::Vote(vote) => OutgoingConsensus::Vote(vote),
        palisade_consensus::OutgoingMessage::Proposal(proposal, block) => {
            OutgoingConsensus::Proposal { proposal, block: block.unwrap_or_default() }
        }
        palisade_consensus::OutgoingMessage::Certificate(certificate) => {
            let session = session?;
            let signer = session.public();
            let relayed = RelayedCertificate { certificate, signer };
            OutgoingConsensus::Certificate(Signed::sign(relayed, session, chain))
        }
    })
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::BlockId;
    use palisade_protocol::vote::Proposal;

    use super::*;

    #[test]
    fn an_inline_proposal_is_never_gossiped_without_its_block() {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        for (body, block, expected) in [
            (BodyPlace::Inline, Some(vec![7].into()), true),
            (BodyPlace::Inline, None, false),
            (BodyPlace::Separate, None, true),
        ] {
            let proposal = Proposal {
                height: Height(1),
                round: Round::ZERO,
                pol_round: None,
                block: BlockId::ZERO,
                body,
                signer: key.public(),
            };
            let signed = Signed::sign(proposal, &key, &ChainId::ZERO);
            let message = palisade_consensus::OutgoingMessage::Proposal(signed, block);
            assert_eq!(can_gossip(&message, BroadcastKind::First), expected, "{message:?}");
            assert!(!can_gossip(&message, BroadcastKind::Again));
        }
    }
}
