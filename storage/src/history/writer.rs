//! Keeps the folder of tiles complete: adds new leaves, checks old tiles, and fills gaps.

use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use palisade_protocol::history::Checkpoint;
use palisade_protocol::merkle::Frontier;
use palisade_protocol::tiles::{TILE_HEIGHT, Tile};
use palisade_protocol::units::Height;

use super::view::{LEVELS, TilePosition, TileView, entries, size_for};
use super::{HistoryError, HistoryStore, Result};

const WORK_INTERVAL: Duration = Duration::from_secs(1);
/// A flush writes two files, which is more than an empty block needs. The node itself reads new leaves from
/// its blocks, so only a mirror lags.
const FLUSH_INTERVAL: Duration = Duration::from_secs(20);
/// The time that the check of old tiles may take in each interval, and that one repair may take.
const WORK_TIME_MAX: Duration = Duration::from_millis(200);
/// Number of tiles that are checked before the node starts, so that it reports a new gap at once.
const CHECKED_AT_START: usize = 8;
/// A partial tile stays this long after a wider one is written, because a client of a mirror reads
/// the checkpoint first, and then the partial tiles that it names.
const SUPERSEDED_KEPT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct TileWriter {
    /// Tiles whose narrower versions are to be removed, and when.
    superseding: VecDeque<(Instant, Tile)>,
    /// Repairs go round the missing tiles, so that one which nobody has does not hold up the rest.
    last_repaired: TilePosition,
}

/// The tiles of a tree of `size` leaves that are not full in a tree of `since` leaves, from the top.
pub(super) fn tiles_since(since: u64, size: u64) -> impl Iterator<Item = Tile> {
    (0..LEVELS).rev().flat_map(move |level| {
        let first = since >> (u32::from(level) * TILE_HEIGHT) >> TILE_HEIGHT;
        (first..).map_while(move |index| Tile::at(level, index, size))
    })
}

fn log_failure(outcome: Result<()>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "storage.history_not_written");
    }
}

impl HistoryStore {
    /// Names the history of the node's verified state, against which all files are checked. Later
    /// blocks come from the chain index. Only the first call has an effect.
    pub fn start(&self, height: Height, history: &Frontier) {
        let mut writer = self.0.writer.lock();
        if self.0.blocks.start.set((height, history.clone())).is_ok() {
            self.0.flushed.lock().clone_from(history);
            let mut view = self.view();
            let mut first = Tile::all(history.size()).take(CHECKED_AT_START);
            log_failure(
                first.try_for_each(|tile| self.repair_tile(&mut writer, &mut view, tile).map(drop)),
            );
            drop(writer);
            log_failure(self.flush());
            log_failure(self.find_statement_gaps());
        }
    }

    /// The history thread. It ends when the sender of `stop` is dropped.
    pub(crate) fn run(&self, stop: &Receiver<()>) {
        let mut unchecked = None;
        let mut flush_due = palisade_clock::now();
        while stop.recv_timeout(WORK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if let Some((_, history)) = self.0.blocks.start.get() {
                if flush_due <= palisade_clock::now() || self.is_flush_urgent() {
                    log_failure(self.flush());
                    flush_due = palisade_clock::now() + FLUSH_INTERVAL;
                }
                log_failure(self.check(unchecked.get_or_insert_with(|| Tile::all(history.size()))));
                self.remove_superseded(palisade_clock::now());
                log_failure(self.maintain_archive());
            }
        }
    }

    /// Whether a tile has become full, or the folder has a gap that a flush may close.
    fn is_flush_urgent(&self) -> bool {
        let flushed = self.0.flushed.lock().size();
        self.size() >> TILE_HEIGHT > flushed >> TILE_HEIGHT || self.0.folder.checkpoint().is_none()
    }

    /// Leaves the folder complete and tidy at shutdown.
    pub(crate) fn finish(&self) {
        let size = self.size();
        log_failure(self.preserve_leaves(size..size));
        log_failure(self.preserve_statements(size));
        self.remove_superseded(palisade_clock::now() + SUPERSEDED_KEPT);
    }

    /// Makes the file of a tile right if this node can, or else notes it as missing and returns false.
    fn repair_tile(
        &self,
        writer: &mut TileWriter,
        view: &mut TileView<'_>,
        tile: Tile,
    ) -> Result<bool> {
        let folder = &self.0.folder;
        let settled = match view.assemble(tile) {
            Ok(bytes) if folder.read(tile).as_ref() == Some(&bytes) => Ok(true),
            Ok(bytes) => folder.write(tile, &bytes).map(|()| true).map_err(Into::into),
            Err(HistoryError::Mismatch(_)) => {
                if folder.set_aside(tile) {
                    tracing::warn!(%tile, "storage.tile_damaged");
                }
                Ok(false)
            }
            Err(HistoryError::Missing(_)) => Ok(false),
            Err(error) => Err(error),
        };
        if matches!(settled, Ok(true)) {
            self.0.missing.lock().remove(&TilePosition::of(tile));
            writer.superseding.push_back((palisade_clock::now() + SUPERSEDED_KEPT, tile));
        } else {
            self.0.missing.lock().insert(TilePosition::of(tile));
        }
        settled
    }

