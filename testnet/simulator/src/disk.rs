//! In-memory files for the disks of simulated nodes.
//!
//! Synced writes survive a power loss. Of the unsynced writes only a random prefix survives, and
//! the last surviving write may be torn at any byte.

use super::rng::Rng;

#[derive(Debug, Clone)]
struct DiskWrite {
    offset: usize,
    bytes: Vec<u8>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct SimulatedFile {
    synced: Vec<u8>,
    /// Writes since the last sync, oldest first.
    pending: Vec<DiskWrite>,
    /// Length of the file, including pending writes.
    end: usize,
    /// Whether `sync` does nothing, as on a disk that acknowledges writes from a volatile cache.
    ignores_sync: bool,
}

impl SimulatedFile {
    pub(crate) fn append(&mut self, bytes: Vec<u8>) {
        self.write(self.end, bytes);
    }

    pub(crate) fn write(&mut self, offset: usize, bytes: Vec<u8>) {
        self.end = self.end.max(offset + bytes.len());
        self.pending.push(DiskWrite { offset, bytes });
    }

    /// Makes `sync` do nothing until the next power loss.
    pub(crate) const fn ignore_sync(&mut self) {
        self.ignores_sync = true;
    }

    pub(crate) fn sync(&mut self) {
        if !self.ignores_sync {
            for write in std::mem::take(&mut self.pending) {
                write_at(&mut self.synced, write.offset, &write.bytes);
            }
        }
    }

    /// Simulates a power loss: of the writes that were not synced, only a random prefix survives.
    pub(crate) fn lose_power(&mut self, rng: &mut Rng) {
        let pending = std::mem::take(&mut self.pending);
        let intact_writes = rng.index(pending.len() + 1);
        let torn = pending.get(intact_writes);
        for write in pending.iter().take(intact_writes) {
            write_at(&mut self.synced, write.offset, &write.bytes);
        }
        if let Some(write) = torn {
            let kept = rng.index(write.bytes.len() + 1);
            let bytes = write.bytes.get(..kept).unwrap_or_default();
            write_at(&mut self.synced, write.offset, bytes);
        }
        self.end = self.synced.len();
        self.ignores_sync = false;
    }

    /// Makes all pending writes durable, even if `sync` is ignored. The simulator calls this when a
    /// process crashes: the operating system keeps running, so no write is lost. A later power loss
    /// therefore cannot lose these writes, although it could on a real host.
    pub(crate) fn flush(&mut self) {
        for write in std::mem::take(&mut self.pending) {
            write_at(&mut self.synced, write.offset, &write.bytes);
        }
        self.end = self.synced.len();
    }

    /// Truncates the synced data and drops pending writes. Recovery removes a torn tail this way.
    pub(crate) fn truncate(&mut self, length: usize) {
        self.pending.clear();
        self.synced.truncate(length);
        self.end = self.synced.len();
    }

    /// Flips one random bit of the synced data.
    pub(crate) fn flip_bit(&mut self, rng: &mut Rng) {
        let index = rng.index(self.synced.len());
        let bit = 1_u8 << rng.below(8);
        if let Some(byte) = self.synced.get_mut(index) {
            *byte ^= bit;
        }
    }

    pub(crate) fn synced(&self) -> &[u8] {
        &self.synced
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.end == 0
    }
}

fn write_at(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    if file.len() < offset + bytes.len() {
        file.resize(offset + bytes.len(), 0);
    }
    if let Some(target) = file.get_mut(offset..offset + bytes.len()) {
        target.copy_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn power_loss_keeps_synced_writes_and_a_prefix_of_the_others() {
        let mut lengths = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let mut file = SimulatedFile::default();
            file.append(vec![1; 10]);
            file.sync();
            file.append(vec![2; 5]);
            file.append(vec![3; 5]);
            file.lose_power(&mut Rng::new(seed));
            let written = [[1; 10].as_slice(), &[2; 5], &[3; 5]].concat();
            assert!(file.synced().len() >= 10 && written.starts_with(file.synced()));
            lengths.insert(file.synced().len());
        }
        assert_eq!(lengths.len(), 11, "every torn length occurs: {lengths:?}");
    }

    #[test]
    fn ignored_syncs_lose_acknowledged_writes() {
        let mut lost = 0;
        for seed in 0..200 {
            let mut file = SimulatedFile::default();
            file.append((0..50).collect());
            file.sync();
            file.ignore_sync();
            file.append((50..100).collect());
            file.sync();
            file.lose_power(&mut Rng::new(seed));
            let written: Vec<u8> = (0..100).collect();
            assert!(file.synced().len() >= 50 && written.starts_with(file.synced()));
            lost += usize::from(file.synced().len() < written.len());
        }
        assert!((50..200).contains(&lost), "{lost} of 200 power losses lose data");
    }
}
