//! What the validators report about seats and models. A host is as slow as the rules expect: it executes
//! `fuel_per_block` in each block. Its report reaches the next builder.

use std::collections::{BTreeMap, BTreeSet};

use palisade_actors::jobs::view::{ChainView, SeatTask, SeatView};
use palisade_executor::{RunTimes, SeatResult};
use palisade_ledger::State;
use palisade_ledger::jobs::{JobHead, Seat, SeatState};
use palisade_protocol::attestation::Answer;
use palisade_protocol::digest::{Digest, JobId, ValidatorId};
use palisade_protocol::engine::RUN_NS_PER_FUEL;
use palisade_protocol::events::Availability;
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::limits::{HOSTS_MAX, REPORT_ENTRIES_MAX, SLACK_BLOCKS_MIN};
use palisade_protocol::tx::{HostStatus, Report, ReportEntry, SeatStatement, UnavailableReason};
use palisade_protocol::units::{Amount, Fuel};

use super::RUN_COST_PERMILLE;
use super::chain::LedgerChain;
use super::downloads::SimulatedDownloads;
use super::machine::{HostMachine, RunnableJob};
use super::strategy::{AttackerBehaviour, JobPayload, SeatTactic};
use crate::results;

/// What a validator does with an open seat in one block.
enum SeatAction {
    Run,

    /// Attests without a run.
    Attest(SeatResult),
    Send(SeatStatement),
    Wait,
}

/// The number of hosts that members declare. Each has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Declaration {
    True,
    Highest,
    /// The highest number in every other block.
    Flapping,
}

pub(super) struct SimulatedHosts {
    pub(super) conduct: AttackerBehaviour,
    /// The members are the first validators of the chain.
    pub(super) members: Vec<ValidatorId>,
    /// An honest validator that is available, but declines every seat.
    pub(super) decliner: Option<ValidatorId>,
    pub(super) drained: Vec<ValidatorId>,
    /// All hosts are this many times slower than the parameters expect.
    pub(super) slowdown: u64,
    /// The validators with several hosts. It must be set before the first block.
    pub(super) pools: BTreeMap<ValidatorId, u16>,
    pub(super) declaration: Declaration,
    pub(super) downloads: SimulatedDownloads,
    machines: BTreeMap<ValidatorId, HostMachine>,
    /// The runs that have been made, because a report may have to be repeated.
    runs: BTreeSet<(JobId, ValidatorId)>,
    /// What the members' runs have cost.
    pub(super) cost: Amount,
}

impl SimulatedHosts {
    pub(super) fn new(conduct: AttackerBehaviour, chain: &LedgerChain, members: usize) -> Self {
        Self {
            conduct,
            members: chain.validators[..members].to_vec(),
            decliner: None,
            drained: Vec::new(),
            slowdown: 1,
            pools: BTreeMap::new(),
            declaration: Declaration::True,
            downloads: SimulatedDownloads::default(),
            machines: BTreeMap::new(),
            runs: BTreeSet::new(),
            cost: Amount::ZERO,
        }
    }

    /// Works for one block. Returns the reports for the next, with the indexes of their validators.
    pub(super) fn reports(&mut self, chain: &LedgerChain) -> Vec<(usize, Report)> {
        self.downloads
            .advance(&chain.state, chain.state.params().fetched_per_block / self.slowdown);
        let validators = chain.validators.iter().enumerate();
        validators.filter_map(|(index, id)| Some((index, self.report(chain, *id)?))).collect()
    }

