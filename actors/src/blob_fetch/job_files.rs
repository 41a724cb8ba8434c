//! Follows jobs and the registry, to tell storage which files to keep and which to delete. Pure.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::State;
use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::job::JobSpec;
use palisade_protocol::units::{Height, TimeMs};
use palisade_storage::blobs::{BlobRetention, DisputedInput};

use super::inputs::SharedInputs;

/// Interval at which storage looks for old uploads.
pub(super) const SWEEP_INTERVAL: TimeMs = TimeMs(60_000);
/// Number of submitted jobs that are remembered. The input of a further one is pinned by its block.
const SUBMITTED_MAX: usize = 16_384;

/// The root of a job's input, and the client that has named it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NamedInput {
    pub(crate) root: Digest,
    pub(crate) client: Address,
}

impl NamedInput {
    pub(crate) fn of(spec: &JobSpec, client: Address) -> Self {
        Self { root: spec.input_root(), client }
    }
}

#[derive(Debug, Default)]
pub(crate) struct JobFileRetention {
    /// The queued and running jobs, and when each was first seen.
    open: BTreeMap<JobId, (NamedInput, TimeMs)>,
    /// Jobs that were submitted through this node, and the expiry of their transactions. Their
    /// files are kept from the submission on, even if another job with the same input ends.
    submitted: BTreeMap<JobId, (NamedInput, Height)>,
    /// Inputs that are to be deleted as soon as no job of their client names them. Anybody can name
    /// a root, so the jobs of others do not keep an input.
    ended: BTreeSet<(Digest, Address)>,
    /// The roots of the registry, which keeps a model until its jobs have ended.
    registered: Vec<Digest>,
    /// What storage has not been told yet.
    unsent: BlobRetention,
    has_changed: bool,
    sweep_at: TimeMs,
}

impl JobFileRetention {
    pub(crate) fn new(state: &State) -> Self {
        let mut files = Self::default();
        files.unsent.block_time = state.head().time_ms;
        files.read_registry(state);
        for job in state.live_jobs() {
            if state.jobs.get(&job).is_some_and(|head| !head.phase.is_decided()) {
                files.add(state, job, TimeMs(0));
            }
        }
        files
    }

    fn add(&mut self, state: &State, job: JobId, seen: TimeMs) {
        if let Some(head) = state.jobs.get(&job)
            && let Some(request) = state.requests.get(&job)
        {
            self.open.insert(job, (NamedInput::of(&request.spec, head.client), seen));
            self.has_changed = true;
        }
    }

    fn read_registry(&mut self, state: &State) {
        self.registered = state.models.iter().map(|(root, _)| *root).collect();
        self.has_changed = true;
    }

    /// Returns whether the job is remembered.
    pub(crate) fn submitted(&mut self, job: JobId, named: NamedInput, valid_until: Height) -> bool {
        let has_capacity = self.submitted.len() < SUBMITTED_MAX;
        if has_capacity {
            self.submitted.insert(job, (named, valid_until));
            self.has_changed = true;
        }
        has_capacity
    }

    pub(crate) fn was_submitted_here(&self, job: &JobId) -> bool {
        self.submitted.contains_key(job)
    }

