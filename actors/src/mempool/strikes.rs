//! Limits the transactions of an account that cost work but pay no fee. Pure.
//!
//! An account may send as many transactions as it pays for. It gets a *strike* for each one that the
//! mempool refuses, or drops behind a missing nonce. With too many strikes it is *muted* for a few
//! blocks: its gossip is dropped before verification, and it may not leave gaps in its nonces.
//!
//! A refusal that others have caused, such as a full queue, is *excused*. Even those are limited, or an
//! account could gossip such transactions without end and pay nothing.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::BTreeMap;

use palisade_protocol::digest::Address;
use palisade_protocol::limits::NONCE_AHEAD_MAX;

use super::MutedAccounts;

/// An account with this many strikes is muted.
pub(super) const STRIKES_TO_MUTE: u32 = 32;
/// Further strikes are not counted, so a burst of refusals mutes an honest client only briefly.
const STRIKES_MAX: u32 = 64;
const STRIKES_FORGIVEN_PER_BLOCK: u32 = 8;
/// Excused refusals of an account in one block. An honest node gossips only what it has admitted, which
/// is one transaction for each nonce that the account may use.
const EXCUSES_MAX: u64 = NONCE_AHEAD_MAX + 1;
/// Maximum number of accounts with strikes. Each has paid the fee for a new account.
const ACCOUNTS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct Strikes {
    counts: BTreeMap<Address, u32>,
    excuses: BTreeMap<Address, u64>,
    muted: MutedAccounts,
}

impl Strikes {
    pub(super) fn add(&mut self, account: Address) {
        // A full table evicts nobody, so a muted account cannot clear its strikes by filling it.
        if self.counts.len() >= ACCOUNTS_MAX && !self.counts.contains_key(&account) {
            return;
        }
        let count = self.counts.entry(account).or_default();
        *count = count.saturating_add(1).min(STRIKES_MAX);
        if *count >= STRIKES_TO_MUTE {
            self.muted.insert(account);
        }
    }

    pub(super) fn excuse(&mut self, account: Address) {
        if self.excuses.len() >= ACCOUNTS_MAX && !self.excuses.contains_key(&account) {
            return;
        }
        let count = self.excuses.entry(account).or_default();
        *count = count.saturating_add(1);
        if *count > EXCUSES_MAX {
            self.add(account);
        }
    }

    pub(super) fn next_block(&mut self) {
        self.excuses.clear();
        self.counts.retain(|account, count| {
            *count = count.saturating_sub(STRIKES_FORGIVEN_PER_BLOCK);
            if *count < STRIKES_TO_MUTE {
                self.muted.remove(account);
            }
            *count > 0
        });
    }

    pub(super) const fn muted(&self) -> &MutedAccounts {
        &self.muted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excuses_mute_only_an_account_that_sends_more_than_it_has_nonces() {
        let mut strikes = Strikes::default();
        let account = Address([1; 20]);
        for _ in 0..3 {
            strikes.next_block();
            (0..EXCUSES_MAX).for_each(|_| strikes.excuse(account));
            assert!(strikes.counts.is_empty());
        }
        (0..STRIKES_TO_MUTE).for_each(|_| strikes.excuse(account));
        assert!(strikes.muted().contains(&account));
    }

    #[test]
    fn a_burst_of_strikes_mutes_one_account_for_five_blocks() {
        let mut strikes = Strikes::default();
        let flooder = Address([1; 20]);
        let other = Address([2; 20]);
        (0..1_000).for_each(|_| strikes.add(flooder));
        (1..STRIKES_TO_MUTE).for_each(|_| strikes.add(other));
        for _ in 0..5 {
            assert_eq!(strikes.muted(), &MutedAccounts::from([flooder]));
            strikes.next_block();
        }
        assert!(strikes.muted().is_empty());
        (0..3).for_each(|_| strikes.next_block());
        assert!(strikes.counts.is_empty());
    }
}
