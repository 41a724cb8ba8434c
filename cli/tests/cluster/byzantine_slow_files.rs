//! Goal: jobs settle even if one validator delays its responses to requests for files. Method:
//! switch a node to the byzantine profile `slow-files`. Every job has a different input, which at
//! first only the node that accepted the job has, so the committee must fetch it from peers.

use crate::cli::list;
use crate::cluster::{Cluster, NAMES};

const FAULTY: &str = "mallory";
/// Number of jobs. Each uses a different sample image.
const JOBS: usize = 12;

#[test]
fn jobs_settle_despite_a_peer_that_delays_files() {
    let net = Cluster::with_jobs("slow-files");
    net.wait("height >= 6 && agree");
    net.testnet("byzantine", &[FAULTY, "slow-files"]);
    let samples: Vec<String> = (0..JOBS).map(|n| format!("digit-{n:02}.npy")).collect();
    for batch in samples.chunks(3) {
        // Submit three jobs at a time, so that they run concurrently.
        let submitted: Vec<_> = batch.iter().map(|sample| net.submit_digits(sample, &[])).collect();
        for job in &submitted {
            let job = net.wait_for_job(&job.id);
            assert_eq!(job["state"], "settled", "{job}");
            for seat in list(&job["seats"]) {
                assert!(seat["declined"].is_null(), "{seat} of {job}");
            }
        }
    }
    net.assert_no_penalties(&NAMES);
    for node in NAMES {
        let peers = net.ask(node, &["net", "peers"]);
        assert!(list(&peers["bans"]).is_empty(), "{node}: {peers}");
    }
}
