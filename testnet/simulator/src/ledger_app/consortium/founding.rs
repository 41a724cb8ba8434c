//! The chain of a consortium: the rules of `palisade found`, with a year that passes in about twelve minutes
//! of virtual time.

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::genesis::founding::{RulesTemplate, founder_balance, read_rules};
use palisade_protocol::genesis::{Genesis, GenesisAccount, GenesisMember};
use palisade_protocol::governance::MEMBER_FUNDS;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Amount, TimeMs};

use super::checks::YearChecks;
use super::{CLIENT, Consortium, DAY_MS, FIRMS, FOUNDER, YEAR_MS};
use crate::genesis::{cluster_params, genesis};
use crate::keys::{KeyPurpose, Keyring, Signatures};
use crate::ledger_app::cluster_state::{ClusterState, RunFacts};
use crate::ledger_app::membership::operator_name;
use crate::ledger_app::scenario::{HostPlan, Scenario};
use crate::plan::{FaultProfile, Partition, SimulationPlan, SimulationSetup};
use crate::rng::Rng;
use crate::time::Micros;

const SECONDS_PER_DAY: u64 = 86_400;
/// How many times faster than real time the year passes.
const SPEED: u64 = SECONDS_PER_DAY * 1_000 / DAY_MS;
/// The preset's terms in blocks are those of an idle chain, whose day has this many.
const PRESET_BLOCKS_PER_DAY: u64 = 43_200;
/// The blocks of a simulated day on which a validator is away, so that its turns cost timeouts.
const BLOCKS_PER_DAY: u64 = 2;

/// What the client gets at its admission, and whenever it has run dry. It lasts two or three months.
pub(super) const CLIENT_GRANT: Amount = Amount::pal(200_000);
/// The longest that a node takes to download a model. That is several blocks, so a newcomer that got its vote
/// before the models would stop jobs.
pub(super) const DOWNLOAD_MS_MAX: u64 = 3_000;

/// What a member is granted at its admission. A firm gets the default of `palisade member admit`.
pub(super) fn admission_grant(member: usize) -> Amount {
    if member == CLIENT {
        return CLIENT_GRANT;
    }
    MEMBER_FUNDS.saturating_add(Params::network().self_bond_min)
}

/// The network preset with its money, and with its long terms shortened in proportion. The pace of blocks and
/// the deadlines of jobs, which last seconds in reality, are those of other simulated clusters.
fn params() -> Params {
    let preset = Params::network();
    let time = |term: TimeMs| TimeMs(term.0 / SPEED);
    let blocks = |term: u64| term * BLOCKS_PER_DAY / PRESET_BLOCKS_PER_DAY;
    Params {
        access: Access::Members,
        self_bond_min: preset.self_bond_min,
        wrong_slash_min: preset.wrong_slash_min,
        deposit_per_gib: preset.deposit_per_gib,
        registry_bytes_max: preset.registry_bytes_max,
        // A simulated job stands for a day of one job a second.
        seat_base: preset.seat_base.share(SECONDS_PER_DAY, 1),
        reward_divisor: preset.reward_divisor / SPEED,
        unbonding_blocks: blocks(preset.unbonding_blocks),
        unbonding_ms: time(preset.unbonding_ms),
        evidence_age_blocks: blocks(preset.evidence_age_blocks),
        evidence_age_ms: time(preset.evidence_age_ms),
        slash_hold_blocks: blocks(preset.slash_hold_blocks),
        slash_hold_ms: time(preset.slash_hold_ms),
        voting_blocks: blocks(preset.voting_blocks),
        voting_ms: time(preset.voting_ms),
        timelock_blocks: blocks(preset.timelock_blocks),
        timelock_ms: time(preset.timelock_ms),
        pause_blocks: blocks(preset.pause_blocks),
        pause_ms: time(preset.pause_ms),
        model_idle_ms: time(preset.model_idle_ms),
        queue_jobs_max: preset.queue_jobs_max,
        short_capacity: preset.short_capacity,
        ..cluster_params()
    }
}

