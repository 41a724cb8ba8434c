//! Decides each case once: takes recorded answers, collects open jobs, and pays only for the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_proof::Proof;
use palisade_protocol::digest::{Digest, JobId};
use palisade_sdk::{Client, JobOrder, OrderResult, Wallet};

use crate::{Case, Database, Lookup, NewCases, RecordId, Result, Scope, Standing};

/// How long a case waits for a job that another process has signed. Such a job can stay open for ever.
const OPEN_JOB_WAIT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The answers to a list of requests.
#[derive(Debug)]
pub struct Decided<T> {
    /// One for each request, in the same order.
    pub answers: Vec<AnswerSource>,
    /// The result of the order for the new requests. `None` if there were none, and nothing was paid.
    pub paid: Option<T>,
}

/// Where the answer to a request is.
#[derive(Clone, Debug)]
pub enum AnswerSource {
    /// It was decided before, and has cost nothing now. The proof has the request and the response, which
    /// [`response_of`](crate::response_of) reads, and which is no error.
    Earlier(Box<Proof>),
    /// Its position in the order of [`Decided::paid`]. Requests with the same case have the same one.
    Paid(usize),
}

/// What follows from a [`Lookup`].
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The jobs to wait for. Afterwards the cases must be looked up again.
    pub open: BTreeSet<JobId>,
    /// The jobs that may cause the payment to be refused, and must then be closed first.
    pub rejected: BTreeSet<JobId>,
    /// The records that answer requests, by the positions of those.
    pub earlier: BTreeMap<usize, RecordId>,
    /// The positions of the requests to pay for, ascending.
    pub new: Vec<usize>,
    /// For each further request with the case of a new one, the position of that.
    pub repeated: BTreeMap<usize, usize>,
}

impl Lookup {
    /// `cases` are those that were looked up.
    #[must_use]
    pub fn plan(&self, cases: &[Option<Case>]) -> Plan {
        let mut plan = Plan::default();
        for (at, (standing, first)) in
            self.standings.iter().zip(Case::first_positions(cases)).enumerate()
        {
            match *standing {
                Standing::Answered(id) => plan.earlier.extend([(at, id)]),
                Standing::Open(job) => plan.open.extend([job]),
                _ if first != at => plan.repeated.extend([(at, first)]),
                Standing::Rejected(job) => {
                    plan.rejected.insert(job);
                    plan.new.push(at);
                }
                Standing::New => plan.new.push(at),
            }
        }
        plan
    }
}

impl Database {
    /// As [`Client::run`], but a request with a reference gets its recorded answer if it has one. A batch that
    /// was interrupted therefore resumes when it is run again, however it is divided into orders.
    ///
    /// # Errors
    /// As [`Client::run`] and [`Self::decide_once`].
    pub fn run_once(
        &self,
        client: &Client,
        wallet: &Wallet,
        order: &JobOrder<'_>,
    ) -> Result<Decided<OrderResult>> {
        client.add_local_model(order.model);
        let cases: Vec<_> = order.requests.iter().map(Case::of).collect();
        self.decide_once(client, wallet, order.model.root(), &cases, |client, positions| {
            let requests: Vec<_> = positions.iter().map(|at| order.requests[*at].clone()).collect();
            client.run(wallet, &JobOrder { requests: &requests, ..*order })
        })
    }

