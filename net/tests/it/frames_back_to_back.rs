//! Goal: no gossip message is lost when frames of maximal size arrive back to back. Gossipsub
//! applies its size limit to its whole read buffer, and silently drops frames that exceed it
//! together. `PAYLOAD_BYTES_MAX` must therefore stay well below that limit.

use palisade_net::{ConsensusEvent, NetConfig, PAYLOAD_BYTES_MAX};
use palisade_net_fixtures::support::{TestPeer, TestTransport, block, config, proposal};
use palisade_protocol::block::HEADER_BYTES_MIN;
use palisade_protocol::digest::BlockId;
use palisade_protocol::envelope::seal_proposal;
use palisade_protocol::signed::Signed;
use palisade_protocol::vote::Proposal;

const FRAMES: u32 = 200;
/// Frames sent at once. Gossipsub drops messages that have waited for two seconds, and a slow host
/// would need longer for more of them.
const AT_ONCE: u32 = 20;

/// Raises the rate limits for consensus messages, so that they drop no frame.
fn with_raised_limits(mut config: NetConfig) -> NetConfig {
    let consensus = &mut config.limits.consensus;
    consensus.peer_bytes = consensus.peer_bytes.times(100);
    consensus.signer_messages = consensus.signer_messages.times(100);
    config
}

/// A proposal and a block whose envelope has exactly `PAYLOAD_BYTES_MAX` bytes.
fn full_frame(round: u32) -> (Signed<Proposal>, Vec<u8>) {
    let empty = proposal(1, round, BlockId::ZERO);
    let overhead = seal_proposal(&empty, &[]).len() + HEADER_BYTES_MIN;
    let (id, block) = block(&vec![0x5a; PAYLOAD_BYTES_MAX - overhead]);
    (proposal(1, round, id), block)
}

#[test]
fn two_hundred_full_frames_all_arrive() {
    for transport in [TestTransport::Quic, TestTransport::Noise] {
        let host = TestPeer::start(with_raised_limits(config(1, transport)));
        let mut guest = TestPeer::join(with_raised_limits(config(2, transport)), &host);
        host.wait_for_peers(1);
        guest.wait_for_peers(1);
        let mut rounds = Vec::new();
        for first in (0..FRAMES).step_by(AT_ONCE as usize) {
            for round in first..first + AT_ONCE {
                let (proposal, block) = full_frame(round);
                host.handle.broadcast_proposal(&proposal, &block).unwrap();
            }
            rounds.extend((0..AT_ONCE).map(|_| {
                guest.next("a proposal", |event| match event {
                    ConsensusEvent::Proposal { proposal, .. } => Some(proposal.message().round.0),
                    _ => None,
                })
            }));
        }
        rounds.sort_unstable();
        assert_eq!(rounds, (0..FRAMES).collect::<Vec<_>>(), "over {transport:?}");
    }
}

#[test]
fn the_sender_refuses_an_oversize_proposal() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let (proposal, mut block) = full_frame(0);
    block.push(0);
    let len = PAYLOAD_BYTES_MAX + 1;
    assert_eq!(
        host.handle.broadcast_proposal(&proposal, &block),
        Err(palisade_net::CommandError::TooLarge { len, max: PAYLOAD_BYTES_MAX })
    );
}
