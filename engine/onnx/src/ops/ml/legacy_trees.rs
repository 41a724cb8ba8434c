//! Reads the trees of `TreeEnsembleClassifier` and `TreeEnsembleRegressor` into a [`Forest`].
//! Operator set 5 of `ai.onnx.ml` replaces both operators by `TreeEnsemble`.
//!
//! One group of parallel list attributes describes the tree nodes, and another the votes (leaf
//! weights). Entries are keyed by tree id and node id and may come in any order, so both groups are
//! sorted by that key first. Votes for a branch and nodes that no root leads to are not scored.

use std::ops::Range;

use crate::attributes::Attributes;
use crate::convert::Number;
use crate::error::{Result, bad_model, unsupported};
use crate::ops::ml::branch::{Mode, branch};
use crate::ops::ml::forest::{Forest, ForestBuilder, LeafVote, NodeSpec};
use crate::tensor::by_type;

/// Names of the attributes that list votes: `class_*` in a classifier, `target_*` in a regressor.
pub(super) struct VoteNames {
    pub(super) trees: &'static str,
    pub(super) nodes: &'static str,
    pub(super) targets: &'static str,
    pub(super) weights: &'static str,
}

/// Reads and checks the trees in an operator's attributes. `targets` is the number of scores per
/// row.
pub(super) fn forest_of(
    attributes: &Attributes,
    vote_names: &VoteNames,
    targets: usize,
) -> Result<Forest> {
    let nodes = Nodes::of(attributes)?;
    let (votes, vote_ends) = votes_of(attributes, vote_names, &nodes)?;
    let mut forest = ForestBuilder::new(votes, targets)?;
    let mut stored_at = vec![None; nodes.order.len()];
    let same_tree = |a: &u32, b: &u32| nodes.trees[*a as usize] == nodes.trees[*b as usize];
    let mut first = 0;
    for tree in nodes.order.chunk_by(same_tree) {
        let range = first..first + tree.len();
        first = range.end;
        // The root is the first node listed for its tree.
        let root = range.clone().min_by_key(|at| nodes.order[*at]).unwrap_or(0);
        forest.add_tree(root, |at, index| {
            if let Some(original) = stored_at[at] {
                return Ok(NodeSpec::Shared(original));
            }
            stored_at[at] = Some(index);
            nodes.describe(at, &range, || {
                let start = at.checked_sub(1).map_or(0, |before| vote_ends[before]);
                start..vote_ends[at]
            })
        })?;
    }
    Ok(forest.finish())
}

/// The parallel `nodes_*` attributes, with one entry for each tree node.
struct Nodes<'a> {
    trees: &'a [i64],
    ids: &'a [i64],
    features: &'a [i64],
    /// `None` for a leaf.
    modes: Vec<Option<Mode>>,
    splits: Vec<f64>,
    /// Non-zero if a NaN feature takes the true child; may be empty.
    missing_tracks_true: &'a [i64],
    /// The ids of the children for a true and a false comparison.
    children: [&'a [i64]; 2],
    /// Indices into the lists above, sorted by tree id and node id.
    order: Vec<u32>,
}

impl<'a> Nodes<'a> {
    fn of(attributes: &'a Attributes) -> Result<Self> {
        let list = |name: &str| attributes.int_list(name).unwrap_or_default();
        let modes = attributes.text_list("nodes_modes").unwrap_or_default();
        let trees = list("nodes_treeids");
        let ids = list("nodes_nodeids");
        let nodes = Self {
            trees,
            ids,
            features: list("nodes_featureids"),
            modes: modes.iter().map(|mode| mode_of(mode)).collect::<Result<_>>()?,
            splits: numbers(attributes, "nodes_values")?,
            missing_tracks_true: list("nodes_missing_value_tracks_true"),
            children: [list("nodes_truenodeids"), list("nodes_falsenodeids")],
            order: sorted_indices(trees, ids)?,
        };
        let [if_true, if_false] = nodes.children;
        let lengths = [ids.len(), nodes.features.len(), nodes.modes.len(), nodes.splits.len()];
        let lengths = lengths.into_iter().chain([if_true.len(), if_false.len()]);
        let missing_fits = [0, trees.len()].contains(&nodes.missing_tracks_true.len());
        if !missing_fits || lengths.into_iter().any(|length| length != trees.len()) {
            return Err(bad_model("the nodes_* attributes differ in length"));
        }
        let same_key = |pair: &[u32]| nodes.key(pair[0]) == nodes.key(pair[1]);
        if nodes.order.windows(2).any(same_key) {
            return Err(bad_model("a tree has two nodes with the same id"));
        }
        Ok(nodes)
    }

    /// The tree id and node id of entry `at` of the lists.
    fn key(&self, at: u32) -> (i64, i64) {
        (self.trees[at as usize], self.ids[at as usize])
    }

