//! The random scenario of a ledger simulation (layer 2): how hosts behave, and what clients and operators do.

use protocol::params::Params;
use protocol::units::{Fuel, TimeMs};

use super::seat_faults::SeatFault;
use crate::plan::Plan;
use crate::rng::Rng;

/// Accounts that request ordinary jobs.
pub(super) const CLIENTS: usize = 3;
/// Accounts that request jobs in bulk.
pub(super) const BULK_CLIENTS: usize = 8;
/// Interval at which operators and clients check the chain.
pub(super) const OPERATORS_MS: u64 = 1_000;

/// Valid parameters with windows so short that stake matures and records expire within a run.
pub(super) fn params() -> Params {
    let local = Params::local();
    let mut params = Params {
        activation_blocks: 2,
        evidence_age_blocks: 14,
        evidence_age_ms: TimeMs(7_000),
        unbonding_ms: TimeMs(8_000),
        job_fuel_max: Fuel(500_000_000),
        // Models and inputs are references without files here, each with a length of one byte.
        model_bytes_max: 1,
        input_bytes_max: 1,
        reveal_blocks: 5,
        jail_wrong_blocks: 8,
        jail_absence_blocks: 6,
        jail_doubling_blocks: 60,
        job_record_blocks: 16,
        seats_max: 4,
        ..local
    };
    params.cohort_freeze_blocks = params.longest_job_blocks();
    params.unbonding_blocks = params
        .evidence_age_blocks
        .saturating_add(params.longest_job_blocks());
    params
}

/// Kinds of jobs that hosts or rules treat differently. The names are part of model roots, and so of
/// a run's digest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum JobKind {
    /// An output that fits into the reveal.
    Plain,
    /// An output too large for a reveal.
    Long,
    /// The model fails on this input, on every host alike.
    Trap,
    /// No host can finish the run.
    Poison,
    /// Nobody has the model. Hosts report this in the same way as a missing input.
    NoInput,
    /// More seats than there are validators: it waits until it expires.
    Unfillable,
    /// Refused: the price does not cover the seats.
    Underpaid,
    /// Another account pays for the job.
    Sponsored,
    /// Cancelled soon after submission.
    Regretted,
}

const KINDS: [JobKind; 14] = [
    JobKind::Plain,
    JobKind::Plain,
    JobKind::Plain,
    JobKind::Plain,
    JobKind::Plain,
    JobKind::Long,
    JobKind::Trap,
    JobKind::Trap,
    JobKind::Poison,
    JobKind::NoInput,
    JobKind::Unfillable,
    JobKind::Underpaid,
    JobKind::Sponsored,
    JobKind::Regretted,
];

/// An action of a client, an operator or a reporter of evidence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// A transfer, sometimes of more than the account has.
    Transfer {
        client: usize,
    },
    Job {
        client: usize,
        kind: JobKind,
    },
    /// More transactions than the mempool accepts, with reused and future nonces.
    Spam {
        client: usize,
    },
    /// Jobs of many accounts that all expire at one height.
    BulkJobs {
        jobs: usize,
    },
    /// Jobs of many accounts at one instant, `each` per account.
    Burst {
        each: u64,
    },
    /// Several jobs that no honest host can serve.
    UnservableJobs {
        client: usize,
        jobs: usize,
    },
    /// A registration with more stake than all others have, for a node that never runs.
    RegisterWithoutNode,
    Bond {
        node: usize,
        pal: u64,
    },
    Unbond {
        node: usize,
        permille: u64,
    },
    /// A new consensus key.
    RotateKey {
        node: usize,
    },
    /// A report of two votes with invalid signatures.
    ForgedEvidence {
        node: usize,
    },
    /// A double vote that only one reporter knows of, who waits before reporting it.
    DelayedEvidence {
        node: usize,
        wait_blocks: u64,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct HostPlan {
    pub(super) fault: SeatFault,
    /// Number of jobs that the host can run at the same time.
    pub(super) slots: usize,
    /// Runs in a thousand that take longer than any window.
    pub(super) slow_permille: u64,
    /// Runs in a thousand that fail for a reason of the host.
    pub(super) decline_permille: u64,
}

#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) params: Params,
    /// The host of each member of the first validator set.
    pub(super) hosts: Vec<HostPlan>,
    /// Virtual time in milliseconds and action.
    pub(super) actions: Vec<(u64, Action)>,
    /// Lowest height at which the run ends; 0, or high enough for stake to mature.
    pub(super) heights: u64,
}

