//! The random scenario of a simulation with the ledger: the behaviour of
//! each validator's host when it runs jobs, and a schedule of actions by clients and operators.

use palisade_protocol::limits::HOSTS_MAX;

use super::seat_faults::SeatFault;
use crate::plan::{Collusion, SimulationPlan};
use crate::rng::Rng;

/// Accounts that request ordinary jobs.
pub(super) const CLIENTS: usize = 3;
/// In a collusion, this account tries job ids until the chain would start its job on both colluders.
pub(super) const COLLUDERS_CLIENT: usize = 0;
/// Accounts that request many jobs at once.
pub(super) const BURST_CLIENTS: usize = 4;
/// Interval at which operators and clients check the chain.
pub(super) const TICK_INTERVAL_MS: u64 = 1_000;
/// Height that a long run waits for, so that stake unbonded early in the run is paid out.
const LONG_RUN_HEIGHT: u64 = 60;
/// Time over which a long run gets further jobs, so that offenders are called again after their holds.
const LONG_RUN_MS: u64 = 25_000;
/// The times in milliseconds of the jobs in a collusion: before, during and after the absence of a validator.
const COLLUSION_JOBS_MS: [u64; 4] = [1_000, 2_500, 4_500, 8_500];

/// Kinds of jobs that hosts or the ledger treat differently.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ScenarioJobKind {
    Plain,
    /// Uses the capacity for long jobs.
    Long,
    /// Its outcome is `input_refused`, which is a result without an output.
    Refused,
    /// The run exceeds its time on every host.
    Endless,
    /// Only byzantine validators get the input.
    HiddenInput,
    /// The ledger refuses the job, because its price is below the minimum.
    Underpaid,
    /// The run is killed from outside on every host, so nobody blames the job.
    Killed,
}

impl ScenarioJobKind {
    /// The kinds from which jobs are drawn. A repeated kind is more likely.
    pub(super) const WEIGHTED: [Self; 11] = {
        use ScenarioJobKind::*;
        [Plain, Plain, Plain, Plain, Plain, Long, Refused, Endless, HiddenInput, Underpaid, Killed]
    };
}

/// An action of a client, an operator or a reporter of evidence. `client` is the index of an
/// account, and `member` the index of a genesis validator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ScenarioAction {
    /// A transfer, sometimes of more than the account has.
    Transfer {
        client: usize,
    },
    Job {
        client: usize,
        kind: ScenarioJobKind,
    },
    /// More transactions than the mempool accepts, with reused and future nonces.
    Spam {
        client: usize,
    },
    /// More jobs at one instant than the validators have capacity for, `each` per account.
    Burst {
        each: u64,
    },
    /// Several jobs that no honest host can serve.
    UnservableJobs {
        client: usize,
        jobs: usize,
    },
    /// Deposits on models that are never uploaded, possibly more than the registry holds.
    Squat {
        models: u8,
    },
    /// A registration with more stake than all others have, for a node that never runs.
    RegisterWithoutNode,
    /// Bonds `pal` more PAL. Skipped, like `Unbond`, if faulty validators would then hold a third.
    Bond {
        member: usize,
        pal: u64,
    },
    /// Unbonds `permille` thousandths of the validator's bond, or all of it if less than the minimum would stay.
    Unbond {
        member: usize,
        permille: u64,
    },
    /// A new consensus key.
    RotateKey {
        member: usize,
    },
    /// Each account may propose or vote on a member, change wallets, or push, list or remove a model.
    MembersAct,
    /// A report that accuses `member` of a double vote, with invalid signatures.
    ForgedEvidence {
        member: usize,
    },
    /// A double vote that only the reporter knows of. It is reported `wait_blocks` blocks later.
    DelayedEvidence {
        member: usize,
        wait_blocks: u64,
    },
}

