//! [`Meter`]: sees each payment of an order on its way into the database. It enforces `--request-limit`, and
//! counts and times what was signed. The database enforces `--daily-limit`, because all replicas share that.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Address, ChainId, JobId, TxId};
use palisade_protocol::units::Amount;
use palisade_sdk::{AccountLock, Change, CommitError, JobEnding, Journal, NewPayment, StoredTx};
use parking_lot::Mutex;

use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::metrics::Metrics;
use crate::shared::timing::OrderClock;

const MODEL_FEE_NOTE: &str = "; the model's fee counts too, unless palisade model push has paid it";

/// A job with a longer input is left to its order for as long as that runs.
const SMALL_INPUT_BYTES_MAX: usize = 1 << 20;

/// The meters of the orders that this process is running.
#[derive(Default)]
pub(super) struct RunningMeters(Mutex<Vec<Arc<Meter>>>);

/// Keeps a meter among the [`RunningMeters`] until it is dropped.
pub(super) struct RunningGuard<'a> {
    all: &'a RunningMeters,
    meter: &'a Arc<Meter>,
}

/// What the orders of one call may lock together.
pub(super) struct CallBudget {
    limit: Amount,
    /// The quoted prices of their first jobs, and all that they have signed beyond those.
    total: Mutex<Amount>,
}

/// The journal of one order.
pub(super) struct Meter {
    journal: Arc<dyn Journal>,
    budget: Arc<CallBudget>,
    metrics: Metrics,
    state: Mutex<MeterState>,
}

struct MeterState {
    /// What is left of the order's quoted price, which the budget has counted already.
    quoted: Amount,
    /// The chain includes one transaction for each nonce, so only the dearest counts.
    by_nonce: BTreeMap<u64, Amount>,
    committed: BTreeSet<TxId>,
    last_job: Option<JobId>,
    /// The last job that was signed, if its input is large.
    large_job: Option<JobId>,
    /// Why the budget has refused a payment. The SDK can only pass on a `Problem`.
    refusal: Option<HttpRefusal>,
    clock: OrderClock,
}

struct MeteredLock<'a> {
    inner: Box<dyn AccountLock + 'a>,
    meter: &'a Meter,
}

impl RunningMeters {
    pub(super) fn enter<'a>(&'a self, meter: &'a Arc<Meter>) -> RunningGuard<'a> {
        self.0.lock().push(meter.clone());
        RunningGuard { all: self, meter }
    }

    pub(super) fn has_large_job(&self, job: JobId) -> bool {
        self.0.lock().iter().any(|meter| meter.state.lock().large_job == Some(job))
    }
}

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        self.all.0.lock().retain(|meter| !Arc::ptr_eq(meter, self.meter));
    }
}

impl CallBudget {
    pub(super) fn new(quoted: Amount, limit: Amount) -> Result<Self> {
        check_request_limit(quoted, limit)?;
        Ok(Self { limit, total: Mutex::new(quoted) })
    }

    fn add(&self, amount: Amount) -> Result<()> {
        let mut total = self.total.lock();
        check_request_limit(total.saturating_add(amount), self.limit)?;
        *total = total.saturating_add(amount);
        Ok(())
    }
}

pub(super) fn check_request_limit(total: Amount, limit: Amount) -> Result<()> {
    if total <= limit {
        return Ok(());
    }
    let total = format_pal(total.0);
    let limit = format_pal(limit.0);
    let text = format!("this request would lock {total}, and --request-limit is {limit}");
    Err(HttpRefusal::new(RefusalCode::RequestLimit, text))
}

/// Refuses an amount that exceeds what is `free` of the daily `limit`.
pub(super) fn check_daily_limit(amount: Amount, free: Amount, limit: Amount) -> Result<()> {
    if amount <= free {
        return Ok(());
    }
    let amount = format_pal(amount.0);
    let free = format_pal(free.0);
    let limit = format_pal(limit.0);
    let text = format!(
        "this request would lock {amount}, and {free} of the --daily-limit of {limit} is neither \
         spent nor locked"
    );
    Err(HttpRefusal::new(RefusalCode::DailyLimit, text))
}

pub(super) fn with_model_fee_note(refusal: HttpRefusal) -> HttpRefusal {
    HttpRefusal { message: refusal.message + MODEL_FEE_NOTE, ..refusal }
}

impl MeterState {
    fn new(quoted: Amount) -> Self {
        Self {
            quoted,
            by_nonce: BTreeMap::new(),
            committed: BTreeSet::new(),
            last_job: None,
            large_job: None,
            refusal: None,
            clock: OrderClock::start(),
        }
    }

