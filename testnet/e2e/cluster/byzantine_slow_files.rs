//! Goal: jobs settle even if one validator delays its responses to requests for files. Method:
//! switch a node to the byzantine profile `slow-files`. Every job has a model of its own, which at
//! first only the node that accepted the job has, so the validators must fetch it from peers.

use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_protocol::job::Outcome;

const FAULTY: &str = "dave";
const BATCHES: usize = 2;

#[test]
fn jobs_settle_despite_a_peer_that_delays_files() {
    let net = Cluster::with_jobs("slow-files");
    net.testnet("fault", &["byzantine", FAULTY, "--profile", "slow-files"]);
    let client = Client::new(&net, "client-0");
    let digits = JobFiles::digits(&net);
    let mut file = digits.file.clone();
    let mut submit = || {
        // Another empty `doc_string` (field 6) changes the file, but not the model.
        file.extend([6 << 3 | 2, 0]);
        let files = digits.with_model_file(file.clone()).with_new_secret();
        net.register(&files.model, &files.file);
        client.upload_and_submit(&files, DIGITS_FUEL).unwrap()
    };
    for _ in 0..BATCHES {
        for job in net.wait_until_settled(&[submit(), submit(), submit()]) {
            assert_eq!(job.answer.unwrap().outcome, Outcome::Ok, "{job:?}");
            for seat in &job.seats {
                assert!(seat.declined.is_none(), "{seat:?} of {job:?}");
            }
        }
    }
    net.assert_no_penalties(&NAMES);
    net.assert_no_peer_incidents(&NAMES);
}
