//! Helpers of `LedgerWorld` for jobs: they submit jobs, and send the reports of validators according to their
//! [`SeatBehaviour`]. No model runs: an answer is a number, of which 0 is the true one.

use palisade_ledger::jobs::{JobHead, JobPhase, Seat, SeatState};
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::digest::{Digest, JobId, sha256};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::job::{DeclineReason, JobParams, JobSpec, Outcome};
use palisade_protocol::limits::REPORT_ENTRIES_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{
    HostStatus, Report, ReportEntry, SeatStatement, SubmitJob, Tx, TxBody,
};
use palisade_protocol::units::{Amount, Fuel};

use crate::registry::COMMON_MODEL;
use crate::world::{LedgerWorld, address};

/// How a validator behaves when it holds a seat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SeatBehaviour {
    Honest,
    /// Attests this answer.
    Wrong(u8),
    /// Sends nothing.
    Silent,
    /// Attests the true answer, but does not reveal the trace.
    Withhold,
    Decline(DeclineReason),
    /// Waits for an attestation, and repeats its answer with an invented seal.
    CopyAnswer,
    /// Waits for an attestation, and repeats it with its seal.
    CopySeal,
}

/// The fuel limit of [`LedgerWorld::spec`], with which a job is not short.
pub(crate) const JOB_FUEL: Fuel = Fuel(500_000_000);
/// The reward of a seat: the base, a million units of fuel, and less than a KiB.
pub(crate) const REWARD: Amount = Amount(10_011);
/// The reservation fee of [`LedgerWorld::spec`] for each seat of the first call, in upal.
pub(crate) const RESERVATION: u64 = 499;

pub(crate) fn trace(job: JobId, number: u8) -> Trace {
    Trace(sha256(&[job.as_ref(), &[number]].concat()))
}

pub(crate) fn answer(job: JobId, number: u8) -> Answer {
    Answer {
        outcome: Outcome::Ok,
        result_root: sha256(&[number]),
        output_bytes: 256,
        fuel: Fuel(1_000_000),
        trace_hash: trace(job, number).hash(),
    }
}

impl SeatBehaviour {
    /// What the holder of a pending seat says now.
    pub(crate) fn statement(
        self,
        job: JobId,
        head: &JobHead,
        seat: &Seat,
    ) -> Option<SeatStatement> {
        let attest = |number| SeatStatement::Attest {
            answer: answer(job, number),
            seal: trace(job, number).seal(&seat.validator),
        };
        let first = head.seats.iter().find_map(|seat| match seat.state {
            SeatState::Attested(attestation) => Some(attestation),
            _ => None,
        });
        match (seat.state, self) {
            (_, Self::Silent) => None,
            (SeatState::Overdue, _) => Some(SeatStatement::Decline(DeclineReason::Superseded)),
            (SeatState::Open, Self::Honest | Self::Withhold) => Some(attest(0)),
            (SeatState::Open, Self::Wrong(number)) => Some(attest(number)),
            (SeatState::Open, Self::Decline(reason)) => Some(SeatStatement::Decline(reason)),
            (SeatState::Open, Self::CopyAnswer) => first
                .map(|other| SeatStatement::Attest { answer: other.answer, seal: Digest::ZERO }),
            (SeatState::Open, Self::CopySeal) => {
                first.map(|other| SeatStatement::Attest { answer: other.answer, seal: other.seal })
            }
            (SeatState::Attested(own), Self::Honest) if head.answer == Some(own.answer) => {
                Some(SeatStatement::RevealTrace(trace(job, 0)))
            }
            _ => None,
        }
    }
}

impl LedgerWorld {
    /// A job for [`COMMON_MODEL`] and the input with this name, at the minimum price.
    pub(crate) fn spec(&self, name: &str) -> JobSpec {
        self.priced(JobSpec {
            model: COMMON_MODEL,
            engine: ENGINE_ONNX,
            input: ManifestRef::new(1, sha256(name.as_bytes())),
            input_proof: Digest::ZERO,
            params: JobParams::of(self.state.params()),
            fuel_limit: JOB_FUEL,
            max_price: Amount::ZERO,
            priority_fee: Amount::ZERO,
            expiry: self.height().plus(200),
            listing: None,
        })
    }