    fn report(&mut self, chain: &LedgerChain, id: ValidatorId) -> Option<Report> {
        let behaviour =
            if self.members.contains(&id) { self.conduct.behaviour } else { SeatTactic::Honest };
        let holds = |root: &Digest| {
            behaviour == SeatTactic::FalseHolder || self.downloads.stored.contains(root)
        };
        let overstates = self.members.contains(&id)
            && match self.declaration {
                Declaration::True => false,
                Declaration::Highest => true,
                Declaration::Flapping => chain.state.height().0.is_multiple_of(2),
            };
        let hosts = if overstates { HOSTS_MAX } else { self.hosts_of(&id) };
        let mut view = ChainView::of(&chain.state, id, holds)
            .with_hosts(&chain.state, hosts)
            .with_claims(&chain.state, holds);
        if behaviour == SeatTactic::Silent {
            view.seats.clear();
        }
        view.seats.sort_by_key(|seat| (seat.task == SeatTask::Attest, seat.order.deadline));
        self.work(chain, &view);

        let reveals = !matches!(
            behaviour,
            SeatTactic::Copy | SeatTactic::ComputePart | SeatTactic::WithholdTrace
        );
        let entries = view.seats.iter().filter_map(|seat| {
            let job = seat.order.job;
            let statement = match seat.task {
                SeatTask::Attest => self.statement(chain, id, seat)?,
                SeatTask::SignOff => SeatStatement::Decline(DeclineReason::Superseded),
                SeatTask::Reveal { from } if reveals && from <= view.height => {
                    SeatStatement::RevealTrace(results::correct(&job, &seat.order.spec).trace)
                }
                _ => return None,
            };
            Some(ReportEntry { job, statement })
        });
        let mut entries: Vec<_> = entries.take(REPORT_ENTRIES_MAX).collect();
        entries.sort_by_key(|entry| entry.job);
        let availability = match view.availability {
            Some(Availability::Silent) => Some(HostStatus::Available),
            Some(Availability::Available) if self.drained.contains(&id) => {
                Some(HostStatus::Unavailable(UnavailableReason::Drained))
            }
            _ => None,
        };
        let report = Report {
            availability,
            entries,
            models_held: view.models.held,
            claim_confirmed: view.claims.first().copied(),
            hosts: view.hosts,
            ..Report::default()
        };
        (report != Report::default()).then_some(Report { seen: view.height, ..report })
    }

    fn hosts_of(&self, id: &ValidatorId) -> u16 {
        self.pools.get(id).copied().unwrap_or(1)
    }

    /// Gives one block of time to the seats that a validator wants to run.
    fn work(&mut self, chain: &LedgerChain, view: &ChainView) {
        let id = view.validator;
        let params = chain.state.params();
        let wanted = view.seats.iter().filter(|seat| {
            seat.task == SeatTask::Attest
                && !self.runs.contains(&(seat.order.job, id))
                && matches!(self.action(chain, id, seat), Some(SeatAction::Run))
        });
        let runs = wanted.map(|seat| {
            let order = seat.order.clone();
            let duration = match self.payload(chain, seat) {
                // A unit of fuel is expected to take a nanosecond.
                JobPayload::Overrun | JobPayload::Crash => {
                    order.spec.fuel_limit.0 * RUN_NS_PER_FUEL - 1
                }
                _ => results::fuel(&order.spec).0,
            };
            RunnableJob { order, duration }
        });
        let runs = runs.collect();
        let hosts = self.hosts_of(&id);
        let machine = self.machines.entry(id).or_insert_with(|| HostMachine::new(hosts));
        for job in machine.work(runs, params.fuel_per_block.0 / self.slowdown) {
            self.runs.insert((job, id));
            if self.members.contains(&id)
                && let Some(request) = chain.state.requests.get(&job)
            {
                let answer = results::correct(&job, &request.spec).answer;
                let reward = params.seat_reward(&request.spec, &answer, Fuel::ZERO);
                self.cost = self.cost.saturating_add(reward.share(RUN_COST_PERMILLE, 1_000));
            }
        }
    }

    fn payload(&self, chain: &LedgerChain, seat: &SeatView) -> JobPayload {
        if chain.attackers.contains(&seat.order.client) {
            self.conduct.payload
        } else {
            JobPayload::Plain
        }
    }

    /// The statement about an open seat.
    fn statement(
        &self,
        chain: &LedgerChain,
        id: ValidatorId,
        seat: &SeatView,
    ) -> Option<SeatStatement> {
        let attest = |result: SeatResult| SeatStatement::Attest {
            answer: result.answer,
            seal: result.trace.seal(&id),
        };
        let order = &seat.order;
        match self.action(chain, id, seat)? {
            SeatAction::Attest(result) => Some(attest(result)),
            SeatAction::Send(statement) => Some(statement),
            SeatAction::Run if self.runs.contains(&(order.job, id)) => {
                Some(match self.payload(chain, seat) {
                    JobPayload::Crash => SeatStatement::Decline(DeclineReason::Crashed),
                    _ => attest(results::correct(&order.job, &order.spec)),
                })
            }
            SeatAction::Run | SeatAction::Wait => (order.deadline
                <= chain.state.height().plus(SLACK_BLOCKS_MIN))
            .then_some(SeatStatement::Decline(DeclineReason::OutOfTime)),
        }
    }