    fn count(&mut self, budget: &CallBudget, nonce: u64, cost_max: Amount) -> Result<()> {
        let before = self.by_nonce.get(&nonce).copied().unwrap_or_default();
        // A cheaper transaction with the same nonce frees nothing, because the dearer one may still be
        // included.
        let added = cost_max.saturating_sub(before);
        // The budget has counted the quoted price already. It is asked first, so that a refusal changes
        // nothing here.
        budget.add(added.saturating_sub(self.quoted))?;
        self.quoted = self.quoted.saturating_sub(added);
        self.by_nonce.insert(nonce, before.max(cost_max));
        Ok(())
    }
}

impl Meter {
    pub(super) fn new(
        journal: Arc<dyn Journal>,
        budget: Arc<CallBudget>,
        quoted: Amount,
        metrics: Metrics,
    ) -> Self {
        Self { journal, budget, metrics, state: Mutex::new(MeterState::new(quoted)) }
    }

    /// The last job that was committed. A node may have it.
    pub(super) fn last_job(&self) -> Option<JobId> {
        self.state.lock().last_job
    }

    pub(super) fn take_refusal(&self) -> Option<HttpRefusal> {
        self.state.lock().refusal.take()
    }

    pub(super) fn with_clock<T>(&self, action: impl FnOnce(&mut OrderClock) -> T) -> T {
        action(&mut self.state.lock().clock)
    }

    fn allow(&self, payment: &NewPayment<'_>) -> Result<(), Problem> {
        let mut state = self.state.lock();
        if let Some(job) = payment.job {
            state.large_job = (job.input.len() > SMALL_INPUT_BYTES_MAX).then_some(job.id);
        }
        let counted = match payment.job {
            Some(_) => state.count(&self.budget, payment.tx.nonce, payment.cost_max),
            // The quoted price stays set aside, so the model's fee is paid only if the jobs can be too.
            None => self.budget.add(payment.cost_max).map_err(with_model_fee_note),
        };
        counted.map_err(|refusal| {
            let problem = Problem::new(ErrorCode::Usage, &refusal.message);
            state.refusal = Some(refusal);
            problem
        })
    }

    fn note_committed(&self, payment: &NewPayment<'_>) {
        let mut state = self.state.lock();
        // A rejected transaction is committed again when it is repeated, but was signed only once.
        if !state.committed.insert(payment.tx.id) {
            return;
        }
        if let Some(job) = payment.job {
            self.metrics.signed.inc();
            state.last_job = Some(job.id);
            state.clock.job_signed();
        } else {
            self.metrics.model_fees.inc_by(payment.cost_max.0);
            self.metrics.model_deposits.inc_by(payment.deposit_max.0);
        }
    }
}

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meter").finish_non_exhaustive()
    }
}

impl Journal for Meter {
    fn lock(
        &self,
        chain: &ChainId,
        account: &Address,
    ) -> Result<Box<dyn AccountLock + '_>, Problem> {
        Ok(Box::new(MeteredLock { inner: self.journal.lock(chain, account)?, meter: self }))
    }

    fn find_tx(&self, chain: &ChainId, id: &TxId) -> Result<Option<Vec<u8>>, Problem> {
        self.journal.find_tx(chain, id)
    }

    fn close_job(&self, job: &JobId, ending: JobEnding<'_>) -> Result<(), Problem> {
        self.journal.close_job(job, ending)
    }
}

impl AccountLock for MeteredLock<'_> {
    fn revision(&self) -> u64 {
        self.inner.revision()
    }

    fn transactions(&mut self) -> Result<Vec<StoredTx>, Problem> {
        self.inner.transactions()
    }

    fn commit(&mut self, change: &Change<'_>) -> Result<(), CommitError> {
        // A change without a payment only marks or removes transactions, which no limit may prevent.
        let Some(payment) = &change.payment else { return self.inner.commit(change) };
        // The limit is checked first, because anybody may send a committed transaction. The amount stays
        // counted if the commit fails, since it may have taken effect all the same.
        self.meter.allow(payment).map_err(CommitError::NotApplied)?;
        self.inner.commit(change)?;
        self.meter.note_committed(payment);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nonce_counts_once_and_further_attempts_count_beyond_the_quote() {
        let budget = CallBudget::new(Amount(50), Amount(70)).unwrap();
        let mut order = MeterState::new(Amount(50));
        for cost_max in [40, 60, 30] {
            order.count(&budget, 5, Amount(cost_max)).unwrap();
        }
        assert_eq!(
            order.count(&budget, 6, Amount(11)).unwrap_err().code,
            RefusalCode::RequestLimit
        );
        order.count(&budget, 6, Amount(10)).unwrap();
    }
}