    /// This job at its minimum price.
    pub(crate) fn priced(&self, spec: JobSpec) -> JobSpec {
        JobSpec { max_price: self.state.price_min(&spec), ..spec }
    }

    /// The id of a job and the transaction that submits it from an account with this nonce.
    pub(crate) fn submission(
        &self,
        name: &str,
        nonce: u64,
        spec: JobSpec,
    ) -> (JobId, Verified<Tx>) {
        let job = spec.job_id(&self.chain(), &address(name), nonce);
        let body = TxBody::SubmitJob(SubmitJob { spec });
        (job, self.wallet_at(name, nonce, body))
    }

    /// Signs a job submission with the next nonce of the account `name`. Returns the job's id too.
    pub(crate) fn job_of(&self, name: &str, spec: JobSpec) -> (JobId, Verified<Tx>) {
        self.submission(name, self.state.account(&address(name)).nonce, spec)
    }

    /// Submits a job of client-0 and returns its id.
    pub(crate) fn submit(&mut self, spec: JobSpec) -> JobId {
        self.submit_many("client-0", &spec, 1)[0]
    }

    /// Submits this many equal jobs in one block.
    pub(crate) fn submit_many(&mut self, name: &str, spec: &JobSpec, count: u64) -> Vec<JobId> {
        let first = self.state.account(&address(name)).nonce;
        let submissions =
            (first..first + count).map(|nonce| self.submission(name, nonce, spec.clone()));
        let (jobs, txs): (Vec<_>, Vec<_>) = submissions.unzip();
        self.block(&txs);
        jobs
    }

    /// Submits a job whose first call begins with these validators. Like any client, it finds one by
    /// trying.
    pub(crate) fn submit_to(&mut self, first: &[&str]) -> JobId {
        let wanted: Vec<_> = first.iter().map(|name| self.validator(name)).collect();
        let nonce = self.state.account(&address("client-0")).nonce;
        let mut specs = (0..10_000).map(|number| self.spec(&format!("input {number}")));
        let spec = specs.find(|spec| {
            let job = spec.job_id(&self.chain(), &address("client-0"), nonce);
            self.state.likely_seats(&job, &spec.model_root()).starts_with(&wanted)
        });
        self.submit(spec.unwrap_or_else(|| panic!("{first:?} are never called first")))
    }

    /// The job's record in the state.
    pub(crate) fn head(&self, job: JobId) -> &JobHead {
        self.state.jobs.get(&job).unwrap()
    }

    pub(crate) fn phase(&self, job: JobId) -> JobPhase {
        self.head(job).phase
    }

    pub(crate) fn seat(&self, job: JobId, name: &str) -> Seat {
        *self.head(job).seat(&self.validator(name)).unwrap()
    }

    /// The holders of a job's seats, in the order of their calls.
    pub(crate) fn holders(&self, job: JobId) -> Vec<String> {
        self.head(job).seats.iter().map(|seat| self.name_of(&seat.validator)).collect()
    }

    /// Sets how these validators behave in their seats from now on.
    pub(crate) fn tell<T: AsRef<str>>(
        &mut self,
        names: impl IntoIterator<Item = T>,
        conduct: SeatBehaviour,
    ) {
        self.conduct.extend(names.into_iter().map(|name| (name.as_ref().to_owned(), conduct)));
    }

    pub(crate) fn report(
        &self,
        name: &str,
        availability: Option<HostStatus>,
        entries: Vec<ReportEntry>,
    ) -> Verified<Tx> {
        let report = Report { seen: self.height(), availability, entries, ..Report::default() };
        self.session(name, TxBody::Report(report))
    }