    fn action(&self, chain: &LedgerChain, id: ValidatorId, view: &SeatView) -> Option<SeatAction> {
        let state = &chain.state;
        let job = view.order.job;
        let head = state.jobs.get(&job)?;
        let seat = head.seat(&id)?;
        if self.members.contains(&id) {
            return Some(self.action_of_member(state, (job, &view.order.spec), head, seat));
        }
        let height = state.height();
        let wait = state.params().file_wait_blocks;
        let decline = |reason| SeatAction::Send(SeatStatement::Decline(reason));
        Some(match self.payload(chain, view) {
            _ if self.decliner == Some(id) || self.drained.contains(&id) => {
                decline(DeclineReason::Unavailable)
            }
            JobPayload::MissingInput if height < seat.called.plus(wait) => SeatAction::Wait,
            JobPayload::MissingInput => decline(DeclineReason::InputMissing),
            JobPayload::PromisedInput if height < view.input_due => SeatAction::Wait,
            JobPayload::PromisedInput => decline(DeclineReason::OutOfTime),
            JobPayload::LateInput if height < view.started.plus(wait - 1) => SeatAction::Wait,
            _ => SeatAction::Run,
        })
    }

    fn action_of_member(
        &self,
        state: &State,
        (job, spec): (JobId, &JobSpec),
        head: &JobHead,
        seat: &Seat,
    ) -> SeatAction {
        let lie = |variant| SeatAction::Attest(results::wrong_result(&job, spec, variant));
        let decline = |reason| SeatAction::Send(SeatStatement::Decline(reason));
        let place = self.members.iter().position(|id| *id == seat.validator).unwrap_or(0);
        let (first, later) = head.seats.split_at(head.first_call.into());
        let has_majority = || {
            2 * first.iter().filter(|seat| self.members.contains(&seat.validator)).count()
                > first.len()
        };
        let has_run = |id: &ValidatorId| self.runs.contains(&(job, *id));
        match self.conduct.behaviour {
            SeatTactic::Lie => lie(0),
            SeatTactic::LieWithMajority if has_majority() => lie(0),
            SeatTactic::ProvokeDisputes if place == 0 => lie(0),
            SeatTactic::HideInput { wrong_answers } => lie(place % wrong_answers),
            SeatTactic::Guess => {
                let invented = results::wrong_result(&job, spec, 0);
                let correct = results::correct(&job, spec).answer;
                let answer = Answer { trace_hash: invented.answer.trace_hash, ..correct };
                SeatAction::Attest(SeatResult { answer, ..invented })
            }
            SeatTactic::Copy => {
                let copy = head.seats.iter().find_map(|other| match other.state {
                    SeatState::Attested(own) => Some((own.answer, own.seal)),
                    _ => None,
                });
                copy.map_or(SeatAction::Wait, |(answer, seal)| {
                    SeatAction::Send(SeatStatement::Attest { answer, seal })
                })
            }
            SeatTactic::ComputePart => {
                head.leading_answer().map_or(SeatAction::Wait, |(answer, _)| {
                    let mut output = results::correct(&job, spec).output;
                    output[1..].fill(0);
                    SeatAction::Attest(SeatResult {
                        answer,
                        trace: results::trace(&job, &output),
                        output,
                        times: RunTimes::default(),
                    })
                })
            }
            SeatTactic::FalseHolder => decline(DeclineReason::ModelMissing),
            SeatTactic::ShareRuns if self.members.iter().any(has_run) => {
                SeatAction::Attest(results::correct(&job, spec))
            }
            // The members have built these jobs, so they know the result without a run.
            SeatTactic::Exhaust => SeatAction::Attest(results::correct(&job, spec)),
            SeatTactic::ClaimNoInput => decline(DeclineReason::InputMissing),
            SeatTactic::DeclineUnderpaid
                if Some(seat.called) != head.start_height()
                    && seat.called == state.height()
                    && 1_000 * declined(first)
                        < RUN_COST_PERMILLE * (later.len() as u64 - declined(later)) =>
            {
                decline(DeclineReason::Unavailable)
            }
            _ => SeatAction::Run,
        }
    }
}

fn declined(seats: &[Seat]) -> u64 {
    seats.iter().filter(|seat| matches!(seat.state, SeatState::Declined(_))).count() as u64
}