    /// As [`Self::run_once`], for a caller that runs the order itself. Several threads, processes and hosts may
    /// do this for the same cases at once.
    ///
    /// `cases` has [`Case::of`] each request, or `None` for one that is to be decided in any case. Open jobs that
    /// have any of them are collected first. `pay` then gets the positions of the new requests, if there are
    /// any. It must put exactly those into one order, and pay with the client that it is given. If another
    /// process was faster, that fails with `records.claimed`: return that error, and `pay` is called again with
    /// what is left.
    ///
    /// # Errors
    /// Those of `pay` and [`Client::recover_job`], and `job.in_doubt` if an open job does not end.
    pub fn decide_once<T>(
        &self,
        client: &Client,
        wallet: &Wallet,
        model: Digest,
        cases: &[Option<Case>],
        mut pay: impl FnMut(&Client, &[usize]) -> Result<T>,
    ) -> Result<Decided<T>> {
        let scope = Scope { chain: client.genesis().chain_id, wallet: wallet.address(), model };
        // After a long pause, the database does not know yet that a recorded answer has expired.
        self.catch_up_if_due(client)?;
        // A job that nobody has collected may have paid for some of the cases.
        self.answer_locally(client, Some(model))?;
        let mut was_refused = false;
        loop {
            let lookup = self.look_up(&scope, cases)?;
            let plan = lookup.plan(cases);
            let in_the_way = plan.rejected.iter().filter(|_| was_refused);
            let awaited: Vec<JobId> = plan.open.iter().chain(in_the_way).copied().collect();
            if !awaited.is_empty() {
                self.wait_for_jobs(client, wallet, awaited)?;
                continue;
            }
            // These are read first, so that an error cannot keep a paid answer from the caller.
            let Some(mut earlier) = self.earlier_proofs(&plan)? else { continue };
            let new = NewCases {
                cases: plan.new.iter().map(|at| cases[*at].clone()).collect(),
                watermark: lookup.watermark,
            };
            let guarded = client.with_journal(self.journal_once(client.genesis(), new));
            match (!plan.new.is_empty()).then(|| pay(&guarded, &plan.new)).transpose() {
                Ok(paid) => {
                    let source = |at| match earlier.remove(&at) {
                        Some(proof) => AnswerSource::Earlier(Box::new(proof)),
                        None => AnswerSource::Paid(plan.position_in_order(at)),
                    };
                    return Ok(Decided { answers: (0..cases.len()).map(source).collect(), paid });
                }
                Err(problem) if problem.code == ErrorCode::RecordsClaimed => was_refused = true,
                Err(problem) => return Err(problem),
            }
        }
    }

    /// The proofs of [`Plan::earlier`]. `None` if one was erased meanwhile, so that the plan is out of date.
    pub fn earlier_proofs(&self, plan: &Plan) -> Result<Option<BTreeMap<usize, Proof>>> {
        if plan.earlier.is_empty() {
            return Ok(Some(BTreeMap::new()));
        }
        let proofs = self.proofs(&Vec::from_iter(plan.earlier.values().copied()))?;
        let kept = |(at, (_, proof)): (&usize, (_, Proof))| {
            proof.response().is_some().then_some((*at, proof))
        };
        Ok(plan.earlier.keys().zip(proofs).map(kept).collect())
    }

    /// Takes an open job one step further, and returns whether it is closed.
    ///
    /// # Errors
    /// As [`Client::recover_job`].
    pub fn advance_job(&self, client: &Client, wallet: &Wallet, job: &JobId) -> Result<bool> {
        // Its sender, or another process, may have closed it meanwhile.
        let Some(open) = self.open_job(job)? else { return Ok(true) };
        client.with_journal(self.journal(client.genesis())).recover_job(wallet, &open)
    }

    fn wait_for_jobs(&self, client: &Client, wallet: &Wallet, mut jobs: Vec<JobId>) -> Result<()> {
        let deadline = Deadline::after(OPEN_JOB_WAIT);
        loop {
            // Each is advanced in each round, because one may wait for the nonce of another that nodes lack.
            let mut open = Vec::new();
            for job in jobs {
                if !self.advance_job(client, wallet, &job)? {
                    open.push(job);
                }
            }
            let Some(job) = open.first() else { return Ok(()) };
            if deadline.passed() {
                let text = format!("job {job} has some of these cases, and has not ended");
                let hint = "Run the same requests again later, which does not pay for them twice.";
                return Err(Problem::new(ErrorCode::JobInDoubt, text).hint(hint));
            }
            jobs = open;
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Plan {
    /// The index in [`Self::new`] that stands for a new or repeated request.
    #[must_use]
    pub fn position_in_order(&self, at: usize) -> usize {
        let first = self.repeated.get(&at).copied().unwrap_or(at);
        self.new.partition_point(|new| *new < first)
    }
}
