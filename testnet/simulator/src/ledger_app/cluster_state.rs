//! State that all nodes of a ledger simulation share: the genesis, the set of honest validators,
//! the simulated clients and the state of the invariant checks. A `member` here is the index of a
//! validator that has a node. The named members of the chain are in `membership`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use palisade_actors::verified_txs::VerifiedTxs;
use palisade_ledger::{AppliedBlock, State};
use palisade_protocol::digest::{BlockId, Digest, EvidenceId, TxId, ValidatorId};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::units::{Amount, Height, TimeMs};

use super::clients::{Clients, upgrade};
use super::consortium::Consortium;
use super::invariants::LedgerChecks;
use super::membership::Membership;
use super::scenario::{Scenario, rotations};
use crate::genesis::{cluster_params, genesis};
use crate::keys::Keyring;
use crate::plan::{Collusion, SimulatedRole, SimulationPlan};
use crate::rng::Rng;

/// Self-bond in PAL for each unit of voting power in the `SimulationPlan`.
const PAL_PER_POWER: u64 = 100;
/// Balance of each client at genesis, except `Clients::RICH`.
const BALANCE: Amount = Amount::pal(50);

/// An equivocation of which an honest node has stored evidence.
#[derive(Clone, Debug)]
pub(super) struct ProvenOffence {
    pub(super) validator: ValidatorId,
    pub(super) height: Height,
    /// Whether it was found after its evidence had expired.
    pub(super) late: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct BlockFacts {
    pub(super) builder: ValidatorId,
    /// The time in its header.
    pub(super) time: TimeMs,
    /// The virtual time at which the first node committed it.
    pub(super) committed_ms: u64,
}

/// Facts about the run that the invariant checks and the simulated hosts use.
#[derive(Debug)]
pub(super) struct RunFacts {
    /// The id of each validator that has a node: those of the first set, and the [`Membership::newcomer`].
    pub(super) validators: Vec<ValidatorId>,
    /// `None` if nobody on the chain has a name.
    pub(super) membership: Option<Membership>,
    pub(super) collusion: Option<Collusion>,
    /// The members that `draw_byzantine` has not picked. Every other validator counts as faulty,
    /// including one that registers without a node.
    pub(super) honest: BTreeSet<ValidatorId>,
    pub(super) scenario: Scenario,
    /// The global stabilisation time (GST), after which the network is reliable.
    pub(super) gst_ms: u64,
    pub(super) blocks: BTreeMap<Height, BlockFacts>,
    proven_offences: BTreeMap<EvidenceId, ProvenOffence>,
    /// The fee of each `SubmitEvidence` transaction with forged signatures that a byzantine
    /// proposer has put into its block.
    forged_reports: BTreeMap<TxId, Amount>,
}

impl RunFacts {
    pub(super) fn new(
        plan: &SimulationPlan,
        validators: Vec<ValidatorId>,
        honest: BTreeSet<ValidatorId>,
        membership: Option<Membership>,
        scenario: Scenario,
    ) -> Self {
        Self {
            honest,
            validators,
            membership,
            collusion: plan.collusion,
            scenario,
            gst_ms: plan.gst.ms(),
            blocks: BTreeMap::new(),
            proven_offences: BTreeMap::new(),
            forged_reports: BTreeMap::new(),
        }
    }

    pub(super) fn is_honest(&self, id: &ValidatorId) -> bool {
        self.honest.contains(id)
    }

    pub(super) fn is_honest_member(&self, member: usize) -> bool {
        self.validators.get(member).is_some_and(|id| self.honest.contains(id))
    }

    pub(super) fn colluders(&self) -> Option<[ValidatorId; 2]> {
        Some(self.collusion?.colluders.map(|(index, _)| self.validators[index]))
    }

    pub(super) fn block(&self, height: Height) -> Option<BlockFacts> {
        self.blocks.get(&height).copied()
    }

    fn record_proven_offence(&mut self, id: EvidenceId, proof: ProvenOffence) {
        let known = self.proven_offences.entry(id).or_insert_with(|| proof.clone());
        // The offence is late only if every node found it late.
        known.late &= proof.late;
    }

    pub(super) fn proven_offences(&self) -> impl Iterator<Item = &ProvenOffence> {
        self.proven_offences.values()
    }

    pub(super) fn record_forged_report(&mut self, id: TxId, fee: Amount) {
        self.forged_reports.insert(id, fee);
    }

    pub(super) fn fee_of_forged_report(&self, id: &TxId) -> Option<Amount> {
        self.forged_reports.get(id).copied()
    }

