//! A stand-in for the background download and the storage of registered models.

use palisade_protocol::digest::Digest;

use super::PendingOperation;
use crate::app::AppContext;
use crate::ledger_app::LedgerApp;
use crate::ledger_app::cluster_state::ClusterState;
use crate::ledger_app::scenario::ScenarioJobKind;

impl LedgerApp {
    /// Deletes the files of dropped models, loses some others, and downloads those that are missing.
    pub(super) fn follow_registry(&mut self, shared: &mut ClusterState, cx: &mut AppContext<'_>) {
        let state = self.executor.state();
        let workflows = &mut self.workflows;
        let plan = workflows.plan;
        let stored = &mut shared.stored_models[cx.node];
        let loss_permille = if cx.now.ms() < plan.loses_models_until_ms { 200 } else { 0 };
        stored.retain(|root| state.models.contains(root) && !cx.rng.chance_permille(loss_permille));
        for (root, row) in state.models.iter().filter(|(root, _)| !stored.contains(*root)) {
            let is_served = match shared.consortium {
                // A newcomer gets no file before it has registered.
                Some(_) => state.may_hold_models(&self.own),
                None => ScenarioJobKind::WEIGHTED.iter().any(|kind| kind.model() == row.model),
            };
            if is_served && !workflows.pending.values().any(|it| is_download_of(it, root)) {
                let duration_ms = cx.rng.between(1, plan.download_ms_max);
                workflows.complete_after(cx, duration_ms, PendingOperation::Download(*root));
            }
        }
    }
}

fn is_download_of(operation: &PendingOperation, model: &Digest) -> bool {
    matches!(operation, PendingOperation::Download(root) if root == model)
}
