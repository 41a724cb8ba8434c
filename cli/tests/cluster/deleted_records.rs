//! Goal: the receipt of a job can still be fetched after the job's record was deleted from the
//! chain state. Method: a chain that deletes a record four blocks after its job has ended.

use serde_json::Value;

use crate::cli::arg;
use crate::cluster::{Cluster, JOB_GENESIS};
use crate::machine::light;

#[test]
fn receipts_outlive_the_records_of_jobs() {
    let nodes = "[node.alice]\n[node.bob]\n[node.carol]\n[node.mallory]\n";
    let genesis = format!("[genesis]\n{JOB_GENESIS}job_record_blocks = 4\n");
    let manifest = format!("chain_name = \"palisade-local-1\"\n{genesis}{nodes}");
    let net = Cluster::of_manifest("records", light(), &manifest);
    net.wait("height >= 6 && agree");
    let job = net.submit_digits("digit-00.npy", &[]).id;
    let not_found = 3;
    let show = || net.try_ask("alice", &["job", "show", &job]);
    net.wait_until("the record is deleted", || show().code == not_found);
    let message = show().assert_error(not_found, "job.unknown");
    let fetch = format!("palisade receipt fetch {job}");
    assert!(message.contains("at most 4 blocks"), "{message}");
    assert!(message.ends_with(&fetch), "{message}");

    let file = net.cli.path("receipt.json");
    let fetched = net.ask("alice", &["receipt", "fetch", &job, "--to", arg(&file)]);
    assert_eq!(fetched["result"], Value::Null);
    assert!(file.exists(), "{fetched}");
}
