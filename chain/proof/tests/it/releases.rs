//! Proofs that earlier releases have made must stay valid. The repository's folder `compatibility` has one
//! for each task, from a real testnet, and no test writes to it.

use std::fs;
use std::path::{Path, PathBuf};

use palisade_primitives::history::Checkpoint;
use palisade_proof::{Expected, ExpectedModel, Proof, Report, verify};
use palisade_requests::Task;
use serde_json::Value;

/// The folder of each kept proof: `compatibility/RELEASE/proofs/NAME`.
fn kept_proofs() -> Vec<PathBuf> {
    let folders_in = |path: PathBuf| {
        fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_dir())
    };
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compatibility");
    folders_in(releases).flat_map(|release| folders_in(release.join("proofs"))).collect()
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Whether a report states all of these facts. Its objects may have further members.
fn states(report: &Value, facts: &Value) -> bool {
    match (report, facts) {
        (Value::Object(report), Value::Object(facts)) => {
            facts.iter().all(|(name, fact)| report.get(name).is_some_and(|own| states(own, fact)))
        }
        (Value::Array(report), Value::Array(facts)) => {
            report.len() == facts.len()
                && report.iter().zip(facts).all(|(own, fact)| states(own, fact))
        }
        (Value::Number(report), Value::Number(fact)) => report.as_f64() == fact.as_f64(),
        _ => report == facts,
    }
}

#[test]
fn the_proofs_of_every_release_still_state_their_facts() {
    for folder in kept_proofs() {
        let facts = read_json(&folder.join("facts.json"));
        let checkpoint: Checkpoint = facts["checkpoint"].as_str().unwrap().parse().unwrap();
        let root = facts["model"]["root"].as_str().unwrap().parse().unwrap();
        let expected = Expected { model: Some(ExpectedModel::Root(root)), ..Expected::default() };
        let report = Proof::parse(&fs::read(folder.join("proof.json")).unwrap())
            .map_or_else(Report::from, |proof| {
                verify(&proof, &[checkpoint.into()], &expected, |_, _: &Checkpoint| None)
            });
        // `to_value` would give each f32 more digits than a printed report has.
        let report: Value = serde_json::to_string(&report).unwrap().parse().unwrap();
        assert!(
            report["conclusive"] == true && states(&report, &facts),
            "this change breaks proofs that users hold, such as {}. The report is now {report:#}",
            folder.display()
        );
    }
}

#[test]
fn every_task_has_a_kept_proof() {
    let task_of = |folder: &PathBuf| {
        let proof = read_json(&folder.join("proof.json"));
        serde_json::from_str::<Value>(proof["request"].as_str().unwrap()).unwrap()["task"].take()
    };
    let kept = Vec::from_iter(kept_proofs().iter().map(task_of));
    // Serde's error lists every variant, so a new task cannot be forgotten here.
    let error = serde_json::from_str::<Task>(r#""""#).unwrap_err().to_string();
    let tasks = Vec::from_iter(error.split('`').skip(3).step_by(2));
    assert!(tasks.contains(&"tensors"), "{error}");
    for task in tasks {
        assert!(
            kept.contains(&task.into()),
            "{task} has no proof; see docs/internals/releasing.md"
        );
    }
}
