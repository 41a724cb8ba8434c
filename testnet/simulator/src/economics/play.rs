//! Plays one batch of jobs under one strategy, on a chain of its own.

use palisade_protocol::digest::sha256;
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::BLOCK_TIME_STEP_MS_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{CancelJob, TxBody};
use palisade_protocol::units::{Fuel, TimeMs};

use super::chain::{ChainSetup, TxSigner, model};
use super::network::{JobNetwork, JobTotals};
use super::strategy::{AttackerBehaviour, MEMBERS_CLIENT, SeatTactic, Strategy, ValidatorGroup};

/// Fuel limit of a measured job: a tenth of a second.
pub(super) const FUEL: Fuel = Fuel(100_000_000);
/// Jobs that are submitted in one block, so that a validator has several open seats at once.
const JOBS_PER_BLOCK: u64 = 4;
/// Number of job ids among which the members' client chooses.
const VARIANTS: u8 = 16;
/// Longer than a batch, and short enough to wait for at its end.
const SLASH_HOLD: TimeMs = TimeMs(300_000);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct BatchResult {
    /// In upal.
    pub(super) profit: i64,
    /// Of `Strategy::client`.
    pub(super) totals: JobTotals,
}

/// A classifier, whose load takes less than a block.
pub(super) fn small_model() -> ManifestRef {
    model(20 << 10, 0)
}

pub(super) fn play_batch(
    strategy: &Strategy,
    access: Access,
    validators: usize,
    jobs: u64,
    seed: u64,
) -> Result<BatchResult, String> {
    let (members, bonds) = strategy.group.bonds(validators);
    let mut setup = ChainSetup::new(seed, bonds);
    setup.params.access = access;
    setup.params.slash_hold_blocks = 1;
    setup.params.slash_hold_ms = SLASH_HOLD;
    let mut network = JobNetwork::new(setup, members, AttackerBehaviour::HONEST)?;
    let others = &network.chain.validators[members..];
    match strategy.group {
        ValidatorGroup::ThirdBesideDecliner => network.hosts.decliner = others.last().copied(),
        // The rest then have less than half of the power. One validator alone could not form a call.
        ValidatorGroup::ThirdBesideDrained => {
            network.hosts.drained = others[..(others.len() / 4 + 1).min(others.len() - 2)].to_vec();
        }
        _ => {}
    }
    network.publish(TxSigner::Ordinary, &[small_model()])?;
    // Up to here the chain is that of the baseline, so that both get the same job ids.
    network.hosts.conduct = strategy.conduct();
    let wealth_before = network.attacker_wealth();

    for number in 1..=jobs {
        submit(&mut network, strategy);
        if number.is_multiple_of(JOBS_PER_BLOCK) {
            network.add_block()?;
        }
    }
    network.finish_jobs()?;
    network.interval = TimeMs(BLOCK_TIME_STEP_MS_MAX - 1);
    network.run_until(|chain| chain.state.held_slashes.is_empty())?;
    let profit = network.attacker_wealth() - wealth_before;
    Ok(BatchResult { profit, totals: network.totals(strategy.client) })
}

/// Sends the next measured job, and the spam that comes with it.
fn submit(network: &mut JobNetwork, strategy: &Strategy) {
    let chain = &mut network.chain;
    let client = strategy.client;
    let mut spec = chain.spec(small_model(), FUEL);
    if client == MEMBERS_CLIENT {
        let member_seats = |spec: &JobSpec| {
            let seats = chain.state.likely_seats(&chain.job_id(client, spec), &spec.model_root());
            seats.iter().filter(|id| network.hosts.members.contains(id)).count()
        };
        let input = |variant| ManifestRef::new(spec.input.file_bytes, sha256(&[variant]));
        let variants =
            (0..VARIANTS).map(|variant| JobSpec { input: input(variant), ..spec.clone() });
        spec = variants.max_by_key(member_seats).unwrap_or(spec);
    }
    chain.submit(client, spec.clone());
    if strategy.behaviour == SeatTactic::Spam {
        let cancel = CancelJob { job: chain.job_id(MEMBERS_CLIENT, &spec) };
        chain.submit(MEMBERS_CLIENT, spec);
        chain.send(MEMBERS_CLIENT, TxBody::CancelJob(cancel));
    }
}
