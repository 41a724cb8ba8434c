//! The parameters and the genesis of a simulated chain.

use palisade_protocol::digest::ChainId;
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use palisade_protocol::genesis::{Genesis, GenesisAccount, GenesisValidator};
use palisade_protocol::limits::{COUNTED_BYTES_MIN, VALIDATORS_MAX};
use palisade_protocol::merkle::Frontier;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Fuel, TimeMs};

use crate::app::START_MS;
use crate::keys::{KeyPurpose, Keyring};

const OPERATOR_BALANCE: Amount = Amount::pal(50);

/// The parameters of simulated clusters. Blocks are slow and periods are short, so that a run of few
/// blocks sees faults, the end of holds and unbonding, and the deletion of records and idle models.
pub(crate) fn cluster_params() -> Params {
    Params {
        block_interval_ms: TimeMs(500),
        idle_block_interval_ms: TimeMs(500),
        validators_max: VALIDATORS_MAX as u64,
        self_bond_min: Amount::pal(50),
        activation_blocks: 2,
        unbonding_blocks: 24,
        unbonding_ms: TimeMs(8_000),
        evidence_age_blocks: 14,
        evidence_age_ms: TimeMs(7_000),
        seat_slack_blocks: 4,
        file_wait_blocks: 4,
        reveal_blocks: 6,
        fuel_per_block: Fuel(500_000_000),
        short_capacity: Fuel(700_000_000),
        job_fuel_max: Fuel(500_000_000),
        // Models and inputs are references without files here, each with a length of one byte.
        model_bytes_max: 1,
        input_bytes_max: 1,
        slash_hold_blocks: 6,
        voting_blocks: 3,
        voting_ms: TimeMs(1_250),
        timelock_blocks: 3,
        timelock_ms: TimeMs(1_250),
        pause_blocks: 4,
        pause_ms: TimeMs(2_000),
        reward_divisor: 1_000,
        slash_hold_ms: TimeMs(2_500),
        queue_jobs_max: 6,
        // Nine models fit.
        registry_bytes_max: 10 * COUNTED_BYTES_MIN,
        deposit_per_gib: Amount::pal(1),
        model_idle_ms: TimeMs(6_000),
        model_warm_ms: TimeMs(3_000),
        job_record_blocks: 16,
        ..Params::local()
    }
}

/// Validator `i` bonds `bonds[i]`, and client `i` owns `balances[i]`. Both use the keys with index `i`.
pub(crate) fn genesis(
    seed: u64,
    keys: &Keyring,
    params: Params,
    bonds: &[Amount],
    balances: &[Amount],
) -> Genesis {
    let address = |purpose, index| keys.public(purpose, index).address();
    let validators = bonds.iter().enumerate().map(|(index, bond)| GenesisValidator {
        moniker: format!("n{index}"),
        operator: address(KeyPurpose::Operator, index),
        consensus_pk: keys.public(KeyPurpose::Consensus, index),
        session_pk: keys.public(KeyPurpose::Session, index),
        // The peer id is a placeholder, because the simulation does not use libp2p.
        peer_id: "16Uiu2HAm".to_owned(),
        self_bond: *bond,
        payout: None,
    });
    let clients =
        (0..).map(|index| address(KeyPurpose::Client, index)).zip(balances.iter().copied());
    let operators =
        (0..bonds.len()).map(|index| (address(KeyPurpose::Operator, index), OPERATOR_BALANCE));
    let accounts =
        clients.chain(operators).map(|(address, balance)| GenesisAccount { address, balance });
    Genesis {
        chain_id: ChainId::of_genesis(&seed.to_be_bytes()),
        chain_name: "palisade-simulated".to_owned(),
        time_ms: TimeMs(START_MS),
        conformance: CONFORMANCE_DIGEST,
        history: Frontier::new(),
        models: Vec::new(),
        members: Vec::new(),
        listings: Vec::new(),
        protocol: palisade_ledger::PROTOCOL_VERSION,
        reward_pool: Amount::ZERO,
        treasury: Amount::ZERO,
        guardian: None,
        params,
        accounts: accounts.collect(),
        validators: validators.collect(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_parameters_of_clusters_are_valid() {
        assert_eq!(super::cluster_params().check(), Ok(()));
    }
}
