use crate::Tensor;
use crate::error::ErrorKind;
use crate::testing::{node, tensor};

/// The attributes of a tree that compares feature 0 with 1, and returns 10 if the test is true, else 20.
#[derive(Clone)]
struct Lists {
    trees: Vec<i64>,
    ids: Vec<i64>,
    features: Vec<i64>,
    modes: Vec<&'static str>,
    splits: Vec<f32>,
    yes: Vec<i64>,
    no: Vec<i64>,
    missing: Vec<i64>,
    leaves: Vec<i64>,
    targets: Vec<i64>,
}

fn branch(mode: &'static str, missing: i64) -> Lists {
    Lists {
        trees: vec![0; 3],
        ids: vec![0, 1, 2],
        features: vec![0; 3],
        modes: vec![mode, "LEAF", "LEAF"],
        splits: vec![1.0, 0.0, 0.0],
        yes: vec![1, 0, 0],
        no: vec![2, 0, 0],
        missing: vec![missing, 0, 0],
        leaves: vec![1, 2],
        targets: vec![0, 0],
    }
}

fn regress(lists: &Lists, rows: Tensor) -> Result<Vec<f32>, ErrorKind> {
    let trees = node("TreeEnsembleRegressor").ml().ml_opset(3);
    let trees = trees
        .ints("nodes_treeids", &lists.trees)
        .ints("nodes_nodeids", &lists.ids)
        .ints("nodes_featureids", &lists.features)
        .texts("nodes_modes", &lists.modes)
        .floats("nodes_values", &lists.splits)
        .ints("nodes_truenodeids", &lists.yes)
        .ints("nodes_falsenodeids", &lists.no)
        .ints("nodes_missing_value_tracks_true", &lists.missing)
        .ints("target_treeids", &vec![0; lists.leaves.len()])
        .ints("target_nodeids", &lists.leaves)
        .ints("target_ids", &lists.targets)
        .floats("target_weights", &[10.0, 20.0])
        .int("n_targets", 1);
    let scores = trees.run(vec![Some(rows)]).map_err(|error| error.kind)?;
    Ok(scores[0].elements::<f32>().unwrap().to_vec())
}

#[test]
fn branches_compare_in_every_way() {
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
            let scores = regress(&branch(mode, missing), rows.clone());
            assert_eq!(scores, Ok(vec![below, equal, above, nan]), "{mode}");
        }
    }
}

#[test]
fn what_is_no_tree_is_refused() {
    let rows = || tensor(&[1, 1], [0.5_f32]);
    let changes: [fn(&mut Lists); 11] = [
        |lists| lists.yes[0] = 0,
        |lists| lists.yes[0] = 2,
        |lists| lists.yes[0] = 3,
        |lists| lists.no[0] = i64::MIN,
        |lists| lists.ids[2] = 1,
        |lists| lists.trees[2] = 1,
        |lists| lists.splits.truncate(2),
        |lists| lists.missing.truncate(1),
        |lists| lists.features[0] = -1,
        |lists| lists.leaves[1] = 7,
        |lists| lists.targets[0] = 1,
    ];
    for (at, change) in changes.into_iter().enumerate() {
        let mut lists = branch("BRANCH_LEQ", 0);
        change(&mut lists);
        assert_eq!(regress(&lists, rows()), Err(ErrorKind::BadModel), "{at}");
    }
    let unknown = regress(&branch("BRANCH", 0), rows());
    assert_eq!(unknown, Err(ErrorKind::UnsupportedOperator));
}

#[test]
fn rows_need_the_features_of_all_branches() {
    let mut lists = branch("BRANCH_LEQ", 0);
    lists.features[0] = 1;
    let narrow = regress(&lists, tensor(&[1, 1], [0.5_f32]));
    assert_eq!(narrow, Err(ErrorKind::Trap));
    assert_eq!(
        regress(&lists, tensor(&[0, 2], [0.5_f32; 0])),
        Ok(Vec::new())
    );
}
