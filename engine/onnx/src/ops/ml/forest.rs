//! The in-memory form of an ensemble of decision trees, built when the model is loaded.
//!
//! The nodes of all trees are in one array, each tree in breadth-first order. The two children of a
//! branch are adjacent and a leaf points to itself, so `forest_scores` can descend a fixed number
//! of levels without checking for leaves. A leaf holds votes: weights for targets, which are the
//! output columns (classes or regression outputs).
//!
//! An image holds the arrays as they are. Their elements have no padding and no invalid bit patterns,
//! so opening the image does not read them.

use std::ops::Range;

use zerocopy::{FromBytes, Immutable, IntoBytes};

use crate::Buffer;
use crate::error::{ErrorKind, ModelError, Result, bad_model};
use crate::image::stored;
use crate::ops::ml::forest_bins::LazyBins;

/// Number of input rows or trees that are evaluated together, so that their memory accesses
/// overlap.
pub(super) const LANES: usize = 8;
/// Cost multiplier for node visits in a forest with set membership tests, which need a binary search.
const SET_COST_FACTOR: usize = 4;

/// A tree node as read from the model, the input of [`ForestBuilder::add_tree`].
pub(super) enum NodeSpec {
    Branch(Branch),
    /// A leaf, with the range of its votes in [`Forest::votes`].
    Leaf(Range<usize>),
    /// The node that is already stored at this index. The converters of LightGBM and XGBoost write a set
    /// of categories as a chain of tests that all lead to one node.
    Shared(u32),
}

/// An inner node, which tests one feature and continues with one of two children.
pub(super) struct Branch {
    pub(super) test: Test,
    pub(super) feature: i64,
    /// Result of the test if the feature is NaN.
    pub(super) nan_result: bool,
    /// The children for a true and a false test, as indices for `describe` in [`ForestBuilder::add_tree`].
    pub(super) children: [usize; 2],
}

/// The test of a feature in a branch.
pub(super) enum Test {
    AtMost(f64),
    Equal(f64),
    /// Whether the feature is one of these sorted numbers.
    Among(Vec<f64>),
}

/// A weight that a leaf contributes to a target.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
pub(super) struct LeafVote {
    pub(super) target: usize,
    pub(super) weight: f64,
}

/// How the votes for a target are aggregated.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Aggregate {
    Sum,
    Average,
    Min,
    Max,
}
stored!(Aggregate [0: Sum, 1: Average, 2: Min, 3: Max]);

/// A branch or leaf. A row continues at `next` if it passes the node's test, else at `next + 1`.
/// The test is `row[feature] <= split`, unless the node's [`Detail`] specifies another kind.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
pub(super) struct TreeNode {
    /// Infinite in a leaf, so that a row stays there.
    pub(super) split: f64,
    pub(super) feature: u32,
    /// Index of the child for a true test; the other child follows it. A leaf holds its own index.
    pub(super) next: u32,
}

/// Additional data of a [`TreeNode`], needed for NaNs and for tests other than `AtMost`.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
pub(super) struct Detail {
    pub(super) kind: TestKind,
    /// 1 if a NaN feature passes the test, else 0. It is 1 in a leaf, so that a row stays there.
    pub(super) nan_result: u8,
}

/// The variant of a [`Test`], whose operand is stored in [`TreeNode::split`] or [`Forest::members`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, FromBytes, IntoBytes, Immutable)]
#[repr(transparent)]
pub(super) struct TestKind(u8);

impl TestKind {
    pub(super) const AT_MOST: Self = Self(0);
    pub(super) const EQUAL: Self = Self(1);
    const AMONG: Self = Self(2);
}

#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
pub(super) struct Tree {
    /// Index of the root in [`Forest::nodes`].
    pub(super) root: u32,
    /// Number of branches on the longest path from the root to a leaf.
    pub(super) depth: u32,
}

