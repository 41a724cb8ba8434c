//! Invariant E5: a job pays for a load exactly if its model is warm neither at its start nor at its result.

use std::collections::BTreeMap;

use palisade_ledger::jobs::JobHead;
use palisade_protocol::digest::Digest;
use palisade_protocol::events::Event;
use palisade_protocol::params::Lane;

use super::{BlockView, CheckResult, ensure, missing};

/// The work of loading a simulated model, which has one byte.
pub(super) const LOAD_WORK: u64 = 50_000_020;
/// Simulated models that fit the memory of a lane.
const MODELS_PER_LANE: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Loads {
    /// The models with the latest results, and the block times of these.
    recent: BTreeMap<Lane, Vec<(Digest, u64)>>,
}

impl Loads {
    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        for event in &view.applied.events {
            let (Event::Called { job, .. } | Event::Final { job, .. }) = event else { continue };
            let head = view.head(job)?;
            let mut load = self.due(view, head);
            if matches!(event, Event::Final { .. }) {
                load = load.min(view.before.jobs.get(job).ok_or_else(|| missing(job))?.load.0);
                let recent = self.recent.entry(head.lane).or_default();
                recent.retain(|(model, _)| *model != head.model_root);
                recent.insert(0, (head.model_root, view.block.header.time_ms.0));
                recent.truncate(MODELS_PER_LANE);
            } else if head.start_height() != Some(view.height()) {
                continue;
            }
            ensure(head.load.0 == load, "E5", || {
                format!("job {job} pays for a load of {}, the rules say {load}", head.load.0)
            })?;
        }
        Ok(())
    }

    /// The load of a job that starts in this block.
    pub(super) fn due(&self, view: &BlockView<'_>, head: &JobHead) -> u64 {
        let now = view.before.head().time_ms.0;
        let warm_ms = view.before.params().model_warm_ms.0;
        let mut recent = self.recent.get(&head.lane).into_iter().flatten();
        let is_warm = recent.any(|(model, at)| *model == head.model_root && now < at + warm_ms);
        if is_warm { 0 } else { LOAD_WORK }
    }
}
