//! Effects of the jobs actor: fetches files, orders runs, stores attestations, checks claims and
//! submits reports.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use palisade_executor::{Backend, SeatResult};
use palisade_net::NetHandle;
use palisade_protocol::attestation::Support;
use palisade_protocol::deposit::FileClaim;
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::tx::{Report, TxBody};
use palisade_protocol::units::Amount;
use palisade_storage::attestations::StoredAttestation;
use palisade_storage::blobs::BlobStore;
use palisade_storage::{JournalError, QueueError, ReplyCallback};

use crate::blob_fetch::{Artifact, SharedInputs};
use crate::catalogue::JobsMessage;
use crate::jobs::fetches::FetchRequests;
use crate::jobs::metrics::JobsMetrics;
use crate::jobs::timing::SeatClocks;
use crate::jobs::workflow::{ClaimVerdict, Input, Intent};
use crate::mailbox::Outbox;
use crate::snapshot::ChainSnapshot;
use crate::submitter::Submitter;
use crate::supervisor::Supervisor;
use crate::timers::{TimerKey, Timers};

/// A node that lacks this many blocks, scaled to the block interval, serves no seats until it has caught up.
const FAR_BEHIND_BLOCKS: u64 = 10;

#[derive(Debug)]
pub(crate) struct JobsEffects {
    pub(crate) submitter: Submitter,
    pub(crate) fetches: FetchRequests,
    pub(crate) inputs: SharedInputs,
    pub(crate) backend: Arc<dyn Backend>,
    /// This actor's own mailbox, for the replies of storage.
    pub(crate) own: Outbox<JobsMessage>,
    pub(crate) timers: Timers<TimerKey>,
    pub(crate) net: NetHandle,
    pub(crate) metrics: JobsMetrics,
    pub(crate) clocks: SeatClocks,
    pub(crate) supervisor: Supervisor,
    /// The newest state that the workflow has seen.
    pub(crate) snapshot: Arc<ChainSnapshot>,
}

impl JobsEffects {
    /// Moves to the state after a new block, and resends the deferred fetch requests.
    pub(crate) fn set_snapshot(&mut self, snapshot: Arc<ChainSnapshot>) {
        self.snapshot = snapshot;
        self.fetches.retry();
    }

    /// Whether the chain is far ahead of this state. Peers may lie about their height, so that counts
    /// only if validators with more than a third of the stake say so, or this validator's own sentry.
    pub(crate) fn is_far_behind(&self, snapshot: &ChainSnapshot) -> bool {
        let view = self.net.view();
        let far = snapshot.height.plus(snapshot.state.params().scaled_blocks(FAR_BEHIND_BLOCKS));
        let ahead = view.peers.iter().filter(|peer| peer.tip.height >= far);
        let ahead: BTreeSet<ValidatorId> = ahead.filter_map(|peer| peer.validator).collect();
        if ahead.is_empty() {
            return false;
        }
        let set = snapshot.next_validator_set();
        let own = self.submitter.keys.validator(&snapshot.state);
        let stakes = ahead.iter().filter_map(|id| Some(Amount(set.get(id)?.power)));
        Support::of(stakes).exceeds(1, 3, Amount(set.total_power()))
            || own.is_some_and(|own| ahead.contains(&own))
    }

    /// Performs an intent. Returns its answer if that is known at once.
    pub(crate) fn perform(&mut self, intent: Intent) -> Option<Input> {
        let storage = &self.submitter.storage;
        match intent {
            Intent::Fetch(artifact @ Artifact::Input { job, .. }) if self.inputs.holds(&job) => {
                return Some(Input::Fetched { artifact, held: true });
            }
            Intent::Fetch(artifact) => self.fetches.fetch(artifact),
            Intent::CancelFetch(artifact) => self.fetches.cancel(artifact),
            Intent::Run(order) => {
                self.clocks.downloaded(order.job);
                self.backend.run(order);
            }
            Intent::Stop(job) => self.backend.stop(job),
            Intent::Store { job, client, started, result } => {
                let SeatResult { answer, trace, output, times } = self.falsified(&job, *result);
                self.clocks.run_ended(job, times);
                self.metrics.count_requests(&output);
                let attestation = StoredAttestation { job, started, client, answer, trace };
                return self.ask_storage(job, |reply| {
                    storage.store_attestation(attestation, output, reply)
                });
            }
            Intent::Load { job, started } => {
                return self
                    .ask_storage(job, |reply| storage.load_attestation(job, started, reply));
            }
            Intent::CheckClaim(claim) => return self.check_claim(claim),
            Intent::Report(report) => self.submit(report),
            Intent::SetReportTimer { after_ms } => {
                self.timers.set(TimerKey::ReportDue, Duration::from_millis(after_ms));
            }
        }
        None
    }

