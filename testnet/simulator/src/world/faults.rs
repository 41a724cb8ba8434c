//! Injects the crashes of the `SimulationPlan`: ends a node's process and applies the `CrashKind` to its
//! disk. The restart is a separate event.

use super::World;
use crate::app::App;
use crate::disk::SimulatedFile;
use crate::plan::CrashKind;

impl<A: App> World<A> {
    /// Performs the crash with this index in `SimulationPlan::crashes`.
    pub(super) fn crash(&mut self, index: usize) {
        let Some(crash) = self.plan.crashes.get(index).copied() else {
            return;
        };
        let node = crash.node;
        self.trace.update_digest(u64::try_from(index).unwrap_or(0));
        self.trace.log(self.now, node, || format!("crashes: {:?}", crash.kind));
        let Some(state) = self.nodes.get_mut(node) else {
            return;
        };
        state.end_process();
        let disk = &mut state.disk;
        let rng = &mut self.rng;
        if crash.kind == CrashKind::Process {
            return disk.all().for_each(SimulatedFile::flush);
        }
        disk.all().for_each(|file| file.lose_power(rng));
        match crash.kind {
            CrashKind::Process | CrashKind::Power => {}
            CrashKind::Corrupt(file) => {
                if let Some(file) = disk.file(file, rng) {
                    file.flip_bit(rng);
                }
            }
            CrashKind::IgnoreSync(file) => {
                if let Some(file) = disk.file(file, rng) {
                    file.ignore_sync();
                }
            }
        }
    }
}