    /// A report with one statement.
    pub(crate) fn say(&self, name: &str, job: JobId, statement: SeatStatement) -> Verified<Tx> {
        self.report(name, None, vec![ReportEntry { job, statement }])
    }

    /// The report that a validator sends now, if it behaves in each job as `conduct` says. Unless it is
    /// silent in all, it also reports when the chain shows it as silent, or not as a holder of [`COMMON_MODEL`].
    pub(crate) fn report_of(
        &self,
        name: &str,
        mut conduct: impl FnMut(JobId) -> SeatBehaviour,
    ) -> Option<Verified<Tx>> {
        let seats = self.state.pending_seats(&self.validator(name));
        let entries = seats.filter_map(|(job, head, seat)| {
            Some(ReportEntry { job, statement: conduct(job).statement(job, head, seat)? })
        });
        let entries: Vec<_> = entries.take(REPORT_ENTRIES_MAX).collect();
        let row = self.row(name);
        let id = self.validator(name);
        let model = COMMON_MODEL.model_root();
        let is_new = self.state.is_member(&id)
            && self.state.models.get(&model).is_some_and(|row| !row.is_held_by(&id));
        let has_news = (is_new || row.availability == Availability::Silent)
            && row.is_active()
            && conduct(JobId::ZERO) != SeatBehaviour::Silent;
        let report =
            Report { seen: self.height(), entries, models_held: vec![model], ..Report::default() };
        (has_news || !report.entries.is_empty()).then(|| self.session(name, TxBody::Report(report)))
    }

    /// The reports that the validators send now, according to [`LedgerWorld::tell`].
    pub(crate) fn reports(&self) -> Vec<Verified<Tx>> {
        let conduct = |name: &str| self.conduct.get(name).copied().unwrap_or(SeatBehaviour::Honest);
        self.names.iter().filter_map(|name| self.report_of(name, |_| conduct(name))).collect()
    }

    /// Applies a block with those of these free transactions that a builder would select.
    pub(crate) fn select_block(&mut self, pool: &[Verified<Tx>]) {
        let header = self.header(&[]);
        let refs = pool.iter().collect::<Vec<_>>();
        let chosen =
            palisade_ledger::select(&self.state, header.builder, header.time_ms, &refs, 1 << 20);
        let taken: Vec<_> = chosen.unwrap().taken.iter().map(|at| pool[*at].clone()).collect();
        self.block(&taken);
    }

    /// Applies a block with the validators' reports.
    pub(crate) fn step(&mut self) {
        self.select_block(&self.reports());
    }

    /// Steps until the condition holds, and returns the number of blocks.
    pub(crate) fn step_until(&mut self, condition: impl Fn(&Self) -> bool) -> u64 {
        for blocks in 0..2_000 {
            if condition(self) {
                return blocks;
            }
            self.step();
        }
        panic!("the condition never held");
    }

    /// Steps until the job ends, and returns its last phase.
    pub(crate) fn run(&mut self, job: JobId) -> JobPhase {
        self.step_until(|world| world.phase(job).is_end());
        self.phase(job)
    }

    /// Lets a validator attest one wrong result, whose slash is then held.
    pub(crate) fn contradict(&mut self, name: &str) {
        self.tell([name], SeatBehaviour::Wrong(9));
        let job = self.submit_to(&[name]);
        assert_eq!(self.run(job), JobPhase::Settled);
        self.tell([name], SeatBehaviour::Honest);
        assert!(self.state.has_held_slash(&self.validator(name)));
    }

    /// Lets a validator attest one wrong result, and steps until its slash is executed.
    pub(crate) fn slash_for_wrong_result(&mut self, name: &str) {
        self.contradict(name);
        self.end_holds();
    }

    pub(crate) fn names_of_events(&self, job: JobId) -> Vec<&'static str> {
        self.events.iter().filter(|event| event.job() == Some(job)).map(Event::name).collect()
    }
}
