//! [`BinnedForest`]: a [`Forest`] in the form in which a block of rows takes every test at once.
//!
//! Trees compare a feature with only a few numbers, its *edges*. So each value is replaced by its *bin*, a
//! byte that says between which edges it lies, and a test asks whether that byte is in a range.
//!
//! The leaves of a tree are numbered, those below a branch's false child first. A row's position is the first
//! leaf that it can still reach. It starts at 0, and a [`Step`] moves the rows that pass a test to the first leaf
//! below the true child. No instruction depends on a value, and the votes are added in the order of the trees, as
//! in `forest_scores`.

use std::array::from_fn;
use std::ops::Range;
use std::sync::OnceLock;

use crate::convert::Number;
use crate::error::Result;
use crate::image::{ImageReader, ImageWriter, Stored};
use crate::kernels::vectorised;
use crate::ops::ml::forest::{Forest, TestKind};

/// Rows per block. Their positions fill four vectors, which hides the latency of a step.
pub(super) const BLOCK_ROWS: usize = 128;
/// Fewer rows descend the trees faster than a whole block takes all tests.
pub(super) const BINNED_ROWS_MIN: usize = 24;
/// A position is one byte.
const LEAVES_MAX: usize = 256;
/// Bin 0 is for NaN, and one more bin lies above the last edge.
const EDGES_MAX: usize = 254;
/// No budget counts the binned form, so it is made only of forests with at most so many nodes and members.
const SIZE_MAX: usize = 1 << 20;

type Bytes = [u8; BLOCK_ROWS];

/// The binned form, which is made when a process first needs it. An image does not hold it, because the length
/// of an image is part of a job's fuel.
#[derive(Debug, Default)]
pub(super) struct LazyBins(OnceLock<Option<BinnedForest>>);

#[derive(Debug)]
pub(super) struct BinnedForest {
    columns: Vec<BinColumn>,
    trees: Vec<BinnedTree>,
    steps: Vec<Step>,
    /// The weight of each leaf, and then [`LEAVES_MAX`] zeros, so that any byte is a valid position.
    weights: Vec<f64>,
    targets: usize,
}

/// A feature with more than [`EDGES_MAX`] edges has several, each of which repeats the last edge of the one before.
#[derive(Debug)]
struct BinColumn {
    feature: usize,
    /// Ascending, and filled up with infinity to one less than a power of two.
    edges: Vec<f64>,
}

#[derive(Debug)]
struct BinnedTree {
    steps: Range<usize>,
    first_weight: usize,
    target: usize,
}

/// Moves a row from one position to another if its bin is one of `lowest..=lowest + span`.
#[derive(Clone, Copy, Debug)]
struct Step {
    column: u32,
    lowest: u8,
    span: u8,
    from: u8,
    to: u8,
}

/// A [`Step`] before the edges are known.
struct Move {
    feature: usize,
    passing: Passing,
    edge: f64,
    from: u8,
    to: u8,
}

/// The values that pass a [`Move`].
#[derive(Clone, Copy, PartialEq)]
enum Passing {
    AtMost,
    AtMostOrNan,
    Equal,
    Nan,
}

/// Lists the moves and leaves of one tree after the other.
struct Walk<'a> {
    forest: &'a Forest,
    moves: Vec<Move>,
    weights: Vec<f64>,
    /// Those of the current tree.
    first_weight: usize,
    target: Option<usize>,
}

impl Stored for LazyBins {
    fn write(&self, _: &mut ImageWriter<'_>) -> std::io::Result<()> {
        Ok(())
    }

    fn read(_: &mut ImageReader) -> Result<Self> {
        Ok(Self::default())
    }
}

impl Forest {
    /// The binned form, if the forest has one and the fuel of so many rows pays for making it.
    pub(super) fn binned_for(&self, rows: usize) -> Option<&BinnedForest> {
        let is_worthwhile = rows >= BINNED_ROWS_MIN
            && self.size() <= SIZE_MAX
            && rows.saturating_mul(self.row_work()) >= 2 * self.size();
        is_worthwhile.then(|| self.bins.0.get_or_init(|| BinnedForest::of(self)).as_ref())?
    }

    fn size(&self) -> usize {
        self.nodes.len() + self.members.len()
    }
}