/// The trees of an ensemble.
#[derive(Debug)]
pub(super) struct Forest {
    pub(super) trees: Buffer<Tree>,
    pub(super) nodes: Buffer<TreeNode>,
    /// One entry for each of `nodes`.
    pub(super) details: Buffer<Detail>,
    /// `[start, end]` for each of `nodes`: a leaf's range in `votes`, or a branch's in `members`.
    pub(super) ranges: Buffer<[u32; 2]>,
    /// The sorted numbers of each [`Test::Among`], one set after the other.
    pub(super) members: Buffer<f64>,
    pub(super) votes: Buffer<LeafVote>,
    pub(super) targets: usize,
    /// Minimum number of features of a row; at least 1, because leaves read the first one.
    pub(super) features: usize,
    /// Maximum number of votes that one input row can get from all trees.
    max_row_votes: usize,
    /// Whether all branches are of the kind `AtMost`, so that `details` matter only for NaNs.
    pub(super) only_at_most: bool,
    /// Whether a branch is a [`Test::Among`], even of no numbers.
    has_sets: bool,
    pub(super) bins: LazyBins,
}
stored!(Forest {
    trees,
    nodes,
    details,
    ranges,
    members,
    votes,
    targets,
    features,
    max_row_votes,
    only_at_most,
    has_sets,
    bins
});

/// A [`Forest`] to which trees are still being added. The fields mean the same as there.
pub(super) struct ForestBuilder {
    trees: Vec<Tree>,
    nodes: Vec<TreeNode>,
    details: Vec<Detail>,
    ranges: Vec<[u32; 2]>,
    members: Vec<f64>,
    votes: Vec<LeafVote>,
    targets: usize,
    features: usize,
    max_row_votes: usize,
}

impl ForestBuilder {
    /// Creates a forest without trees. `votes` are the weights of all leaves that will be added.
    /// No weight may be NaN, which [`Forest::scores`] uses to mark a target without votes.
    pub(super) fn new(votes: Vec<LeafVote>, targets: usize) -> Result<Self> {
        let fits = |vote: &LeafVote| vote.target < targets && !vote.weight.is_nan();
        if targets == 0 || !votes.iter().all(fits) {
            let why = format!("a leaf weight is NaN, or a target id is not below {targets}");
            return Err(bad_model(why));
        }
        Ok(Self {
            trees: Vec::new(),
            nodes: Vec::new(),
            details: Vec::new(),
            ranges: Vec::new(),
            members: Vec::new(),
            votes,
            targets,
            features: 1,
            max_row_votes: 0,
        })
    }

    /// Appends a tree in breadth-first order. `describe` maps the caller's index of a node, starting
    /// with `root`, to its description, and also gets the index at which that will be stored. It must
    /// not describe one branch twice; otherwise a cycle would make this function loop forever.
    pub(super) fn add_tree(
        &mut self,
        root: usize,
        mut describe: impl FnMut(usize, u32) -> Result<NodeSpec>,
    ) -> Result<()> {
        let first = self.nodes.len();
        let mut tree = Tree { root: to_u32(first)?, depth: 0 };
        // `queue[at]` is the caller's index of the node that is stored at `first + at`.
        let mut queue = vec![root];
        let mut is_leaf = Vec::new();
        let mut at = 0;
        let mut level_end = 1;
        let mut max_votes = 0;
        let mut has_shared = false;
        while let Some(source) = queue.get(at) {
            if at == level_end {
                level_end = queue.len();
                tree.depth += 1;
            }
            let spec = describe(*source, to_u32(first + at)?)?;
            is_leaf.push(match spec {
                NodeSpec::Shared(original) => is_leaf[original as usize - first],
                _ => matches!(spec, NodeSpec::Leaf(_)),
            });
            match spec {
                // The copy leads where the original does, so no subtree is stored twice.
                NodeSpec::Shared(original) => {
                    has_shared = true;
                    self.nodes.push(self.nodes[original as usize]);
                    self.details.push(self.details[original as usize]);
                    self.ranges.push(self.ranges[original as usize]);
                }
                NodeSpec::Leaf(range) => {
                    max_votes = range.len().max(max_votes);
                    // A leaf is a test that every value passes and that leads to the leaf itself.
                    self.push_node(f64::INFINITY, 0, first + at, TestKind::AT_MOST, true)?;
                    self.ranges.push([to_u32(range.start)?, to_u32(range.end)?]);
                }
                NodeSpec::Branch(branch) => {
                    let next = first + queue.len();
                    queue.extend(branch.children);
                    self.push_branch(branch, next)?;
                }
            }
            at += 1;
        }
        if has_shared {
            tree.depth = self.longest_path(first, &is_leaf)?;
        }
        self.max_row_votes += max_votes;
        self.trees.push(tree);
        Ok(())
    }

