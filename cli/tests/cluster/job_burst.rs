//! Goal: if clients submit more jobs than the validators' sandbox slots and message quotas allow at
//! once, all jobs still end and no validator is jailed. Method: four clients submit fifteen jobs
//! each without waiting for blocks.

use crate::client::{Client, Digits};
use crate::cluster::Cluster;

/// Stays below `NONCE_AHEAD_MAX`, so that the mempool accepts all jobs of a client at once.
const JOBS_PER_CLIENT: usize = 15;

#[test]
fn job_burst_ends_without_jailing() {
    let net = Cluster::up_busy("burst");
    net.wait("height >= 6 && agree");
    let digits = Digits::put(&net);
    let clients =
        ["client-0", "client-1", "client-2", "client-3"].map(|name| Client::new(&net, name));
    let mut jobs: Vec<String> = Vec::new();
    for client in &clients {
        jobs.push(client.submit_digits(&digits).to_string());
    }
    for _ in 1..JOBS_PER_CLIENT {
        jobs.extend(clients.iter().map(|client| client.resubmit_digits(&digits).to_string()));
    }
    let has_ended = |job: &String| {
        let response = clients[0].get(&format!("/v1/jobs/{job}"));
        response.body["end_height"].is_u64()
    };
    net.wait_until("all jobs have ended", || {
        jobs.retain(|job| !has_ended(job));
        jobs.is_empty()
    });
    net.assert_holds(&[
        "none(jailed, validators)",
        "none(slashed, validators)",
        "supply_conserved",
    ]);
}