/// The genesis of a single founder. The treasury and its balance are those of the production rules.
fn founder_genesis(seed: u64, keys: &Keyring) -> Genesis {
    let params = params();
    let base = genesis(seed, keys, params.clone(), &[params.self_bond_min], &[]);
    let template = RulesTemplate {
        chain_name: &base.chain_name,
        time: base.time_ms,
        protocol: base.protocol,
        reward_pool: params.self_bond_min.share(10, 1),
        params: &params,
    };
    let rules = read_rules(template.to_string().as_bytes());
    let rules = rules.unwrap_or_else(|error| panic!("the rules of a consortium: {error}"));
    let account = keys.public(KeyPurpose::Operator, FOUNDER).address();
    let name = operator_name(FOUNDER);
    Genesis {
        reward_pool: rules.reward_pool,
        treasury: rules.treasury,
        accounts: vec![GenesisAccount { address: account, balance: founder_balance(&params) }],
        members: vec![GenesisMember { name, account, may_validate: true, wallets: Vec::new() }],
        ..base
    }
}

pub(in crate::ledger_app) fn cluster(
    plan: &SimulationPlan,
    keys: &Keyring,
    rng: &mut Rng,
) -> ClusterState {
    let genesis = founder_genesis(plan.seed, keys);
    // The registration is the first transaction of a newcomer, so it has the nonce 0, like a founder's.
    let id_of = |firm| {
        ValidatorId::derive(
            &genesis.chain_id,
            &keys.public(KeyPurpose::Operator, firm).address(),
            0,
        )
    };
    let ids: Vec<ValidatorId> = (0..FIRMS).map(id_of).collect();
    let consortium = Consortium::new(keys, YearChecks::new(&genesis, ids.clone()), rng);
    let mut host = HostPlan::RELIABLE;
    host.download_ms_max = DOWNLOAD_MS_MAX;
    let hosts = vec![host; FIRMS];
    let scenario = Scenario { hosts, actions: Vec::new(), min_height: 0 };
    let honest = ids.iter().copied().collect();
    let facts = RunFacts::new(plan, ids, honest, None, scenario);
    ClusterState {
        consortium: Some(consortium),
        ..ClusterState::at_genesis(plan, keys, genesis, facts)
    }
}

/// The faults that do not depend on the story, and last all year: lost and late messages, skewed clocks, and
/// about once in three weeks a node that is cut off for up to a day.
pub(crate) fn plan(seed: u64, signatures: Signatures) -> SimulationPlan {
    let mut rng = Rng::new(seed).fork(u32::from_be_bytes(*b"year").into());
    let calm =
        SimulationSetup { nodes: FIRMS, heights: 1, profile: FaultProfile::Calm, signatures };
    let mut plan = SimulationPlan::draw(seed, calm);
    plan.is_consortium = true;
    plan.profile = FaultProfile::Crash;
    plan.gst = Micros::from_ms(YEAR_MS);
    plan.before.loss_permille = rng.below(30);
    plan.before.delay_max = Micros::from_ms(rng.between(25, 80));
    for skew_ms in &mut plan.skew_ms {
        *skew_ms = rng.below(1_000).cast_signed() - 500;
    }
    let mut from_ms = rng.below(42 * DAY_MS);
    while from_ms + DAY_MS < YEAR_MS {
        let isolated = rng.index(FIRMS);
        let until_ms = from_ms + rng.below(DAY_MS);
        plan.partitions.push(Partition {
            from: Micros::from_ms(from_ms),
            until: Micros::from_ms(until_ms),
            side: (0..FIRMS).map(|firm| firm == isolated).collect(),
            one_way: false,
        });
        from_ms = until_ms + rng.below(42 * DAY_MS);
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortened_terms_keep_their_lengths_in_days() {
        let params = params();
        assert_eq!(params.check(), Ok(()));
        let terms =
            [params.voting_ms, params.slash_hold_ms, params.unbonding_ms, params.model_idle_ms];
        assert_eq!(terms.map(|term| term.0 / DAY_MS), [7, 14, 21, 90]);
    }
}
