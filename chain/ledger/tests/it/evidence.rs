//! Tests of evidence of double signing: the penalty, the reporter's reward, invalid evidence and
//! expiry.

use palisade_ledger::TxError;
use palisade_ledger::staking::ExitReason;
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::envelope::{seal_proposal, seal_vote};
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::evidence::EvidenceKind;
use palisade_protocol::params::Params;
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{KeyKind, SubmitEvidence, Tx, TxBody};
use palisade_protocol::units::{Amount, Height, Round};
use palisade_protocol::vote::{BodyPlace, Proposal, Vote, VoteKind};

use crate::staking::unbond;
use crate::world::{LedgerWorld, address, key};

fn signed_precommit(world: &LedgerWorld, signer: &str, height: Height, block: &[u8]) -> Vec<u8> {
    let consensus = key(signer);
    let vote = Vote {
        kind: VoteKind::Precommit,
        height,
        round: Round(0),
        block: Some(BlockId(sha256(block))),
        signer: consensus.public(),
    };
    seal_vote(&Signed::sign(vote, &consensus, &world.chain()))
}

fn conflicting_votes(world: &LedgerWorld, name: &str, height: Height) -> SubmitEvidence {
    conflicting_votes_with(world, &format!("{name}/consensus"), height)
}

fn conflicting_votes_with(world: &LedgerWorld, signer: &str, height: Height) -> SubmitEvidence {
    let a = signed_precommit(world, signer, height, b"a");
    let b = signed_precommit(world, signer, height, b"b");
    SubmitEvidence { kind: EvidenceKind::DoubleVote, a, b }
}

/// A transaction in which the account `rich` reports a double vote of this validator.
pub(crate) fn double_vote(world: &LedgerWorld, name: &str, height: Height) -> Verified<Tx> {
    world.wallet("rich", TxBody::SubmitEvidence(conflicting_votes(world, name, height)))
}

/// Like [`double_vote`], but `signer` names the key that signs the two votes.
pub(crate) fn double_vote_with(world: &LedgerWorld, signer: &str, height: Height) -> Verified<Tx> {
    let body = conflicting_votes_with(world, signer, height);
    world.wallet("rich", TxBody::SubmitEvidence(body))
}

fn double_proposal(world: &LedgerWorld, name: &str, height: Height) -> SubmitEvidence {
    let consensus = key(&format!("{name}/consensus"));
    let seal = |block: &[u8]| {
        let proposal = Proposal {
            height,
            round: Round(0),
            pol_round: None,
            block: BlockId(sha256(block)),
            body: BodyPlace::Inline,
            signer: consensus.public(),
        };
        seal_proposal(&Signed::sign(proposal, &consensus, &world.chain()), &[])
    };
    SubmitEvidence { kind: EvidenceKind::DoubleProposal, a: seal(b"a"), b: seal(b"b") }
}

/// A quarter of the stake loses (3/4)² of its 1,000 PAL after the hold. The reporter gets 5 % of
/// that, and the rest is burned. The validator is removed at once and for ever.
#[test]
fn a_double_vote_is_slashed_and_tombstones() {
    let mut world = LedgerWorld::new();
    world.blocks(3);
    let burned = world.state.pools().burned;
    let tx = double_vote(&world, "mallory", Height(2));
    world.block(&[tx]);
    assert_eq!(world.balance("rich"), Amount::pal(5_000), "the reporter pays no fee");
    assert!(matches!(world.row("mallory").exit, Some(ExitReason::Tombstoned(_))));
    assert_eq!(world.unbonding("mallory"), [Amount::pal(1_000)]);
    let at = world.height();
    assert!(world.is_member("mallory", at.plus(1)));
    assert!(!world.is_member("mallory", at.plus(2)));

    world.end_holds();
    assert_eq!(world.balance("rich"), Amount(5_028_125_000));
    assert_eq!(world.state.pools().burned, Amount(burned.0 + 534_375_000));
    assert_eq!(world.unbonding("mallory"), [Amount(437_500_000)]);
    assert!(world.events.iter().any(|event| matches!(
        event,
        Event::Slashed { offence: Offence::DoubleVote, amount: Amount(562_500_000), .. }
    )));
    for honest in ["alice", "bob", "carol"] {
        assert_eq!(world.row(honest).bond, Amount::pal(1_000));
    }
    let heartbeat = crate::staking::activate(&world, "mallory");
    assert_eq!(world.refused(heartbeat), TxError::Tombstoned);
}