/// How a validator's host behaves when it runs jobs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct HostPlan {
    pub(super) fault: SeatFault,
    /// Number of jobs that the host can run at the same time.
    pub(super) slots: usize,
    /// The number of hosts that it declares. That of an honest validator is its number of slots.
    hosts: u16,
    /// The virtual time until which it declares a single host in every third second.
    changes_hosts_until_ms: u64,
    /// Chance in thousandths that a run hangs.
    pub(super) slow_permille: u64,
    /// Chance in thousandths that a run fails because it is killed from outside.
    pub(super) decline_permille: u64,
    /// The virtual times in milliseconds from which and until which the host is drained.
    pub(super) drained_ms: (u64, u64),
    /// The longest time that the background download of a model takes.
    pub(super) download_ms_max: u64,
    /// The virtual time until which the host loses some of its models.
    pub(super) loses_models_until_ms: u64,
}

#[derive(Debug)]
pub(super) struct Scenario {
    /// The host of each member of the first validator set.
    pub(super) hosts: Vec<HostPlan>,
    /// The actions, each with its virtual time in milliseconds.
    pub(super) actions: Vec<(u64, ScenarioAction)>,
    /// The height that the run tries to reach before it ends: 0 or `LONG_RUN_HEIGHT`.
    pub(super) min_height: u64,
}

impl Scenario {
    /// Draws a scenario whose actions fall within the first `span_ms` of the run. `byzantine` tells which members
    /// may misbehave; they hold less than a third of the stake.
    pub(super) fn draw(byzantine: &[bool], span_ms: u64, rng: &mut Rng) -> Self {
        let hosts: Vec<HostPlan> = byzantine
            .iter()
            .map(|is_byzantine| HostPlan::draw(*is_byzantine, span_ms, rng))
            .collect();
        let mut actions = Vec::new();
        let mut add = |rng: &mut Rng, action| actions.push((rng.between(100, span_ms), action));
        let member = |rng: &mut Rng| rng.index(byzantine.len());
        let client = |rng: &mut Rng| rng.index(CLIENTS);
        for _ in 0..rng.between(2, 6) {
            let kind = ScenarioJobKind::WEIGHTED[rng.index(ScenarioJobKind::WEIGHTED.len())];
            let action = ScenarioAction::Job { client: client(rng), kind };
            add(rng, action);
        }
        for _ in 0..rng.between(0, 3) {
            let action = ScenarioAction::Transfer { client: client(rng) };
            add(rng, action);
        }
        for _ in 0..rng.between(0, 3) {
            let action = ScenarioAction::Bond { member: member(rng), pal: rng.between(1, 40) };
            add(rng, action);
        }
        for _ in 0..rng.between(0, 2) {
            let action =
                ScenarioAction::Unbond { member: member(rng), permille: rng.between(1, 60) };
            add(rng, action);
        }
        draw_attacks(byzantine, rng, |rng, action| {
            actions.push((rng.between(100, span_ms), action));
        });
        let is_long_run = rng.chance_permille(150);
        for _ in 0..if is_long_run { 12 } else { 0 } {
            let action = ScenarioAction::Job { client: client(rng), kind: ScenarioJobKind::Plain };
            actions.push((rng.between(100, LONG_RUN_MS), action));
        }
        actions.sort_by_key(|(at, _)| *at);
        let min_height = if is_long_run { LONG_RUN_HEIGHT } else { 0 };
        Self { hosts, actions, min_height }
    }

    /// The colluders' client and an ordinary one submit jobs, and nothing else happens.
    pub(super) fn of_collusion(collusion: &Collusion) -> Self {
        let host = |member| HostPlan {
            fault: collusion.cheat_of(member).map_or(SeatFault::None, SeatFault::of),
            ..HostPlan::RELIABLE
        };
        let job = |client| ScenarioAction::Job { client, kind: ScenarioJobKind::Plain };
        let actions = COLLUSION_JOBS_MS.map(|at| [(at, job(COLLUDERS_CLIENT)), (at, job(1))]);
        Self {
            hosts: (0..Collusion::VALIDATORS).map(host).collect(),
            actions: actions.concat(),
            min_height: 0,
        }
    }
}

