//! Tests of mempool admission, which applies the rules of the next height without changing the
//! state.

use palisade_ledger::{TxClass, TxError, TxSender};
use palisade_protocol::tx::{TxBody, TxKind};
use palisade_protocol::units::Amount;

use crate::growth::example;
use crate::world::{LedgerWorld, address, transfer_to};

fn transfer_body(amount: u64) -> TxBody {
    transfer_to("x", Amount(amount))
}

#[test]
fn admission_names_sender_class_and_what_is_spent() {
    let world = LedgerWorld::new();
    let root = world.state.root();
    let tx = world.transfer("client-0", "x", Amount(100));
    let admission = world.state.admit(&tx).unwrap();
    assert_eq!(admission.sender, TxSender::Wallet(address("client-0")));
    assert_eq!(admission.class, TxClass::Paid);
    assert_eq!(admission.id, tx.tx_id(&world.chain()));
    assert_eq!(admission.spends, Amount(100 + 10_000 + tx.message().fee.0));
    assert_eq!((admission.next_nonce, admission.balance), (0, Amount::pal(5_000)));
    assert_eq!(world.state.root(), root);
    let events = world.state.simulate(&tx).unwrap();
    assert_eq!(
        events.iter().map(|e| e.name()).collect::<Vec<_>>(),
        ["Burned", "Burned", "Transferred"]
    );
}

#[test]
fn nonces_may_be_a_thousand_ahead() {
    let mut world = LedgerWorld::new();
    world.block(&[world.transfer("client-0", "x", Amount(1))]);
    for ahead in [0, 1, 1_024] {
        assert!(
            world.state.admit(&world.wallet_at("client-0", 1 + ahead, transfer_body(1))).is_ok()
        );
    }
    let gap = world.state.admit(&world.wallet_at("client-0", 1_026, transfer_body(1))).unwrap_err();
    assert_eq!(gap, TxError::NonceGap { nonce: 1_026, expected: 1 });
    let stale = world.state.admit(&world.wallet_at("client-0", 0, transfer_body(1))).unwrap_err();
    assert_eq!(stale, TxError::StaleNonce { nonce: 0, expected: 1 });
}

#[test]
fn error_codes_are_unique_and_well_formed() {
    let mut codes = TxError::CODES.to_vec();
    let count = codes.len();
    codes.sort_unstable();
    codes.dedup();
    assert_eq!(codes.len(), count, "two reasons share a code");
    for code in codes {
        let (domain, name) = code.split_once('.').unwrap();
        let domains = [
            "tx", "staking", "job", "model", "report", "evidence", "gov", "member", "listing",
            "ledger",
        ];
        assert!(domains.contains(&domain), "{code}");
        assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'), "{code}");
    }
}

/// Goal: admission reports all that a transaction takes from its sender. Otherwise the mempool
/// could accept transactions that spend the same money twice. Method: one transaction of each kind
/// is admitted and then included in a block.
#[test]
fn admission_reserves_what_each_kind_takes() {
    for kind in TxKind::ALL {
        let (_, (mut world, tx)) = example(kind);
        let admitted = world.state.admit(&tx).unwrap();
        let sender = admitted.sender.account();
        let before = world.state.balance(&sender);
        world.block(&[tx]);
        let taken = before.saturating_sub(world.state.balance(&sender));
        assert!(admitted.spends >= taken, "{kind:?} takes {taken}, {} reserved", admitted.spends);
    }
}