#[test]
fn a_double_proposal_costs_the_same_and_session_keys_report_for_free() {
    let mut world = LedgerWorld::new();
    world.blocks(3);
    let before = world.balance("alice/operator");
    let body = TxBody::SubmitEvidence(double_proposal(&world, "mallory", Height(3)));
    let tx = world.session("alice", body);
    assert_eq!(tx.message().fee, Amount::ZERO);
    world.block(&[tx]);
    assert_eq!(world.row("mallory").bond, Amount::ZERO);
    world.end_holds();
    assert_eq!(world.balance("alice/operator").0, before.0 + 28_125_000);
}

#[test]
fn the_slash_for_double_signing_grows_with_the_stake_that_takes_part() {
    // Each has a twelfth, so (3x)² is 1/16, 4/16, 9/16 and 1.
    for (offenders, left) in [(1, 937_500_000), (2, 750_000_000), (3, 437_500_000), (4, 0)] {
        let mut world = LedgerWorld::of_equals(12);
        world.blocks(1);
        let names = &["a", "b", "c", "d"][..offenders];
        let evidence = |name: &&str| double_vote(&world, name, Height(1)).message().body.clone();
        let reports =
            names.iter().zip(0..).map(|(it, nonce)| world.wallet_at("rich", nonce, evidence(it)));
        world.block(&reports.collect::<Vec<_>>());
        world.end_holds();
        assert!(names.iter().all(|name| world.slashable(name) == Amount(left)), "{offenders}");
        world.step_until(|world| world.state.unbonding.is_empty());
        world.block(&[double_vote(&world, "l", world.height())]);
        let (_, unrelated) = world.state.held_slashes.first().unwrap();
        assert!(unrelated.amount < Amount::pal(141), "alone, it has at most an eighth");
    }
}

/// A stake of 500,000 PAL is lost. The reporter's 5 % are capped at 1,000 PAL.
#[test]
fn the_reporters_share_is_capped() {
    let mut world = LedgerWorld::with(Params::local(), &[("a", 1_000), ("whale", 500_000)]);
    world.blocks(1);
    let tx = double_vote(&world, "whale", Height(1));
    world.block(&[tx]);
    world.end_holds();
    assert_eq!(world.balance("rich"), Amount::pal(6_000));
}

/// The offender grows from 3 % to 35 % of the power, where it can fork the chain, and shrinks again.
#[test]
fn double_signing_with_35_percent_costs_all_whichever_height_is_reported() {
    let mut world =
        LedgerWorld::with(Params::local(), &[("a", 3_250), ("b", 3_250), ("mallory", 200)]);
    world.blocks(1);
    world.raise_bond("mallory", 3_300);
    let large = world.height();
    world.block(&[unbond(&world, "mallory/operator", 3_300)]);
    world.blocks(2);
    for reported in [Height(1), large, world.height()] {
        let mut world = world.fork();
        world.block(&[double_vote(&world, "mallory", reported)]);
        world.end_holds();
        assert_eq!(world.slashable("mallory"), Amount::ZERO, "reported for {reported}");
    }
    // Once the evidence of those heights has expired, their share no longer counts.
    world.blocks(41);
    world.block(&[double_vote(&world, "mallory", world.height())]);
    assert_eq!(world.state.held_slashes.first().unwrap().1.amount, Amount::pal(175));
}

/// A tombstoned validator votes for one more height. The offender times its new stake for that one.
#[test]
fn power_that_begins_after_the_evidence_counts() {
    let mut world =
        LedgerWorld::with(Params::local(), &[("a", 3_250), ("b", 3_250), ("mallory", 200)]);
    world.block(&[world.bond_own("mallory/operator", Amount::pal(3_300))]);
    world.block(&[crate::staking::activate(&world, "mallory")]);
    world.block(&[double_vote(&world, "mallory", Height(1))]);
    assert_eq!(world.state.held_slashes.first().unwrap().1.amount, Amount::pal(3_500));
}

/// On a busy chain, evidence outlives `evidence_age_blocks`. Two sixths fork at height 50, and keep both
/// their reports and the reported heights further apart than that.
#[test]
fn accomplices_count_together_however_they_spread_their_reports() {
    let mut world = LedgerWorld { block_ms: 200, ..LedgerWorld::of_equals(6) };
    world.blocks(50);
    world.block(&[double_vote(&world, "a", Height(1))]);
    world.blocks(90);
    world.block(&[double_vote(&world, "b", world.height())]);
    world.end_holds();
    assert_eq!(["a", "b"].map(|name| world.slashable(name)), [Amount::ZERO; 2]);
}