/// Draws load and attacks: floods of transactions and jobs, stake without a node, forged and late
/// evidence, and unbonding by byzantine operators.
fn draw_attacks(byzantine: &[bool], rng: &mut Rng, mut add: impl FnMut(&mut Rng, ScenarioAction)) {
    if rng.chance_permille(60) {
        let action = ScenarioAction::Spam { client: rng.index(CLIENTS) };
        add(rng, action);
    }
    if rng.chance_permille(80) {
        let each = rng.between(2, 12);
        add(rng, ScenarioAction::Burst { each });
    }
    if rng.chance_permille(150) {
        let client = rng.index(CLIENTS);
        let jobs = 6 + rng.index(12);
        add(rng, ScenarioAction::UnservableJobs { client, jobs });
    }
    if rng.chance_permille(150) {
        add(rng, ScenarioAction::RegisterWithoutNode);
    }
    if rng.chance_permille(100) {
        let models = [2, 5, 9][rng.index(3)];
        add(rng, ScenarioAction::Squat { models });
    }
    if rng.chance_permille(150) {
        let action = ScenarioAction::ForgedEvidence { member: rng.index(byzantine.len()) };
        add(rng, action);
    }
    for (member, _) in byzantine.iter().enumerate().filter(|(_, is_byzantine)| **is_byzantine) {
        if rng.chance_permille(300) {
            // Reaches beyond `evidence_age_blocks`, so that some reports come too late.
            let wait_blocks = rng.between(0, 24);
            add(rng, ScenarioAction::DelayedEvidence { member, wait_blocks });
        }
        if rng.chance_permille(200) {
            let permille = rng.between(500, 1_000);
            add(rng, ScenarioAction::Unbond { member, permille });
        }
    }
}

/// In one run of eight, returns a key rotation for every validator that is honest in consensus
/// (`SimulatedRole::Honest`), even if it misbehaves in jobs. It uses a separate random generator, so that it
/// does not affect the other draws of the seed.
pub(super) fn rotations(plan: &SimulationPlan, span_ms: u64) -> Vec<(u64, ScenarioAction)> {
    let mut rng = Rng::new(plan.seed).fork(u32::from_be_bytes(*b"newk").into());
    if !rng.chance_permille(125) {
        return Vec::new();
    }
    let rotation = |member| (rng.between(100, span_ms), ScenarioAction::RotateKey { member });
    plan.honest().map(rotation).collect()
}

impl HostPlan {
    pub(super) const RELIABLE: Self = Self {
        fault: SeatFault::None,
        slots: 2,
        hosts: 2,
        changes_hosts_until_ms: 0,
        slow_permille: 0,
        decline_permille: 0,
        drained_ms: (0, 0),
        download_ms_max: 250,
        loses_models_until_ms: 0,
    };

    pub(super) const fn declared_hosts(&self, now_ms: u64) -> u16 {
        if now_ms < self.changes_hosts_until_ms && now_ms / 1_000 % 3 == 2 { 1 } else { self.hosts }
    }

    fn draw(byzantine: bool, span_ms: u64, rng: &mut Rng) -> Self {
        let fault = if byzantine { SeatFault::draw(rng) } else { SeatFault::None };
        let drained_from = rng.below(span_ms);
        let drained_for = if rng.chance_permille(100) { rng.between(500, 5_000) } else { 0 };
        let slots = [1_u16, 2, 3][rng.index(3)];
        Self {
            fault,
            slots: slots.into(),
            hosts: if byzantine { HOSTS_MAX } else { slots },
            changes_hosts_until_ms: drained_from,
            slow_permille: if rng.chance_permille(100) { 150 } else { 0 },
            decline_permille: if rng.chance_permille(100) { 150 } else { 10 },
            drained_ms: (drained_from, drained_from + drained_for),
            download_ms_max: if rng.chance_permille(150) { 5_000 } else { 250 },
            loses_models_until_ms: if rng.chance_permille(150) { span_ms } else { 0 },
        }
    }
}
