//! Invalid application messages that byzantine nodes send: evidence with forged signatures (in
//! their own blocks or by gossip), transactions with forged signatures, and random bytes.

use std::sync::Arc;

use palisade_protocol::block::Block;
use palisade_protocol::digest::{BlockId, ChainId, sha256};
use palisade_protocol::envelope::seal_vote;
use palisade_protocol::evidence::{Equivocation, EvidenceKind};
use palisade_protocol::keys::{PublicKey, SecretKey, Signature};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{SubmitEvidence, Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height, Round};
use palisade_protocol::vote::{Vote, VoteKind};

use super::LedgerApp;
use super::cluster_state::ClusterState;
use super::wire;
use crate::app::AppContext;
use crate::keys::KeyPurpose;

/// Fee of the forged transactions, well above the minimum fee of an evidence report.
const FEE: Amount = Amount(200_000);
/// Blocks for which a forged transaction is valid.
const VALID_BLOCKS: u64 = 10;
const RANDOM_MESSAGE_BYTES_MAX: u64 = 300;

/// Two conflicting votes that name `accused` as signer. They are forged unless `key` is its secret key.
pub(crate) fn conflicting_votes(
    (accused, key): (PublicKey, &SecretKey),
    chain: &ChainId,
    height: Height,
    round: Round,
) -> [Signed<Vote>; 2] {
    [b"one".as_slice(), b"other"].map(|block| {
        let vote = Vote {
            kind: VoteKind::Precommit,
            height,
            round,
            block: Some(BlockId(sha256(block))),
            signer: accused,
        };
        Signed::sign(vote, key, chain)
    })
}

/// Evidence made of [`conflicting_votes`]. `keys` holds the accused public key and the secret key
/// that signs.
pub(crate) fn double_vote(
    keys: (PublicKey, &SecretKey),
    chain: &ChainId,
    height: Height,
    round: Round,
) -> SubmitEvidence {
    let [a, b] = conflicting_votes(keys, chain, height, round).map(|vote| seal_vote(&vote));
    let kind = EvidenceKind::DoubleVote;
    SubmitEvidence { kind, a, b }
}

/// The genesis consensus key of a random validator other than `member`.
fn random_victim(cx: &mut AppContext<'_>, member: usize) -> PublicKey {
    let members = cx.plan.members;
    let offset = 1 + cx.rng.index(members.saturating_sub(1).max(1));
    cx.keys.public(KeyPurpose::Consensus, (member + offset) % members.max(1))
}

impl LedgerApp {
    /// Adds a report of forged evidence to an empty block that the node has built; the caller must
    /// sign the header again. The node bypasses the mempool, which would refuse the report. Its
    /// operator pays a valid fee, because the block would be invalid otherwise. The block is thus
    /// valid and only the report fails, at the cost of its fee.
    pub(super) fn add_forged_report(
        &self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        block: &mut Block,
    ) {
        let member = cx.member();
        let operator = cx.keys.secret(KeyPurpose::Operator, member);
        let signer = operator.public();
        let state = self.executor.state();
        let account = state.account(&signer.address());
        // Only an empty block is used: another transaction of the operator could take the nonce.
        if account.balance < FEE || !block.body.0.is_empty() {
            return;
        }
        let chain = state.chain_id();
        let keys = (random_victim(cx, member), &operator);
        let height = block.header.height;
        let body = TxBody::SubmitEvidence(double_vote(keys, &chain, height, Round::ZERO));
        let tx = Tx {
            fee: FEE,
            ..Tx::of_account(signer, account.nonce, height.plus(VALID_BLOCKS), body)
        };
        let signed = Signed::sign(tx, &operator, &chain);
        shared.facts.record_forged_report(signed.tx_id(&chain), FEE);
        block.body.0.push(signed.to_bytes());
        block.header.body_hash = block.body.hash();
    }
}

/// Forged evidence, a transaction with a forged signature, or random bytes.
pub(super) fn invalid_message(shared: &ClusterState, cx: &mut AppContext<'_>) -> Arc<[u8]> {
    let chain = shared.genesis.chain_id;
    let member = cx.member();
    match cx.rng.below(3) {
        0 => {
            let forger = cx.keys.secret(KeyPurpose::Consensus, member);
            let keys = (random_victim(cx, member), &forger);
            let height = shared.newest.height();
            let [a, b] = conflicting_votes(keys, &chain, height, Round::ZERO);
            wire::pair(&Equivocation::Votes(a, b))
        }
        1 => {
            let signer = cx.keys.public(KeyPurpose::Client, 0);
            let to = cx.keys.public(KeyPurpose::Operator, member).address();
            let nonce = shared.newest.account(&signer.address()).nonce;
            let valid_until = shared.newest.height().plus(VALID_BLOCKS);
            let amount = Amount::pal(1);
            let body = TxBody::Transfer(Transfer { to, amount });
            let message = Tx { fee: FEE, ..Tx::of_account(signer, nonce, valid_until, body) };
            let signature = Signature([5; 64]);
            wire::tx(&Signed { message, signature }.to_bytes())
        }
        _ => random_message(cx),
    }
}

/// A message of random bytes.
pub(crate) fn random_message(cx: &mut AppContext<'_>) -> Arc<[u8]> {
    let rng = &mut *cx.rng;
    let length = rng.below(RANDOM_MESSAGE_BYTES_MAX);
    // The first byte is the message tag. Half of these values are valid tags, so that the random
    // bytes often reach the decoder of the payload.
    let tag = u8::try_from(rng.below(4)).unwrap_or(0);
    let rest = (0..length).map(|_| u8::try_from(rng.below(256)).unwrap_or(0));
    std::iter::once(tag).chain(rest).collect()
}