    /// On test networks, a byzantine profile may replace a result.
    fn falsified(&self, job: &JobId, result: SeatResult) -> SeatResult {
        match self.submitter.byzantine.at(self.snapshot.height.next()) {
            Some((profile, _)) => profile.result(job, result),
            None => result,
        }
    }

    /// Sends a request whose reply is the job's attestation. Returns the answer if it cannot be queued.
    fn ask_storage(
        &self,
        job: JobId,
        send: impl FnOnce(
            ReplyCallback<Option<StoredAttestation>, JournalError>,
        ) -> Result<(), QueueError>,
    ) -> Option<Input> {
        let own = self.own.clone();
        let reply = move |outcome: Result<Option<StoredAttestation>, JournalError>| {
            let stored =
                outcome.inspect_err(|error| tracing::warn!(%job, %error, "attestation_not_stored"));
            let attested = stored.ok().flatten().map(|it| (it.answer, it.trace));
            own.tell(JobsMessage::Stored { job, attested });
        };
        let error = send(Box::new(reply)).err()?;
        tracing::warn!(%job, %error, "attestation_not_stored");
        Some(Input::Stored { job, attested: None })
    }

    /// Starts a check on a thread of storage. Returns the answer if it cannot be queued.
    fn check_claim(&self, claim: FileClaim) -> Option<Input> {
        let own = self.own.clone();
        let supervisor = self.supervisor.clone();
        let check = move |blobs: &BlobStore| {
            // Storage waits for this thread when the node stops.
            if let Some(verdict) = verdict_on(&claim, blobs, || supervisor.is_closed()) {
                own.tell(JobsMessage::ClaimChecked { claim, verdict });
            }
        };
        let error = self.submitter.storage.spawn_with_blobs(check).err()?;
        tracing::warn!(model = %claim.model, %error, "claim_not_checked");
        Some(Input::ClaimChecked { claim, verdict: ClaimVerdict::Unreadable })
    }

    /// Submits a report unless the node is far behind. The workflow repeats it.
    fn submit(&mut self, report: Report) {
        let snapshot = &self.snapshot;
        let report = match self.submitter.byzantine.at(snapshot.height.next()) {
            Some((profile, context)) => profile.report(report, &snapshot.state, context),
            None => Some(report),
        };
        if let Some(mut report) = report.filter(|_| !self.is_far_behind(snapshot)) {
            self.clocks.add_to(&mut report);
            self.submitter.submit(TxBody::Report(report), snapshot.height);
        }
    }
}

/// Hashes the file of a claim's model. Storage deletes a damaged copy, which is then fetched and checked
/// again. `None` if the check was cancelled. Blocks.
fn verdict_on(
    &FileClaim { model, member, proof }: &FileClaim,
    blobs: &BlobStore,
    is_cancelled: impl Fn() -> bool,
) -> Option<ClaimVerdict> {
    Some(match blobs.file_proof(model, &member, is_cancelled).transpose()? {
        Ok(computed) if computed == proof => ClaimVerdict::True,
        Ok(_) => {
            let hint = "a member has made a deposit on this model without showing that it has the file; the deposit will not count, and palisade model show lists it as not confirmed";
            tracing::warn!(%model, name_hash = %member.0, hint, "claim_false");
            ClaimVerdict::False
        }
        Err(error) => {
            tracing::warn!(%model, %error, "claim_not_checked");
            ClaimVerdict::Unreadable
        }
    })
}
