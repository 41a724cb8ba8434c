//! Evaluates a [`Forest`] for the rows of an input.
//!
//! The rows are split into blocks, which are divided among threads. A block goes to `forest_bins` where
//! it can. Otherwise [`LANES`] rows descend a tree together, so that their memory accesses overlap. Every
//! row receives its votes (leaf weights) in tree order, so the result does not depend on this grouping.

use std::array::from_fn;

use crate::convert::Number;
use crate::kernels::share_pieces;
use crate::ops::ml::forest::{Aggregate, Forest, LANES, TestKind, max_depth};
use crate::ops::ml::forest_bins::{BINNED_ROWS_MIN, BLOCK_ROWS};

impl Forest {
    /// Aggregates the votes (leaf weights) of all trees in tree order, in the type `A`, and adds
    /// each target's `base` value, if any. `rows` is a row-major matrix of `columns` features. The
    /// result has one row of `targets` scores per input row. Without votes, the aggregate is 0.
    pub(super) fn scores<A: Number>(
        &self,
        rows: &[f64],
        columns: usize,
        aggregate: Aggregate,
        base: &[f64],
        threads: usize,
    ) -> Vec<f64> {
        let no_votes = A::from_f64(f64::NAN);
        let mut scores = match aggregate {
            Aggregate::Sum | Aggregate::Average => {
                self.aggregate_votes(rows, columns, A::default(), threads, A::plus)
            }
            // A NaN marks a target without votes; the first vote replaces it.
            Aggregate::Min => {
                let min = |old: A, vote| if old <= vote { old } else { vote };
                self.aggregate_votes(rows, columns, no_votes, threads, min)
            }
            Aggregate::Max => {
                let max = |old: A, vote| if old >= vote { old } else { vote };
                self.aggregate_votes(rows, columns, no_votes, threads, max)
            }
        };
        let tree_count = A::from_f64(self.trees.len().max(1) as f64);
        for score in &mut scores {
            if aggregate == Aggregate::Average {
                *score = score.over(tree_count);
            } else if score.is_nan() && aggregate != Aggregate::Sum {
                *score = A::default();
            }
        }
        let base = base.iter().map(|number| A::from_f64(*number));
        for (score, base) in scores.iter_mut().zip(base.cycle()) {
            *score = score.plus(base);
        }
        scores.into_iter().map(A::to_f64).collect()
    }

    /// Divides the blocks of rows among threads. Each score starts as `start`, and `combine` folds
    /// the votes into it one by one.
    fn aggregate_votes<A: Number>(
        &self,
        rows: &[f64],
        columns: usize,
        start: A,
        threads: usize,
        combine: impl Fn(A, A) -> A + Sync,
    ) -> Vec<A> {
        let mut scores = vec![start; rows.len() / columns * self.targets];
        let outputs = scores.chunks_mut(BLOCK_ROWS.saturating_mul(self.targets));
        let blocks = rows.chunks(BLOCK_ROWS.saturating_mul(columns)).zip(outputs);
        let binned = self.binned_for(rows.len() / columns);
        share_pieces(blocks.collect(), threads, |blocks| {
            for (rows, scores) in blocks {
                match binned.filter(|_| rows.len() / columns >= BINNED_ROWS_MIN) {
                    Some(binned) => binned.score_block(rows, columns, scores, &combine),
                    None => self.score_block(rows, columns, scores, &combine),
                }
            }
        });
        scores
    }

    /// Aggregates the votes for a block of rows.
    fn score_block<A: Number>(
        &self,
        rows: &[f64],
        columns: usize,
        scores: &mut [A],
        combine: impl Fn(A, A) -> A,
    ) {
        let fast_path = self.only_at_most && !rows.iter().any(|number| number.is_nan());
        let ranges = self.ranges.as_slice();
        let votes = self.votes.as_slice();
        let mut add_votes_of_leaf = |node_index: u32, row: usize| {
            let [first, end] = ranges[node_index as usize];
            let scores = &mut scores[row * self.targets..][..self.targets];
            for vote in &votes[first as usize..end as usize] {
                let score = &mut scores[vote.target];
                *score = combine(*score, A::from_f64(vote.weight));
            }
        };
        let rows: Vec<&[f64]> = rows.chunks(columns).collect();
        let (groups, rest) = rows.as_chunks::<LANES>();
        for tree in self.trees.as_slice() {
            for (group, rows) in groups.iter().enumerate() {
                let reached =
                    self.descend([tree.root; LANES], rows, tree.depth as usize, fast_path);
                for (lane, node_index) in reached.into_iter().enumerate() {
                    add_votes_of_leaf(node_index, group * LANES + lane);
                }
            }
        }
        // The leftover rows do not fill the lanes, so each descends `LANES` trees at a time.
        for (row, numbers) in (groups.len() * LANES..).zip(rest) {
            for trees in self.trees.chunks(LANES) {
                // Unused lanes repeat the first tree; `zip` below drops their results.
                let roots = from_fn(|lane| trees.get(lane).unwrap_or(&trees[0]).root);
                let reached = self.descend(roots, &[numbers; LANES], max_depth(trees), fast_path);
                for (node_index, _) in reached.into_iter().zip(trees) {
                    add_votes_of_leaf(node_index, row);
                }
            }
        }
    }

    /// Descends `depth` levels from the nodes in `reached`, one for each row, and returns the
    /// leaves. A leaf leads to itself, so rows that arrive early stay there. `fast_path` requires
    /// that every test is `AtMost` and that no feature is NaN.
    fn descend(
        &self,
        mut reached: [u32; LANES],
        rows: &[&[f64]; LANES],
        depth: usize,
        fast_path: bool,
    ) -> [u32; LANES] {
        let nodes = self.nodes.as_slice();
        for _ in 0..depth {
            for (node_index, row) in reached.iter_mut().zip(rows) {
                let node = nodes[*node_index as usize];
                let number = row[node.feature as usize];
                let passes = if fast_path {
                    number <= node.split
                } else {
                    self.passes_test(*node_index, number)
                };
                *node_index = node.next + u32::from(!passes);
            }
        }
        reached
    }

    /// Evaluates a branch on a feature value: the slow path, which handles NaNs and every kind of test.
    fn passes_test(&self, node_index: u32, number: f64) -> bool {
        let node = self.nodes[node_index as usize];
        let detail = self.details[node_index as usize];
        match detail.kind {
            _ if number.is_nan() => detail.nan_result != 0,
            TestKind::AT_MOST => number <= node.split,
            TestKind::EQUAL => number == node.split,
            _ => {
                // Adding 0.0 turns -0.0 into 0.0.
                let order = |member: &f64| member.total_cmp(&(number + 0.0));
                self.members_of(node_index as usize).binary_search_by(order).is_ok()
            }
        }
    }
}
