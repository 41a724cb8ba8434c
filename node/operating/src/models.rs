//! What a newcomer on a members' chain is told about the models. Its node fetches them before it gets voting
//! power. One for which its host lacks the memory stops working if too few of the larger set can run it.

use std::collections::BTreeSet;

use anyhow::Result;
use palisade_api::pool::WorkerPool;
use palisade_api::printable;
use palisade_api::registry::{ModelState, RegistryEntry};
use palisade_api::status::Status;
use palisade_api::validators::Joining;
use palisade_home::ChainGenesis;
use palisade_membership::grants::minimum_bond;
use palisade_protocol::digest::Digest;
use palisade_protocol::params::Access;
use palisade_protocol::units::Amount;
use palisade_sdk::{ModelHandle, Transport};
use palisade_terminal::{Task, note, notice};

use crate::host::Host;

/// Names the models that this host would stop. The chain can tell only after the registration, when little
/// time is left, so this goes by the node's configuration, or by the memory of its workers.
pub(crate) fn warn_before_bonding(
    host: Host<'_>,
    node: &Transport,
    chain: &ChainGenesis,
    status: &Status,
) -> Result<()> {
    let params = &chain.genesis.params;
    if params.access == Access::Open {
        return Ok(());
    }
    let mut capacity = host.config()?.config.sandbox.resources().capacity;
    let Some(memory_bytes) = memory_for_models(status.pool.as_ref(), capacity.memory_bytes) else {
        return Ok(());
    };
    capacity.memory_bytes = memory_bytes;
    let bytes_max = capacity.model_bytes_max(params);
    let own_power = minimum_bond(node)?;
    let is_stopped = |entry: &&RegistryEntry| {
        entry.state == ModelState::Ready
            && entry.size.is_some_and(|size| size > bytes_max)
            && !stays_ready(entry.held_power, entry.total_power, own_power)
    };
    for entry in node.registry(None)?.models.iter().filter(is_stopped) {
        warn_of_stop(node, &entry.root);
    }
    Ok(())
}

/// `None` for a pool that has no worker yet.
fn memory_for_models(pool: Option<&WorkerPool>, host_bytes: u64) -> Option<u64> {
    pool.map_or(Some(host_bytes), |pool| pool.memory_bytes)
}

/// Whether the holders of a model are still enough when a validator that cannot run it has entered the set.
fn stays_ready(held: Amount, total: Amount, newcomer: Amount) -> bool {
    held > Access::Members.contested_threshold().of(total.saturating_add(newcomer))
}

fn warn_of_stop(node: &Transport, root: &Digest) {
    let manifest = ModelHandle::find(node, root).ok();
    let name = manifest.map(|it| format!(" ({})", printable(&it.name))).unwrap_or_default();
    notice(&format!(
        "warning: the model {root}{name} would STOP for all members once this validator is active, because \
         this host lacks the memory for it\n\
         next: to prevent that, interrupt this command, stop the node, give it more memory (palisade node check \
         says how much), and repeat the command"
    ));
}

/// Shows how far the node of a registered newcomer is with the models.
#[derive(Default)]
pub(crate) struct ModelProgress {
    /// With the number of bytes that it counts to.
    task: Option<(u64, Task)>,
    last_line: String,
    warned_of: BTreeSet<Digest>,
}

impl ModelProgress {
    /// Shows what has changed, and returns whether the node is fetching models.
    pub(crate) fn show(&mut self, node: &Transport, status: &Status) -> Result<bool> {
        let own = status.validator.map(|id| node.validator(&id.to_text())).transpose()?;
        let Some(joining) = own.and_then(|details| details.validator.joining) else {
            self.task = None;
            return Ok(false);
        };
        for root in &joining.models_stopped {
            if self.warned_of.insert(*root) {
                warn_of_stop(node, root);
            }
        }
        let line = format!("models: {}", describe_models(&joining));
        if joining.models_needed > 0 && line != self.last_line {
            note(&line);
            self.last_line = line;
        }
        let is_fetching = joining.models_held < joining.models_needed;
        let total = joining.bytes_needed;
        self.task.take_if(|(earlier, _)| !is_fetching || *earlier != total);
        if is_fetching {
            let start = || (total, Task::bytes("fetching the models", total));
            self.task.get_or_insert_with(start).1.set(joining.bytes_held);
        }
        Ok(is_fetching)
    }
}

const MIB: u64 = 1 << 20;

/// How far a newcomer is with the models that it must hold before it gets voting power.
pub fn describe_models(joining: &Joining) -> String {
    format!(
        "{} of {} fetched, {} of {} MiB",
        joining.models_held,
        joining.models_needed,
        joining.bytes_held.div_ceil(MIB),
        joining.bytes_needed.div_ceil(MIB)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_with_workers_is_judged_by_their_memory() {
        let pool = WorkerPool { memory_bytes: Some(2), ..WorkerPool::default() };
        assert_eq!(memory_for_models(Some(&pool), 9), Some(2));
        assert_eq!(memory_for_models(Some(&WorkerPool::default()), 9), None);
        assert_eq!(memory_for_models(None, 9), Some(9));
    }

    #[test]
    fn a_small_host_stops_a_model_unless_three_others_hold_it() {
        let stays =
            |held, total| stays_ready(Amount::pal(held), Amount::pal(total), Amount::pal(1));
        assert!(!stays(1, 1));
        assert!(!stays(2, 2));
        assert!(stays(3, 3));
        assert!(!stays(3, 4));
    }
}