    /// Follows a block. `inputs` must still hold the inputs of the jobs that it has decided.
    pub(crate) fn committed(
        &mut self,
        state: &State,
        events: &[Event],
        own: Option<ValidatorId>,
        inputs: &SharedInputs,
    ) {
        self.unsent.block_time = state.head().time_ms;
        if events
            .iter()
            .any(|it| matches!(it, Event::ModelRegistered { .. } | Event::ModelDropped { .. }))
        {
            self.read_registry(state);
        }
        for event in events {
            match event {
                Event::Queued { job, .. } => self.add(state, *job, state.head().time_ms),
                Event::Final { job, answer, .. } => {
                    let seat = own.and_then(|own| state.jobs.get(job)?.seat(&own));
                    // The attesters of a result have verified the proof.
                    let is_proven = answer.failure_code().is_none() || inputs.is_proven(job);
                    if let Some(root) = self.decided(job, is_proven)
                        && seat.and_then(|seat| seat.answer()).is_some_and(|own| own != *answer)
                    {
                        let small = inputs.small(job);
                        let bytes =
                            small.map(|input| (input.manifest.clone(), input.bundle.clone()));
                        self.unsent.disputed.push(DisputedInput { job: *job, root, bytes });
                    }
                }
                Event::Failed { job, .. }
                | Event::Cancelled { job, .. }
                | Event::Displaced { job, .. }
                | Event::Expired { job, .. } => _ = self.decided(job, inputs.is_proven(job)),
                _ => {}
            }
        }
        let open = &self.open;
        let before = self.submitted.len();
        self.submitted.retain(|job, (_, until)| open.contains_key(job) || state.height() < *until);
        self.has_changed |= self.submitted.len() != before;
        let is_slash_held = own.is_some_and(|own| state.held_slashes_of(&own).next().is_some());
        if self.unsent.is_slash_held && !is_slash_held {
            self.sweep_at = TimeMs(0);
        }
        self.unsent.is_slash_held = is_slash_held;
    }

    /// Releases the files of a job, and returns the root of its input. Anybody can name the root of
    /// another client's upload, so the input of a job without proof of possession is left to the sweep.
    fn decided(&mut self, job: &JobId, is_proven: bool) -> Option<Digest> {
        self.submitted.remove(job);
        let (named, _) = self.open.remove(job)?;
        if is_proven {
            self.ended.insert((named.root, named.client));
        }
        self.has_changed = true;
        Some(named.root)
    }

    /// Passes the changes to `tell`, if there are any. If it returns false, they are kept for the
    /// next call.
    pub(crate) fn tell_storage(&mut self, now: TimeMs, tell: impl FnOnce(BlobRetention) -> bool) {
        let sweep_at = (self.sweep_at <= now).then_some(now);
        if !self.has_changed && sweep_at.is_none() {
            return;
        }
        let submitted = self.submitted.values().map(|(named, _)| (*named, now));
        let mut pinned: BTreeMap<_, _> = self.registered.iter().map(|root| (*root, now)).collect();
        let mut still_named = BTreeSet::new();
        for (named, seen) in self.open.values().copied().chain(submitted) {
            let oldest = pinned.entry(named.root).or_insert(seen);
            *oldest = seen.min(*oldest);
            still_named.extend(self.ended.get(&(named.root, named.client)).copied());
        }
        let ended = self.ended.difference(&still_named).map(|(root, _)| *root).collect();
        if tell(BlobRetention { pinned, ended, sweep_at, ..self.unsent.clone() }) {
            self.ended = still_named;
            self.unsent.disputed.clear();
            self.has_changed = false;
            if sweep_at.is_some() {
                self.sweep_at = now.saturating_add(SWEEP_INTERVAL);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_job_with_proof_of_possession_ends_an_input() {
        let input = Digest([9; 32]);
        let job = |client| (NamedInput { root: input, client: Address([client; 20]) }, TimeMs(0));
        let mut files = JobFileRetention::default();
        let [first, own, last_own, other] = [1, 2, 3, 4].map(|byte| JobId(Digest([byte; 32])));
        let end = |files: &mut JobFileRetention, job, is_proven| {
            files.decided(&job, is_proven);
            let mut ended = None;
            files.tell_storage(TimeMs(0), |retention| ended.replace(retention.ended).is_none());
            ended.unwrap()
        };
        files.open.insert(first, job(2));
        assert_eq!(end(&mut files, first, false), []);
        files.open.extend([(own, job(1)), (last_own, job(1)), (other, job(2))]);
        assert_eq!(end(&mut files, own, true), []);
        assert_eq!(
            end(&mut files, last_own, false),
            [input],
            "the job of another client keeps nothing"
        );
        assert!(files.ended.is_empty());
    }
}
