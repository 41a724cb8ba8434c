//! What a newcomer on a members' chain is told about the models. Its node fetches them before it gets voting
//! power. One for which its host lacks the memory stops working if too few of the larger set can run it.

use std::collections::BTreeSet;

use anyhow::Result;
use palisade_api::pool::WorkerPool;
use palisade_api::printable;
use palisade_api::registry::{ModelState, RegistryEntry};
use palisade_api::status::Status;
use palisade_home::ChainGenesis;
use palisade_protocol::digest::Digest;
use palisade_protocol::params::Access;
use palisade_protocol::units::Amount;
use palisade_sdk::ModelHandle;
use palisade_terminal::Task;

use crate::client::node_client::NodeClient;
use crate::cmd::member;
use crate::context::Context;
use crate::operator::validator::describe_models;

/// Names the models that this host would stop. The chain can tell only after the registration, when little
/// time is left, so this goes by the node's configuration, or by the memory of its workers.
pub(super) fn warn_before_bonding(
    context: &Context,
    node: &NodeClient,
    chain: &ChainGenesis,
    status: &Status,
) -> Result<()> {
    let params = &chain.genesis.params;
    if params.access == Access::Open {
        return Ok(());
    }
    let mut capacity = context.checked_config()?.config.sandbox.resources().capacity;
    let Some(memory_bytes) = memory_for_models(status.pool.as_ref(), capacity.memory_bytes) else {
        return Ok(());
    };
    capacity.memory_bytes = memory_bytes;
    let bytes_max = capacity.model_bytes_max(params);
    let own_power = member::minimum_bond(node)?;
    let is_stopped = |entry: &&RegistryEntry| {
        entry.state == ModelState::Ready
            && entry.size.is_some_and(|size| size > bytes_max)
            && !stays_ready(entry.held_power, entry.total_power, own_power)
    };
    for entry in node.transport.registry(None)?.models.iter().filter(is_stopped) {
        warn_of_stop(context, node, &entry.root);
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

fn warn_of_stop(context: &Context, node: &NodeClient, root: &Digest) {
    let manifest = ModelHandle::find(&node.transport, root).ok();
    let name = manifest.map(|it| format!(" ({})", printable(&it.name))).unwrap_or_default();
    context.output.notice(&format!(
        "warning: the model {root}{name} would STOP for all members once this validator is active, because \
         this host lacks the memory for it\n\
         next: to prevent that, interrupt this command, stop the node, give it more memory (palisade node check \
         says how much), and repeat the command"
    ));
}

/// Shows how far the node of a registered newcomer is with the models.
#[derive(Default)]
pub(in crate::cmd) struct ModelProgress {
    /// With the number of bytes that it counts to.
    task: Option<(u64, Task)>,
    last_line: String,
    warned_of: BTreeSet<Digest>,
}

impl ModelProgress {
    /// Shows what has changed, and returns whether the node is fetching models.
    pub(in crate::cmd) fn show(
        &mut self,
        context: &Context,
        node: &NodeClient,
        status: &Status,
    ) -> Result<bool> {
        let own = status.validator.map(|id| node.transport.validator(&id.to_text())).transpose()?;
        let Some(joining) = own.and_then(|details| details.validator.joining) else {
            self.task = None;
            return Ok(false);
        };
        for root in &joining.models_stopped {
            if self.warned_of.insert(*root) {
                warn_of_stop(context, node, root);
            }
        }
        let line = format!("models: {}", describe_models(&joining));
        if joining.models_needed > 0 && line != self.last_line {
            context.output.progress(&line);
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