#[test]
fn nothing_is_punished_twice() {
    let mut world = LedgerWorld::new();
    world.blocks(2);
    let tx = double_vote(&world, "mallory", Height(2));
    world.block(&[tx]);
    let again = double_vote(&world, "mallory", Height(2));
    assert_eq!(world.refused(again), TxError::EvidenceKnown);
    let other = double_vote(&world, "mallory", Height(1));
    assert_eq!(world.refused(other), TxError::AlreadyTombstoned);
    let other =
        world.wallet("rich", TxBody::SubmitEvidence(double_proposal(&world, "mallory", Height(1))));
    assert_eq!(world.refused(other), TxError::AlreadyTombstoned);
}

#[test]
fn invalid_evidence_is_refused_and_pays_its_fee() {
    let mut world = LedgerWorld::new();
    world.blocks(2);
    let identical = SubmitEvidence {
        b: signed_precommit(&world, "mallory/consensus", Height(2), b"a"),
        ..conflicting_votes(&world, "mallory", Height(2))
    };
    let tx = world.wallet("rich", TxBody::SubmitEvidence(identical.clone()));
    let fee = tx.message().fee;
    assert_eq!(world.refused(tx).code(), "evidence.not_contradicting");
    assert_eq!(world.balance("rich"), Amount(5_000_000_000 - fee.0));
    let free = world.session("alice", TxBody::SubmitEvidence(identical));
    assert!(
        world.try_block(&[free]).is_err(),
        "invalid evidence without a fee makes the block invalid"
    );
    let future = double_vote(&world, "mallory", world.height().plus(2));
    assert_eq!(world.refused(future).code(), "evidence.future");
    let non_validator = double_vote(&world, "outsider", Height(2));
    assert_eq!(world.refused(non_validator), TxError::NotMember);
    let mut forged = conflicting_votes(&world, "mallory", Height(2));
    let last = forged.b.len() - 1;
    forged.b[last] ^= 1;
    let tx = world.wallet("rich", TxBody::SubmitEvidence(forged));
    assert!(matches!(world.refused(tx), TxError::NotEquivocation(_)));
    assert_eq!(world.row("mallory").bond, Amount::pal(1_000));
}

/// Evidence is refused if the validator was registered but not in the set at the votes' height.
#[test]
fn only_members_of_that_height_can_double_sign() {
    let mut world = LedgerWorld::new();
    world.names.push("late".to_owned());
    let tx = crate::staking::registration(&world, "late", "client-1", 300);
    world.block(&[tx]);
    let early = double_vote(&world, "late", Height(1));
    assert_eq!(world.refused(early), TxError::NotMember);
    world.blocks(5);
    world.block(&[crate::staking::activate(&world, "late")]);
    world.blocks(2);
    let tx = double_vote(&world, "late", world.height());
    world.block(&[tx]);
    assert!(world.row("late").exit.is_some());
}

/// Evidence expires once it is older than both 40 blocks and 20 s. Blocks are 500 ms apart, so with
/// a time limit of 30 s the evidence is still valid after 50 blocks.
#[test]
fn evidence_expires_past_both_limits_only() {
    let mut world = LedgerWorld::new();
    world.blocks(41);
    let tx = double_vote(&world, "mallory", Height(1));
    assert_eq!(
        world.state.admit(&tx).err(),
        None,
        "admission uses the last block's time, which is exactly 20 s later"
    );
    world.blocks(1);
    let tx = double_vote(&world, "mallory", Height(1));
    assert_eq!(world.refused(tx), TxError::EvidenceExpired);

    let mut params = Params::local();
    params.evidence_age_ms.0 = 30_000;
    let mut world =
        LedgerWorld::with(params, &[("alice", 1_000), ("bob", 1_000), ("mallory", 1_000)]);
    world.blocks(50);
    let tx = double_vote(&world, "mallory", Height(1));
    world.block(&[tx]);
    assert!(world.row("mallory").exit.is_some());
}

#[test]
fn stake_unbonded_after_the_offence_is_slashed() {
    let mut world = LedgerWorld::new();
    world.blocks(2);
    world.block(&[unbond(&world, "mallory/operator", 1_000)]);
    assert_eq!(world.row("mallory").exit, Some(ExitReason::Gone));
    let tx = double_vote(&world, "mallory", Height(2));
    world.block(&[tx]);
    world.end_holds();
    assert_eq!(world.unbonding("mallory"), [Amount(437_500_000)]);
    assert!(matches!(world.row("mallory").exit, Some(ExitReason::Tombstoned(_))));
}

