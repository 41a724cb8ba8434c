//! Byzantine profile `flood`: publishes transactions at a rate far above the rate limits of peers.
//! The flooding peer of the demo (`crate::flooder`) uses the same helper functions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile};
use palisade_clock::{Deadline, Stopwatch};
use palisade_protocol::digest::{Address, ChainId};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};

/// Number of transactions per second.
pub(crate) const FLOOD_RATE: u32 = 5_000;
/// With a message for each transaction, a busy machine could not exceed the rate limit.
const BUNDLE_TXS: usize = 64;
/// Maximum duration of a flood, even if the profile is not switched off.
const FLOOD_MAX: Duration = Duration::from_secs(60);
/// Fee of each transfer, well above the minimum for its length.
const TRANSFER_FEE: Amount = Amount(10_000);

#[derive(Debug, Default)]
pub(super) struct Flood {
    stop: Arc<AtomicBool>,
}

impl ByzantineProfile for Flood {
    fn name(&self) -> &'static str {
        "flood"
    }

    fn switched_on(&self, context: &ByzantineContext) {
        let Some(key) = context.session_key.clone() else {
            return;
        };
        let stop = self.stop.clone();
        let context = context.clone();
        let flood = move || {
            let mut tx = flood_transfer(&key, &context.chain);
            let mut bundle = Vec::new();
            repeat_at_rate(FLOOD_RATE, FLOOD_MAX, &stop, |number| {
                tx.message.nonce = number.into();
                bundle.push(tx.clone());
                if bundle.len() == BUNDLE_TXS {
                    context.sender.publish_txs(&std::mem::take(&mut bundle));
                }
            });
        };
        if let Err(error) = std::thread::Builder::new().name("flood".into()).spawn(flood) {
            tracing::error!(%error, "flood_failed");
        }
    }

    fn switched_off(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Creates a well-formed transfer from an account without balance. `number` makes each one unique.
/// Its expiry height is too far ahead, so peers ignore it before the signature check.
#[must_use]
pub(super) fn unpayable_transfer(number: u32, key: &SecretKey) -> Tx {
    let to = Address([0; 20]);
    let amount = Amount(1);
    let body = TxBody::Transfer(Transfer { to, amount });
    Tx { fee: TRANSFER_FEE, ..Tx::of_account(key.public(), number.into(), Height(u64::MAX), body) }
}

/// The transfer that a flood repeats with different nonces. Nobody checks the signatures of the copies,
/// and a busy machine could not sign them fast enough to exceed the rate limit.
#[must_use]
pub(crate) fn flood_transfer(key: &SecretKey, chain: &ChainId) -> Signed<Tx> {
    Signed::sign(unpayable_transfer(0, key), key, chain)
}

/// Calls `send` with a running number, `rate` times a second, until `stop` is set or `limit` has
/// passed. Returns the number of calls.
pub(crate) fn repeat_at_rate(
    rate: u32,
    limit: Duration,
    stop: &AtomicBool,
    mut send: impl FnMut(u32),
) -> u32 {
    let deadline = Deadline::after(limit);
    let clock = Stopwatch::start();
    let mut sent = 0;
    while !stop.load(Ordering::Relaxed) && !deadline.passed() {
        let due = clock.elapsed().as_millis() * u128::from(rate) / 1000;
        while u128::from(sent) < due && !stop.load(Ordering::Relaxed) {
            send(sent);
            sent += 1;
        }
        std::thread::park_timeout(Duration::from_millis(2));
    }
    sent
}
