//! Tests of `TreeEnsembleRegressor`, whose attributes describe the tree nodes as parallel lists.

use crate::Tensor;
use crate::error::ErrorKind;
use crate::testing::{node, tensor};

/// The list attributes of an ensemble; [`regress`] maps each field to its ONNX name.
#[derive(Clone)]
struct TreeAttributes {
    trees: Vec<i64>,
    ids: Vec<i64>,
    features: Vec<i64>,
    modes: Vec<&'static str>,
    thresholds: Vec<f32>,
    true_ids: Vec<i64>,
    false_ids: Vec<i64>,
    missing: Vec<i64>,
    leaves: Vec<i64>,
    targets: Vec<i64>,
}

/// A tree with one branch, which compares feature 0 with 1 as `mode` says. It returns 10 if the
/// comparison is true, else 20. NaN takes the true branch if `missing` is 1.
fn stump(mode: &'static str, missing: i64) -> TreeAttributes {
    TreeAttributes {
        trees: vec![0; 3],
        ids: vec![0, 1, 2],
        features: vec![0; 3],
        modes: vec![mode, "LEAF", "LEAF"],
        thresholds: vec![1.0, 0.0, 0.0],
        true_ids: vec![1, 0, 0],
        false_ids: vec![2, 0, 0],
        missing: vec![missing, 0, 0],
        leaves: vec![1, 2],
        targets: vec![0, 0],
    }
}

fn regress(tree: &TreeAttributes, rows: Tensor) -> Result<Vec<f32>, ErrorKind> {
    let trees = node("TreeEnsembleRegressor")
        .ml()
        .ml_opset(3)
        .ints("nodes_treeids", &tree.trees)
        .ints("nodes_nodeids", &tree.ids)
        .ints("nodes_featureids", &tree.features)
        .texts("nodes_modes", &tree.modes)
        .floats("nodes_values", &tree.thresholds)
        .ints("nodes_truenodeids", &tree.true_ids)
        .ints("nodes_falsenodeids", &tree.false_ids)
        .ints("nodes_missing_value_tracks_true", &tree.missing)
        .ints("target_treeids", &vec![0; tree.leaves.len()])
        .ints("target_nodeids", &tree.leaves)
        .ints("target_ids", &tree.targets)
        .floats("target_weights", &[10.0, 20.0])
        .int("n_targets", 1);
    let scores = trees.run(vec![Some(rows)]).map_err(|error| error.kind)?;
    Ok(scores[0].elements::<f32>().unwrap().to_vec())
}

#[test]
fn each_branch_mode_compares_as_specified() {
    let rows = tensor(&[4, 1], [0.5_f32, 1.0, 1.5, f32::NAN]);
    let cases = [
        ("BRANCH_LEQ", [10.0, 10.0, 20.0]),
        ("BRANCH_LT", [10.0, 20.0, 20.0]),
        ("BRANCH_GTE", [20.0, 10.0, 10.0]),
        ("BRANCH_GT", [20.0, 20.0, 10.0]),
        ("BRANCH_EQ", [20.0, 10.0, 20.0]),
        ("BRANCH_NEQ", [10.0, 20.0, 10.0]),
    ];
    for (mode, [below, equal, above]) in cases {
        for (missing, nan) in [(0, 20.0), (1, 10.0)] {
            let scores = regress(&stump(mode, missing), rows.clone());
            assert_eq!(scores, Ok(vec![below, equal, above, nan]), "{mode}");
        }
    }
}

/// Nodes 0 to 2 are a chain that asks for 1, 3 and 2. Each leads to node 3, which asks for at most 2.
#[test]
fn several_branches_may_lead_to_one_node_but_not_back() {
    let mut tree = TreeAttributes {
        trees: vec![0; 6],
        ids: (0..6).collect(),
        features: vec![0; 6],
        modes: vec!["BRANCH_EQ", "BRANCH_EQ", "BRANCH_EQ", "BRANCH_LEQ", "LEAF", "LEAF"],
        thresholds: vec![1.0, 3.0, 2.0, 2.0, 0.0, 0.0],
        true_ids: vec![3, 3, 3, 4, 0, 0],
        false_ids: vec![1, 2, 5, 5, 0, 0],
        missing: Vec::new(),
        leaves: vec![4, 5],
        targets: vec![0, 0],
    };
    let rows = || tensor(&[5, 1], [0.0_f32, 1.0, 2.0, 3.0, f32::NAN]);
    assert_eq!(regress(&tree, rows()), Ok(vec![20.0, 10.0, 10.0, 20.0, 20.0]));
    for earlier in 0..=3 {
        tree.false_ids[3] = earlier;
        assert_eq!(regress(&tree, rows()), Err(ErrorKind::BadModel), "{earlier}");
    }
}

#[test]
fn malformed_trees_are_rejected() {
    let rows = || tensor(&[1, 1], [0.5_f32]);
    // In order: a cycle, two unknown children, a duplicate id, a
    // child in another tree, two lists that are too short, and an invalid feature, leaf and target.
    let changes: [fn(&mut TreeAttributes); 10] = [
        |tree| tree.true_ids[0] = 0,
        |tree| tree.true_ids[0] = 3,
        |tree| tree.false_ids[0] = i64::MIN,
        |tree| tree.ids[2] = 1,
        |tree| tree.trees[2] = 1,
        |tree| tree.thresholds.truncate(2),
        |tree| tree.missing.truncate(1),
        |tree| tree.features[0] = -1,
        |tree| tree.leaves[1] = 7,
        |tree| tree.targets[0] = 1,
    ];
    for (at, change) in changes.into_iter().enumerate() {
        let mut tree = stump("BRANCH_LEQ", 0);
        change(&mut tree);
        assert_eq!(regress(&tree, rows()), Err(ErrorKind::BadModel), "{at}");
    }
    let unknown = regress(&stump("BRANCH", 0), rows());
    assert_eq!(unknown, Err(ErrorKind::UnsupportedOperator));
}

#[test]
fn rows_must_have_every_feature_that_a_branch_reads() {
    let mut tree = stump("BRANCH_LEQ", 0);
    tree.features[0] = 1;
    let narrow = regress(&tree, tensor(&[1, 1], [0.5_f32]));
    assert_eq!(narrow, Err(ErrorKind::Trap));
    assert_eq!(regress(&tree, tensor(&[0, 2], [0.5_f32; 0])), Ok(Vec::new()));
}