impl BinnedForest {
    /// `None` unless each tree has at most [`LEAVES_MAX`] leaves, with one vote each and all for one target.
    fn of(forest: &Forest) -> Option<Self> {
        let mut walk =
            Walk { forest, moves: Vec::new(), weights: Vec::new(), first_weight: 0, target: None };
        let mut trees = Vec::with_capacity(forest.trees.len());
        for tree in forest.trees.as_slice() {
            // This bounds the recursion.
            if tree.depth as usize >= LEAVES_MAX {
                return None;
            }
            let first_move = walk.moves.len();
            walk.first_weight = walk.weights.len();
            walk.add_subtree(tree.root as usize)?;
            trees.push(BinnedTree {
                steps: first_move..walk.moves.len(),
                first_weight: walk.first_weight,
                target: walk.target.take()?,
            });
        }
        let Walk { moves, mut weights, .. } = walk;
        weights.extend([0.0; LEAVES_MAX]);

        let edges = edges_by_feature(&moves, forest.features);
        let mut columns = Vec::new();
        let mut first_columns = Vec::with_capacity(edges.len());
        for (feature, edges) in edges.iter().enumerate() {
            first_columns.push(columns.len());
            columns.extend(BinColumn::all_of(feature, edges));
        }
        let step = |it: &Move| it.to_step(&edges[it.feature], first_columns[it.feature]);
        let steps = moves.iter().map(step).collect::<Option<_>>()?;
        Some(Self { columns, trees, steps, weights, targets: forest.targets })
    }

    /// Folds the votes for up to [`BLOCK_ROWS`] rows of `columns` features into their scores.
    pub(super) fn score_block<A: Number>(
        &self,
        rows: &[f64],
        columns: usize,
        scores: &mut [A],
        combine: impl Fn(A, A) -> A,
    ) {
        let bins: Vec<Bytes> = self.columns.iter().map(|it| it.bins(rows, columns)).collect();
        for tree in &self.trees {
            let steps = &self.steps[tree.steps.clone()];
            let leaves = vectorised(
                #[inline(always)]
                || leaves_reached(steps, &bins),
            );
            let weights = &self.weights[tree.first_weight..][..LEAVES_MAX];
            let add_vote = |score: &mut A, leaf: &u8| {
                *score = combine(*score, A::from_f64(weights[usize::from(*leaf)]));
            };
            // Most forests have one target, whose loop is faster without a stride.
            if self.targets == 1 {
                scores.iter_mut().zip(&leaves).for_each(|(score, leaf)| add_vote(score, leaf));
            } else {
                let rows = scores.chunks_exact_mut(self.targets).zip(&leaves);
                rows.for_each(|(scores, leaf)| add_vote(&mut scores[tree.target], leaf));
            }
        }
    }
}

#[inline(always)]
fn leaves_reached(steps: &[Step], bins: &[Bytes]) -> Bytes {
    let mut positions = [0; BLOCK_ROWS];
    for &Step { column, lowest, span, from, to } in steps {
        for (position, bin) in positions.iter_mut().zip(&bins[column as usize]) {
            let moves = (*position == from) & (bin.wrapping_sub(lowest) <= span);
            // A plain choice would become a conditional store, which is not vectorised.
            *position ^= (from ^ to) & u8::from(moves).wrapping_neg();
        }
    }
    positions
}

/// The distinct edges of each feature, ascending.
fn edges_by_feature(moves: &[Move], features: usize) -> Vec<Vec<f64>> {
    let mut edges = vec![Vec::new(); features];
    for it in moves {
        edges[it.feature].push(it.edge);
        // The number just below gives a category a bin of its own.
        edges[it.feature].extend((it.passing == Passing::Equal).then(|| it.edge.next_down()));
    }
    for edges in &mut edges {
        edges.sort_unstable_by(f64::total_cmp);
        edges.dedup();
    }
    edges
}

impl BinColumn {
    fn all_of(feature: usize, edges: &[f64]) -> impl Iterator<Item = Self> {
        let count = edges.len().checked_sub(1).map_or(0, |last| Self::place_of(last).0 + 1);
        (0..count).map(move |column| {
            let own = edges.iter().skip(column * (EDGES_MAX - 1)).take(EDGES_MAX);
            let mut edges: Vec<f64> = own.copied().collect();
            edges.resize((edges.len() + 1).next_power_of_two() - 1, f64::INFINITY);
            Self { feature, edges }
        })
    }

