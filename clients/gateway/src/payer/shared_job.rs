//! [`SharedJobs`]: pays once for a job that answers several calls, even if the gateway is killed.
//!
//! A shared job is paid like a call of the gateway's own, with a record of its own. Before that, one durable
//! file lists its members and their requests:
//!
//! ```text
//! gathered/<id>:  the members, as one line of JSON ‖ a line for each request
//! ```
//! The record of each member then only points to the job, and is restored from that list after a crash. A
//! retry that finds the job unfinished needs all requests to finish it. They are cut off once it has ended.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use palisade_keystore::file::write_private;
use palisade_keystore::format::random;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::units::Fuel;
use palisade_requests::{Request, RequestError, Response, Task};
use palisade_sdk::{JobOrder, Model};
use serde::{Deserialize, Serialize};

use super::files::{age, failed, files_in, if_present, read_if_present, remove_if_present};
use super::gathering::{Company, Gathering, Running, Size};
use super::identity::{Identity, Name};
use super::record::{JobKey, Origin, Share};
use super::requests::AGE_MAX;
use super::run::{Planned, Run};
use super::{Attempt, Payer, Retention};
use crate::catalog::{Served, model_key};
use crate::error::{Code, Refusal, Result};
use crate::lock;
use crate::options::Mode;
use crate::receipt::Finished;
use crate::request_id::RequestId;
use crate::timing::Timing;

/// By then the kernel has written the records of the members to disk.
const ENDED_AGE_MAX: Duration = Duration::from_secs(600);

pub(super) struct SharedJobs {
    dir: PathBuf,
    gathering: Gathering<Member, Ended>,
    /// Retries that arrive together try once to finish their job.
    resumed: Mutex<BTreeMap<[u8; 32], Weak<Resumption>>>,
}

type Resumption = OnceLock<Result<Ending>>;

#[derive(Serialize, Deserialize)]
struct Members<'a> {
    /// It is never raised, so that no member waits for the resubmission of another.
    fuel_limit: u64,
    calls: Cow<'a, [Member]>,
}

/// A call in a shared job.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Member {
    name: Name,
    origin: Origin,
    job_key: JobKey,
    count: usize,
    #[serde(skip)]
    requests: Vec<Request>,
}

/// The id of a shared job, how it has ended, and how long it took.
type Ended = ([u8; 32], Result<Ending>, Option<Timing>);

pub(super) enum Ending {
    Answered(Vec<Finished>),
    /// An earlier attempt has stored the proofs of this job.
    Stored(JobId),
    /// No job will answer, so each member may pay for another.
    Dissolved,
}

/// What has become of a call that might have shared a job.
pub(super) enum Fate<'a> {
    Answered(Vec<Finished>),
    /// It needs a job of its own, after which the `superseded` proofs are only copies of its texts.
    Alone {
        superseded: Vec<RequestId>,
        _running: Option<Running<'a, Member, Ended>>,
    },
}

impl Fate<'_> {
    pub(super) const ALONE: Self = Self::Alone { superseded: Vec::new(), _running: None };

    /// A request that has exceeded its part of the job's limits may fit its own.
    fn of(finished: Vec<Finished>) -> Self {
        let needs_more = |one: &Finished| {
            matches!(
                one.proof.response().map(Response::from_bytes),
                Some(Ok(Response::Error(
                    RequestError::FuelExhausted { .. } | RequestError::ResponseTooLarge { .. }
                )))
            )
        };
        if !finished.iter().any(needs_more) {
            return Self::Answered(finished);
        }
        let superseded = finished.iter().map(|one| RequestId::of(&one.proof)).collect();
        Self::Alone { superseded, _running: None }
    }
}

