//! [`CallProgress`]: what the earlier attempts at a call have achieved, at this replica or at another.
//!
//! The database has a *claim* for each request that was put into a job. A request needs a further job only if all
//! its claims are proven to have no answer. An open job is finished with the bytes that were signed for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_protocol::units::Amount;
use palisade_records::{Case, Claim, JobState, Persistence, RecordId};
use palisade_requests::RequestError;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::Payer;
use super::origin::{CallHistory, CallOrigin};
use super::output_memory::OutputMemory;
use crate::calls::finished::FinishedRequest;
use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, Result};

/// How often a job that another attempt has left open is looked at.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The state of the requests of a call whose jobs have all ended, or were rejected.
pub(super) struct CallProgress {
    /// For each request, its last response.
    pub(super) finished: Vec<Option<FinishedRequest>>,
    /// The jobs that have an output or have failed, with their costs.
    pub(super) costs: BTreeMap<JobId, Amount>,
    /// For each request, its last job if that has failed.
    failures: Vec<Option<Claim>>,
    /// For each request, what all its jobs have cost.
    pub(super) spent: Vec<Amount>,
}

/// The checks of open jobs that are under way. The retries of all calls in a job share one.
#[derive(Default)]
pub(super) struct Recoveries(Mutex<BTreeMap<JobId, Weak<OnceCell<Result<bool>>>>>);

impl CallProgress {
    pub(super) fn none(requests: usize) -> Self {
        Self {
            finished: vec![None; requests],
            costs: BTreeMap::new(),
            failures: vec![None; requests],
            spent: vec![Amount::ZERO; requests],
        }
    }

    /// Reads the responses of a call with this many requests.
    pub(super) async fn read(
        payer: &Arc<Payer>,
        origin: &CallOrigin,
        history: &CallHistory,
        requests: usize,
        memory: &Arc<OutputMemory>,
    ) -> Result<Self> {
        let mut progress = Self::none(requests);
        // For the position of a request: its last response, that job's fee, and the cost of its earlier jobs.
        let mut answered = BTreeMap::new();
        for claim in &history.claims {
            // Such a job has no proven cost yet. It also stays out of `costs`, so the database still treats
            // it as a rival of a new job, unless that takes its nonce.
            if matches!(claim.state, JobState::Open | JobState::Rejected) {
                continue;
            }
            progress.costs.insert(claim.job, claim.cost);
            let indices = claim.requests.clone().zip(claim.first_index..);
            for (at, index) in indices.take_while(|(at, _)| *at < requests) {
                let spent = progress.spent[at];
                // Each request counts the cost of its whole job, because the chain does not divide it.
                progress.spent[at] = spent.saturating_add(claim.cost);
                // Claims come oldest first, so a later answer clears an earlier failure.
                progress.failures[at] = (claim.state == JobState::Failed).then(|| claim.clone());
                if claim.state == JobState::Answered {
                    answered.insert(at, (RecordId { job: claim.job, index }, claim.fee, spent));
                }
            }
        }
        let ids = answered.values().map(|(id, ..)| *id).collect();
        let proofs = ProofSource::of(origin, history).proofs(payer, ids, memory.clone()).await?;
        for ((at, (_, fee, earlier_cost)), proof) in answered.into_iter().zip(proofs) {
            // An erased or expired record still has a proof, without the response. That is an error, and no
            // reason to pay again.
            let proof = proof.filter(|proof| proof.response().is_some());
            let proof = proof.ok_or_else(|| origin.answer_gone())?;
            progress.finished[at] =
                Some(FinishedRequest { fee, earlier_cost, ..FinishedRequest::of(proof) });
        }
        Ok(progress)
    }

    /// Drops the answers to requests with a case, so that they are found as those of any other call are.
    pub(super) fn forget_answers(&mut self, cases: &[Option<Case>]) {
        for (finished, _) in self.finished.iter_mut().zip(cases).filter(|(_, case)| case.is_some())
        {
            finished.take_if(|it| it.proof.response().and_then(RequestError::code_of).is_none());
        }
    }

    pub(super) fn cost(&self) -> Amount {
        self.costs.values().copied().fold(Amount::ZERO, Amount::saturating_add)
    }

    /// The error of the first request whose last job has failed.
    pub(super) async fn failure(&self, payer: &Arc<Payer>) -> Result<Option<HttpRefusal>> {
        let failed = |(at, claim): (usize, &Option<Claim>)| Some((at, claim.clone()?));
        let Some((at, claim)) = self.failures.iter().enumerate().find_map(failed) else {
            return Ok(None);
        };
        let earlier_cost = self.spent[at].saturating_sub(claim.cost);
        let payer = payer.clone();
        blocking::on_nodes(move || {
            let prove = || payer.client.proven_job(&claim.job).map_err(|it| payer.explain(it));
            let job = payer.on_any_node(prove)?;
            // The stored proof also names the model.
            let proof =
                payer.database.failed_job(&claim.job)?.unwrap_or_else(|| job.proof().clone());
            let finished =
                FinishedRequest { fee: claim.fee, earlier_cost, ..FinishedRequest::of(proof) };
            Ok(Some(finished.refusal_of_failed(&job)))
        })
        .await?
    }
}

