//! Tests of `palisade_ledger::select`, with which a proposer chooses the transactions of a block: which it
//! takes, in which order, and which it drops. A selection lists transactions by their index in the
//! pool.

use palisade_ledger::{BlockInvalid, State, TxError, select};
use palisade_protocol::digest::{JobId, sha256};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{
    HostStatus, KeyKind, ReportEntry, SeatStatement, Transfer, Tx, TxBody, UnavailableReason,
};
use palisade_protocol::units::{Amount, Height, TimeMs};

use crate::registry::model;
use crate::world::{LedgerWorld, address, transfer_to};

/// A small transfer with this nonce and fee.
fn with_fee(world: &LedgerWorld, from: &str, nonce: u64, fee: u64) -> Verified<Tx> {
    let body = transfer_to("x", Amount(1));
    let mut tx = world.draft(from, KeyKind::Wallet, nonce, body);
    tx.fee = Amount(fee);
    world.sign(from, tx)
}

/// Selects transactions from `pool` for the next block, whose body may have `bytes_max` bytes.
fn choose(
    world: &LedgerWorld,
    pool: &[Verified<Tx>],
    bytes_max: usize,
) -> palisade_ledger::TxSelection {
    let refs: Vec<_> = pool.iter().collect();
    let builder = world.state.validator_set(world.height().next()).unwrap().members()[0].id;
    let time = TimeMs(world.state.head().time_ms.0 + 500);
    select(&world.state, builder, time, &refs, bytes_max).unwrap()
}

/// Goal: a corrupt state is an error for the proposer, as it is for a node that applies the block.
/// The proposer must not just drop the transaction that reveals it. Method: a seat attests a job
/// whose request is missing from the state.
#[test]
fn a_broken_invariant_fails_the_selection() {
    let mut world = LedgerWorld::new();
    let job = world.submit(world.spec("m"));
    // The keys of job requests start with `[4, 1]` (docs/protocol/state.md).
    let leaves = world.state.leaves();
    let without_requests: Vec<_> = leaves.filter(|(key, _)| !key.starts_with(&[4, 1])).collect();
    world.state = State::from_leaves(&world.genesis, without_requests).unwrap();
    let report = world.reports().remove(0);
    let builder = world.validator("alice");
    let time = TimeMs(world.state.head().time_ms.0 + 500);
    let broken = select(&world.state, builder, time, &[&report], 1 << 20).unwrap_err();
    assert_eq!(broken.0, format!("the request of job {job} is missing"));
    let refused = world.try_block(&[report]).unwrap_err();
    assert_eq!(refused, BlockInvalid::InvariantBroken(broken));
}

/// Evidence (6) comes first, then the reports (4, 5), then transfers by fee. The
/// earlier arrival wins a tie (0, 1), and a high fee (2) must wait for its sender's lower nonce
/// (3). A report that is padded with stale entries (7) comes last.
#[test]
fn transactions_are_ordered_by_class_fee_and_nonce() {
    let mut world = LedgerWorld::new();
    world.submit_to(&["alice", "bob"]);
    let padded_job = world.submit_to(&["carol", "alice"]);
    world.blocks(1);
    let seats = world.reports().into_iter().take(2);
    let mut pool = vec![
        with_fee(&world, "client-1", 0, 2_000),
        with_fee(&world, "backer", 0, 2_000),
        with_fee(&world, "client-0", 3, 9_000),
        with_fee(&world, "client-0", 2, 1_000),
    ];
    pool.extend(seats);
    pool.push(crate::evidence::double_vote(&world, "mallory", Height(2)));
    let statement = SeatStatement::Decline(DeclineReason::Unavailable);
    let padding = (0..9).map(|n| JobId(sha256(&[n]))).chain([padded_job]);
    let mut entries: Vec<_> = padding.map(|job| ReportEntry { job, statement }).collect();
    entries.sort_by_key(|entry| entry.job);
    let drained = Some(HostStatus::Unavailable(UnavailableReason::Drained));
    let only_padding = world.report("mallory", drained, entries.clone());
    assert_eq!(world.state.admit(&only_padding).unwrap_err(), TxError::StaleReport);
    pool.push(world.report("carol", None, entries));
    let selection = choose(&world, &pool, 1 << 20);
    assert_eq!(selection.taken, [6, 4, 5, 0, 1, 3, 2, 7]);
    assert!(selection.dropped.is_empty());
    let txs: Vec<_> = selection.taken.iter().map(|at| pool[*at].clone()).collect();
    world.block(&txs);
}

#[test]
fn of_two_reports_that_of_the_validator_which_has_waited_longer_comes_first() {
    let mut world = LedgerWorld::new();
    let drained = Some(HostStatus::Unavailable(UnavailableReason::Drained));
    for name in ["bob", "alice"] {
        world.block(&[world.report(name, drained, Vec::new())]);
    }
    let pool =
        ["alice", "bob"].map(|name| world.report(name, Some(HostStatus::Available), Vec::new()));
    assert_eq!(choose(&world, &pool, 8 + 8 + pool[0].byte_len()).taken, [1]);
}

