//! Reads the trees of `TreeEnsemble` (operator set 5) into a [`Forest`].
//!
//! The attributes list branches and leaves separately, and a branch refers to its children by
//! index. [`ForestBuilder::add_tree`] needs a single index space, so leaf `i` gets the index
//! `branch_count + i`.

use std::collections::HashMap;
use std::mem::{replace, take};

use crate::attributes::Attributes;
use crate::call::to_usize;
use crate::convert::Number;
use crate::error::{Result, bad_model, unsupported};
use crate::ops::ml::branch::{Mode, branch};
use crate::ops::ml::forest::{Branch, Forest, ForestBuilder, LeafVote, NodeSpec, Test};
use crate::tensor::by_type;

/// The comparisons, indexed by their value in `nodes_modes`.
const MODES: [Mode; 6] =
    [Mode::AtMost, Mode::Below, Mode::AtLeast, Mode::Above, Mode::Equal, Mode::NotEqual];
/// The value in `nodes_modes` of a branch that tests whether the feature is a member of a set.
const MEMBER: u8 = 6;

/// Reads and checks the trees in an operator's attributes. `targets` is the number of scores per
/// row.
pub(super) fn forest_of(attributes: &Attributes, targets: usize) -> Result<Forest> {
    let mut branches = Branches::of(attributes)?;
    let list = |name: &str| attributes.int_list(name).unwrap_or_default();
    let leaf_targets = list("leaf_targetids");
    let weights = numbers(attributes, "leaf_weights")?;
    if leaf_targets.len() != weights.len() {
        return Err(bad_model("the leaf_* attributes differ in length"));
    }
    let votes = leaf_targets.iter().zip(weights).map(|(target, weight)| LeafVote {
        // `ForestBuilder::new` rejects a target that is out of range.
        target: usize::try_from(*target).unwrap_or(usize::MAX),
        weight,
    });
    let mut forest = ForestBuilder::new(votes.collect(), targets)?;
    let branch_count = branches.features.len();
    let leaf_count = leaf_targets.len();
    let mut visited = vec![false; branch_count];
    for root in list("tree_roots") {
        forest.add_tree(to_usize(*root)?, |at, _| match at.checked_sub(branch_count) {
            Some(leaf) if leaf < leaf_count => Ok(NodeSpec::Leaf(leaf..leaf + 1)),
            Some(leaf) => Err(bad_model(format!("there is no leaf {leaf}"))),
            None if replace(&mut visited[at], true) => {
                Err(bad_model("two branches lead to the same node"))
            }
            None => Ok(NodeSpec::Branch(branches.describe(at)?)),
        })?;
    }
    Ok(forest.finish())
}

/// The parallel `nodes_*` attributes, with one entry for each branch.
struct Branches<'a> {
    features: &'a [i64],
    modes: Vec<u8>,
    splits: Vec<f64>,
    /// Non-zero if a NaN feature takes the true child; may be empty.
    missing: &'a [i64],
    /// The children for a true and a false comparison, each as two lists: indices, and flags that mark leaves.
    children: [(&'a [i64], &'a [i64]); 2],
    /// The set of values of each [`MEMBER`] branch, by branch index.
    members: HashMap<usize, Vec<f64>>,
}

impl<'a> Branches<'a> {
    fn of(attributes: &'a Attributes) -> Result<Self> {
        let list = |name: &str| attributes.int_list(name).unwrap_or_default();
        let modes = attributes.tensor("nodes_modes");
        let modes = modes.map_or(Ok(Vec::new()), |modes| modes.elements().map(<[_]>::to_vec))?;
        let branches = Self {
            features: list("nodes_featureids"),
            members: members_of(attributes, &modes)?,
            modes,
            splits: numbers(attributes, "nodes_splits")?,
            missing: list("nodes_missing_value_tracks_true"),
            children: [
                (list("nodes_truenodeids"), list("nodes_trueleafs")),
                (list("nodes_falsenodeids"), list("nodes_falseleafs")),
            ],
        };
        let count = branches.features.len();
        let children = branches.children.iter();
        let mut lengths = children.flat_map(|(ids, leaves)| [ids.len(), leaves.len()]);
        let lengths_match = lengths.all(|length| length == count)
            && [branches.modes.len(), branches.splits.len()] == [count; 2]
            && [0, count].contains(&branches.missing.len());
        match lengths_match {
            true => Ok(branches),
            false => Err(bad_model("the nodes_* attributes differ in length")),
        }
    }

    /// Builds branch `at`. Call it once per branch, because it moves the set out of `members`.
    fn describe(&mut self, at: usize) -> Result<Branch> {
        let child = |(ids, leaves): (&[i64], &[i64])| {
            let id = to_usize(ids[at])?;
            match leaves[at] {
                0 if id < self.features.len() => Ok(id),
                0 => Err(bad_model(format!("there is no branch {id}"))),
                _ => Ok(self.features.len().saturating_add(id)),
            }
        };
        let children = [child(self.children[0])?, child(self.children[1])?];
        let missing = self.missing.get(at).is_some_and(|missing| *missing != 0);
        let feature = self.features[at];
        let mode = self.modes[at];
        if mode == MEMBER {
            return Ok(Branch {
                test: Test::Among(self.members.get_mut(&at).map(take).unwrap_or_default()),
                feature,
                nan_result: missing,
                children,
            });
        }
        let mode = MODES
            .get(usize::from(mode))
            .ok_or_else(|| unsupported("a value of nodes_modes above 6"))?;
        Ok(branch(*mode, self.splits[at], feature, missing, children))
    }
}

