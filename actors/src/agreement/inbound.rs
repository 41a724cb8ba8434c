//! Converts events of the network to inputs of the consensus machine. The consensus actor calls it
//! for each event, and reports peers whose blocks or certificates fail the checks here.

use palisade_consensus::{CertifiedBlock, Input, Peer, ReceivedMessage};
use palisade_net::{ConsensusEvent, EncodedDecision, Offence, PeerId, Violation};
use palisade_protocol::block::is_block_with_id;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::BlockId;
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;

/// The inputs for the machine that result from one event of the network.
#[derive(Debug, Default)]
pub(super) struct MachineInputs {
    pub(super) inputs: Vec<Input>,
    /// The sender, if it sent wrong or malformed data.
    pub(super) faulty: Option<(PeerId, Violation)>,
}

fn to_peer(peer: &PeerId) -> Peer {
    Peer::new(&peer.to_bytes())
}

pub(super) fn to_inputs(event: ConsensusEvent) -> MachineInputs {
    let inputs = match event {
        ConsensusEvent::Vote { peer, vote } => {
            vec![Input::Message(to_peer(&peer), ReceivedMessage::Vote(vote))]
        }
        ConsensusEvent::Proposal { peer, proposal, block } => {
            let from = to_peer(&peer);
            let id = proposal.message().block;
            let message = Input::Message(from.clone(), ReceivedMessage::Proposal(proposal));
            // The block is absent if it is too large to inline, or if the proposal was requested
            // with the votes of its round. The network has checked an inlined block's id.
            let block = block.filter(|bytes| !bytes.is_empty());
            let body = block.map(|bytes| Input::Block(from, id, bytes.into()));
            [Some(message), body].into_iter().flatten().collect()
        }
        ConsensusEvent::Certificate { peer, certificate } => {
            vec![Input::Message(to_peer(&peer), ReceivedMessage::Certificate(certificate))]
        }
        ConsensusEvent::PeerUp { peer, tip, .. } | ConsensusEvent::PeerStatus { peer, tip } => {
            vec![Input::Status { peer: to_peer(&peer), tip: tip.height }]
        }
        ConsensusEvent::PeerAhead { peer, height } => {
            // The peer sent a message of `height`, so it has committed the previous height.
            vec![Input::Status { peer: to_peer(&peer), tip: height.previous() }]
        }
        ConsensusEvent::PeerDown { peer } => vec![Input::PeerDisconnected(to_peer(&peer))],
        ConsensusEvent::Block { peer, block, bytes } => return block_received(peer, block, bytes),
        ConsensusEvent::DecidedBlocks { peer, from, blocks } => {
            return blocks_received(peer, from, blocks);
        }
    };
    MachineInputs { inputs, faulty: None }
}

/// Converts the response to a block request; `bytes` is `None` if the peer sent no block.
fn block_received(peer: PeerId, id: BlockId, bytes: Option<Vec<u8>>) -> MachineInputs {
    let Some(bytes) = bytes else {
        return MachineInputs::default();
    };
    if is_block_with_id(&bytes, &id) {
        let inputs = vec![Input::Block(to_peer(&peer), id, bytes.into())];
        return MachineInputs { inputs, faulty: None };
    }
    let violation =
        Offence::InvalidBlock.with_detail(format_args!("its response is not block {id}"));
    MachineInputs { inputs: Vec::new(), faulty: Some((peer, violation)) }
}

/// Converts synced blocks up to the first one whose certificate does not decode.
fn blocks_received(peer: PeerId, from: Height, response: Vec<EncodedDecision>) -> MachineInputs {
    let mut blocks = Vec::new();
    let mut faulty = None;
    for decided in response {
        let Ok(certificate) = decode_canonical::<CommitCertificate>(&decided.certificate) else {
            let detail = format!("a certificate of the blocks from height {from} does not decode");
            faulty = Some((peer, Offence::InvalidBlock.with_detail(detail)));
            break;
        };
        let block = decided.block.into();
        blocks.push(CertifiedBlock { block, certificate });
    }
    let inputs = vec![Input::BlocksResponse { peer: to_peer(&peer), from, blocks }];
    MachineInputs { inputs, faulty }
}
