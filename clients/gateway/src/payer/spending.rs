//! [`Spending`]: enforces the spending limits for a day and for one request.
//!
//! From the moment it is signed, a job counts with its maximum price. Its real cost replaces that
//! once its statement is proven. The fee for pushing a model is never proven, so it always counts with
//! its maximum. The model's deposit does not count, because it is returned. The chain takes at most one for
//! each model that is served, and the SDK limits its amount.
//!
//! A node that says it has rejected a job may be lying, so that frees nothing. Instead, amounts are
//! stored by nonce. The chain includes only one transaction for each nonce, so a rejected job stops
//! counting when the next job reuses its nonce.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard};

use palisade_api::Problem;
use palisade_api::amount::format_pal;
use palisade_protocol::units::Amount;
use serde::{Deserialize, Serialize};

use super::files::files_in;
use super::journal;
use crate::error::{Code, Refusal, Result};
use crate::lock;
use crate::options::Mode;

/// A line of a day's file. The last one for a nonce holds.
#[derive(Serialize, Deserialize)]
struct Charge {
    nonce: u64,
    upal: u64,
}

pub(super) struct Spending {
    dir: PathBuf,
    mode: Mode,
    limit: Amount,
    clock: fn() -> u64,
    state: Mutex<State>,
}

struct State {
    day: u64,
    charges: BTreeMap<u64, Amount>,
    /// The sum of `charges`.
    spent: Amount,
    /// What requests may still sign.
    reserved: Amount,
}

/// Money set aside for the jobs of one request, so that it does not run out of money halfway.
pub(super) struct Reservation<'a> {
    spending: &'a Spending,
    left: Mutex<Amount>,
    /// All that the request has reserved or signed, and the limit of that.
    total: Mutex<Amount>,
    limit: Amount,
}

impl State {
    fn set(&mut self, nonce: u64, amount: Amount) {
        let before = self.charges.insert(nonce, amount).unwrap_or_default();
        self.spent = self.spent.saturating_sub(before).saturating_add(amount);
    }
}

impl Spending {
    /// `clock` gives the number of the day.
    pub(super) fn open(
        dir: PathBuf,
        mode: Mode,
        limit: Amount,
        clock: fn() -> u64,
    ) -> Result<Self, Problem> {
        // A clock that was set back does not begin a new day.
        let days = files_in(&dir).filter_map(|path| path.file_name()?.to_str()?.parse().ok());
        let day = days.fold(clock(), u64::max);
        let (spent, reserved) = (Amount::ZERO, Amount::ZERO);
        let mut state = State { day, charges: BTreeMap::new(), spent, reserved };
        for Charge { nonce, upal } in journal::read(&dir.join(day.to_string()))? {
            state.set(nonce, Amount(upal));
        }
        Ok(Self { dir, mode, limit, clock, state: Mutex::new(state) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let (mut state, day) = (lock(&self.state), (self.clock)());
        if day > state.day {
            *state = State { day, charges: BTreeMap::new(), spent: Amount::ZERO, ..*state };
        }
        state
    }

    pub(super) fn today(&self) -> Amount {
        self.state().spent
    }

    /// `limit` is the most that the request may lock, with its model's fee and further attempts.
    pub(super) fn reserve(&self, amount: Amount, limit: Amount) -> Result<Reservation<'_>> {
        check_request(amount, limit)?;
        let mut state = self.state();
        self.check_daily(&state, amount)?;
        state.reserved = state.reserved.saturating_add(amount);
        Ok(Reservation {
            spending: self,
            left: Mutex::new(amount),
            total: Mutex::new(amount),
            limit,
        })
    }

    fn check_daily(&self, state: &State, amount: Amount) -> Result<()> {
        let free = self.limit.saturating_sub(state.spent).saturating_sub(state.reserved);
        self.check_free(amount, free)
    }

    /// Refuses an amount that exceeds what is `free` of the daily limit.
    pub(super) fn check_free(&self, amount: Amount, free: Amount) -> Result<()> {
        if amount <= free {
            return Ok(());
        }
        let [amount, free, limit] = [amount, free, self.limit].map(|one| format_pal(one.0));
        let text = format!(
            "this request would lock {amount}, and {free} of the --daily-limit of {limit} is neither \
             spent nor locked"
        );
        Err(Refusal::new(Code::DailyLimit, text))
    }

    /// Replaces the amount of a nonce that was signed today by its proven cost.
    pub(super) fn settle(&self, nonce: u64, cost: Amount) {
        let mut state = self.state();
        if state.charges.contains_key(&nonce) {
            state.set(nonce, cost);
            // If this is lost, the job counts with more than it has cost.
            let file = self.dir.join(state.day.to_string());
            drop(journal::note(&file, &Charge { nonce, upal: cost.0 }));
        }
    }
}

fn check_request(total: Amount, limit: Amount) -> Result<()> {
    if total <= limit {
        return Ok(());
    }
    let (total, limit) = (format_pal(total.0), format_pal(limit.0));
    let text = format!("this request would lock {total}, and --request-limit is {limit}");
    Err(Refusal::new(Code::RequestLimit, text))
}

impl Reservation<'_> {
    /// Counts a signed job, durably.
    pub(super) fn hold(&self, nonce: u64, cost_max: Amount) -> Result<()> {
        self.count(nonce, cost_max, &self.left)
    }

