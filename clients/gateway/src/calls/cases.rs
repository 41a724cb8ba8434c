//! [`Remainder`]: what a call must still pay for, once its requests with references have got the answers that
//! other calls have recorded. "A case is decided once" in `docs/design/clients.md` has the reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_clock::Deadline;
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_records::access_log::AccessAction;
use palisade_records::{Case, Plan, Scope, Watermark};
use palisade_requests::Request;

use super::call::{Call, CheckedRequests, OPEN_JOB_WAIT, REJECTED_JOB_WAIT};
use super::earlier::still_open;
use super::identity::AGAIN_HEADER;
use super::order::check_price;
use crate::calls::request::HttpRequest;
use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::metrics::GaugeGuard;
use crate::shared::roles::{READERS, is_allowed};

/// The requests of a call that its own jobs have not answered.
#[derive(Default)]
pub(super) struct Remainder {
    /// The positions of those that need a job, ascending.
    pub(super) positions: Vec<usize>,
    /// The proofs of the others, by their positions.
    pub(super) earlier: BTreeMap<usize, Proof>,
    /// `None` if none of them has a case.
    pub(super) watermark: Option<Watermark>,
}

/// The case of each request, or `None` for one that is paid for whatever other calls have recorded.
pub(super) fn cases_of(http: &HttpRequest, requests: &[Request]) -> Result<Vec<Option<Case>>> {
    let is_again = match http.header(AGAIN_HEADER) {
        // A key that is not new finds its own call first.
        None => http.attempt().identity.has_idempotency_key,
        Some(value) => (value.to_ascii_lowercase().parse())
            .map_err(|_| HttpRefusal::invalid(AGAIN_HEADER, "must be true or false"))?,
    };
    Ok(requests.iter().map(|request| if is_again { None } else { Case::of(request) }).collect())
}

impl Call<'_> {
    /// Finds recorded answers for the requests at these positions, and waits for the open jobs that have any.
    pub(super) async fn remainder(
        &self,
        work: &CheckedRequests,
        positions: Vec<usize>,
    ) -> Result<Remainder> {
        let may_read = is_allowed(self.http.role(), READERS);
        loop {
            let (plan, watermark) = self.plan(work, &positions).await?;
            if !may_read && plan.new.len() < positions.len() {
                self.require_price(work).await?;
            }
            if !plan.open.is_empty() {
                self.wait_until_closed(plan.open, OPEN_JOB_WAIT).await?;
                continue;
            }
            let new = plan.new.iter().map(|at| positions[*at]).collect();
            let Some(proofs) = self.read_earlier(plan).await? else { continue };
            let responses = proofs.values().filter_map(Proof::response);
            work.memory.reserve_async(responses.map(<[u8]>::len).sum()).await?;
            let earlier = proofs.into_iter().map(|(at, proof)| (positions[at], proof)).collect();
            return Ok(Remainder { positions: new, earlier, watermark: Some(watermark) });
        }
    }

    /// Waits for the rejected jobs of other calls that have one of the cases.
    pub(super) async fn wait_for_rejected_cases(&self, work: &CheckedRequests) -> Result<()> {
        if !work.has_cases() {
            return Ok(());
        }
        let (plan, _) = self.plan(work, &work.distinct_positions()).await?;
        self.wait_until_closed(plan.rejected, REJECTED_JOB_WAIT).await
    }

    /// The positions in the plan are indices of `positions`.
    async fn plan(&self, work: &CheckedRequests, positions: &[usize]) -> Result<(Plan, Watermark)> {
        let payer = self.payer;
        let chain = payer.client.genesis().chain_id;
        let scope = Scope { chain, wallet: payer.account(), model: self.served.root };
        let cases: Vec<_> = positions.iter().map(|at| work.cases[*at].clone()).collect();
        let lookup = payer.case_lookups.look_up(scope, cases.clone()).await?;
        Ok((lookup.plan(&cases), lookup.watermark))
    }

    /// Refuses a call that would be refused for its price if all its requests were new. Otherwise a caller could
    /// try out guesses at a case for nothing, with a price limit that only a recorded answer meets.
    async fn require_price(&self, work: &CheckedRequests) -> Result<()> {
        let orders = self.orders_of_all(work).await?;
        let payer = self.payer.clone();
        blocking::on_nodes(move || check_price(&payer, &orders)).await?
    }

    /// As [`palisade_records::Database::earlier_proofs`]. If the caller's token may not read records, the
    /// access log shows that it has got these.
    async fn read_earlier(&self, plan: Plan) -> Result<Option<BTreeMap<usize, Proof>>> {
        if plan.earlier.is_empty() {
            return Ok(Some(BTreeMap::new()));
        }
        let database = self.payer.database.clone();
        let logged = (!is_allowed(self.http.role(), READERS)).then(|| self.http.actor());
        blocking::on_database(move || {
            let proofs = database.earlier_proofs(&plan)?;
            if let Some(actor) = logged.filter(|_| proofs.is_some()) {
                let ids = Vec::from_iter(plan.earlier.into_values());
                database.log_access(&actor, AccessAction::Read, &ids)?;
            }
            Ok(proofs)
        })
        .await?
    }

    async fn wait_until_closed(&self, mut jobs: BTreeSet<JobId>, timeout: Duration) -> Result<()> {
        let deadline = Deadline::after(timeout);
        while let Some(job) = jobs.first().copied() {
            if deadline.passed() {
                return Err(still_open(job));
            }
            let _waiting = GaugeGuard::new(&self.payer.metrics.waiting);
            // A job may wait for the nonce of another, which nodes lack until that is advanced.
            for job in jobs.clone() {
                if self.payer.recoveries.advance(self.payer, job).await? {
                    jobs.remove(&job);
                }
            }
        }
        Ok(())
    }
}
