//! Ensembles of decision trees, checked and laid out when the model is loaded.

use std::collections::HashMap;
use std::ops::Range;

use crate::error::{ErrorKind, ModelError, Result, bad_model};

/// Rows or trees that are evaluated together, to hide the memory latency of each.
pub(super) const LANES: usize = 8;
/// Cost multiplier for node visits in a forest with set membership tests, which need a hash lookup and a binary search.
const SET_STEPS: usize = 4;

/// A node of a tree in the file.
pub(super) enum NodeSpec {
    Branch(Branch),
    /// A leaf, with the range of its votes among all votes.
    Leaf(Range<usize>),
}

/// A test, and the next nodes if it is true and if it is false.
pub(super) struct Branch {
    pub(super) test: Test,
    pub(super) feature: i64,
    /// Result of the test for a NaN.
    pub(super) nan: bool,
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
#[derive(Clone, Copy, Debug)]
pub(super) struct Vote {
    pub(super) target: u32,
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

/// A branch or leaf. A feature up to `split` leads to the node at `next`, a larger one to the node at `next + 1`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Node {
    /// Infinite in a leaf, so that a row stays there.
    pub(super) split: f64,
    pub(super) feature: u32,
    /// Index of the child for a true test; the other child follows it. A leaf holds its own index.
    pub(super) next: u32,
}

/// Additional data of a [`Node`], needed for NaNs and for tests other than `AtMost`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Detail {
    pub(super) kind: TestKind,
    /// Whether a NaN leads to `next`.
    pub(super) nan: bool,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum TestKind {
    AtMost,
    Equal,
    Among,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Tree {
    pub(super) root: u32,
    pub(super) depth: usize,
}

/// The trees of an ensemble.
#[derive(Debug)]
pub(super) struct Forest {
    pub(super) trees: Vec<Tree>,
    pub(super) nodes: Vec<Node>,
    pub(super) details: Vec<Detail>,
    /// The numbers of each branch of the kind `Among`, by node index.
    pub(super) sets: HashMap<u32, Vec<f64>>,
    /// The range of votes of each leaf, by node index.
    pub(super) leaves: Vec<[u32; 2]>,
    pub(super) votes: Vec<Vote>,
    pub(super) targets: usize,
    /// Minimum number of features of a row; at least 1, because leaves read the first one.
    pub(super) features: usize,
    /// Most votes that a row can get.
    row_votes: usize,
    /// Whether all branches are of the kind `AtMost`, so that `details` matter only for NaNs.
    pub(super) plain: bool,
}

impl Forest {
    /// Creates a forest without trees. `votes` are the weights of all leaves that will be added.
    pub(super) fn new(votes: Vec<Vote>, targets: usize) -> Result<Self> {
        let fits = |vote: &Vote| (vote.target as usize) < targets && !vote.weight.is_nan();
        if targets == 0 || !votes.iter().all(fits) {
            let why = format!("a leaf has the weight NaN, or a target beyond {targets}");
            return Err(bad_model(why));
        }
        Ok(Self {
            trees: Vec::new(),
            nodes: Vec::new(),
            details: Vec::new(),
            sets: HashMap::new(),
            leaves: Vec::new(),
            votes,
            targets,
            features: 1,
            row_votes: 0,
            plain: true,
        })
    }

    /// Lays out a tree level by level. `describe` is called for every node reached from the root, and must fail if the
    /// branches do not form a tree.
    pub(super) fn add_tree(
        &mut self,
        root: usize,
        mut describe: impl FnMut(usize) -> Result<NodeSpec>,
    ) -> Result<()> {
        let first = self.nodes.len();
        let mut tree = Tree {
            root: to_u32(first)?,
            depth: 0,
        };
        let (mut sources, mut at, mut level_end, mut votes) = (vec![root], 0, 1, 0);
        while let Some(source) = sources.get(at) {
            if at == level_end {
                (level_end, tree.depth) = (sources.len(), tree.depth + 1);
            }
            match describe(*source)? {
                NodeSpec::Leaf(range) => {
                    votes = range.len().max(votes);
                    self.push(f64::INFINITY, 0, first + at, TestKind::AtMost, true)?;
                    self.leaves.push([to_u32(range.start)?, to_u32(range.end)?]);
                }
                NodeSpec::Branch(branch) => {
                    let next = first + sources.len();
                    sources.extend(branch.children);
                    self.branch(branch, next)?;
                }
            }
            at += 1;
        }
        self.row_votes += votes;
        self.trees.push(tree);
        Ok(())
    }

    fn branch(&mut self, branch: Branch, next: usize) -> Result<()> {
        let feature = branch.feature;
        let feature = u32::try_from(feature)
            .map_err(|_| bad_model(format!("{feature} is not a valid feature")))?;
        self.features = self.features.max(feature as usize + 1);
        let (kind, split) = match branch.test {
            Test::AtMost(split) => (TestKind::AtMost, split),
            Test::Equal(split) => (TestKind::Equal, split),
            Test::Among(numbers) => {
                self.sets.insert(to_u32(self.nodes.len())?, numbers);
                (TestKind::Among, 0.0)
            }
        };
        self.leaves.push([0, 0]);
        self.push(split, feature, next, kind, branch.nan)
    }

    fn push(
        &mut self,
        split: f64,
        feature: u32,
        next: usize,
        kind: TestKind,
        nan: bool,
    ) -> Result<()> {
        let next = to_u32(next)?;
        self.nodes.push(Node {
            split,
            feature,
            next,
        });
        self.details.push(Detail { kind, nan });
        self.plain &= kind == TestKind::AtMost;
        Ok(())
    }

    /// Upper bound of the node visits and votes for one input row, used to charge fuel.
    pub(super) fn row_work(&self) -> usize {
        let steps = self
            .trees
            .chunks(LANES)
            .map(|trees| LANES * (deepest(trees) + 1));
        let weight = if self.sets.is_empty() { 1 } else { SET_STEPS };
        weight * steps.sum::<usize>() + self.row_votes
    }
}

pub(super) fn deepest(trees: &[Tree]) -> usize {
    trees.iter().map(|tree| tree.depth).max().unwrap_or(0)
}

/// Converts an index to u32, or fails if there are too many nodes.
fn to_u32(at: usize) -> Result<u32> {
    u32::try_from(at).map_err(|_| {
        let why = "trees with more than 2³² nodes";
        ModelError::new(ErrorKind::LimitExceeded, why)
    })
}