    /// Counts a signed registration on top of the reservation. So the model's fee is paid only if the limits
    /// also cover the jobs, and parallel requests do not all reserve the fee that one of them pays.
    pub(super) fn hold_model_fee(&self, nonce: u64, cost_max: Amount) -> Result<()> {
        self.count(nonce, cost_max, &Mutex::default()).map_err(|mut refusal| {
            refusal.message +=
                "; the model's fee counts too, unless palisade model push has paid it";
            refusal
        })
    }

    fn count(&self, nonce: u64, cost_max: Amount, reserved: &Mutex<Amount>) -> Result<()> {
        let (mut state, mut left, mut total) =
            (self.spending.state(), lock(reserved), lock(&self.total));
        let before = state.charges.get(&nonce).copied().unwrap_or_default();
        let (amount, added) = (before.max(cost_max), cost_max.saturating_sub(before));
        let covered = added.min(*left);
        let beyond = added.saturating_sub(covered);
        check_request(total.saturating_add(beyond), self.limit)?;
        self.spending.check_daily(&state, beyond)?;
        let file = self.spending.dir.join(state.day.to_string());
        journal::commit(&file, &Charge { nonce, upal: amount.0 }, self.spending.mode)?;
        *total = total.saturating_add(beyond);
        *left = left.saturating_sub(covered);
        state.reserved = state.reserved.saturating_sub(covered);
        state.set(nonce, amount);
        Ok(())
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut state = self.spending.state();
        state.reserved = state.reserved.saturating_sub(*lock(&self.left));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(dir: &tempfile::TempDir, clock: fn() -> u64) -> Spending {
        Spending::open(dir.path().to_owned(), Mode::Shared, Amount(100), clock).unwrap()
    }

    fn sign(spending: &Spending, nonce: u64, upal: u64) -> Result<(), u16> {
        let held = spending
            .reserve(Amount(upal), Amount(1_000))
            .and_then(|reserved| reserved.hold(nonce, Amount(upal)));
        held.map_err(|refusal| refusal.status())
    }

    #[test]
    fn jobs_count_in_full_until_they_are_proven_and_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let spending = open(&dir, || 7);
        assert_eq!((sign(&spending, 0, 60), sign(&spending, 1, 41)), (Ok(()), Err(402)));
        spending.settle(0, Amount(10));
        assert_eq!(sign(&spending, 1, 50), Ok(()));
        for (clock, spent) in [((|| 7) as fn() -> u64, 60), (|| 6, 60), (|| 8, 0)] {
            assert_eq!(open(&dir, clock).today(), Amount(spent));
        }
    }

    #[test]
    fn a_nonce_counts_once_with_its_dearest_job() {
        let dir = tempfile::tempdir().unwrap();
        let spending = open(&dir, || 7);
        for upal in [30, 40, 20] {
            assert_eq!(sign(&spending, 5, upal), Ok(()));
        }
        assert_eq!(spending.today(), Amount(40));
    }

    #[test]
    fn a_reservation_keeps_others_out_and_is_no_licence_to_exceed_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let spending = open(&dir, || 7);
        let reservation = spending.reserve(Amount(80), Amount(1_000)).unwrap();
        assert_eq!(sign(&spending, 0, 21), Err(402));
        assert!(reservation.hold(0, Amount(101)).is_err());
        reservation.hold(0, Amount(30)).unwrap();
        drop(reservation);
        assert_eq!((sign(&spending, 1, 71), sign(&spending, 1, 70)), (Err(402), Ok(())));
    }

    #[test]
    fn model_fee_and_further_attempts_stay_within_both_limits() {
        for (limit, fee, code) in [(70, 20, Code::RequestLimit), (1_000, 50, Code::DailyLimit)] {
            let dir = tempfile::tempdir().unwrap();
            let spending = open(&dir, || 7);
            let reservation = spending.reserve(Amount(50), Amount(limit)).unwrap();
            assert_eq!(reservation.hold_model_fee(0, Amount(fee + 1)).unwrap_err().code, code);
            reservation.hold_model_fee(0, Amount(fee)).unwrap();
            reservation.hold(1, Amount(50)).unwrap();
            assert_eq!(reservation.hold(2, Amount(1)).unwrap_err().code, code);
            assert_eq!(open(&dir, || 7).today(), Amount(50 + fee));
        }
    }

    #[test]
    fn a_torn_line_does_not_hide_the_next() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("7"), r#"{"nonce":0,"upal":1"#).unwrap();
        sign(&open(&dir, || 7), 1, 60).unwrap();
        assert_eq!(open(&dir, || 7).today(), Amount(60));
    }
}
