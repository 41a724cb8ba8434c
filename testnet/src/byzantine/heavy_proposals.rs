//! Byzantine profile `heavy-proposals`: signs proposals for later rounds, each with a full block of
//! invalid transfers. A node that fetched and validated all these blocks would have no time left
//! for the block of the current round.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use palisade_actors::byzantine::{
    ByzantineContext, ByzantineProfile, CommitEvent, OutgoingConsensus,
};
use palisade_protocol::block::{BODY_BYTES_MAX, Block, Body};
use palisade_protocol::digest::BlockId;
use palisade_protocol::envelope::{EnvelopeHeader, EnvelopeKind};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Round, TimeMs};
use palisade_protocol::vote::{BodyPlace, Proposal};
use parking_lot::Mutex;

use super::flood::unpayable_transfer;

/// Number of future rounds for which nodes accept messages.
const ROUNDS_AHEAD: u32 = 10;
/// Bytes reserved in a block for the encoding of the list of transfers.
const LIST_BYTES: usize = 1_024;
/// Bytes reserved for the length prefix of each transfer.
const LENGTH_BYTES: usize = 8;

#[derive(Debug, Default)]
pub(super) struct HeavyProposals {
    /// The transfers, which are the same in every block. This node signs them once, but peers
    /// have to verify them for each block.
    body: OnceLock<Body>,
    /// The blocks proposed for the current height, kept to answer requests for them.
    blocks: Mutex<BTreeMap<BlockId, Vec<u8>>>,
}

/// Signs as many transfers as fit into a block.
fn full_body(key: &SecretKey, context: &ByzantineContext) -> Body {
    let mut bytes_left = BODY_BYTES_MAX - LIST_BYTES;
    let signed = (0..).map(|number| {
        let tx = unpayable_transfer(number, key);
        Signed::sign(tx, key, &context.chain).to_bytes()
    });
    let fitting = signed.take_while(|tx| {
        let needed = tx.len() + LENGTH_BYTES;
        let fits = needed <= bytes_left;
        bytes_left = bytes_left.saturating_sub(needed);
        fits
    });
    Body(fitting.collect())
}

impl ByzantineProfile for HeavyProposals {
    fn name(&self) -> &'static str {
        "heavy-proposals"
    }

    /// Drops the node's own proposals in later rounds, which would conflict with the ones signed
    /// here.
    fn broadcast(
        &self,
        message: OutgoingConsensus,
        _: &ByzantineContext,
    ) -> Vec<OutgoingConsensus> {
        match &message {
            OutgoingConsensus::Proposal { proposal, .. }
                if proposal.message.round > Round::ZERO =>
            {
                Vec::new()
            }
            _ => vec![message],
        }
    }

    /// Removes the proposals of later rounds from responses to peers, for the same reason.
    fn round_messages(&self, mut messages: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        messages.retain(|bytes| {
            let header = EnvelopeHeader::parse(bytes);
            !header
                .is_ok_and(|head| head.kind == EnvelopeKind::Proposal && head.round > Round::ZERO)
        });
        messages
    }

    fn own_block(&self, id: &BlockId) -> Option<Vec<u8>> {
        self.blocks.lock().get(id).cloned()
    }

    /// Proposes a heavy block for each later round of the next height in which this node is the
    /// proposer.
    fn committed(&self, commit: &CommitEvent, context: &ByzantineContext) {
        let height = commit.height.next();
        let roster = commit.state.roster(height);
        let (Some(key), Some(builder), Some(roster)) =
            (&context.consensus_key, context.builder(), roster)
        else {
            return;
        };
        let body = self.body.get_or_init(|| full_body(key, context));
        self.blocks.lock().clear();
        for round in (1..=ROUNDS_AHEAD).map(Round) {
            let proposer = roster.proposer(round);
            if proposer.is_none_or(|entry| entry.consensus_key != key.public()) {
                continue;
            }
            // The time of a block must be later than its parent's.
            let time = commit.state.head().time_ms.0 + u64::from(round.0);
            let header = commit.state.header_for(body, &[], (builder, round), TimeMs(time));
            let body = body.clone();
            let block = Block { header, body };
            let id = block.id();
            self.blocks.lock().insert(id, block.to_bytes());
            let proposal = Proposal {
                height,
                round,
                pol_round: None,
                block: id,
                body: BodyPlace::Separate,
                signer: key.public(),
            };
            context.sender.publish(OutgoingConsensus::Proposal {
                proposal: Signed::sign(proposal, key, &context.chain),
                block: [].into(),
            });
        }
    }
}