/// Where the responses of a call are found.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ProofSource {
    Database,
    Memory,
    /// Nodes keep outputs for a while, so an answer that was not stored survives a restart.
    MemoryOrNodes,
}

impl ProofSource {
    const fn of(origin: &CallOrigin, history: &CallHistory) -> Self {
        match (origin.storage, history.end) {
            (Persistence::Stored, _) => Self::Database,
            (Persistence::Unstored, Some(_)) if origin.call.is_idempotent => Self::Memory,
            (Persistence::Unstored, _) => Self::MemoryOrNodes,
        }
    }

    async fn proofs(
        self,
        payer: &Arc<Payer>,
        ids: Vec<RecordId>,
        memory: Arc<OutputMemory>,
    ) -> Result<Vec<Option<Proof>>> {
        let payer = payer.clone();
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let proofs = if self == Self::Database {
            let found = blocking::on_database(move || payer.database.proofs(&ids)).await??;
            found.into_iter().map(|(_, proof)| Some(proof)).collect()
        } else {
            let held_by = payer.clone();
            let wanted = ids.clone();
            let proofs = blocking::on_database(move || held_by.unstored_proofs(&wanted)).await??;
            if self == Self::MemoryOrNodes && proofs.contains(&None) {
                return blocking::on_nodes(move || download(&payer, &ids, &memory)).await?;
            }
            proofs
        };
        let responses = proofs.iter().flatten().filter_map(Proof::response);
        memory.reserve_async(responses.map(<[u8]>::len).sum()).await?;
        Ok(proofs)
    }
}

/// These proofs lack their requests, because nodes do not keep those.
fn download(payer: &Payer, ids: &[RecordId], memory: &OutputMemory) -> Result<Vec<Option<Proof>>> {
    let explain = |problem| payer.explain(problem);
    let mut proofs = vec![None; ids.len()];
    for job in ids.iter().map(|id| id.job).collect::<BTreeSet<_>>() {
        let proven = payer.on_any_node(|| payer.client.proven_job(&job).map_err(explain))?;
        // The size comes from the proven statement, so memory is reserved before the download, and not on a
        // node's word.
        memory.reserve(proven.statement().run.map_or(0, |run| run.output_bytes as usize))?;
        let result =
            payer.on_any_node(|| payer.client.result(&proven, &payer.wallet).map_err(explain))?;
        let answers: Vec<_> = result.answers().collect();
        for (id, proof) in ids.iter().zip(&mut proofs).filter(|(id, _)| id.job == job) {
            let answer = answers.get(id.index as usize);
            *proof = answer.map(|answer| answer.proof_without_request()).transpose()?;
            if let Some(proof) = proof {
                payer.unstored.lock().add(proof);
            }
        }
    }
    Ok(proofs)
}

impl Recoveries {
    /// Closes a job if it has ended. Otherwise it makes sure that a node has it, and waits for a moment.
    /// Returns whether it is closed.
    pub(super) async fn advance(&self, payer: &Arc<Payer>, job: JobId) -> Result<bool> {
        let check = {
            let mut checks = self.0.lock();
            // A finished check is not shared, because the job may have ended since.
            checks.retain(|_, check| check.upgrade().is_some_and(|check| !check.initialized()));
            let check: Arc<_> = checks.get(&job).and_then(Weak::upgrade).unwrap_or_default();
            checks.insert(job, Arc::downgrade(&check));
            check
        };
        let advance = || async {
            let payer = payer.clone();
            let is_closed = blocking::on_nodes(move || recover(&payer, job)).await??;
            if !is_closed {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(is_closed)
        };
        check.get_or_init(advance).await.clone()
    }
}

/// Returns whether the job is closed.
fn recover(payer: &Payer, job: JobId) -> Result<bool> {
    let recover = || {
        let advanced = payer.database.advance_job(&payer.client, &payer.wallet, &job);
        advanced.map_err(|problem| payer.explain(problem))
    };
    let is_closed = payer.on_any_node(recover).map_err(|refusal| refusal.of_job(job))?;
    if is_closed {
        payer.measure_spending();
    }
    Ok(is_closed)
}

pub(super) fn still_open(job: JobId) -> HttpRefusal {
    let text =
        format!("job {job} has this request, and has not ended; send the same request again");
    HttpRefusal::from(Problem::new(ErrorCode::JobInDoubt, text)).of_job(job)
}