    /// Describes the node `order[at]`. `tree` is the range of its tree in `order`, and `votes`
    /// returns the range of its votes if it is a leaf.
    fn describe(
        &self,
        at: usize,
        tree: &Range<usize>,
        votes: impl FnOnce() -> Range<usize>,
    ) -> Result<NodeSpec> {
        let node = self.order[at] as usize;
        let Some(mode) = self.modes[node] else {
            return Ok(NodeSpec::Leaf(votes()));
        };
        let [if_true, if_false] = self.children.map(|ids| self.find(ids[node], at, tree));
        let flag = self.missing_tracks_true.get(node);
        let missing_is_true = flag.is_some_and(|flag| *flag != 0);
        let split = self.splits[node];
        let feature = self.features[node];
        Ok(NodeSpec::Branch(branch(mode, split, feature, missing_is_true, [if_true?, if_false?])))
    }

    /// Returns the index in `order` of the node `id` of `tree`. Ids are usually consecutive, so
    /// this first guesses the index from the id of the node at `near`, and only then does a binary
    /// search.
    fn find(&self, id: i64, near: usize, tree: &Range<usize>) -> Result<usize> {
        let id_at = |at: usize| self.ids[self.order[at] as usize];
        let distance = usize::try_from(id.wrapping_sub(id_at(near))).unwrap_or(usize::MAX);
        let guess = near.saturating_add(distance);
        if tree.contains(&guess) && id_at(guess) == id {
            return Ok(guess);
        }
        let nodes = &self.order[tree.clone()];
        let found = nodes
            .binary_search_by_key(&id, |at| self.ids[*at as usize])
            .map_err(|_| bad_model(format!("a branch leads to the missing node {id}")))?;
        Ok(tree.start + found)
    }
}

/// Sorts the votes (leaf weights) in the order of `nodes.order`. Also returns the end index of each node's votes.
fn votes_of(
    attributes: &Attributes,
    names: &VoteNames,
    nodes: &Nodes<'_>,
) -> Result<(Vec<LeafVote>, Vec<usize>)> {
    let list = |name: &str| attributes.int_list(name).unwrap_or_default();
    let trees = list(names.trees);
    let ids = list(names.nodes);
    let targets = list(names.targets);
    let weights = numbers(attributes, names.weights)?;
    if [ids.len(), targets.len(), weights.len()] != [trees.len(); 3] {
        return Err(bad_model("the leaf weight attributes differ in length"));
    }
    let order = sorted_indices(trees, ids)?;
    let mut votes = Vec::with_capacity(trees.len());
    let mut vote_ends = Vec::new();
    let mut rest = order.iter().map(|at| *at as usize).peekable();
    for node in &nodes.order {
        let key = nodes.key(*node);
        while let Some(at) = rest.next_if(|at| (trees[*at], ids[*at]) == key) {
            // A negative target becomes `usize::MAX`, which `ForestBuilder::new` rejects as too large.
            let target = usize::try_from(targets[at]).unwrap_or(usize::MAX);
            let weight = weights[at];
            votes.push(LeafVote { target, weight });
        }
        vote_ends.push(votes.len());
    }
    match rest.next() {
        Some(at) => Err(bad_model(format!("a leaf weight refers to the missing node {}", ids[at]))),
        None => Ok((votes, vote_ends)),
    }
}

/// Returns the indices of two parallel lists, stably sorted by tree id and node id.
fn sorted_indices(trees: &[i64], nodes: &[i64]) -> Result<Vec<u32>> {
    if trees.len() != nodes.len() {
        return Err(bad_model("the tree id and node id lists differ in length"));
    }
    let count =
        u32::try_from(trees.len()).map_err(|_| bad_model("the trees have 2³² nodes or more"))?;
    let mut order: Vec<u32> = (0..count).collect();
    let key = |at: &u32| (trees[*at as usize], nodes[*at as usize]);
    if !order.is_sorted_by_key(key) {
        order.sort_by_key(key);
    }
    Ok(order)
}

/// Reads a list of f32, or the tensor in the attribute with the suffix `_as_tensor`.
pub(super) fn numbers(attributes: &Attributes, name: &str) -> Result<Vec<f64>> {
    let list = attributes.float_list(name).unwrap_or_default();
    let tensor = attributes.tensor(&format!("{name}_as_tensor"));
    match tensor.filter(|tensor| !tensor.is_empty()) {
        None => Ok(list.iter().map(|number| f64::from(*number)).collect()),
        Some(_) if !list.is_empty() => Err(bad_model(format!("{name} is given twice"))),
        Some(tensor) => by_type!(tensor.data(), [F32 F64], numbers => {
            Ok(numbers.iter().map(|number| number.to_f64()).collect())
        }),
    }
}

/// Parses the mode of a node; `None` for a leaf.
fn mode_of(mode: &str) -> Result<Option<Mode>> {
    Ok(Some(match mode {
        "BRANCH_LEQ" => Mode::AtMost,
        "BRANCH_LT" => Mode::Below,
        "BRANCH_GTE" => Mode::AtLeast,
        "BRANCH_GT" => Mode::Above,
        "BRANCH_EQ" => Mode::Equal,
        "BRANCH_NEQ" => Mode::NotEqual,
        "LEAF" => return Ok(None),
        other => return Err(unsupported(format!("the mode {other:?}"))),
    }))
}

#[cfg(test)]
mod tests;
