//! Divides the output of a product among threads. Each thread writes its own elements, so the
//! number of threads does not change a result. Outputs are split between strips (groups of rows, see
//! `tile`) or panels (groups of columns, see `packed`).

use std::sync::Mutex;
use std::thread::Builder;

use super::packed::PANEL_WIDTH;
use super::pool::{lock, run_on_threads};
use super::tile::STRIP_HEIGHT;

/// Minimum multiplications per thread; for less work, waking a thread costs more than it saves.
/// Tests use 1, so that small products are split too.
pub(super) const MULTIPLICATIONS_PER_THREAD: usize = if cfg!(test) { 1 } else { 1 << 20 };

/// Work is cut into this many parts for each thread, so that one that begins late or runs slowly does less.
const PARTS_PER_THREAD: usize = 4;
/// Columns are split in multiples of the panels of the widest tile.
const PANELS_PER_TILE_MAX: usize = 4;

/// How many of `threads` are worth waking for this work. Fuel does not count waking a thread,
/// but the sandbox's CPU limit does.
pub(crate) fn threads_for(multiplications: usize, threads: usize) -> usize {
    threads.min(multiplications / MULTIPLICATIONS_PER_THREAD).max(1)
}

/// A range of an output's rows, or a range of columns in all rows.
pub(super) struct OutputPart<'o> {
    pub(super) first_row: usize,
    /// Index of the panel of the right operand at which the part's columns begin.
    pub(super) first_panel: usize,
    pub(super) rows: Vec<&'o mut [f32]>,
}

impl OutputPart<'_> {
    /// Splits the whole output for `threads` threads: by rows if there are more strips than panels,
    /// else by columns.
    fn split(self, threads: usize) -> Vec<Self> {
        let strips = self.rows.len().div_ceil(STRIP_HEIGHT);
        let panels = self.rows.first().map_or(0, |row| row.len().div_ceil(PANEL_WIDTH));
        let mut split = Vec::new();
        if strips > panels {
            // Each part may pack the whole right operand, so more parts would be more work.
            let per_part = strips.div_ceil(threads);
            let mut rows = self.rows.into_iter().peekable();
            while rows.peek().is_some() {
                split.push(OutputPart {
                    first_row: per_part * STRIP_HEIGHT * split.len(),
                    first_panel: 0,
                    rows: rows.by_ref().take(per_part * STRIP_HEIGHT).collect(),
                });
            }
            return split;
        }
        let per_part =
            panels.div_ceil(threads * PARTS_PER_THREAD).next_multiple_of(PANELS_PER_TILE_MAX);
        let per_part = per_part.min(panels.div_ceil(threads)).max(1);
        for first_panel in (0..panels).step_by(per_part) {
            let rows = Vec::with_capacity(self.rows.len());
            split.push(OutputPart { first_row: 0, first_panel, rows });
        }
        for row in self.rows {
            let pieces = row.chunks_mut(per_part * PANEL_WIDTH);
            split.iter_mut().zip(pieces).for_each(|(part, piece)| part.rows.push(piece));
        }
        split
    }
}

/// Splits the rows of an output into parts, and calls `fill` for each on one of the threads. Each element is a sum
/// of `steps` products, and little work may reduce the number of threads below `threads`.
pub(super) fn fill_in_parallel(
    rows: Vec<&mut [f32]>,
    steps: usize,
    threads: usize,
    fill: impl Fn(OutputPart<'_>) + Sync,
) {
    let columns = rows.first().map_or(0, |row| row.len());
    let multiplications = steps.saturating_mul(rows.len() * columns);
    let whole = OutputPart { first_row: 0, first_panel: 0, rows };
    let threads = threads_for(multiplications, threads);
    if threads < 2 {
        return fill(whole);
    }
    in_parallel(whole.split(threads), threads, Builder::new, fill);
}

/// Divides `pieces` among up to `threads` threads, including the current one, and calls `work` with
/// a few adjacent pieces at a time. `threads` must not be 0.
pub(crate) fn share_pieces<P: Send>(
    mut pieces: Vec<P>,
    threads: usize,
    work: impl Fn(Vec<P>) + Sync,
) {
    if threads == 1 {
        return work(pieces);
    }
    let per_part = pieces.len().div_ceil(threads * PARTS_PER_THREAD).max(1);
    let mut parts = Vec::new();
    while pieces.len() > per_part {
        parts.push(pieces.split_off(pieces.len() - per_part));
    }
    parts.push(pieces);
    in_parallel(parts, threads, Builder::new, work);
}

/// Calls `work` for each part, on up to `threads` threads.
fn in_parallel<P: Send>(
    parts: Vec<P>,
    threads: usize,
    new_thread: fn() -> Builder,
    work: impl Fn(P) + Sync,
) {
    let threads = threads.min(parts.len());
    let parts = Mutex::new(parts);
    let next = || lock(&parts).pop();
    run_on_threads(threads, new_thread, &|| std::iter::from_fn(next).for_each(&work));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_are_computed_if_the_host_refuses_threads() {
        let mut parts = [0; 4];
        let too_large = || Builder::new().stack_size(1 << 60);
        in_parallel(parts.iter_mut().collect(), 4, too_large, |part: &mut i32| *part += 1);
        assert_eq!(parts, [1; 4]);
    }
}
