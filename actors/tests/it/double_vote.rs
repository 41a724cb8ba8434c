//! Goal: a validator that votes twice in one round is reported, slashed and tombstoned, and no
//! other validator is affected.

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile, OutgoingConsensus};
use palisade_actors::evidence::pairs;
use palisade_actors::evidence::workflow::EvidenceWorkflow;
use palisade_ledger::{BlockContext, State};
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::events::Event;
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Amount, Height, Round, TimeMs};
use palisade_protocol::vote::{Vote, VoteKind};

use crate::cluster::{InProcessCluster, genesis, wallet};
use crate::node::key;

/// Byzantine profile that sends, with each vote, a second vote for another block.
#[derive(Debug)]
struct DoubleVoter;

impl ByzantineProfile for DoubleVoter {
    fn name(&self) -> &'static str {
        "twice"
    }

    fn broadcast(
        &self,
        message: OutgoingConsensus,
        context: &ByzantineContext,
    ) -> Vec<OutgoingConsensus> {
        let OutgoingConsensus::Vote(vote) = &message else {
            return vec![message];
        };
        let key = context.consensus_key.as_ref().unwrap();
        let mut other = vote.message;
        other.block = Some(BlockId(sha256(b"another block")));
        let second = OutgoingConsensus::Vote(Signed::sign(other, key, &context.chain));
        vec![message, second]
    }
}

#[test]
fn a_double_vote_is_tombstoned() {
    let cluster = InProcessCluster::start_byzantine(1, DoubleVoter);
    let unknown = Some(("unknown", Height(0)));
    assert!(cluster.node(3).set_byzantine_profile(unknown).is_err());
    let faulty = cluster.validator(3);
    let (height, _) = cluster.wait_event(
        0,
        "the tombstone",
        |event| matches!(event, Event::Tombstoned { validator, .. } if *validator == faulty),
    );
    // The three remaining validators continue to commit blocks.
    cluster.wait(0, "four more blocks", |s| s.height >= height.plus(4));
    let state = cluster.node(0).snapshot().state.clone();
    let events = cluster.events(0).into_iter();
    let slashed: Amount = events
        .filter_map(|(_, event)| match event {
            Event::SlashHeld { validator, amount, .. } => {
                assert_eq!(validator, faulty, "only the faulty validator is slashed");
                Some(amount)
            }
            _ => None,
        })
        .fold(Amount::ZERO, Amount::saturating_add);
    assert_eq!(slashed, Amount(562_500_000), "(3/4)² of 1,000 PAL");
    assert_eq!(state.evidence.len(), 1);
    for index in 0..3 {
        assert_eq!(*cluster.node(index).fatal().borrow(), None);
        assert!(state.validators.get(&cluster.validator(index)).unwrap().exit.is_none());
    }
    cluster.assert_agreement();
}

/// Goal: evidence that is on the chain already is ignored, unless it accuses the node's own key.
/// Method: apply a block with the evidence, then check the same evidence as another validator and
/// as the accused one.
#[test]
fn included_evidence_is_redundant_except_against_the_own_key() {
    let genesis = genesis(4);
    let chain = genesis.chain_id;
    let own = key(4, "consensus");
    let vote = |block: &[u8]| {
        let vote = Vote {
            kind: VoteKind::Prevote,
            height: Height(1),
            round: Round(0),
            block: Some(BlockId(sha256(block))),
            signer: own.public(),
        };
        Signed::sign(vote, &own, &chain)
    };
    let pair = Equivocation::votes(vote(b"one"), vote(b"other")).unwrap();
    let body = pairs::report(&pair);
    let report =
        Tx { fee: Amount(100_000), ..Tx::of_account(wallet(1).public(), 0, Height(10), body) };
    let report = Signed::sign(report, &wallet(1), &chain);
    let block = BlockContext {
        height: Height(1),
        time_ms: TimeMs(genesis.time_ms.0 + 200),
        id: BlockId::ZERO,
        builder: genesis.validators[0].id(&chain),
        round: Round::ZERO,
    };
    let before = State::genesis(&genesis).unwrap();
    let applied = before.apply_checked(block, &[report.verify(&chain).unwrap()]);
    let state = applied.unwrap().state;

    let (first, second) = pairs::envelopes(&pair);
    let proof = pairs::prove(&state, pair.kind(), &first, &second).unwrap();
    let is_redundant =
        |own| EvidenceWorkflow::new(Some(own), Height(1)).is_redundant(&state, &proof);
    assert!(is_redundant(genesis.validators[0].id(&chain)));
    assert!(!is_redundant(proof.validator), "the node has to halt");
}
