//! Runs a strategy over many jobs, in batches with a chain each.

use std::collections::BTreeMap;

use ledger::execution::{Seat, SeatState};
use ledger::jobs::Phase;
use protocol::digest::JobId;
use protocol::events::Level;
use protocol::job::SeatRef;
use protocol::keys::simulated::SimulatedKeyScope;
use protocol::signed::Verified;
use protocol::tx::{CancelJob, Heartbeat, Tx, TxBody};
use protocol::units::Round;

use super::chain::{Chain, Side, Validator};
use super::grind::Outlook;
use super::seats::result_root;
use super::strategy::{Action, Behaviour, CORRECT, Client, DISSENTERS_WRONG, Strategy};
use super::{BATCHES, GUESS_PERMILLE, Preset};
use crate::ledger_app::double_vote;
use crate::rng::Rng;

/// Blocks within which every job ends, even if it is escalated to the whole set of the larger preset.
pub(super) const BLOCKS_A_JOB: u64 = 700;
/// Jobs submitted and cancelled for each job that runs.
const SPAM_JOBS: u64 = 5;
/// Job ids that a client tries if it can predict the draw.
const VARIANTS: u64 = 200;

/// The results of a strategy.
#[derive(Debug, Default)]
pub(super) struct StrategyResult {
    /// Profit of each batch, in thousandths of a upal for each job.
    pub(super) profits: Vec<i64>,
    pub(super) jobs: u64,
    pub(super) runs: u64,
    pub(super) falsified: u64,
    pub(super) unserved: u64,
}

impl StrategyResult {
    pub(super) fn per_thousand(&self, count: u64) -> u64 {
        count * 1_000 / self.jobs.max(1)
    }
}

pub(super) fn play_strategy(
    preset: Preset,
    strategy: Strategy,
    jobs: u64,
    seed: u64,
    scope: &SimulatedKeyScope,
) -> Result<StrategyResult, String> {
    let mut played = StrategyResult::default();
    // A double signature removes the validator, and crowding out takes a hundred jobs: these strategies run
    // once in each batch.
    let jobs = match strategy.behaviour {
        Behaviour::DoubleSign | Behaviour::CrowdOut => 1,
        _ => jobs,
    };
    for batch in 0..BATCHES {
        let mut batch = Batch::open(preset, strategy, Rng::new(seed).fork(batch), scope)?;
        let before = batch.chain.member_wealth();
        for _ in 0..jobs {
            match batch.run_job()? {
                JobResult::Correct => {}
                JobResult::Wrong => played.falsified += 1,
                JobResult::None => played.unserved += 1,
            }
        }
        if strategy.behaviour == Behaviour::DoubleSign {
            batch.double_sign()?;
        }
        batch.chain.check()?;
        let cost = batch.runs * preset.run_cost().0;
        let gained =
            i128::from(batch.chain.member_wealth()) - i128::from(before) - i128::from(cost);
        let each = gained * 1_000 / i128::from(jobs.max(1));
        let each = i64::try_from(each).map_err(|error| error.to_string())?;
        played.profits.push(each);
        played.jobs += jobs;
        played.runs += batch.runs;
    }
    Ok(played)
}

/// The result that the client of a job got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobResult {
    Correct,
    Wrong,
    None,
}

pub(super) struct Batch {
    pub(super) chain: Chain,
    strategy: Strategy,
    rng: Rng,
    /// The actions of the members' seats in the current job, by seat number.
    actions: BTreeMap<u16, Action>,
    pub(super) runs: u64,
}

impl Batch {
    pub(super) fn open(
        preset: Preset,
        strategy: Strategy,
        mut rng: Rng,
        scope: &SimulatedKeyScope,
    ) -> Result<Self, String> {
        Ok(Self {
            chain: Chain::open(preset, &strategy, rng.draw(), scope)?,
            strategy,
            rng,
            actions: BTreeMap::new(),
            runs: 0,
        })
    }

    /// Submits a job and runs it to its end.
    pub(super) fn run_job(&mut self) -> Result<JobResult, String> {
        match self.strategy.behaviour {
            Behaviour::Spam => self.spam()?,
            Behaviour::CrowdOut => return self.crowd_out(),
            _ => {}
        }
        let (job, tx) = self.submission()?;
        self.actions.clear();
        self.chain.apply_block(&[tx])?;
        for _ in 0..BLOCKS_A_JOB {
            let head = self.chain.state.jobs.get(&job).ok_or("the job is gone")?;
            if head.phase.is_end() {
                return self.result_of(job);
            }
            let mut txs = self.messages(job)?;
            txs.extend(self.unjail_members());
            self.chain.apply_block(&txs)?;
        }
        Err(format!("job {job} does not end"))
    }

    pub(super) fn result_of(&self, job: JobId) -> Result<JobResult, String> {
        let head = self.chain.state.jobs.get(&job).ok_or("the job is gone")?;
        let answer = head.answer.map(|answer| answer.result_root);
        Ok(match head.phase {
            Phase::Settled | Phase::Resolved if answer == result_root(CORRECT) => {
                JobResult::Correct
            }
            Phase::Settled | Phase::Resolved => JobResult::Wrong,
            _ => JobResult::None,
        })
    }

