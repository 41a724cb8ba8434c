//! Attacks that keep hosts and queues busy. They earn nothing, so the measure is what the attacker pays, and
//! what two honest clients get meanwhile: one without a priority fee, and one with the suggested fee.

use palisade_protocol::job::JobSpec;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::priority_fee_for;
use palisade_protocol::units::Fuel;
use serde::Serialize;

use super::chain::{ChainSetup, LedgerChain, TxSigner, model};
use super::hosts::Declaration;
use super::network::{JobNetwork, JobTotals};
use super::play::FUEL;
use super::strategy::{AttackerBehaviour, JobPayload, Omission, SeatTactic, ValidatorGroup};

pub(super) const VALIDATORS: usize = 7;
/// Blocks for which the attacker submits jobs in the report: two minutes.
pub(super) const ATTACK_BLOCKS: u64 = 240;
/// Blocks between the jobs of each honest client.
const CLIENT_PERIOD_BLOCKS: u64 = 24;
/// The attacker spreads its jobs over this many accounts, because a client's own backlog lowers its rank.
const ACCOUNTS: usize = 16;
/// About the largest and the smallest fuel limit that make a difference in the short lane.
const LARGE: Fuel = Fuel(490_000_000);
const TINY: Fuel = Fuel(4_000_000);
/// The fuel limit of a short answer of a small language model, which is a long job.
const CHAT: Fuel = Fuel(4_000_000_000);
const EMBEDDING_MODEL_BYTES: u64 = 90 << 20;

#[derive(Debug, Clone, Copy)]
pub(super) struct CongestionAttack {
    pub(super) name: &'static str,
    /// What the attacker's validators do. They have just under a third of the power, if there are any.
    validators: Option<(SeatTactic, Omission)>,
    /// All hosts are this many times slower than the parameters expect.
    slowdown: u64,
    /// The hosts of the last validator, which is honest. All others have one.
    pool: u16,
    declaration: Declaration,
    /// The number of jobs that the attacker keeps queued or running.
    pub(super) backlog: u64,
    fuel: Fuel,
    payload: JobPayload,
    /// The number of models that these jobs name in turn, and the length of each.
    models: (u64, u64),
    priority: u64,
    /// Whether the attacker fills the queue after each job of the honest clients, with jobs that outbid a
    /// fee of zero and expire at once.
    displaces: bool,
    /// The fuel limit of the honest clients, and the length of their model.
    honest: (Fuel, u64),
}

const NONE: CongestionAttack = CongestionAttack {
    name: "no attack",
    validators: None,
    slowdown: 1,
    pool: 1,
    declaration: Declaration::True,
    backlog: 0,
    fuel: LARGE,
    payload: JobPayload::Plain,
    models: (0, 0),
    priority: 0,
    displaces: false,
    honest: (FUEL, EMBEDDING_MODEL_BYTES),
};
/// Twice the jobs for which the hosts have capacity.
const BUSY: CongestionAttack = CongestionAttack { backlog: 72, models: (1, 5 << 20), ..NONE };
/// Twice the jobs for whose models the hosts have memory.
const LARGE_MODELS: CongestionAttack =
    CongestionAttack { backlog: 8, fuel: TINY, models: (8, 1 << 30), ..NONE };
const CHATS: CongestionAttack = CongestionAttack { honest: (CHAT, 400 << 20), ..NONE };
/// Twice the jobs of ten minutes that can run at once.
const TEN_MINUTES: CongestionAttack =
    CongestionAttack { backlog: 4, fuel: Fuel(600_000_000_000), models: (1, 5 << 20), ..CHATS };
const LARGEST_MODELS: CongestionAttack =
    CongestionAttack { backlog: 4, fuel: TINY, models: (4, 8 << 30), ..CHATS };

/// Attacks with large jobs: on chats with a small model, and on those with a model that makes them large too.
pub(super) const LARGE_ATTACKS: [CongestionAttack; 10] = {
    let honest = (CHAT, 2 << 30);
    let validators = Some((SeatTactic::ClaimNoInput, Omission::Nothing));
    [
        CongestionAttack { name: "small model: no attack", ..CHATS },
        CongestionAttack { name: "small: ten minutes", ..TEN_MINUTES },
        CongestionAttack { name: "small: cycle 8 GiB", ..LARGEST_MODELS },
        CongestionAttack { name: "large model: no attack", honest, ..NONE },
        CongestionAttack { name: "large: ten minutes", honest, ..TEN_MINUTES },
        CongestionAttack { name: "large: cycle 8 GiB", honest, ..LARGEST_MODELS },
        CongestionAttack {
            name: "large: overrun",
            honest,
            payload: JobPayload::Overrun,
            ..TEN_MINUTES
        },
        CongestionAttack {
            name: "large: compute, then crash",
            honest,
            payload: JobPayload::Crash,
            backlog: 2,
            ..TEN_MINUTES
        },
        CongestionAttack {
            name: "large: missing inputs",
            honest,
            payload: JobPayload::MissingInput,
            ..TEN_MINUTES
        },
        CongestionAttack {
            name: "large: promised inputs",
            honest,
            validators,
            payload: JobPayload::PromisedInput,
            ..TEN_MINUTES
        },
    ]
};

