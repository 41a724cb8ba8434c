//! Measures how many small jobs a second the rules allow on the network preset: the limits on blocks,
//! transactions, reports, nonces and capacity. Time is block time, so the host does not matter.

use palisade_protocol::events::Event;
use palisade_protocol::limits::NONCE_AHEAD_MAX;
use palisade_protocol::units::Fuel;
use serde::Serialize;

use super::chain::{ChainSetup, Signer};
use super::network::Network;
use super::play::small_model;
use super::strategy::{Conduct, Group};

const VALIDATORS: [usize; 2] = [4, 10];
/// Fuel limit of a job: a millisecond, which is ample for a small classifier.
const FUEL: Fuel = Fuel(1_000_000);
/// Blocks until the reports are full.
const WARM_UP_BLOCKS: u64 = 4;
/// The least rate that passes.
const JOBS_PER_SECOND_MIN: u64 = 200;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct ThroughputRow {
    pub(super) validators: usize,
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
    /// The rows with fewer than 200 jobs a second.
    pub violations: Vec<String>,
}

/// Measures over this many blocks, with four and with ten validators.
///
/// # Errors
/// If the ledger refuses a valid transaction or breaks an invariant.
pub fn throughput(blocks: u64, seed: u64) -> Result<ThroughputReport, String> {
    let rows = VALIDATORS.into_iter().map(|validators| measure(validators, blocks, seed));
    let rows: Vec<_> = rows.collect::<Result<_, _>>()?;
    let slow = rows.iter().filter(|row| row.jobs_per_second < JOBS_PER_SECOND_MIN);
    let violations = slow
        .map(|row| {
            format!("{} validators: under {JOBS_PER_SECOND_MIN} jobs a second", row.validators)
        })
        .collect();
    Ok(ThroughputReport { schema: "palisade.throughput/1", rows, violations })
}

/// One client keeps as many jobs without a result as it may have nonces ahead.
fn measure(validators: usize, blocks: u64, seed: u64) -> Result<ThroughputRow, String> {
    let (_, bonds) = Group::One.bonds(validators);
    let mut network = Network::new(ChainSetup::new(seed, bonds), 0, Conduct::HONEST)?;
    network.publish(Signer::Ordinary, &[small_model()])?;
    let client = network.chain.address(Signer::Ordinary);
    let mut paid_jobs = 0;
    for block in 0..WARM_UP_BLOCKS + blocks {
        let chain = &mut network.chain;
        let (unfinished, _) = chain.state.unfinished_of(&client);
        for _ in u64::from(unfinished)..NONCE_AHEAD_MAX {
            chain.submit(Signer::Ordinary, chain.spec(small_model(), FUEL));
        }
        let events = network.add_block()?;
        if block >= WARM_UP_BLOCKS {
            let is_paid = |event: &&Event| matches!(event, Event::TraceRevealed { .. });
            paid_jobs += events.iter().filter(is_paid).count() as u64;
        }
    }
    let (interval, block_bytes_max) = (network.interval, network.chain.block_bytes_max);
    let jobs_per_second = paid_jobs * 1_000 / (blocks * interval.0).max(1);
    Ok(ThroughputRow { validators, jobs_per_second, block_bytes_max })
}