impl SharedJobs {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, gathering: Gathering::new(), resumed: Mutex::default() }
    }

    pub(super) fn sweep(&self, now: SystemTime) {
        for path in files_in(&self.dir).filter(|path| age(path, now) > ENDED_AGE_MAX) {
            let has_ended = || read(&path).is_ok_and(|file| file.is_some_and(|it| it.1.is_empty()));
            if age(&path, now) > AGE_MAX || has_ended() {
                drop(remove_if_present(&path));
            }
        }
    }

    fn path(&self, id: [u8; 32]) -> PathBuf {
        self.dir.join(Digest(id).to_string())
    }

    fn write(&self, id: [u8; 32], members: &Members<'_>, requests: &[Request]) -> Result<()> {
        let mut lines = vec![serde_json::to_vec(members).expect("all keys are strings")];
        lines.extend(requests.iter().map(Request::to_bytes));
        Ok(write_private(&self.path(id), &lines.join(&b'\n'))?)
    }

    fn cut_off_requests(&self, id: [u8; 32]) -> palisade_sdk::Result<()> {
        let path = self.path(id);
        let cut = || {
            let length = Request::json_len(&std::fs::read(&path)?);
            let file = File::options().write(true).open(&path)?;
            file.set_len(length as u64).and_then(|()| file.sync_data())
        };
        if_present(&path, cut()).map(drop)
    }
}

/// The members of a job, and their requests unless it has ended.
fn read(path: &Path) -> palisade_sdk::Result<Option<(Members<'static>, Vec<Request>)>> {
    let Some(bytes) = read_if_present(path)? else { return Ok(None) };
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let members = serde_json::from_slice(lines.next().unwrap_or_default()).ok();
    let file = members.zip(lines.map(|line| Request::from_bytes(line).ok()).collect());
    file.map(Some).ok_or_else(|| failed(path, &std::io::ErrorKind::InvalidData.into()))
}

impl Payer {
    /// Repairs what a crash has left of shared jobs. No call may be running.
    pub(super) fn restore_shared_jobs(&self) -> palisade_sdk::Result<()> {
        for path in files_in(&self.shared.dir) {
            let id = path.file_name().and_then(|name| name.to_str()?.parse::<Digest>().ok());
            let Some(Digest(id)) = id else {
                // It was being written, so nothing was signed for it.
                remove_if_present(&path)?;
                continue;
            };
            let Some((members, requests)) = read(&path)? else { continue };
            let mut first = 0;
            for Member { name, origin, job_key, count, .. } in members.calls.iter() {
                self.requests.restore(name, *origin, Share { job_key: *job_key, id, first })?;
                first += count;
            }
            let is_stored = |job| !self.proofs.of_job(job).is_empty();
            if !requests.is_empty() && self.requests.shared_job(id)?.is_none_or(is_stored) {
                self.shared.cut_off_requests(id)?;
            }
        }
        Ok(())
    }