/// False numbers of hosts. They count only because an honest validator has a pool.
pub(super) const HOST_ATTACKS: [CongestionAttack; 6] = {
    let validators = Some((SeatTactic::Honest, Omission::Nothing));
    let truthful = CongestionAttack { validators, pool: 16, backlog: 320, ..BUSY };
    let working = CongestionAttack { declaration: Declaration::Highest, ..truthful };
    let declining = CongestionAttack {
        validators: Some((SeatTactic::ClaimNoInput, Omission::Nothing)),
        ..working
    };
    let silent = Some((SeatTactic::Silent, Omission::Nothing));
    [
        CongestionAttack { name: "true hosts, work", ..truthful },
        CongestionAttack { name: "false hosts, work", ..working },
        CongestionAttack {
            name: "true hosts, decline",
            declaration: Declaration::True,
            ..declining
        },
        CongestionAttack { name: "false hosts, decline", ..declining },
        CongestionAttack {
            name: "flapping hosts, decline",
            declaration: Declaration::Flapping,
            ..declining
        },
        CongestionAttack { name: "false hosts, say nothing", validators: silent, ..working },
    ]
};

pub(super) const ATTACKS: [CongestionAttack; 18] = {
    let blaming = Some((SeatTactic::ClaimNoInput, Omission::Nothing));
    let stalling = Some((SeatTactic::Silent, Omission::Everything));
    let working = Some((SeatTactic::Honest, Omission::Nothing));
    [
        NONE,
        CongestionAttack {
            name: "hosts 10 times slower",
            slowdown: 10,
            validators: blaming,
            ..NONE
        },
        CongestionAttack {
            name: "hosts 1000 times slower",
            slowdown: 1_000,
            validators: blaming,
            ..NONE
        },
        CongestionAttack { name: "empty blocks", validators: stalling, ..NONE },
        CongestionAttack {
            name: "empty blocks, late inputs",
            validators: stalling,
            payload: JobPayload::LateInput,
            ..BUSY
        },
        CongestionAttack { name: "keep the hosts busy", ..BUSY },
        CongestionAttack { name: "flood the queue", backlog: 2_200, ..BUSY },
        CongestionAttack { name: "displace queued jobs", priority: 2, displaces: true, ..BUSY },
        CongestionAttack {
            name: "pay fees to oneself",
            validators: working,
            priority: 100,
            ..BUSY
        },
        CongestionAttack { name: "overrun", payload: JobPayload::Overrun, ..BUSY },
        CongestionAttack { name: "compute, then crash", payload: JobPayload::Crash, ..BUSY },
        CongestionAttack { name: "missing inputs", payload: JobPayload::MissingInput, ..BUSY },
        CongestionAttack {
            name: "promised inputs",
            validators: blaming,
            payload: JobPayload::PromisedInput,
            ..BUSY
        },
        CongestionAttack { name: "cycle large models", ..LARGE_MODELS },
        CongestionAttack {
            name: "hold two large models",
            models: (2, 1 << 30),
            priority: 100,
            ..LARGE_MODELS
        },
        CongestionAttack {
            name: "large models, no inputs",
            payload: JobPayload::MissingInput,
            ..LARGE_MODELS
        },
        CongestionAttack {
            name: "large models, promises",
            validators: blaming,
            payload: JobPayload::PromisedInput,
            ..LARGE_MODELS
        },
        CongestionAttack {
            name: "the same with 128 jobs",
            validators: blaming,
            payload: JobPayload::PromisedInput,
            backlog: 128,
            ..LARGE_MODELS
        },
    ]
};

/// What the jobs of an honest client took and cost, on average.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct ServiceQuality {
    pub(super) blocks: u64,
    /// In upal, with the priority fee.
    pub(super) price: u64,
    /// The number of jobs without a result.
    pub(super) none: u64,
}