#[test]
fn blocks_have_at_most_the_given_length() {
    let mut world = LedgerWorld::new();
    let pool: Vec<_> = (0..10).map(|nonce| with_fee(&world, "client-0", nonce, 2_000)).collect();
    // The body and each transaction in it have a length prefix of 8 bytes.
    let bytes_per_tx = pool[0].to_bytes().len() + 8;
    let selection = choose(&world, &pool, 8 + 4 * bytes_per_tx);
    assert_eq!(selection.taken, [0, 1, 2, 3]);
    let body = palisade_protocol::block::Body(
        selection.taken.iter().map(|at| pool[*at].to_bytes()).collect(),
    );
    assert_eq!(
        palisade_protocol::codec::encode(&body).len(),
        8 + 4 * bytes_per_tx,
        "the bound is exact"
    );
    let txs: Vec<_> = selection.taken.iter().map(|at| pool[*at].clone()).collect();
    world.block(&txs);
    let later = choose(&world, &pool, 1 << 20);
    assert_eq!(later.taken, [4, 5, 6, 7, 8, 9]);
    assert_eq!(
        later.dropped.iter().map(|(at, error)| (*at, error.code())).collect::<Vec<_>>(),
        [0, 1, 2, 3].map(|at| (at, "tx.stale_nonce"))
    );
}

#[test]
fn a_future_nonce_stays_in_the_pool_and_an_overdraft_is_dropped() {
    let world = LedgerWorld::new();
    let overdraft = {
        let body = transfer_to("x", Amount::pal(9_999));
        world.wallet_at("client-1", 0, body)
    };
    let pool = vec![with_fee(&world, "client-0", 1, 2_000), overdraft];
    let selection = choose(&world, &pool, 1 << 20);
    assert!(selection.taken.is_empty());
    assert_eq!(selection.dropped.len(), 1);
    assert_eq!(selection.dropped[0].0, 1);
    assert_eq!(selection.dropped[0].1.code(), "tx.insufficient_balance");
}

/// Goal: a sender whose first transaction fails neither delays other senders nor keeps its later
/// transactions in the pool.
#[test]
fn a_failing_transaction_is_dropped_with_the_later_ones_of_its_sender() {
    let mut world = LedgerWorld::new();
    let too_much = transfer_to("x", Amount::pal(9_999));
    let pool = [
        world.wallet_at("client-0", 0, too_much),
        with_fee(&world, "client-0", 1, 9_000),
        with_fee(&world, "client-0", 2, 9_000),
        with_fee(&world, "client-1", 0, 2_000),
    ];
    let selection = choose(&world, &pool, 1 << 20);
    assert_eq!(selection.taken, [3]);
    let dropped: Vec<_> = selection.dropped.iter().map(|(at, error)| (*at, error.code())).collect();
    let gap = "tx.nonce_gap";
    assert_eq!(dropped, [(0, "tx.insufficient_balance"), (1, gap), (2, gap)]);
    world.block(&[pool[3].clone()]);
}

/// Registers a model that takes half of the registry, so that no second one fits.
fn largest_model(world: &LedgerWorld, client: &str, fee: u64) -> Verified<Tx> {
    let body = world.push_body(client, model(client, world.state.params().model_bytes_max));
    let body = TxBody::RegisterModel(body);
    let mut tx = world.draft(client, KeyKind::Wallet, 0, body);
    tx.fee = Amount(fee);
    world.sign(client, tx)
}

/// Goal: an attacker whose transactions fail cannot keep others out of a block, and pays fees.
/// Method: 80 clients ask for the same space in the registry, at ten times the fee of an
/// honest transfer. The first model fits, the next 64 (`FREE_DROPS_MAX`) are dropped, and the
/// remaining 15 are included after the transfer and fail.
#[test]
fn many_failing_transactions_pay_their_fees_at_the_end_of_the_block() {
    const ATTACKERS: usize = 80;
    let params =
        Params { registry_bytes_max: 256 << 20, model_bytes_max: 128 << 20, ..Params::local() };
    let mut world = LedgerWorld::with_params(params);
    let names: Vec<String> = (0..ATTACKERS).map(|number| format!("crowd-{number}")).collect();
    let fund = |(nonce, name): (u64, &String)| {
        let to = address(name);
        let amount = Amount::pal(20);
        world.wallet_at("rich", nonce, TxBody::Transfer(Transfer { to, amount }))
    };
    let funds: Vec<_> = (0..).zip(&names).map(fund).collect();
    world.block(&funds);

    let attacks = names.iter().map(|name| largest_model(&world, name, 20_000));
    let mut pool: Vec<_> = attacks.collect();
    assert!(pool.iter().all(|tx| world.state.admit(tx).is_ok()));
    pool.push(with_fee(&world, "client-0", 0, 2_000));
    let selection = choose(&world, &pool, 1 << 20);
    let dropped_without_fee: Vec<usize> = selection.dropped.iter().map(|(at, _)| *at).collect();
    assert_eq!(dropped_without_fee, (1..=64).collect::<Vec<_>>());
    let paying: Vec<usize> = [0, ATTACKERS].into_iter().chain(65..ATTACKERS).collect();
    assert_eq!(selection.taken, paying);

    let txs: Vec<_> = selection.taken.iter().map(|at| pool[*at].clone()).collect();
    world.try_block(&txs).unwrap();
    let outcomes = &world.last.as_ref().unwrap().outcomes;
    let without_effect = outcomes.iter().filter(|tx| tx.refused.is_some());
    assert_eq!(without_effect.count(), ATTACKERS - 65);
    assert_eq!(world.balance("crowd-79"), Amount(19_980_000), "it paid its fee");
    assert_eq!(world.balance("crowd-1"), Amount::pal(20));
}