    /// The depth of the last tree, which begins at `first`, if a node can be reached on several paths. It
    /// visits a node when all that lead to it are done (Kahn, 1962), which never happens in a cycle.
    fn longest_path(&self, first: usize, is_leaf: &[bool]) -> Result<u32> {
        let count = is_leaf.len();
        let children = |at: usize| {
            let next = self.nodes[first + at].next as usize;
            (!is_leaf[at]).then(|| [next - first, next - first + 1]).into_iter().flatten()
        };
        let mut parents = vec![0_u32; count];
        let mut depths = vec![0_u32; count];
        (0..count).flat_map(children).for_each(|child| parents[child] += 1);
        let mut ready = vec![0];
        let mut visited = 0;
        while let Some(at) = ready.pop() {
            visited += 1;
            for child in children(at) {
                depths[child] = depths[child].max(depths[at] + 1);
                parents[child] -= 1;
                ready.extend((parents[child] == 0).then_some(child));
            }
        }
        match visited == count {
            true => Ok(depths.into_iter().fold(0, u32::max)),
            false => Err(bad_model("the branches of a tree form a cycle")),
        }
    }

    /// Appends a branch whose children will be stored at `next` and `next + 1`.
    fn push_branch(&mut self, branch: Branch, next: usize) -> Result<()> {
        let feature = branch.feature;
        let feature = u32::try_from(feature)
            .map_err(|_| bad_model(format!("{feature} is not a valid feature id")))?;
        self.features = self.features.max(feature as usize + 1);
        let start = to_u32(self.members.len())?;
        let (kind, split) = match branch.test {
            Test::AtMost(split) => (TestKind::AT_MOST, split),
            Test::Equal(split) => (TestKind::EQUAL, split),
            Test::Among(numbers) => {
                self.members.extend(numbers);
                (TestKind::AMONG, 0.0)
            }
        };
        self.ranges.push([start, to_u32(self.members.len())?]);
        self.push_node(split, feature, next, kind, branch.nan_result)
    }

    fn push_node(
        &mut self,
        split: f64,
        feature: u32,
        next: usize,
        kind: TestKind,
        nan_result: bool,
    ) -> Result<()> {
        let next = to_u32(next)?;
        self.nodes.push(TreeNode { split, feature, next });
        self.details.push(Detail { kind, nan_result: u8::from(nan_result) });
        Ok(())
    }

    pub(super) fn finish(self) -> Forest {
        let only_at_most = self.details.iter().all(|detail| detail.kind == TestKind::AT_MOST);
        let has_sets = self.details.iter().any(|detail| detail.kind == TestKind::AMONG);
        Forest {
            trees: self.trees.into(),
            nodes: self.nodes.into(),
            details: self.details.into(),
            ranges: self.ranges.into(),
            members: self.members.into(),
            votes: self.votes.into(),
            targets: self.targets,
            features: self.features,
            max_row_votes: self.max_row_votes,
            only_at_most,
            has_sets,
            bins: LazyBins::default(),
        }
    }
}

impl Forest {
    /// The numbers of the [`Test::Among`] at this node.
    pub(super) fn members_of(&self, node: usize) -> &[f64] {
        let [start, end] = self.ranges[node];
        &self.members[start as usize..end as usize]
    }

    /// Upper bound of the node visits and votes for one input row, used to charge fuel. A single
    /// row descends [`LANES`] trees together, so each group costs `LANES` times its deepest tree.
    pub(super) fn row_work(&self) -> usize {
        let visits = self.trees.chunks(LANES).map(|trees| LANES * (max_depth(trees) + 1));
        let factor = if self.has_sets { SET_COST_FACTOR } else { 1 };
        factor * visits.sum::<usize>() + self.max_row_votes
    }
}

pub(super) fn max_depth(trees: &[Tree]) -> usize {
    trees.iter().map(|tree| tree.depth as usize).max().unwrap_or(0)
}

/// Converts an index to u32, or fails if there are too many nodes.
fn to_u32(at: usize) -> Result<u32> {
    u32::try_from(at).map_err(|_| {
        let why = "the trees have 2³² nodes or more";
        ModelError::new(ErrorKind::LimitExceeded, why)
    })
}
