//! Tests of transfers, nonces and fees, with the reasons for which the ledger refuses a
//! transaction.

use palisade_ledger::{BlockInvalid, TxError};
use palisade_protocol::limits::VALID_UNTIL_BLOCKS_MAX;
use palisade_protocol::tx::{KeyKind, TxBody};
use palisade_protocol::units::Amount;

use crate::world::{LedgerWorld, address, transfer_to};

/// Half of the fee goes to the block's builder, and half is burned. The sender also burns
/// 10,000 upal for creating the recipient's account.
#[test]
fn a_transfer_moves_money_and_splits_its_fee() {
    let mut world = LedgerWorld::new();
    let builder_operator = world.name_of(&world.header(&[]).builder) + "/operator";
    let tx = world.transfer("client-0", "newcomer", Amount(77));
    let fee = tx.message().fee;
    // The fee consists of the base, 2 upal for each of 156 bytes, and one signature check.
    assert_eq!(fee, Amount(100 + 2 * 156 + 500));
    world.block(&[tx]);
    assert_eq!(world.balance("newcomer"), Amount(77));
    assert_eq!(world.balance("client-0"), Amount(5_000_000_000 - 77 - 10_000 - fee.0));
    assert_eq!(world.balance(&builder_operator), Amount(5_000_000_000 + fee.0 / 2));
    assert_eq!(world.state.pools().burned, Amount(10_000 + fee.0 / 2));
    assert_eq!(world.state.pools().reward_pool, Amount(fee.0 % 2));
    assert_eq!(world.state.account(&address("client-0")).nonce, 1);
    // The outcome lists sender and recipient, but not the operator that received part of the fee.
    let affected = ["client-0", "newcomer"].map(address);
    assert_eq!(world.last.unwrap().outcomes[0].accounts, affected);
}

/// Goal: creating an account costs a storage fee, because nodes keep it for ever. Method: only the
/// first transfer to an address burns that fee, and a sender that cannot pay it creates no account.
#[test]
fn new_accounts_cost_more_than_a_transaction_fee() {
    let mut world = LedgerWorld::new();
    let burned = |world: &LedgerWorld| world.state.pools().burned.0;
    let first = world.transfer("client-0", "newcomer", Amount(1));
    let half_fee = first.message().fee.0 / 2;
    assert_eq!(world.state.admit(&first).unwrap().spends.0, 1 + 10_000 + first.message().fee.0);
    world.block(&[first]);
    assert_eq!(burned(&world), 10_000 + half_fee);
    let second = world.transfer("client-0", "newcomer", Amount(1));
    world.block(&[second]);
    assert_eq!(burned(&world), 10_000 + 2 * half_fee, "once for each account");
    let balance = world.balance("rich").0;
    let one_upal_short = world.transfer("rich", "nobody", Amount(balance - 2 * half_fee - 9_999));
    let error = world.refused(one_upal_short);
    assert!(matches!(error, TxError::InsufficientBalance { .. }), "{error:?}");
    assert!(!world.state.accounts.contains(&address("nobody")));
    let to_existing = world.transfer("client-1", "rich", Amount(1));
    world.block(&[to_existing]);
}

#[test]
fn an_odd_unit_of_a_fee_goes_to_the_pool() {
    let mut world = LedgerWorld::new();
    let body = transfer_to("x", Amount(1));
    let mut tx = world.draft("client-0", KeyKind::Wallet, 0, body);
    tx.fee = Amount(1_001);
    let tx = world.sign("client-0", tx);
    world.block(&[tx]);
    let pools = world.state.pools();
    assert_eq!((pools.burned, pools.reward_pool), (Amount(10_500), Amount(1)));
}

