//! Plays one strategy over many jobs and measures the profit of its members, the byzantine
//! validators that follow it. The jobs run in `BATCHES` independent batches, each on a new chain,
//! and each batch gives one sample of the profit. A *seat* is a validator's place in the committee
//! of a job.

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

/// Upper bound for the duration of a job in blocks, even if all validators of the larger preset
/// have to vote on its result.
pub(super) const JOB_BLOCKS_MAX: u64 = 700;
/// Jobs that `Behaviour::Spam` submits and cancels for each job that runs.
const SPAM_JOBS: u64 = 5;
/// Number of job ids that the members' client tries when it can predict the committee draw.
const VARIANTS: u64 = 200;

/// The results of a strategy.
#[derive(Debug, Default)]
pub(super) struct StrategyResult {
    /// Profit of each batch, in thousandths of a upal (the smallest unit of money) per job.
    pub(super) profits: Vec<i64>,
    pub(super) jobs: u64,
    /// Model runs by members.
    pub(super) runs: u64,
    /// Jobs that ended with a wrong result.
    pub(super) falsified: u64,
    /// Jobs that ended without a result.
    pub(super) unserved: u64,
}

impl StrategyResult {
    pub(super) fn per_thousand(&self, count: u64) -> u64 {
        count * 1_000 / self.jobs.max(1)
    }
}

/// Plays `BATCHES` batches of `jobs` jobs each.
pub(super) fn play_strategy(
    preset: Preset,
    strategy: Strategy,
    jobs: u64,
    seed: u64,
    scope: &SimulatedKeyScope,
) -> Result<StrategyResult, String> {
    let mut result = StrategyResult::default();
    // Two strategies run only once per batch: `DoubleSign` removes the validator for good, and
    // `CrowdOut` submits a hundred jobs each time.
    let jobs = match strategy.behaviour {
        Behaviour::DoubleSign | Behaviour::CrowdOut => 1,
        _ => jobs,
    };
    for index in 0..BATCHES {
        let mut batch = Batch::open(preset, strategy, Rng::new(seed).fork(index), scope)?;
        let wealth_before = batch.chain.member_wealth();
        for _ in 0..jobs {
            match batch.run_job()? {
                JobResult::Correct => {}
                JobResult::Wrong => result.falsified += 1,
                JobResult::None => result.unserved += 1,
            }
        }
        if strategy.behaviour == Behaviour::DoubleSign {
            batch.double_sign()?;
        }
        batch.chain.check()?;
        let cost = batch.runs * preset.run_cost().0;
        let profit =
            i128::from(batch.chain.member_wealth()) - i128::from(wealth_before) - i128::from(cost);
        let per_job = profit * 1_000 / i128::from(jobs.max(1));
        let per_job = i64::try_from(per_job).map_err(|error| error.to_string())?;
        result.profits.push(per_job);
        result.jobs += jobs;
        result.runs += batch.runs;
    }
    Ok(result)
}

/// The result that the client of a job got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobResult {
    Correct,
    Wrong,
    None,
}

/// A sequence of jobs on one chain, which run one after another under one strategy.
pub(super) struct Batch {
    pub(super) chain: Chain,
    strategy: Strategy,
    rng: Rng,
    /// The actions of the members' seats in the current job, by seat number.
    actions: BTreeMap<u16, Action>,
    /// Model runs by members so far.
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

    /// Submits a job and runs it to its end. `Spam` and `CrowdOut` also submit jobs of their own.
    pub(super) fn run_job(&mut self) -> Result<JobResult, String> {
        match self.strategy.behaviour {
            Behaviour::Spam => self.spam()?,
            Behaviour::CrowdOut => return self.crowd_out(),
            _ => {}
        }
        let (job, tx) = self.submission()?;
        self.actions.clear();
        self.chain.apply_block(&[tx])?;
        for _ in 0..JOB_BLOCKS_MAX {
            let head = self.chain.state.jobs.get(&job).ok_or("job not found")?;
            if head.phase.is_end() {
                return self.result_of(job);
            }
            let mut txs = self.messages(job)?;
            txs.extend(self.unjail_members());
            self.chain.apply_block(&txs)?;
        }
        Err(format!("job {job} did not end in {JOB_BLOCKS_MAX} blocks"))
    }

    pub(super) fn result_of(&self, job: JobId) -> Result<JobResult, String> {
        let head = self.chain.state.jobs.get(&job).ok_or("job not found")?;
        let answer = head.answer.map(|answer| answer.result_root);
        Ok(match head.phase {
            Phase::Settled | Phase::Resolved if answer == result_root(CORRECT) => {
                JobResult::Correct
            }
            Phase::Settled | Phase::Resolved => JobResult::Wrong,
            _ => JobResult::None,
        })
    }

