//! Tests of [`Rebroadcast`], which schedules the gossip of the transactions that this node signs as
//! a validator: by urgency, within the rate limit of its peers, and until a block includes them.

use protocol::digest::{ChainId, JobId};
use protocol::job::{DeclineReason, SeatRef};
use protocol::keys::SecretKey;
use protocol::tx::{Decline, TxBody};

use super::*;

const PEER_LIMIT: Rate = Rate::per_second(10, 40);
const NOW: Duration = Duration::from_secs(5);
const NONE: [u16; 0] = [];

/// Signs a transaction for a committee seat, whose number identifies it in these tests. The signed
/// bytes differ with `height`, and the body does not.
fn own_tx(seat: u16, height: u64) -> Arc<Verified<Tx>> {
    let key = SecretKey::from_bytes(&[9; 32]).unwrap();
    let chain = ChainId::of_genesis(b"own");
    let seat = SeatRef { job: JobId(sha256(b"job")), attempt: 0, seat };
    let reason = DeclineReason::Unavailable;
    let body = TxBody::Decline(Decline { seat, reason });
    let signed = crate::seat::sign_validator_tx(&key, &chain, body, Height(height + 16), None);
    Arc::new(signed.verify(&chain).unwrap())
}

fn seat_of(tx: &Verified<Tx>) -> u16 {
    tx.message().body.seat().unwrap().seat
}

/// Returns the seats whose transactions are sent now.
fn sent(schedule: &mut Rebroadcast, height: u64, now: Duration) -> Vec<u16> {
    let next = || match schedule.next(Height(height), now) {
        NextBroadcast::Send(tx) => Some(seat_of(&tx)),
        NextBroadcast::Wait(_) | NextBroadcast::Idle => None,
    };
    std::iter::from_fn(next).collect()
}

/// Goal: if there are more transactions than the rate limit allows, those with the nearest deadline are sent
/// first. Method: add 40 transactions with decreasing deadlines.
#[test]
fn the_most_urgent_transactions_are_sent_first() {
    let mut schedule = Rebroadcast::new(PEER_LIMIT);
    for seat in 0..40 {
        schedule.add(own_tx(seat, 1), Height(100 - u64::from(seat)));
    }
    // The node uses four fifths of its peers' burst limit, which is 32 transactions.
    let first: Vec<u16> = (8..40).rev().collect();
    assert_eq!(sent(&mut schedule, 1, NOW), first);
    let NextBroadcast::Wait(wait) = schedule.next(Height(1), NOW) else {
        panic!("eight are left");
    };
    assert_eq!(sent(&mut schedule, 1, NOW + wait), [7]);
    let rest: Vec<u16> = (0..7).rev().collect();
    assert_eq!(sent(&mut schedule, 1, NOW + Duration::from_secs(2)), rest);
    assert!(matches!(schedule.next(Height(1), NOW), NextBroadcast::Idle));
}

/// Goal: a transaction is sent again until a block includes it.
#[test]
fn missing_transactions_are_rebroadcast_with_new_bytes() {
    let mut schedule = Rebroadcast::new(PEER_LIMIT);
    // Processes a block, after which the seats in `missing` are still not included and those in
    // `signed_again` submit a new copy. Returns the seats whose transactions are sent.
    let mut after_block = |height: u64, signed_again: &[u16], missing: &[u16]| {
        schedule.retain(Height(height), |tx| match missing.contains(&seat_of(tx)) {
            true => Validity::Now,
            false => Validity::Never,
        });
        for seat in signed_again {
            schedule.add(own_tx(*seat, height), Height(50));
        }
        sent(&mut schedule, height, NOW)
    };
    assert_eq!(after_block(1, &[1, 2], &[]), [1, 2]);
    assert_eq!(after_block(2, &[1, 2], &[1, 2]), NONE, "not sent again after only one block");
    assert_eq!(after_block(3, &[2], &[2]), [2]);
    assert_eq!(after_block(6, &[], &[2]), NONE, "the same signed bytes are sent only once");
    assert_eq!(after_block(7, &[2], &[2]), [2]);
    assert_eq!(after_block(9, &[], &[]), NONE);
}

/// Goal: a node never exceeds the rate limit of its peers. Method: random bursts and pauses, with a token
/// bucket like that of a peer.
#[test]
fn the_rate_limit_of_peers_is_never_exceeded() {
    let mut schedule = Rebroadcast::new(PEER_LIMIT);
    let mut peer_bucket = TokenBucket::new(PEER_LIMIT);
    // `below` draws a number below its bound from a linear congruential generator.
    let mut random = 3_u64;
    let mut below = |bound: u64| {
        random =
            random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % bound
    };
    let (mut now, mut received) = (NOW, 0);
    for height in 1..300 {
        for _ in 0..below(12) {
            let seat = u16::try_from(below(60)).unwrap();
            schedule.add(own_tx(seat, height), Height(height + below(20)));
        }
        now += Duration::from_millis(below(900));
        for _ in sent(&mut schedule, height, now) {
            assert!(peer_bucket.take(now).is_ok(), "message {received} at height {height}");
            received += 1;
        }
        // Every second block includes all waiting transactions.
        schedule.retain(Height(height), |_| match height.is_multiple_of(2) {
            true => Validity::Now,
            false => Validity::Never,
        });
    }
    assert!(received > 300, "too few messages were tested: {received}");
}

#[test]
fn the_least_urgent_transaction_is_dropped() {
    let mut schedule = Rebroadcast::new(PEER_LIMIT);
    let max = u16::try_from(OWN_MAX).unwrap();
    for seat in 0..max + 10 {
        schedule.add(own_tx(seat, 1), Height(10_000 - u64::from(seat)));
    }
    assert_eq!(schedule.waiting.len(), OWN_MAX);
    assert_eq!(sent(&mut schedule, 1, NOW)[0], max + 9);
}

/// Goal: included and expired transactions do not use up the rate limit. Method: the first
/// transaction is too early at first and is included later; the second reaches its deadline.
#[test]
fn included_and_expired_transactions_are_removed() {
    let mut schedule = Rebroadcast::new(PEER_LIMIT);
    schedule.add(own_tx(1, 1), Height(50));
    schedule.add(own_tx(2, 1), Height(4));
    let mut waiting_after = |height: u64, validity: Validity| {
        schedule.retain(Height(height), |_| validity);
        schedule.waiting.len()
    };
    assert_eq!(waiting_after(1, Validity::Later), 2, "both may become valid");
    assert_eq!(waiting_after(2, Validity::Now), 2);
    assert_eq!(waiting_after(4, Validity::Now), 1, "the second has expired");
    assert_eq!(waiting_after(5, Validity::Later), 0, "the first was included");
}
