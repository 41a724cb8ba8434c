//! Compares the node's history with the checkpoint that its operator trusts.

use std::sync::Arc;

use palisade_protocol::history::Checkpoint;
use palisade_storage::history::HistoryStore;
use tokio::sync::watch;

use crate::snapshot::ChainSnapshot;
use crate::supervisor::{Fatal, HaltReason, Supervisor};

/// Fails if the history contradicts the checkpoint. One that is shorter, or has gaps, does not.
pub(super) fn compare(history: &HistoryStore, trusted: Checkpoint) -> Result<(), Fatal> {
    match history.checkpoint(trusted.size) {
        Ok(own) if own != trusted => Err(Fatal::new(
            HaltReason::Configuration,
            format!("node.checkpoint: the history of this node has {own}, not {trusted}"),
        )),
        _ => Ok(()),
    }
}

/// Halts a node that has joined before its checkpoint, if its blocks do not lead there.
pub(crate) async fn confirm(
    history: HistoryStore,
    trusted: Checkpoint,
    mut snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    supervisor: Supervisor,
) {
    if snapshots.wait_for(|chain| chain.state.history().size() >= trusted.size).await.is_err() {
        return;
    }
    if let Ok(Err(fatal)) = tokio::task::spawn_blocking(move || compare(&history, trusted)).await {
        supervisor.raise(fatal);
    }
}