    /// The client's next job. If members will build every block up to its draw, their client chooses one
    /// whose committee consists of them.
    fn submission(&mut self) -> Result<(JobId, Verified<Tx>), String> {
        let client = self.strategy.client;
        let first = self.chain.new_job(client, 0, 0);
        if self.strategy.behaviour != Behaviour::Grind {
            return Ok(first);
        }
        self.chain.target_job = Some(first.0);
        for variant in 0..VARIANTS {
            let (job, tx) = self.chain.new_job(client, 0, variant);
            let txs = std::slice::from_ref(&tx);
            let (outlook, _) = self.chain.best_round(&self.chain.state, job, txs)?;
            if outlook == Outlook::Captured {
                self.chain.target_job = Some(job);
                return Ok((job, tx));
            }
            if client == Client::Ordinary || outlook == Outlook::Open {
                break;
            }
        }
        Ok(first)
    }

    /// Submits jobs and cancels them before their draw.
    fn spam(&mut self) -> Result<(), String> {
        let (jobs, txs): (Vec<_>, Vec<_>) = (0..SPAM_JOBS)
            .map(|ahead| self.chain.new_job(Client::Members, ahead, 0))
            .unzip();
        self.chain.apply_block(&txs)?;
        let cancel = |(ahead, job)| {
            let body = TxBody::CancelJob(CancelJob { job });
            self.chain
                .sign_wallet_tx(self.chain.client(Client::Members), ahead, body)
        };
        let txs: Vec<_> = (0..).zip(jobs).map(cancel).collect();
        self.chain.apply_block(&txs)
    }

    /// The messages of a job's seats for the next block.
    fn messages(&mut self, job: JobId) -> Result<Vec<Verified<Tx>>, String> {
        let head = self.chain.state.jobs.get(&job).cloned();
        let head = head.ok_or("the job is gone")?;
        let (Phase::Commit(level) | Phase::Reveal(level)) = head.phase else {
            return Ok(Vec::new());
        };
        let seats = self.chain.state.seats_of(job, &head, level);
        self.choose_actions(&seats, level);
        let mut messages = Vec::new();
        let is_due = |state: &SeatState| match head.phase {
            Phase::Commit(_) => *state == SeatState::Open,
            _ => matches!(state, SeatState::Committed(_)),
        };
        for (number, seat) in seats.iter().filter(|(_, seat)| is_due(&seat.state)) {
            let validator = self
                .chain
                .validator(&seat.validator)
                .ok_or("an unknown validator has a seat")?;
            let action = match validator.side {
                Side::Byzantine => self.actions.get(number).copied().unwrap_or(Action::Silent),
                Side::Dissenter if level == Level::Committee => Action::Wrong(DISSENTERS_WRONG),
                _ if self.strategy.behaviour == Behaviour::Exhaust => Action::Decline,
                Side::Dissenter | Side::Honest => Action::Run,
            };
            let seat_ref = SeatRef {
                job,
                attempt: head.attempt,
                seat: *number,
            };
            messages.extend(self.message(&seats, seat, seat_ref, action));
        }
        Ok(messages)
    }

    /// Decides the actions of the members' seats, once for the committee and once for an escalation to the whole set.
    fn choose_actions(&mut self, seats: &[(u16, Seat)], level: Level) {
        let ours: Vec<u16> = seats
            .iter()
            .filter(|(_, seat)| seat.state == SeatState::Open)
            .filter(|(number, seat)| {
                let validator = self.chain.validator(&seat.validator);
                validator.is_some_and(|h| h.side == Side::Byzantine)
                    && !self.actions.contains_key(number)
            })
            .map(|(number, _)| *number)
            .collect();
        if ours.is_empty() {
            return;
        }
        let rng = &mut self.rng;
        let guess = || rng.chance_permille(GUESS_PERMILLE);
        let actions = match level {
            Level::Committee => self.strategy.committee(ours.len(), seats.len(), guess),
            Level::WholeSet => {
                let before: Vec<Action> = self.actions.values().copied().collect();
                self.strategy.whole_set(ours.len(), &before)
            }
        };
        let runs = actions
            .iter()
            .filter(|action| **action == Action::Run)
            .count();
        self.runs += u64::try_from(runs).unwrap_or(0);
        self.actions.extend(ours.into_iter().zip(actions));
    }

    /// Unjails members whose term is over.
    fn unjail_members(&self) -> Vec<Verified<Tx>> {
        let state = &self.chain.state;
        let least = state.params().self_bond_min;
        let served = |validator: &&Validator| {
            state.validators.get(&validator.id).is_some_and(|row| {
                let over = row
                    .jail
                    .is_some_and(|jail| jail.until <= state.height().next());
                over && row.exit.is_none() && row.bonded >= least
            })
        };
        let ours = self.chain.validators.iter();
        ours.filter(|validator| validator.side == Side::Byzantine)
            .filter(served)
            .map(|validator| {
                let heartbeat = Heartbeat::sign(
                    &state.chain_id(),
                    &validator.id,
                    (state.height(), state.head().block),
                    &validator.consensus,
                    &validator.session,
                    &validator.vrf,
                );
                let body = TxBody::Unjail(heartbeat);
                self.chain.sign_wallet_tx(&validator.operator, 0, body)
            })
            .collect()
    }

    /// A member signs two votes for one round, and the members' client reports it.
    pub(super) fn double_sign(&mut self) -> Result<(), String> {
        let (height, chain) = (self.chain.state.height(), self.chain.state.chain_id());
        let ours = self.chain.validators.iter();
        let faulty = ours
            .clone()
            .find(|validator| validator.side == Side::Byzantine);
        let key = &faulty.ok_or("no members")?.consensus;
        let evidence = double_vote((key.public(), key), &chain, height, Round::ZERO);
        let body = TxBody::SubmitEvidence(evidence);
        let tx = self
            .chain
            .sign_wallet_tx(self.chain.client(Client::Members), 0, body);
        self.chain.apply_block(&[tx])
    }
}