#[test]
fn records_and_old_sets_are_dropped_when_nothing_can_refer_to_them() {
    let mut world = LedgerWorld::new();
    world.blocks(2);
    let tx = double_vote(&world, "mallory", Height(2));
    world.block(&[tx]);
    assert_eq!(world.state.evidence.len(), 1);
    world.blocks(41);
    assert_eq!(world.state.evidence.len(), 0);
    assert!(world.events.iter().any(|event| matches!(event, Event::EvidenceExpired { .. })));
    assert_eq!(world.state.powers.len(), 5, "power rows: four from genesis and one for the exit");
    world.blocks(1_346);
    assert_eq!(world.state.powers.len(), 3, "only the current power rows remain");
    assert_eq!(world.state.blocks.len(), 1_001 + 1, "the recent blocks, and block 320");
}

/// Evidence against a block whose own record was deleted is still accepted, until it expires.
#[test]
fn old_blocks_keep_one_record_in_sixty_four() {
    let paced = Params::local().with_block_interval(palisade_protocol::params::BASE_BLOCK_INTERVAL);
    let params = Params { evidence_age_blocks: 1_300, unbonding_blocks: 2_000, ..paced };
    let mut world = LedgerWorld::with_params(params);
    world.blocks(1_399);
    assert_eq!(world.state.blocks.len(), 1_001 + 6);
    assert_eq!(world.state.admit(&double_vote(&world, "mallory", Height(100))).err(), None);
    let expired = double_vote(&world, "mallory", Height(99));
    assert_eq!(world.refused(expired), TxError::EvidenceExpired);
}

#[test]
fn evidence_comes_first_in_a_block() {
    let mut world = LedgerWorld::new();
    world.blocks(2);
    let transfer = world.transfer("client-0", "x", Amount(1));
    let tx = double_vote(&world, "mallory", Height(2));
    assert!(matches!(
        world.try_block(&[transfer.clone(), tx.clone()]),
        Err(palisade_ledger::BlockInvalid::Evidence { index: 1 })
    ));
    world.block(&[tx, transfer]);
}

#[test]
fn nonces_of_reporting_wallets_advance() {
    let mut world = LedgerWorld::new();
    world.blocks(2);
    let tx = double_vote(&world, "mallory", Height(2));
    world.block(std::slice::from_ref(&tx));
    assert_eq!(world.state.account(&address("rich")).nonce, 1);
    assert_eq!(tx.message().key_kind, KeyKind::Wallet);
    assert_eq!(world.refused(tx).code(), "tx.stale_nonce");
}

/// With the time limit long past, evidence is valid at an age of 40 blocks and expired at 41.
#[test]
fn the_block_limit_is_inclusive() {
    let mut params = Params::local();
    params.evidence_age_ms.0 = 10_000;
    let mut world =
        LedgerWorld::with(params, &[("alice", 1_000), ("bob", 1_000), ("mallory", 1_000)]);
    world.blocks(40);
    let tx = double_vote(&world, "mallory", Height(1));
    assert_eq!(world.state.admit(&tx).err(), None);
    let older = world
        .wallet("rich", TxBody::SubmitEvidence(conflicting_votes(&world, "mallory", Height(0))));
    assert!(world.state.admit(&older).is_err(), "height 0 has no votes");
    world.blocks(1);
    let tx = double_vote(&world, "mallory", Height(1));
    assert_eq!(world.refused(tx), TxError::EvidenceExpired);
}

/// Goal: evidence has expired for exactly the heights below the minimum.
#[test]
fn the_minimum_height_is_where_evidence_expires() {
    for (age_ms, expected) in [(10_000, 10), (20_000, 10), (30_000, 0)] {
        let mut params = Params::local();
        params.evidence_age_ms.0 = age_ms;
        let mut world = LedgerWorld::with(params, &[("alice", 1_000), ("bob", 1_000)]);
        assert_eq!(world.state.evidence_height_min(), Height(0));
        world.blocks(50);
        let height_min = world.state.evidence_height_min();
        assert_eq!(height_min, Height(expected), "{age_ms} ms");
        let head = world.state.head();
        let expired = |at| world.state.evidence_expired(at, head.height, head.time_ms);
        assert!((0..=50).all(|at| expired(Height(at)) == (Height(at) < height_min)));
    }
}