impl From<JobTotals> for ServiceQuality {
    fn from(JobTotals { jobs, none, price, blocks }: JobTotals) -> Self {
        Self { blocks: blocks.div_ceil(jobs), price: price / jobs, none }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct CongestionRow {
    pub(super) attack: &'static str,
    /// Blocks until the last job has ended.
    pub(super) blocks: u64,
    /// What the attacker has lost in that time, in upal, without the fees for pushing its models.
    pub(super) cost: i64,
    pub(super) without_fee: ServiceQuality,
    pub(super) with_fee: ServiceQuality,
}

/// The model of the honest clients, which is as long as MiniLM.
pub(super) fn embedding_model() -> ManifestRef {
    model(EMBEDDING_MODEL_BYTES, 0)
}

impl CongestionAttack {
    /// Attacks for this many blocks, and waits until all jobs have ended.
    pub(super) fn play(&self, blocks: u64, seed: u64) -> Result<CongestionRow, String> {
        let (members, bonds) = ValidatorGroup::Third.bonds(VALIDATORS);
        let setup = ChainSetup { attacker_accounts: ACCOUNTS, ..ChainSetup::new(seed, bonds) };
        let members = self.validators.map_or(0, |_| members);
        let mut network = JobNetwork::new(setup, members, AttackerBehaviour::HONEST)?;
        network.hosts.pools.insert(network.chain.validators[VALIDATORS - 1], self.pool);
        network.hosts.declaration = self.declaration;
        let (count, file_bytes) = self.models;
        let models: Vec<_> = (0..count).map(|number| model(file_bytes, number)).collect();
        network.publish(TxSigner::Attacker(0), &models)?;
        let fuel = self.honest.0;
        let honest_model = model(self.honest.1, 0);
        network.publish(TxSigner::Ordinary, &[honest_model])?;
        // The hosts load the model of the honest clients before the attack.
        for _ in 0..3 * VALIDATORS {
            network.chain.submit(TxSigner::Attacker(0), network.chain.spec(honest_model, fuel));
        }
        network.finish_jobs()?;

        let (behaviour, omission) =
            self.validators.unwrap_or((SeatTactic::Honest, Omission::Nothing));
        network.hosts.conduct = AttackerBehaviour { behaviour, omission, payload: self.payload };
        network.hosts.slowdown = self.slowdown;
        let start = network.chain.state.height();
        let wealth_before = network.attacker_wealth();
        let mut turns = (0..ACCOUNTS).map(TxSigner::Attacker).cycle().zip(models.iter().cycle());
        for block in 0..blocks {
            let chain = &mut network.chain;
            for (_, (account, model)) in (open_jobs(chain)..self.backlog).zip(&mut turns) {
                chain.submit(
                    account,
                    with_priority(chain, chain.spec(*model, self.fuel), self.priority),
                );
            }
            match block % CLIENT_PERIOD_BLOCKS {
                6 => chain.submit(TxSigner::Ordinary, chain.spec(honest_model, fuel)),
                12 => submit_urgent(chain, chain.spec(honest_model, fuel)),
                13 if self.displaces => {
                    for (_, (account, model)) in
                        (0..chain.state.params().queue_jobs_max).zip(&mut turns)
                    {
                        let expiry = chain.state.height().next();
                        let spec = JobSpec { expiry, ..chain.spec(*model, TINY) };
                        chain.submit(account, with_priority(chain, spec, 1));
                    }
                }
                _ => {}
            }
            network.add_block()?;
        }
        network.finish_jobs()?;
        Ok(CongestionRow {
            attack: self.name,
            blocks: network.chain.state.height().0 - start.0,
            cost: wealth_before - network.attacker_wealth(),
            without_fee: network.totals(TxSigner::Ordinary).into(),
            with_fee: network.totals(TxSigner::Urgent).into(),
        })
    }
}

/// The attacker's jobs that are sent, queued or running.
fn open_jobs(chain: &LedgerChain) -> u64 {
    let sent = chain.pending.iter().filter(|(signer, _)| matches!(signer, TxSigner::Attacker(_)));
    let included: u32 = chain.attackers.iter().map(|it| chain.state.unfinished_of(it).0).sum();
    sent.count() as u64 + u64::from(included)
}

/// The work by which a job's priority fee is divided.
fn ranked_work(chain: &LedgerChain, spec: &JobSpec) -> Fuel {
    let lane = chain.state.params().lane_of(spec);
    let load = chain.state.load_of(lane, &spec.model_root(), spec.model.file_bytes);
    chain.state.params().work_of(spec).saturating_add(load)
}

fn with_priority(chain: &LedgerChain, spec: JobSpec, priority: u64) -> JobSpec {
    JobSpec { priority_fee: priority_fee_for(priority, ranked_work(chain, &spec)), ..spec }
}

fn submit_urgent(chain: &mut LedgerChain, spec: JobSpec) {
    let lane = chain.state.params().lane_of(&spec);
    let priority_fee = chain.state.suggested_priority_fee(lane, ranked_work(chain, &spec));
    chain.submit(TxSigner::Urgent, JobSpec { priority_fee, ..spec });
}
