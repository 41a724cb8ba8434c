//! Measures how many jobs a second the rules allow on the network preset: the limits on blocks,
//! transactions, reports, nonces and capacity. Time is block time, so the host does not matter.

use palisade_protocol::events::Event;
use palisade_protocol::limits::NONCE_AHEAD_MAX;
use palisade_protocol::units::Fuel;
use serde::Serialize;

use super::chain::{ChainSetup, TxSigner};
use super::network::JobNetwork;
use super::play::small_model;
use super::strategy::{AttackerBehaviour, ValidatorGroup};

/// Fuel limit of a small job: a millisecond, which is ample for a small classifier.
const SMALL_FUEL: Fuel = Fuel(1_000_000);
/// Blocks until the reports are full.
const WARM_UP_BLOCKS: u64 = 4;
/// The least rate of small jobs that passes.
pub(super) const JOBS_PER_SECOND_MIN: u64 = 200;

/// A network of equal validators, and its load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct ThroughputCase {
    pub(super) validators: usize,
    /// The number of validators that have `hosts` hosts. The others have one.
    pub(super) pools: usize,
    pub(super) hosts: u16,
    pub(super) clients: usize,
    /// The fuel limit of each job.
    pub(super) fuel: u64,
}

const SMALL: ThroughputCase =
    ThroughputCase { validators: 4, pools: 0, hosts: 1, clients: 1, fuel: SMALL_FUEL.0 };
pub(super) const SMALL_JOBS: [ThroughputCase; 2] =
    [SMALL, ThroughputCase { validators: 10, ..SMALL }];
const LARGE_NETWORK: ThroughputCase =
    ThroughputCase { validators: 32, pools: 32, hosts: 100, clients: 3, ..SMALL };
/// Jobs for which the hosts are the limit.
pub(super) const SCALING: [ThroughputCase; 4] = {
    let single = ThroughputCase { fuel: 400_000_000, ..SMALL };
    [
        single,
        ThroughputCase { pools: 1, hosts: 4, ..single },
        ThroughputCase { pools: 4, hosts: 4, ..single },
        ThroughputCase { pools: 4, hosts: 8, ..single },
    ]
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct ThroughputRow {
    #[serde(flatten)]
    pub(super) case: ThroughputCase,
    /// Jobs that were settled, with payment, in a second of block time.
    pub(super) jobs_per_second: u64,
    /// The most bytes of transactions in one block.
    pub(super) block_bytes_max: usize,
}

/// Serialises as `palisade.throughput/1`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ThroughputReport {
    schema: &'static str,
    pub(super) rows: Vec<ThroughputRow>,
    /// The rows with fewer than 200 small jobs a second.
    pub violations: Vec<String>,
}

/// Measures over this many blocks.
///
/// # Errors
/// If the ledger refuses a valid transaction or breaks an invariant.
pub fn throughput(blocks: u64, seed: u64) -> Result<ThroughputReport, String> {
    let cases = SMALL_JOBS.into_iter().chain([LARGE_NETWORK]).chain(SCALING);
    let rows: Vec<_> = cases.map(|case| measure(case, blocks, seed)).collect::<Result<_, _>>()?;
    let small = rows.iter().filter(|row| row.case.fuel == SMALL_FUEL.0);
    let slow = small.filter(|row| row.jobs_per_second < JOBS_PER_SECOND_MIN);
    let violations = slow
        .map(|row| {
            format!("{} validators: under {JOBS_PER_SECOND_MIN} jobs a second", row.case.validators)
        })
        .collect();
    Ok(ThroughputReport { schema: "palisade.throughput/1", rows, violations })
}

/// Each client keeps as many jobs without a result as it may have nonces ahead.
pub(super) fn measure(
    case: ThroughputCase,
    blocks: u64,
    seed: u64,
) -> Result<ThroughputRow, String> {
    let (_, bonds) = ValidatorGroup::One.bonds(case.validators);
    let setup = ChainSetup { attacker_accounts: case.clients, ..ChainSetup::new(seed, bonds) };
    let mut network = JobNetwork::new(setup, 0, AttackerBehaviour::HONEST)?;
    network.hosts.pools =
        network.chain.validators[..case.pools].iter().map(|id| (*id, case.hosts)).collect();
    network.publish(TxSigner::Ordinary, &[small_model()])?;
    let mut paid_jobs = 0;
    for block in 0..WARM_UP_BLOCKS + blocks {
        let chain = &mut network.chain;
        // Only the attacker has several accounts. It sends ordinary jobs here.
        for client in (0..case.clients).map(TxSigner::Attacker) {
            let (unfinished, _) = chain.state.unfinished_of(&chain.address(client));
            for _ in u64::from(unfinished)..NONCE_AHEAD_MAX {
                chain.submit(client, chain.spec(small_model(), Fuel(case.fuel)));
            }
        }
        let events = network.add_block()?;
        if block >= WARM_UP_BLOCKS {
            let is_paid = |event: &&Event| matches!(event, Event::TraceRevealed { .. });
            paid_jobs += events.iter().filter(is_paid).count() as u64;
        }
    }
    let interval = network.interval;
    let block_bytes_max = network.chain.block_bytes_max;
    let jobs_per_second = paid_jobs * 1_000 / (blocks * interval.0).max(1);
    Ok(ThroughputRow { case, jobs_per_second, block_bytes_max })
}