impl Scenario {
    /// Draws a scenario whose actions fall within the first `span_ms` of the run. `byzantine` tells which members
    /// may misbehave; they hold less than a third of the stake.
    pub(super) fn draw(byzantine: &[bool], span_ms: u64, rng: &mut Rng) -> Self {
        let hosts = byzantine.iter().map(|bad| HostPlan::draw(*bad, rng));
        let hosts: Vec<HostPlan> = hosts.collect();
        let mut actions = Vec::new();
        let mut add = |rng: &mut Rng, action| actions.push((rng.between(100, span_ms), action));
        let node = |rng: &mut Rng| rng.index(byzantine.len());
        let client = |rng: &mut Rng| rng.index(CLIENTS);
        for _ in 0..rng.between(2, 6) {
            let kind = KINDS[rng.index(KINDS.len())];
            let action = Action::Job {
                client: client(rng),
                kind,
            };
            add(rng, action);
        }
        for _ in 0..rng.between(0, 3) {
            let action = Action::Transfer {
                client: client(rng),
            };
            add(rng, action);
        }
        for _ in 0..rng.between(0, 3) {
            let action = Action::Bond {
                node: node(rng),
                pal: rng.between(1, 40),
            };
            add(rng, action);
        }
        for _ in 0..rng.between(0, 2) {
            let action = Action::Unbond {
                node: node(rng),
                permille: rng.between(1, 60),
            };
            add(rng, action);
        }
        attacks(byzantine, rng, |rng, action| {
            actions.push((rng.between(100, span_ms), action));
        });
        actions.sort_by_key(|(at, _)| *at);
        let heights = if rng.chance_permille(150) { 60 } else { 0 };
        Self {
            params: params(),
            hosts,
            actions,
            heights,
        }
    }
}

/// Load and attacks: floods of jobs, stake without a node, forged and late evidence, unbonding by
/// byzantine operators.
fn attacks(byzantine: &[bool], rng: &mut Rng, mut add: impl FnMut(&mut Rng, Action)) {
    if rng.chance_permille(60) {
        let action = Action::Spam {
            client: rng.index(CLIENTS),
        };
        add(rng, action);
    }
    if rng.chance_permille(15) {
        let jobs = 100 + rng.index(220);
        add(rng, Action::BulkJobs { jobs });
    }
    if rng.chance_permille(30) {
        let each = rng.between(2, 9);
        add(rng, Action::Burst { each });
    }
    if rng.chance_permille(150) {
        let client = rng.index(CLIENTS);
        let jobs = 6 + rng.index(12);
        add(rng, Action::UnservableJobs { client, jobs });
    }
    if rng.chance_permille(150) {
        add(rng, Action::RegisterWithoutNode);
    }
    if rng.chance_permille(150) {
        let action = Action::ForgedEvidence {
            node: rng.index(byzantine.len()),
        };
        add(rng, action);
    }
    for (node, _) in byzantine.iter().enumerate().filter(|(_, bad)| **bad) {
        if rng.chance_permille(300) {
            let wait_blocks = rng.between(0, 24);
            add(rng, Action::DelayedEvidence { node, wait_blocks });
        }
        if rng.chance_permille(200) {
            let permille = rng.between(500, 1_000);
            add(rng, Action::Unbond { node, permille });
        }
    }
}

/// In one run of eight, every honest node gets a new consensus key. The numbers for this come from a generator
/// of its own, so that they change nothing else.
pub(super) fn rotations(plan: &Plan, span_ms: u64) -> Vec<(u64, Action)> {
    let mut rng = Rng::new(plan.seed).fork(u32::from_be_bytes(*b"newk").into());
    if !rng.chance_permille(125) {
        return Vec::new();
    }
    let rotation = |node| (rng.between(100, span_ms), Action::RotateKey { node });
    plan.honest().map(rotation).collect()
}

impl HostPlan {
    fn draw(byzantine: bool, rng: &mut Rng) -> Self {
        let fault = if byzantine {
            SeatFault::draw(rng)
        } else {
            SeatFault::None
        };
        Self {
            fault,
            slots: 1 + rng.index(3),
            slow_permille: if rng.chance_permille(100) { 150 } else { 0 },
            decline_permille: if rng.chance_permille(100) { 150 } else { 10 },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_windows_are_valid_parameters() {
        assert_eq!(params().check(), Ok(()));
    }
}