    /// The column that has an edge of a feature together with the one before it, and the edge's index there.
    fn place_of(edge: usize) -> (usize, usize) {
        let column = edge.saturating_sub(1) / (EDGES_MAX - 1);
        (column, edge - column * (EDGES_MAX - 1))
    }

    /// For each row, one more than the number of edges below its value.
    fn bins(&self, rows: &[f64], columns: usize) -> Bytes {
        let value = |row| rows.get(row * columns + self.feature).copied().unwrap_or_default();
        let values: [f64; BLOCK_ROWS] = from_fn(value);
        // All rows take each step of the binary search together, so that their loads overlap.
        let mut below = [0_u8; BLOCK_ROWS];
        for bit in (0..(self.edges.len() + 1).ilog2()).rev() {
            let half = 1_u8 << bit;
            for (below, value) in below.iter_mut().zip(&values) {
                let edge = self.edges[usize::from(*below | (half - 1))];
                *below |= u8::from(edge < *value) << bit;
            }
        }
        from_fn(|row| if values[row].is_nan() { 0 } else { below[row] + 1 })
    }
}

impl Move {
    fn to_step(&self, edges: &[f64], first_column: usize) -> Option<Step> {
        let (column, index) = BinColumn::place_of(edges.partition_point(|it| *it < self.edge));
        let bin = u8::try_from(index + 1).ok()?;
        let (lowest, highest) = match self.passing {
            Passing::AtMost => (1, bin),
            Passing::AtMostOrNan => (0, bin),
            Passing::Equal => (bin, bin),
            Passing::Nan => (0, 0),
        };
        let column = u32::try_from(first_column + column).ok()?;
        Some(Step { column, lowest, span: highest - lowest, from: self.from, to: self.to })
    }
}