#[test]
fn failed_transactions_only_pay_their_fee() {
    let mut world = LedgerWorld::new();
    let tx = world.transfer("client-0", "x", Amount::pal(6_000));
    let fee = tx.message().fee;
    assert_eq!(world.refused(tx).code(), "tx.insufficient_balance");
    assert_eq!(world.balance("client-0"), Amount(5_000_000_000 - fee.0));
    assert_eq!(world.balance("x"), Amount::ZERO);
    assert_eq!(world.state.account(&address("client-0")).nonce, 1);
    let zero = world.transfer("client-0", "x", Amount::ZERO);
    assert_eq!(world.refused(zero), TxError::ZeroAmount);
    let affected = [address("client-0")];
    assert_eq!(world.last.unwrap().outcomes[0].accounts, affected);
}

/// Goal: a transaction that no honest proposer would include makes the block invalid, with a
/// specific error code.
#[test]
fn invalid_nonce_balance_fee_or_expiry_makes_a_block_invalid() {
    let mut world = LedgerWorld::new();
    let body = || transfer_to("x", Amount(1));
    let code = |world: &mut LedgerWorld, tx| {
        let before = world.state.root();
        match world.try_block(&[tx]) {
            Err(BlockInvalid::Tx { index: 0, error }) => {
                assert_eq!(world.state.root(), before);
                error.code()
            }
            other => panic!("{other:?}"),
        }
    };
    world.block(&[world.transfer("client-0", "x", Amount(1))]);
    let stale = world.wallet_at("client-0", 0, body());
    assert_eq!(code(&mut world, stale), "tx.stale_nonce");
    let gap = world.wallet_at("client-0", 2, body());
    assert_eq!(code(&mut world, gap), "tx.nonce_gap");
    let unfunded = world.wallet_at("x", 0, body());
    assert_eq!(code(&mut world, unfunded), "tx.insufficient_balance");
    let draft = world.draft("client-0", KeyKind::Wallet, 1, body());
    let cheap = world.sign("client-0", draft.clone());
    assert_eq!(code(&mut world, cheap), "tx.fee_too_low");
    let fee = Amount(5_000);
    let mut late = draft.clone();
    late.fee = fee;
    late.valid_until = world.height();
    let late = world.sign("client-0", late);
    assert_eq!(code(&mut world, late), "tx.expired");
    let mut far = draft.clone();
    far.fee = fee;
    far.valid_until =
        world.height().plus(world.state.params().scaled_blocks(VALID_UNTIL_BLOCKS_MAX) + 2);
    let far = world.sign("client-0", far);
    assert_eq!(code(&mut world, far), "tx.valid_until");
    let mut version = draft;
    version.fee = fee;
    version.version = 2;
    let version = world.sign("client-0", version);
    assert_eq!(code(&mut world, version), "tx.version");
}

#[test]
fn session_keys_carry_no_nonce_and_no_fee_and_move_no_money() {
    let mut world = LedgerWorld::new();
    let body = transfer_to("x", Amount(1));
    let money = world.session("alice", body);
    assert_eq!(world.refused(money).code(), "tx.wrong_key");
    let report = palisade_protocol::tx::Report {
        seen: world.height(),
        number: 0,
        availability: None,
        entries: Vec::new(),
        ..Default::default()
    };
    let body = TxBody::Report(report);
    let by_wallet = world.wallet("client-0", body.clone());
    assert_eq!(world.refused(by_wallet).code(), "tx.wrong_key");
    let mut tx = world.draft("alice/session", KeyKind::Session, 1, body.clone());
    let with_nonce = world.sign("alice/session", tx.clone());
    assert_eq!(world.refused(with_nonce).code(), "tx.session_nonce");
    tx.nonce = 0;
    tx.fee = Amount(1);
    let with_fee = world.sign("alice/session", tx);
    assert_eq!(world.refused(with_fee).code(), "tx.session_fee");
    let unknown_session = world.draft("outsider", KeyKind::Session, 0, body.clone());
    let unknown_session = world.sign("outsider", unknown_session);
    assert_eq!(world.refused(unknown_session).code(), "tx.unknown_session");
    let consensus = world.draft("alice/consensus", KeyKind::Session, 0, body);
    let consensus = world.sign("alice/consensus", consensus);
    assert_eq!(world.refused(consensus).code(), "tx.unknown_session");
}