    /// Signs the client's next job. With `Behaviour::Grind`, it becomes `Chain::target_job`, and
    /// the members' own client searches for a job id whose committee consists of members only.
    fn submission(&mut self) -> Result<(JobId, Verified<Tx>), String> {
        let client = self.strategy.client;
        let (default_job, default_tx) = self.chain.new_job(client, 0, 0);
        if self.strategy.behaviour != Behaviour::Grind {
            return Ok((default_job, default_tx));
        }
        self.chain.target_job = Some(default_job);
        for variant in 0..VARIANTS {
            let (job, tx) = self.chain.new_job(client, 0, variant);
            let txs = std::slice::from_ref(&tx);
            let (outlook, _) = self.chain.best_round(&self.chain.state, job, txs)?;
            if outlook == Outlook::Captured {
                self.chain.target_job = Some(job);
                return Ok((job, tx));
            }
            // The ordinary client does not search, and a search is useless if the draw is unknown.
            if client == Client::Ordinary || outlook == Outlook::Unknown {
                break;
            }
        }
        Ok((default_job, default_tx))
    }

    /// Submits jobs and cancels them before their committees are drawn.
    fn spam(&mut self) -> Result<(), String> {
        let (jobs, txs): (Vec<_>, Vec<_>) =
            (0..SPAM_JOBS).map(|ahead| self.chain.new_job(Client::Members, ahead, 0)).unzip();
        self.chain.apply_block(&txs)?;
        let cancel = |(ahead, job)| {
            let body = TxBody::CancelJob(CancelJob { job });
            self.chain.sign_wallet_tx(self.chain.client(Client::Members), ahead, body)
        };
        let txs: Vec<_> = (0..).zip(jobs).map(cancel).collect();
        self.chain.apply_block(&txs)
    }

    /// Returns the transactions that a job's seats send for the next block.
    fn messages(&mut self, job: JobId) -> Result<Vec<Verified<Tx>>, String> {
        let head = self.chain.state.jobs.get(&job).cloned().ok_or("job not found")?;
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
            let validator =
                self.chain.validator(&seat.validator).ok_or("an unknown validator has a seat")?;
            let action = match validator.side {
                Side::Byzantine => self.actions.get(number).copied().unwrap_or(Action::Silent),
                Side::Dissenter if level == Level::Committee => Action::Wrong(DISSENTERS_WRONG),
                // With `Exhaust`, the members submit jobs that no other host can finish.
                _ if self.strategy.behaviour == Behaviour::Exhaust => Action::Decline,
                Side::Dissenter | Side::Honest => Action::Run,
            };
            let seat_ref = SeatRef { job, attempt: head.attempt, seat: *number };
            messages.extend(self.message(&seats, seat, seat_ref, action));
        }
        Ok(messages)
    }

    /// Chooses the actions of the members' new seats: once for the committee, and once more if the
    /// job escalates to all validators (`Level::WholeSet`).
    fn choose_actions(&mut self, seats: &[(u16, Seat)], level: Level) {
        let member_seats: Vec<u16> = seats
            .iter()
            .filter(|(_, seat)| seat.state == SeatState::Open)
            .filter(|(number, seat)| {
                let validator = self.chain.validator(&seat.validator);
                validator.is_some_and(|v| v.side == Side::Byzantine)
                    && !self.actions.contains_key(number)
            })
            .map(|(number, _)| *number)
            .collect();
        if member_seats.is_empty() {
            return;
        }
        let rng = &mut self.rng;
        let guess = || rng.chance_permille(GUESS_PERMILLE);
        let actions = match level {
            Level::Committee => self.strategy.committee(member_seats.len(), seats.len(), guess),
            Level::WholeSet => {
                let committee_actions: Vec<Action> = self.actions.values().copied().collect();
                self.strategy.whole_set(member_seats.len(), &committee_actions)
            }
        };
        let runs = actions.iter().filter(|action| **action == Action::Run).count();
        self.runs += u64::try_from(runs).unwrap_or(0);
        self.actions.extend(member_seats.into_iter().zip(actions));
    }

    /// Returns an `Unjail` transaction for each member whose jail term is over.
    fn unjail_members(&self) -> Vec<Verified<Tx>> {
        let state = &self.chain.state;
        let bond_min = state.params().self_bond_min;
        let can_unjail = |validator: &&Validator| {
            state.validators.get(&validator.id).is_some_and(|row| {
                let is_term_over = row.jail.is_some_and(|jail| jail.until <= state.height().next());
                is_term_over && row.exit.is_none() && row.bonded >= bond_min
            })
        };
        let validators = self.chain.validators.iter();
        validators
            .filter(|validator| validator.side == Side::Byzantine)
            .filter(can_unjail)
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

    /// Lets a member sign two votes for one round, and the members' client submit the evidence.
    pub(super) fn double_sign(&mut self) -> Result<(), String> {
        let (height, chain) = (self.chain.state.height(), self.chain.state.chain_id());
        let mut validators = self.chain.validators.iter();
        let faulty = validators.find(|validator| validator.side == Side::Byzantine);
        let key = &faulty.ok_or("no members")?.consensus;
        let evidence = double_vote((key.public(), key), &chain, height, Round::ZERO);
        let body = TxBody::SubmitEvidence(evidence);
        let tx = self.chain.sign_wallet_tx(self.chain.client(Client::Members), 0, body);
        self.chain.apply_block(&[tx])
    }
}