impl Walk<'_> {
    fn add_subtree(&mut self, at: usize) -> Option<()> {
        let forest = self.forest;
        // A subtree that several branches share is listed for each.
        if self.moves.len() + self.weights.len() > 2 * forest.size() {
            return None;
        }
        let node = forest.nodes[at];
        let next = node.next as usize;
        if next == at {
            return self.add_leaf(at);
        }
        let detail = forest.details[at];
        let passes_nan = detail.nan_result != 0;
        // So does the copy of a leaf, which has no false child.
        let is_always_true =
            detail.kind == TestKind::AT_MOST && node.split == f64::INFINITY && passes_nan;
        if is_always_true {
            return self.add_subtree(next);
        }
        let first_move = self.moves.len();
        let from = self.next_leaf()?;
        let feature = node.feature as usize;
        let mut add = |passing, edge| self.moves.push(Move { feature, passing, edge, from, to: 0 });
        match detail.kind {
            TestKind::AT_MOST if passes_nan => add(Passing::AtMostOrNan, node.split),
            TestKind::AT_MOST => add(Passing::AtMost, node.split),
            TestKind::EQUAL => add(Passing::Equal, node.split),
            _ => forest.members_of(at).iter().for_each(|member| add(Passing::Equal, *member)),
        }
        if passes_nan && detail.kind != TestKind::AT_MOST {
            add(Passing::Nan, f64::INFINITY);
        }
        let own_moves = first_move..self.moves.len();
        self.add_subtree(next + 1)?;
        let to = self.next_leaf()?;
        self.moves[own_moves].iter_mut().for_each(|it| it.to = to);
        self.add_subtree(next)
    }

    fn add_leaf(&mut self, at: usize) -> Option<()> {
        let [first, end] = self.forest.ranges[at];
        let [vote] = self.forest.votes[first as usize..end as usize] else { return None };
        self.weights.push(vote.weight);
        (*self.target.get_or_insert(vote.target) == vote.target).then_some(())
    }

    /// The position of the leaf that is added next.
    fn next_leaf(&self) -> Option<u8> {
        u8::try_from(self.weights.len() - self.first_weight).ok()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::ops::ml::forest::{Aggregate, Branch, ForestBuilder, LeafVote, NodeSpec, Test};

    const FEATURES: usize = 2;
    const NODES_MAX: usize = 513;
    const RARE: [f64; 7] = [0.0, -0.0, 5e-324, -5e-324, f64::MAX, f64::INFINITY, -f64::INFINITY];

    /// More than two columns of bins can hold.
    fn number() -> impl Strategy<Value = f64> {
        prop_oneof![
            6 => (-400..400).prop_map(f64::from),
            1 => prop::sample::select(&RARE[..]),
        ]
    }

    fn value() -> impl Strategy<Value = f64> {
        prop_oneof![
            4 => number(),
            1 => number().prop_map(f64::next_up),
            1 => number().prop_map(f64::next_down),
            1 => Just(f64::NAN),
        ]
    }

    /// The kind of its test, the numbers of that, its feature and its result for NaN.
    type RandomBranch = (u8, Vec<f64>, bool, bool);

    /// The branches of each tree are those of a heap.
    fn forest_of(trees: &[Vec<RandomBranch>], targets: usize) -> Forest {
        let vote = |at: usize| LeafVote {
            target: at / NODES_MAX % targets,
            weight: 1.0 / (at + 3) as f64,
        };
        let votes = (0..NODES_MAX * trees.len()).map(vote).collect();
        let mut builder = ForestBuilder::new(votes, targets).unwrap();
        for (number, branches) in trees.iter().enumerate() {
            let describe = |at: usize, _| {
                let Some((kind, numbers, feature, nan_result)) = branches.get(at) else {
                    let vote = NODES_MAX * number + at;
                    return Ok(NodeSpec::Leaf(vote..vote + 1));
                };
                let mut members = Vec::from_iter(numbers[1..].iter().map(|it| it + 0.0));
                members.sort_by(f64::total_cmp);
                let test = match kind {
                    0 => Test::Equal(numbers[0]),
                    1 => Test::Among(members),
                    _ => Test::AtMost(numbers[0]),
                };
                let children = [2 * at + 1, 2 * at + 2];
                let feature = i64::from(*feature);
                Ok(NodeSpec::Branch(Branch { test, feature, nan_result: *nan_result, children }))
            };
            builder.add_tree(0, describe).unwrap();
        }
        builder.finish()
    }

    fn assert_equal_scores<A: Number>(forest: &Forest, rows: &[f64]) {
        let scores = |rows| forest.scores::<A>(rows, FEATURES, Aggregate::Sum, &[], 1);
        let descended: Vec<f64> = rows.chunks(FEATURES).flat_map(scores).collect();
        assert!(forest.binned_for(rows.len() / FEATURES).is_some());
        assert_eq!(scores(rows), descended);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn a_block_gets_the_scores_of_rows_that_descend_alone(
            trees in vec(vec((0..6_u8, vec(number(), 1..5), any::<bool>(), any::<bool>()), 0..256), 1..12),
            targets in 1..4_usize,
            rows in vec([value(), value()], 150..300),
        ) {
            let forest = forest_of(&trees, targets);
            assert_equal_scores::<f32>(&forest, rows.as_flattened());
            assert_equal_scores::<f64>(&forest, rows.as_flattened());
        }
    }

    #[test]
    fn a_tree_with_too_many_leaves_has_no_binned_form() {
        for (branches, has_form) in [(255, true), (256, false)] {
            let forest = forest_of(&[vec![(2, vec![0.0], false, false); branches]], 1);
            assert_eq!(BinnedForest::of(&forest).is_some(), has_form, "{branches}");
        }
    }

    /// Other converters write a set of categories as a chain of tests, which share their true child.
    #[test]
    fn a_shared_leaf_and_a_shared_branch_count_for_each_of_their_parents() {
        let votes = [1.0, 2.0, 4.0].map(|weight| LeafVote { target: 0, weight });
        for shared in [2, 3] {
            let mut stored = [None; 6];
            let describe = |at: usize, place| {
                if let Some(original) = stored[at].replace(place) {
                    return Ok(NodeSpec::Shared(original));
                }
                let (test, feature, children) = match at {
                    0 => (Test::Equal(1.0), 0, [shared, 1]),
                    1 => (Test::Equal(3.0), 0, [shared, 5]),
                    2 => (Test::AtMost(0.0), 1, [3, 4]),
                    leaf => return Ok(NodeSpec::Leaf(leaf - 3..leaf - 2)),
                };
                Ok(NodeSpec::Branch(Branch { test, feature, nan_result: false, children }))
            };
            let mut builder = ForestBuilder::new(votes.into(), 1).unwrap();
            builder.add_tree(0, describe).unwrap();
            let rows = (0..40).flat_map(|row| [row % 5, row % 2].map(f64::from));
            assert_equal_scores::<f64>(&builder.finish(), &Vec::from_iter(rows));
        }
    }
}