    /// Lets a call with one order join a shared job, or find the one that an earlier attempt has joined.
    pub(super) fn gather(
        &self,
        attempt: &Attempt,
        origin: Origin,
        served: &Served,
        planned: &Planned<'_>,
    ) -> Result<Fate<'_>> {
        let (job_key, model, requests) = (planned.job_key, &served.model, planned.order.requests);
        if attempt.recorded_job(job_key).is_some() {
            let mut superseded = Vec::new();
            for Share { id, first, .. } in attempt.shares(job_key) {
                let job = self.requests.shared_job(id)?;
                superseded.extend(job.into_iter().flat_map(|job| ids(job, first, requests.len())));
            }
            return Ok(Fate::Alone { superseded, _running: None });
        }
        for share in attempt.shares(job_key) {
            if let Some(fate) = self.rejoin(attempt, model, share, requests.len())? {
                return Ok(fate);
            }
        }
        let Some((size, fuel_max)) = self.size_if_small(served, origin, requests)? else {
            return Ok(Fate::ALONE);
        };
        if attempt.has_ended() {
            return Ok(Fate::ALONE);
        }
        let (name, count, id) = (attempt.name().clone(), requests.len(), random()?);
        let member = Member { name, origin, job_key, count, requests: requests.to_vec() };
        let run =
            |members: &[Member]| (id, self.start(attempt, id, model, members), attempt.timing());
        match self.shared.gathering.join(model_key(model), (member, size), fuel_max, run) {
            Company::Alone(running) => {
                Ok(Fate::Alone { superseded: Vec::new(), _running: Some(running) })
            }
            Company::Shared { ending, first } => {
                let (id, ending, timing) = &*ending;
                attempt.set_timing(timing.clone());
                attempt.note_share(origin, Share { job_key, id: *id, first });
                self.metrics.gathered.inc_by(matches!(ending, Ok(Ending::Answered(_))).into());
                match ending {
                    Ok(Ending::Answered(all)) => Ok(Fate::of(all[first..][..count].to_vec())),
                    Ok(Ending::Stored(_) | Ending::Dissolved) => Ok(Fate::ALONE),
                    Err(refusal) => Err(of_member(refusal, first)),
                }
            }
        }
    }

    /// With the fuel that the requests of a shared job may have, so that it is a short job.
    fn size_if_small(
        &self,
        served: &Served,
        origin: Origin,
        requests: &[Request],
    ) -> Result<Option<(Size, Fuel)>> {
        // The fuel of tensors is not known beforehand, and the others would wait for a generated text.
        let is_slow = |one: &Request| matches!(one.body.task(), Task::Tensors | Task::Generation);
        // The texts of a shared job are on disk while it runs.
        let (Some(card), Mode::Shared, Retention::Disk, false) =
            (&served.card, self.mode, origin.retention, requests.iter().any(is_slow))
        else {
            return Ok(None);
        };
        let fuel = requests.iter().map(|one| one.fuel(card, &one.estimate_tokens(card)));
        let bytes = |one: &Request| {
            one.to_bytes().len().max(one.padded_bytes(card).try_into().unwrap_or(usize::MAX))
        };
        let size = Size {
            requests: requests.len(),
            input_bytes: requests.iter().map(bytes).sum(),
            fuel: fuel.fold(Fuel::ZERO, Fuel::saturating_add),
        };
        // The rest is for fetching the input.
        let fuel_max = (self.params()?.short_work_max.0 / 8 * 7).saturating_sub(card.fuel.setup);
        Ok(size.is_small(Fuel(fuel_max)).then_some((size, Fuel(fuel_max))))
    }

    /// `leader` is the member that runs the job for all, and gets its timing.
    fn start(
        &self,
        leader: &Attempt,
        id: [u8; 32],
        model: &Model,
        members: &[Member],
    ) -> Result<Ending> {
        let requests = Vec::from_iter(members.iter().flat_map(|one| &one.requests).cloned());
        let fuel_limit = match self.client.quote(&JobOrder::new(model, &requests)) {
            Ok(quote) => quote.fuel_limit,
            Err(problem) => return dissolve_unless_temporary(self.explain(problem)),
        };
        let list = Members { fuel_limit: fuel_limit.0, calls: members.into() };
        self.shared.write(id, &list, &requests)?;
        let (attempt, origin) = self.own_attempt(id)?;
        let ending =
            self.finish(id, (&attempt, origin), JobOrder::new(model, &requests), fuel_limit);
        leader.set_timing(attempt.timing());
        ending
    }

    /// `None` if that job will never answer the call.
    fn rejoin(
        &self,
        attempt: &Attempt,
        model: &Model,
        Share { id, first, .. }: Share,
        count: usize,
    ) -> Result<Option<Fate<'_>>> {
        let resumption = {
            let mut all = lock(&self.shared.resumed);
            all.retain(|_, one| one.upgrade().is_some_and(|one| one.get().is_none()));
            let resumption: Arc<_> = all.get(&id).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(id, Arc::downgrade(&resumption));
            resumption
        };
        let finished = match resumption.get_or_init(|| self.resume(id, model)) {
            Err(refusal) => return Err(of_member(refusal, first)),
            Ok(Ending::Dissolved) => return Ok(None),
            Ok(Ending::Answered(all)) => all.get(first..first + count).map(<[_]>::to_vec),
            Ok(Ending::Stored(job)) => {
                let proofs = ids(*job, first, count).map(|id| self.proofs.get(id));
                proofs.map(|proof| Ok(proof?.map(Finished::of))).collect::<Result<_>>()?
            }
        };
        match finished {
            Some(finished) => {
                self.metrics.joined.inc();
                Ok(Some(Fate::of(finished)))
            }
            None if attempt.name().is_idempotency_key() => {
                let text = "the proof of the request with this Idempotency-Key was deleted; send a \
                            new key to pay for a new job";
                Err(Refusal::new(Code::AnswerNotStored, text))
            }
            None => Ok(None),
        }
    }

    fn resume(&self, id: [u8; 32], model: &Model) -> Result<Ending> {
        let (attempt, origin) = self.own_attempt(id)?;
        match (attempt.last_jobs().pop(), read(&self.shared.path(id))?) {
            (None, _) => Ok(self.shared.cut_off_requests(id).map(|()| Ending::Dissolved)?),
            (Some(_), Some((members, requests))) if !requests.is_empty() => {
                let order = JobOrder::new(model, &requests);
                self.finish(id, (&attempt, origin), order, Fuel(members.fuel_limit))
            }
            (Some(job), _) => Ok(Ending::Stored(job)),
        }
    }

    fn own_attempt(&self, id: [u8; 32]) -> Result<(Attempt, Origin)> {
        let attempt =
            self.requests.attempt(Identity::of_shared_job(id), palisade_clock::file_time());
        let attempt = futures::executor::block_on(attempt);
        let origin = attempt.begin(Retention::Disk)?;
        Ok((attempt, origin))
    }

    /// Pays for the job unless that was done, and keeps its proofs.
    fn finish(
        &self,
        id: [u8; 32],
        (attempt, origin): (&Attempt, Origin),
        mut order: JobOrder<'_>,
        fuel_limit: Fuel,
    ) -> Result<Ending> {
        (order.fuel_limit, order.priority_fee) = (Some(fuel_limit), self.limits.priority_fee);
        let secret = JobSecret(origin.salt.derive("shared job"));
        let planned = Planned { job_key: JobKey::of(&order, &secret), order, secret, first: 0 };
        let answered = Run::new(self, attempt, origin, std::slice::from_ref(&planned), None)
            .and_then(|run| run.one(&planned, |_, finished| Ok(finished)));
        let ending = match answered {
            Ok(finished) => Ok(Ending::Answered(finished)),
            // Any member may have spoilt the job, and each now finds out by itself.
            Err(refusal) if refusal.receipt.is_some() && !refusal.is_temporary() => {
                attempt.give_up(planned.job_key).map(|()| Ending::Dissolved)
            }
            Err(refusal) if attempt.last_jobs().is_empty() => dissolve_unless_temporary(refusal),
            // The chain may still run the job, so the retries of its members must continue with it.
            Err(refusal) => return Err(refusal),
        };
        self.shared.cut_off_requests(id)?;
        ending
    }
}

fn ids(job: JobId, first: usize, count: usize) -> impl Iterator<Item = RequestId> {
    (0..).skip(first).take(count).map(move |index| RequestId { job, index })
}

/// A limit that is too low for all members may be enough for some.
fn dissolve_unless_temporary(refusal: Refusal) -> Result<Ending> {
    if refusal.is_temporary() { Err(refusal) } else { Ok(Ending::Dissolved) }
}

/// The refusal of a shared job, for the member that begins at this index.
fn of_member(refusal: &Refusal, first: usize) -> Refusal {
    let index = u32::try_from(first).unwrap_or(u32::MAX);
    Refusal { id: refusal.id.map(|id| RequestId { index, ..id }), ..refusal.clone() }
}
