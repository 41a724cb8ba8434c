//! Goal: a flood that fills the queue can be outbid, and takes only bounded memory. Method: one client
//! sends the largest short jobs, of which each validator can have one at a time. It pays a priority fee,
//! because any other client would rank ahead of it otherwise. The validators withhold their reports until the
//! queue is full, so the flood does not have to outrun them.

use palisade_api::jobs::{FailureReason, Job, JobPrice, PriceRequest};
use palisade_fixtures::cli::parse;
use palisade_fixtures::client::{Client, JobFiles};
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::memory::MemoryPeak;
use palisade_protocol::job::JobSpec;
use palisade_protocol::units::Amount;

const QUEUE_JOBS_MAX: u64 = 16;
const FLOOD_FEE: Amount = Amount(5_000);

#[test]
fn the_suggested_priority_fee_passes_a_flood_that_fills_the_queue() {
    let genesis = format!(
        "queue_jobs_max = {QUEUE_JOBS_MAX}\nshort_capacity = 500_000_000\nseat_slack_blocks = 10_000"
    );
    let net = Cluster::with_network_rules("queue", &genesis, &[]);
    let digits = JobFiles::digits(&net);
    let flooder = Client::at(&net, "client-1", "bob");
    let client = Client::new(&net, "client-0");
    net.wait_until_settled(&[client.submit_digits(&digits)]);
    let input_bytes = digits.bundle.len() as u64;
    let fuel_limit = client.genesis.params.short_fuel_max(input_bytes).unwrap();
    let submit = |sender: &Client, priority_fee| {
        let files = digits.clone().with_new_secret();
        let spec = sender.spec_of(&files, fuel_limit);
        let max_price = spec.max_price.saturating_add(priority_fee);
        sender.post_job(&JobSpec { max_price, priority_fee, ..spec }, &files)
    };
    let price = || {
        let model_bytes = digits.model.file.size;
        let model_root = Some(digits.model.root());
        let request =
            PriceRequest { fuel_limit, model_bytes, model_root, input_bytes, output_bytes: None };
        let price: JobPrice = parse(&client.post_json("/v1/jobs/estimate", &request).body);
        assert!(price.queued_jobs <= QUEUE_JOBS_MAX, "{price:?}");
        price
    };
    let set_profile = |profile| {
        for node in ["alice", "bob", "carol", "dave"] {
            net.testnet("fault", &["byzantine", node, "--profile", profile]);
        }
    };
    let find = |id: &String| {
        let response = client.get(&format!("/v1/jobs/{id}"));
        (response.status == 200).then(|| parse::<Job>(&response.body))
    };
    let flood = |count: u64| {
        let ids: Vec<_> = (0..count).map(|_| submit(&flooder, FLOOD_FEE).unwrap()).collect();
        let last = format!("/v1/jobs/{}", ids.last().unwrap());
        let is_included = |at: &Client| at.get(&last).status == 200;
        net.wait_until("the flood is included", || is_included(&client) && is_included(&flooder));
        ids
    };

    let peaks =
        ["alice", "bob"].map(|node| MemoryPeak::watch(net.endpoint(node).pid.unwrap().into()));
    set_profile("silent-seat");
    let running = flood(2);
    let queued = flood(QUEUE_JOBS_MAX);
    assert_eq!(price().queued_jobs, QUEUE_JOBS_MAX);
    for _ in 0..20 {
        assert_eq!(submit(&flooder, FLOOD_FEE).unwrap_err().body["code"], "job.queue_full");
    }
    let fee = price().priority_fee;
    assert!(fee > FLOOD_FEE, "{fee}");
    let id = submit(&client, fee).unwrap();
    net.wait_until("the job is queued", || find(&id).is_some());
    let displaced =
        queued.iter().filter_map(find).filter(|job| job.reason == Some(FailureReason::Displaced));
    assert_eq!(displaced.map(|job| job.cost).collect::<Vec<_>>(), [Some(Amount::ZERO)]);

    set_profile("off");
    let start = net.wait_until_settled(&[id])[0].seats[0].called_height;
    // Only the job that was already the next of its lane may start before it.
    let mut earlier: Vec<_> = queued.iter().filter_map(find).collect();
    earlier.retain(|job| job.seats.iter().any(|seat| seat.called_height < start));
    assert!(earlier.len() <= 1, "{earlier:?}");
    let capacity_free =
        net.wait_until_settled(&running).iter().filter_map(|job| job.end_height).max();
    assert!(Some(start) <= capacity_free, "it started at {start}, after {capacity_free:?}");
    for peak in peaks {
        assert!(peak.growth_mib() < 32, "{} MiB", peak.growth_mib());
    }
}
