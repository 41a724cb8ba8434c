//! The background download of registered models, which is the same on every host: pending models share the
//! bandwidth equally, and what a slow source leaves of its part goes to the others.

use std::collections::BTreeSet;

use palisade_ledger::State;
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ManifestRef;

/// The bytes in a block of a source that is faster than the hosts.
pub(super) const FAST_SOURCE: u64 = u64::MAX;

struct SimulatedDownload {
    model: Digest,
    bytes_left: u64,
    source_bytes_per_block: u64,
}

#[derive(Default)]
pub(super) struct SimulatedDownloads {
    pending: Vec<SimulatedDownload>,
    pub(super) stored: BTreeSet<Digest>,
    /// All that one host has received so far.
    pub(super) bytes: u64,
}

impl SimulatedDownloads {
    /// Makes the file of a model available. Hosts fetch it once it is registered.
    pub(super) fn offer(&mut self, model: ManifestRef, source_bytes_per_block: u64) {
        let bytes_left = model.file_bytes;
        let model = model.model_root();
        self.pending.push(SimulatedDownload { model, bytes_left, source_bytes_per_block });
    }

    /// Transfers at most this many bytes.
    pub(super) fn advance(&mut self, state: &State, mut bytes: u64) {
        let registered = self.pending.iter_mut().filter(|it| state.models.contains(&it.model));
        let mut wanted: Vec<_> =
            registered.map(|it| (it.bytes_left.min(it.source_bytes_per_block), it)).collect();
        wanted.sort_by_key(|(most, _)| *most);
        for (sharers, (most, download)) in (1..=wanted.len() as u64).rev().zip(wanted) {
            let part = most.min(bytes / sharers);
            download.bytes_left -= part;
            bytes -= part;
            self.bytes += part;
        }
        self.stored.extend(self.pending.extract_if(.., |it| it.bytes_left == 0).map(|it| it.model));
    }
}
