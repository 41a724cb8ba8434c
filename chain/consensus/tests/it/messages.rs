//! Test helpers that build signed votes, signed proposals and blocks.

use std::sync::Arc;

use palisade_protocol::block::{Block, Body, Header};
use palisade_protocol::digest::BlockId;
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round, TimeMs};
use palisade_protocol::vote::{BodyPlace, Proposal, Vote, VoteKind};

use crate::world::{chain, member, members, secret};

/// A height and a round.
pub(crate) type HeightAndRound = (Height, u32);

pub(crate) fn vote(
    node: usize,
    kind: VoteKind,
    (height, round): HeightAndRound,
    block: Option<BlockId>,
) -> Signed<Vote> {
    let message = Vote { kind, height, round: Round(round), block, signer: secret(node).public() };
    Signed::sign(message, &secret(node), &chain())
}

pub(crate) fn proposal(
    node: usize,
    (height, round): HeightAndRound,
    block: BlockId,
    body: BodyPlace,
) -> Signed<Proposal> {
    let message = Proposal {
        height,
        round: Round(round),
        pol_round: None,
        block,
        body,
        signer: secret(node).public(),
    };
    Signed::sign(message, &secret(node), &chain())
}

/// Builds a block for this height and round, with a set of four validators. Returns its id and its
/// encoding.
pub(crate) fn block((height, round): HeightAndRound) -> (BlockId, Arc<[u8]>) {
    let body = Body(vec![round.to_be_bytes().to_vec()]);
    let header = Header {
        height,
        time_ms: TimeMs(1),
        parent: chain().0,
        body_hash: body.hash(),
        next_set: members(4).digest(),
        builder: member(0, 1).id,
        build_round: Round(round),
        ..Header::ZERO
    };
    let block = Block { header, body };
    (block.id(), block.to_bytes().into())
}
