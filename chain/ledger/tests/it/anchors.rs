//! Goal: no transaction replaces the anchor of an audit log unnoticed, not even one that is signed
//! with the validator's own keys. Method: reports carry anchors of logs whose records are letters.

use palisade_ledger::staking::{AnchoredLog, AuditGap};
use palisade_protocol::audit::{Anchor, AnchorUpdate};
use palisade_protocol::digest::Digest;
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::merkle::{leaf_hash, node_hash};
use palisade_protocol::tx::{HostStatus, Tx, UnavailableReason};
use palisade_protocol::units::Amount;

use crate::world::LedgerWorld;

fn root(log: &str) -> Digest {
    if log.len() == 1 {
        return leaf_hash(log.as_bytes());
    }
    let (left, right) = log.split_at(log.len().next_power_of_two() / 2);
    node_hash(&root(left), &root(right))
}

fn anchor(log: &str) -> Anchor {
    Anchor { size: log.len() as u64, root: root(log) }
}

/// An update whose proof consists of the roots of `subtrees`.
fn update(replaces: Option<&str>, log: &str, subtrees: &[&str]) -> Option<Box<AnchorUpdate>> {
    let proof = subtrees.iter().map(|subtree| root(subtree)).collect();
    Some(Box::new(AnchorUpdate { replaces: replaces.map(anchor), anchor: anchor(log), proof }))
}

/// Includes a report of alice with this update, and returns what the chain then has of her log.
fn publish(world: &mut LedgerWorld, anchor: Option<Box<AnchorUpdate>>) -> AnchoredLog {
    let status = match world.row("alice").availability {
        Availability::Available => HostStatus::Unavailable(UnavailableReason::Drained),
        _ => HostStatus::Available,
    };
    let report = world.report("alice", Some(status), Vec::new()).message().clone();
    world.block(&[world.sign("alice/session", Tx { anchor, ..report })]);
    world.row("alice").audit.unwrap()
}

#[test]
fn an_anchor_is_replaced_with_a_proof_or_leaves_a_gap() {
    let mut start = LedgerWorld::new();
    publish(&mut start, update(None, "ab", &[]));
    let grown = publish(&mut start, update(Some("ab"), "abc", &["b", "a", "c"]));
    assert_eq!(grown, AnchoredLog { anchor: anchor("abc"), gaps: 0, last_gap: None });
    assert_eq!(start.row("bob").audit, None);

    let cases: [(&str, &[&str]); 5] = [
        ("ab", &["b", "a"]),
        ("xy", &[]),
        ("axc", &["c", "ax"]),
        ("axcd", &["c", "d", "ax"]),
        ("axcd", &["c", "d", "ab"]),
    ];
    for (log, proof) in cases {
        let mut world = start.fork();
        let stored = publish(&mut world, update(Some("abc"), log, proof));
        let last_gap = Some(AuditGap { height: world.height(), lost: anchor("abc") });
        assert_eq!(stored, AnchoredLog { anchor: anchor(log), gaps: 1, last_gap }, "{log}");
        let validator = world.validator("alice");
        assert!(world.events.contains(&Event::AuditGap { validator, records: 3 }));
    }
}

#[test]
fn a_gap_outlasts_later_anchors() {
    let mut world = LedgerWorld::new();
    publish(&mut world, update(None, "abc", &[]));
    let cut = publish(&mut world, update(Some("abc"), "a", &[]));
    let restored = publish(&mut world, update(Some("a"), "abc", &["a", "b", "c"]));
    assert_eq!(restored, AnchoredLog { anchor: anchor("abc"), ..cut });
    assert_eq!(publish(&mut world, update(Some("abc"), "x", &[])).gaps, 2);
}

#[test]
fn updates_of_another_anchor_or_by_a_wallet_are_ignored() {
    let mut world = LedgerWorld::new();
    publish(&mut world, update(None, "ab", &[]));
    let stored = publish(&mut world, update(Some("ab"), "abc", &["b", "a", "c"]));
    for stale in [update(None, "x", &[]), update(Some("ab"), "abx", &["b", "a", "x"])] {
        assert_eq!(publish(&mut world, stale), stored);
    }
    let transfer = world.transfer("alice/operator", "x", Amount(1)).message().clone();
    let tx = Tx { anchor: update(Some("abc"), "x", &[]), fee: Amount(5_000), ..transfer };
    world.block(&[world.sign("alice/operator", tx)]);
    assert_eq!(world.row("alice").audit, Some(stored));
}