/// Reads the set of each [`MEMBER`] branch and sorts it. `membership_values` lists the sets in
/// branch order, separated by NaNs.
fn members_of(attributes: &Attributes, modes: &[u8]) -> Result<HashMap<usize, Vec<f64>>> {
    let members = numbers(attributes, "membership_values")?;
    let mut lists = members.split(|member| member.is_nan());
    let mut by_branch = HashMap::new();
    for (at, _) in modes.iter().enumerate().filter(|(_, mode)| **mode == MEMBER) {
        let list = lists.next().ok_or_else(|| bad_model("membership_values has too few sets"))?;
        // Adding 0.0 turns -0.0 into 0.0, because `total_cmp` distinguishes the two.
        let mut list: Vec<f64> = list.iter().map(|member| member + 0.0).collect();
        list.sort_by(f64::total_cmp);
        by_branch.insert(at, list);
    }
    if lists.any(|list| !list.is_empty()) {
        return Err(bad_model("membership_values has too many sets"));
    }
    Ok(by_branch)
}

/// Reads the numbers of an optional tensor attribute.
fn numbers(attributes: &Attributes, name: &str) -> Result<Vec<f64>> {
    let Some(tensor) = attributes.tensor(name) else {
        return Ok(Vec::new());
    };
    by_type!(tensor.data(), [F16 F32 F64], numbers => {
        Ok(numbers.iter().map(|number| number.to_f64()).collect())
    })
}

#[cfg(test)]
mod tests {
    use crate::Dtype;
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    /// Runs one tree on the inputs 0, 1, 2 and NaN. Branch `i` has the mode `modes[i]` (0 is
    /// `x <= 1`, 6 is `MEMBER`). Its true child is branch `true_children[i]`, or a leaf of weight
    /// 10 if that index is negative. Its false child is a leaf of weight 20.
    fn run(modes: &[u8], true_children: &[i64], members: &[f32]) -> Result<Vec<f32>, ErrorKind> {
        let bytes = |numbers: &[f32]| numbers.iter().flat_map(|x| x.to_le_bytes()).collect();
        let count = modes.len();
        let leaf = |id: &i64| i64::from(*id < 0);
        let trees = node("TreeEnsemble")
            .ml()
            .ints("tree_roots", &[0])
            .ints("nodes_featureids", &vec![0; count])
            .bytes("nodes_modes", Dtype::U8, modes.to_vec())
            .bytes("nodes_splits", Dtype::F32, bytes(&vec![1.0; count]))
            .ints(
                "nodes_truenodeids",
                &true_children.iter().map(|id| (*id).max(0)).collect::<Vec<_>>(),
            )
            .ints("nodes_trueleafs", &true_children.iter().map(leaf).collect::<Vec<_>>())
            .ints("nodes_falsenodeids", &vec![1; count])
            .ints("nodes_falseleafs", &vec![1; count])
            .bytes("membership_values", Dtype::F32, bytes(members))
            .ints("leaf_targetids", &[0, 0])
            .bytes("leaf_weights", Dtype::F32, bytes(&[10.0, 20.0]))
            .int("n_targets", 1);
        let rows = tensor(&[4, 1], [0.0_f32, 1.0, 2.0, f32::NAN]);
        let scores = trees.run(vec![Some(rows)]).map_err(|error| error.kind)?;
        Ok(scores[0].elements::<f32>().unwrap().to_vec())
    }

    #[test]
    fn a_member_branch_matches_only_the_values_in_its_set() {
        let scores = run(&[0, 6], &[1, -1], &[-0.0, 3.0, f32::NAN]);
        assert_eq!(scores, Ok(vec![10.0, 20.0, 20.0, 20.0]));
        assert_eq!(run(&[0, 6], &[1, -1], &[]), Ok(vec![20.0; 4]));
    }

    #[test]
    fn each_member_branch_has_its_own_set() {
        let members = [0.0, 1.0, f32::NAN, 2.0, 1.0, f32::NAN];
        assert_eq!(run(&[6, 6], &[1, -1], &members), Ok(vec![20.0, 10.0, 20.0, 20.0]));
    }

    #[test]
    fn malformed_trees_are_rejected() {
        // In order: two cycles, a missing branch, a set without a branch, and an unknown mode.
        assert_eq!(run(&[0], &[0], &[]), Err(ErrorKind::BadModel));
        assert_eq!(run(&[0, 0], &[1, 0], &[]), Err(ErrorKind::BadModel));
        assert_eq!(run(&[0], &[1], &[]), Err(ErrorKind::BadModel));
        assert_eq!(run(&[0], &[-1], &[1.0]), Err(ErrorKind::BadModel));
        assert_eq!(run(&[7], &[-1], &[]), Err(ErrorKind::UnsupportedOperator));
    }
}
