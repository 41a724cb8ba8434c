//! Goal: nodes are not punished for relaying transactions that were payable when they got them.
//! Method: each account of the attacker can pay one fee. It sends one transaction, and many more while
//! the validators vote on the block with the first. Alice still accepts these, but they reach her peers
//! after that block.

use std::time::Duration;

use palisade_fixtures::cluster::NAMES;
use palisade_net::Topic;
use palisade_net_fixtures::support::{TestPeer, consensus_key};
use palisade_net_fixtures::transfers::{bundle, transfer_until};
use palisade_protocol::digest::Address;
use palisade_protocol::tx::{Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};
use palisade_protocol::vote::VoteKind;

use super::founded_chain::{FoundedChain, ticks};
use super::honest::connect_unstaked_peer;

const BURSTS: u8 = 10;
const BURST_INTERVAL: Duration = Duration::from_millis(1_500);
const ACCOUNTS_PER_BURST: u8 = 20;
/// With a few more, the mempool would mute the account.
const UNPAYABLE_PER_ACCOUNT: u64 = 30;
const EXPIRY: Height = Height(1_000);

/// The gossip messages of one burst.
struct Burst {
    payable: Vec<u8>,
    unpayable: Vec<Vec<u8>>,
}

impl Burst {
    fn sign(number: u8) -> Self {
        let of_all_accounts = |nonce| {
            let seeds = number * ACCOUNTS_PER_BURST..(number + 1) * ACCOUNTS_PER_BURST;
            bundle(&seeds.map(|seed| transfer_until(EXPIRY, seed, nonce)).collect::<Vec<_>>())
        };
        let unpayable = (1..=UNPAYABLE_PER_ACCOUNT).map(of_all_accounts).collect();
        Self { payable: of_all_accounts(0), unpayable }
    }

    fn send(self, attacker: &mut TestPeer) {
        while attacker.events.consensus.try_recv().is_ok() {}
        let decided = next_precommit(attacker);
        attacker.handle.publish_raw(Topic::Tx, self.payable).unwrap();
        while next_precommit(attacker) <= decided {}
        for message in self.unpayable {
            attacker.handle.publish_raw(Topic::Tx, message).unwrap();
        }
    }
}

/// Waits for a precommit, and returns its height. The first one of a height comes half a round trip
/// before the commit.
fn next_precommit(attacker: &mut TestPeer) -> Height {
    let mut votes = std::iter::repeat_with(|| attacker.next_vote());
    votes.find(|vote| vote.kind == VoteKind::Precommit).unwrap().height
}

/// An account with just enough for one transfer.
fn account(seed: u8) -> (Address, Amount) {
    let signer = consensus_key(seed).public();
    let amount = Amount(1);
    let body = TxBody::Transfer(Transfer { to: signer.address(), amount });
    (signer.address(), Amount(Tx::of_account(signer, 0, EXPIRY, body).fee.0 + amount.0))
}

#[test]
#[ignore = "long: compares block rates; needs root"]
fn long_relaying_unpayable_transactions_is_not_punished() {
    let accounts: Vec<_> = (0..BURSTS * ACCOUNTS_PER_BURST).map(account).collect();
    let chain = FoundedChain::start(&accounts);
    let bursts: Vec<Burst> = (0..BURSTS).map(Burst::sign).collect();
    let usual = chain.measure("before", || ());

    let mut attacker =
        chain.beside("alice", || connect_unstaked_peer(&chain.cluster, 70, "127.100.0.1"));
    let attacked = chain.measure("unpayable bursts", || {
        for (burst, _) in bursts.into_iter().zip(ticks(BURST_INTERVAL)) {
            burst.send(&mut attacker);
        }
    });

    let [_, others @ ..] = NAMES;
    let count = |outcome| {
        let labels = [("topic", "tx"), ("direction", "in"), ("outcome", outcome)];
        chain.metric(&others, "p2p_messages_total", &labels) / others.len() as f64
    };
    let unpayable = count("late") + count("ignored") + count("overflow");
    let sent = accounts.len() as f64 * UNPAYABLE_PER_ACCOUNT as f64;
    println!("of {sent} transactions, {unpayable:.0} reached each of alice's peers too late");
    attacked.assert_unharmed(&usual);
    assert!(unpayable > sent / 4.0, "the bursts have missed their blocks");
}