    /// Whether faulty validators hold less than a third of the sum of `powers`.
    pub(super) fn is_safe(&self, powers: impl IntoIterator<Item = (ValidatorId, u64)>) -> bool {
        let mut faulty = 0_u128;
        let mut total = 0_u128;
        for (id, power) in powers {
            total += u128::from(power);
            if !self.honest.contains(&id) {
                faulty += u128::from(power);
            }
        }
        faulty * 3 < total
    }
}

#[derive(Debug)]
pub(crate) struct ClusterState {
    pub(super) genesis: Genesis,
    pub(super) genesis_state: State,
    /// Cache of transactions with verified signatures. All nodes share it to save time.
    pub(super) verified: VerifiedTxs,
    pub(super) facts: RunFacts,
    pub(super) checks: LedgerChecks,
    pub(super) clients: Clients,
    /// If the run has one, its members act in place of `clients`.
    pub(super) consortium: Option<Consortium>,
    /// The ledger state after the highest block that any node has committed.
    pub(super) newest: State,
    /// The result of executing each block, cached for nodes that replay their block log.
    pub(super) applied: BTreeMap<BlockId, Arc<AppliedBlock>>,
    /// The virtual time of the latest start of any node's process.
    pub(super) last_start_ms: u64,
    /// The last height that each node's workflows have processed.
    pub(super) processed_heights: Vec<Height>,
    /// The roots of the models on each node's disk.
    pub(super) stored_models: Vec<BTreeSet<Digest>>,
    /// Whether faulty validators have come to hold a third of a validator set.
    pub(super) is_inconclusive: bool,
    /// Whether the clients have finished and no job is open.
    pub(super) is_done: bool,
}

/// Serial number of the keys with which a validator signs the next height: 0 at first, plus 1 per rotation.
pub(super) fn key_serial(state: &State, id: &ValidatorId) -> u32 {
    let keys = state.keys_at(id, state.height().next());
    keys.map_or(0, |keys| keys.serial)
}

/// For each member, whether it misbehaves in jobs. These are the members without `SimulatedRole::Honest`. If
/// there are none, four runs in five pick random members that together hold less than a third of
/// the power.
///
/// A member with `SimulatedRole::BadDisk` is thus honest for the consensus checks but faulty for the ledger
/// checks, which accept that it is slashed.
fn draw_byzantine(plan: &SimulationPlan, rng: &mut Rng) -> Vec<bool> {
    if let Some(collusion) = plan.collusion {
        return (0..plan.members).map(|member| collusion.cheat_of(member).is_some()).collect();
    }
    let is_faulty = |member: usize| plan.role(member) != SimulatedRole::Honest;
    let mut byzantine: Vec<bool> = (0..plan.members).map(is_faulty).collect();
    if byzantine.contains(&true) || rng.chance_permille(200) {
        return byzantine;
    }
    let total: u64 = plan.power.iter().sum();
    let mut picked_power = 0;
    let mut candidates: Vec<usize> = (0..plan.members).collect();
    while !candidates.is_empty() {
        let member = candidates.swap_remove(rng.index(candidates.len()));
        picked_power += plan.power.get(member).copied().unwrap_or(0);
        if picked_power * 3 >= total {
            break;
        }
        if let Some(is_byzantine) = byzantine.get_mut(member) {
            *is_byzantine = true;
        }
    }
    byzantine
}

fn draw_scenario(
    plan: &SimulationPlan,
    byzantine: &[bool],
    membership: Option<Membership>,
    rng: &mut Rng,
) -> Scenario {
    // Clients act until six seconds after GST.
    let span_ms = plan.gst.ms() + 6_000;
    let mut scenario = Scenario::draw(byzantine, span_ms, rng);
    scenario.actions.extend(rotations(plan, span_ms));
    if membership.is_some() {
        scenario.actions.extend(Membership::steps(span_ms));
    }
    scenario
}

impl ClusterState {
    pub(super) fn new(plan: &SimulationPlan, keys: &Keyring, rng: &mut Rng) -> Self {
        let mut byzantine = draw_byzantine(plan, rng);
        let membership = Membership::draw(plan, &mut byzantine);
        let scenario = match plan.collusion {
            Some(collusion) => Scenario::of_collusion(&collusion),
            None => draw_scenario(plan, &byzantine, membership, rng),
        };
        let bonds: Vec<Amount> = (0..plan.members)
            .map(|member| Amount::pal(plan.power.get(member).copied().unwrap_or(1) * PAL_PER_POWER))
            .collect();
        let mut balances = [BALANCE; Clients::ACCOUNTS];
        balances[Clients::RICH] = Amount(2 * bonds.iter().map(|bond| bond.0).sum::<u64>());
        let mut genesis = Genesis {
            reward_pool: Amount::pal(100),
            ..genesis(plan.seed, keys, cluster_params(), &bonds, &balances)
        };
        upgrade::draw_protocol(plan, &mut genesis);
        if plan.collusion.is_some() {
            // Otherwise a colluder that has missed its first turn would get no seat in the whole run.
            genesis.params.pass_over_ms = TimeMs(1);
        }
        let ids = genesis.validators.iter();
        let validators: Vec<ValidatorId> = ids.map(|row| row.id(&genesis.chain_id)).collect();
        if let Some(membership) = membership {
            membership.add_to(&mut genesis, plan, keys);
        }
        let honest = validators
            .iter()
            .zip(&byzantine)
            .filter(|(_, is_byzantine)| !**is_byzantine)
            .map(|(id, _)| *id)
            .collect();
        let facts = RunFacts::new(plan, validators, honest, membership, scenario);
        Self::at_genesis(plan, keys, genesis, facts)
    }

    pub(super) fn at_genesis(
        plan: &SimulationPlan,
        keys: &Keyring,
        genesis: Genesis,
        facts: RunFacts,
    ) -> Self {
        // `State::genesis` always accepts a genesis of this size.
        let genesis_state =
            State::genesis(&genesis).unwrap_or_else(|error| panic!("genesis: {error}"));
        Self {
            checks: LedgerChecks::new(&genesis, &genesis_state),
            verified: VerifiedTxs::default(),
            clients: Clients::new(keys, plan.members, facts.scenario.actions.len()),
            consortium: None,
            newest: genesis_state.clone(),
            applied: BTreeMap::new(),
            last_start_ms: 0,
            processed_heights: vec![Height::ZERO; plan.nodes()],
            stored_models: vec![BTreeSet::new(); plan.nodes()],
            is_inconclusive: false,
            is_done: false,
            genesis,
            genesis_state,
            facts,
        }
    }

    /// Records an equivocation that an honest node can prove, and restarts the limited time for
    /// which the run waits for its punishment (`clients::is_done`).
    pub(super) fn record_proven_offence(&mut self, id: EvidenceId, proof: ProvenOffence) {
        self.facts.record_proven_offence(id, proof);
        self.clients.restart_idle_time();
        self.is_done = false;
    }
}
