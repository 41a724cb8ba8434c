//! Divides `--max-price` among the jobs of one command, of which several run at once.

use palisade_protocol::units::Amount;
use parking_lot::Mutex;

/// What is left of the limit. Each job first takes its share out, so all together cannot exceed it.
pub(super) struct Budget {
    left: Mutex<Amount>,
    /// What a job gets beyond its price, for retries and a priority fee.
    margin: Amount,
}

impl Budget {
    /// `total` is the price of all jobs, of which at most `at_once` hold a share at a time.
    pub(super) fn new(limit: Amount, total: Amount, at_once: usize) -> Self {
        let margin = Amount(limit.saturating_sub(total).0 / at_once.max(1) as u64);
        Self { left: Mutex::new(limit), margin }
    }

    /// The limit for a job with this price. It is less than the price if too little is left.
    pub(super) fn take(&self, price: Amount) -> Amount {
        let mut left = self.left.lock();
        let share = price.saturating_add(self.margin).min(*left);
        *left = left.saturating_sub(share);
        share
    }

    /// Returns what a job is proven not to have spent of its share.
    pub(super) fn give_back(&self, unspent: Amount) {
        let mut left = self.left.lock();
        *left = left.saturating_add(unspent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_never_exceed_the_limit_together() {
        let budget = Budget::new(Amount(100), Amount(80), 2);
        let take = || budget.take(Amount(20)).0;
        assert_eq!([take(), take()], [30, 30]);
        budget.give_back(Amount(5));
        assert_eq!([take(), take(), take()], [30, 15, 0]);
    }
}