    fn remove_superseded(&self, now: Instant) {
        let mut writer = self.0.writer.lock();
        while let Some((_, tile)) = writer.superseding.pop_front_if(|(due, _)| *due <= now) {
            self.0.folder.remove_superseded(tile);
        }
    }

    /// Writes the leaves of all indexed blocks, and then their checkpoint.
    pub fn flush(&self) -> Result<()> {
        let mut writer = self.0.writer.lock();
        let folder = &self.0.folder;
        if self.0.blocks.start.get().is_none() {
            return Ok(());
        }
        let mut view = self.view();
        let size = self.size();
        let since = view.frontier.size();
        if size > since {
            view.frontier = self.0.blocks.frontier(size)?.ok_or(HistoryError::Unknown { size })?;
        }
        let mut is_reached = true;
        for tile in tiles_since(since, view.frontier.size()) {
            is_reached &= self.repair_tile(&mut writer, &mut view, tile)?;
        }
        let checkpoint = Checkpoint::of(&view.frontier);
        *self.0.flushed.lock() = view.frontier;
        if !is_reached {
            folder.remove_checkpoint();
        } else if folder.checkpoint() != Some(checkpoint) {
            folder.write_checkpoint(&checkpoint)?;
        }
        Ok(())
    }

    /// Continues the check of the tiles with which the node has started.
    fn check(&self, unchecked: &mut impl Iterator<Item = Tile>) -> Result<()> {
        let mut writer = self.0.writer.lock();
        let mut view = self.view();
        let deadline = palisade_clock::now() + WORK_TIME_MAX;
        // Each flush checks the partial tiles.
        while palisade_clock::now() < deadline
            && let Some(tile) = unchecked.find(|tile| tile.is_full())
        {
            self.repair_tile(&mut writer, &mut view, tile)?;
        }
        Ok(())
    }

    /// Makes the leaves and statements of these blocks and of the next one durable, so that the chain index
    /// may lose them.
    pub(crate) fn preserve(&self, heights: Range<Height>) -> Result<()> {
        let leaf = |height: Height| self.0.blocks.size_at(height.previous());
        self.preserve_leaves(leaf(heights.start)..leaf(heights.end))?;
        self.preserve_statements(self.0.blocks.size_at(heights.end))
    }

    /// Makes the tiles of level 0 durable, from that of `leaves.start` through that of `leaves.end`.
    fn preserve_leaves(&self, leaves: Range<u64>) -> Result<()> {
        self.flush()?;
        for index in leaves.start >> TILE_HEIGHT..=leaves.end >> TILE_HEIGHT {
            let mut writer = self.0.writer.lock();
            let mut view = self.view();
            let Some(tile) = Tile::at(0, index, view.frontier.size()) else {
                break;
            };
            if !self.repair_tile(&mut writer, &mut view, tile)? {
                // The tile begins before this node's first block. If all nodes lack that part, as on
                // a successor chain, nobody else keeps the rest either.
                let known = entries(tile).flat_map(|leaf| view.derive(leaf).unwrap_or_default().0);
                self.0.folder.write_unfinished(index, &known.collect::<Vec<_>>())?;
            } else if !tile.is_full() {
                self.0.folder.write_durably(tile, &view.tile(tile)?)?;
            }
        }
        Ok(())
    }

    /// Tries to restore the next missing tiles from kept blocks and from the files that are there now.
    /// Returns at most `limit` tiles that only a peer can supply, and that [`Self::insert`] can check.
    pub fn repair(&self, limit: usize) -> Result<Vec<Tile>> {
        let mut writer = self.0.writer.lock();
        let mut view = self.view();
        let deadline = palisade_clock::now() + WORK_TIME_MAX;
        let mut wanted = Vec::new();
        while let Some(tile) = self.next_missing(writer.last_repaired, view.frontier.size())
            && !wanted.contains(&tile)
        {
            writer.last_repaired = TilePosition::of(tile);
            if !self.repair_tile(&mut writer, &mut view, tile)? {
                wanted.push(tile);
            }
            if wanted.len() >= limit || palisade_clock::now() >= deadline {
                break;
            }
        }
        self.0.missing.lock().extend(view.unusable());
        Ok(wanted)
    }

    /// The next missing tile in turn, except full ones whose parent is missing too.
    fn next_missing(&self, after: TilePosition, size: u64) -> Option<Tile> {
        let missing = self.0.missing.lock();
        let in_turn = missing.range((Excluded(after), Unbounded)).chain(missing.range(..=after));
        in_turn
            .filter_map(|position| position.tile(size))
            .find(|tile| !tile.is_full() || !missing.contains(&TilePosition::of(*tile).parent()))
    }

    /// Stores a tile from anybody. The tree may have grown since [`Self::repair`] has named it.
    ///
    /// # Errors
    /// [`HistoryError::Mismatch`] if the bytes are false. No other error is the sender's fault.
    pub fn insert(&self, tile: Tile, bytes: &[u8]) -> Result<()> {
        if !self.read(size_for(tile), |view| view.expected(tile))?.matches(bytes) {
            return Err(HistoryError::Mismatch(tile));
        }
        let mut writer = self.0.writer.lock();
        let mut view = self.view();
        self.0.folder.write(tile, bytes)?;
        if let Some(current) = TilePosition::of(tile).tile(view.frontier.size()) {
            self.repair_tile(&mut writer, &mut view, current)?;
        }
        Ok(())
    }
}
