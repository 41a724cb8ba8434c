//! Goal: the data of a job is only where `docs/security/privacy.md` says, and nowhere after its
//! retention.
//!
//! Method: jobs of the model `echo`, with a random mark in each input and so in each output, go to a
//! full node. The seats withhold their reports at first, so that the inputs stay while the test searches
//! for them. The search must find them where they belong, which shows that it works.

mod guessing;
mod members;
mod network;
mod requests;
mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use palisade_api::jobs::Job;
use palisade_clock::Stopwatch;
use palisade_fixtures::cli::{arg, list, text};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles, get};
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT, poll};
use palisade_fixtures::paths::example;
use palisade_fixtures::route_table;
use palisade_fixtures::signing::key;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::output_grant::OutputGrant;
use palisade_protocol::tensor::Dtype;
use palisade_sdk::npy;
use serde_json::Value;

use self::network::{FULL, Topology};
use self::requests::{CallerKind, fetch, grant, grant_header};
use self::search::ByteSearch;

const TOPOLOGY: Topology = Topology {
    access: "open",
    genesis: "",
    public: &["alice", "bob", "carol", "dave", "erin", "frank"],
    hidden: &[HIDDEN],
};
/// The validator behind the sentry.
const HIDDEN: &str = "hidden";
/// The account whose key all nodes accept as that of an auditor.
const AUDITOR: &str = "client-3";

const ECHO: &str = "demo/echo.onnx";
const SMALL_BYTES: usize = 256;
/// With the secret, this input has two chunks.
const UPLOADED_BYTES: usize = 256 << 10;

const SAVED_INPUTS: &str = "data/inputs";
const BLOBS: &str = "data/blobs";
const OUTPUTS: &str = "data/attestations";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PrivateValueKind {
    /// In input and output.
    Mark,
    /// Only in the input.
    Secret,
    /// Of the input's file or of one of its chunks.
    Hash,
    /// Only in the output.
    Salt,
    /// In no file. With it, the holder of an output could confirm a guess at the request.
    RequestSalt,
    Grant,
}

const OF_INPUT: [PrivateValueKind; 3] =
    [PrivateValueKind::Mark, PrivateValueKind::Secret, PrivateValueKind::Hash];
const OF_OUTPUT: [PrivateValueKind; 2] = [PrivateValueKind::Mark, PrivateValueKind::Salt];

/// A private value of a job.
type PrivateValueLabel = (JobId, PrivateValueKind);
/// A private value, with the node and the directory or file that has it.
type FoundValue = (String, String, PrivateValueLabel);
type FoundValues = BTreeSet<FoundValue>;

struct MarkedJob {
    id: JobId,
    mark: [u8; 32],
    files: JobFiles,
    /// The job as the API showed it after its start.
    started: Job,
}

impl MarkedJob {
    fn submit(net: &Cluster, client: &Client, bytes: usize) -> Self {
        // No four of these bytes are a NaN, whose bits a run would change.
        let mark = palisade_keystore::format::random::<32>().unwrap().map(|byte| byte % 0x7f);
        let dims = vec![bytes as u64 / 4];
        let elements = mark.repeat(bytes / mark.len());
        let files = JobFiles::read(ECHO, npy::Array { dtype: Dtype::F32, dims, elements });
        let id = match bytes {
            SMALL_BYTES => client.submit_with_input(&files, DIGITS_FUEL),
            _ => client.upload_and_submit(&files, DIGITS_FUEL).unwrap(),
        };
        let started = net.wait_for_start(&id);
        let id = id.parse().unwrap();
        // The client's next nonce and the API's answers come from this node.
        net.wait_until("the full node has the job", || {
            client.get(&format!("/v1/jobs/{id}")).status == 200
        });
        Self { id, mark, files, started }
    }

    fn seats(&self) -> impl Iterator<Item = &str> {
        self.started.seats.iter().map(|seat| seat.moniker.as_deref().unwrap())
    }

    fn hashes(&self) -> impl Iterator<Item = Digest> {
        let file = &self.files.input.bundle;
        file.chunks.iter().copied().chain([file.sha256])
    }

    fn private_values(&self) -> impl Iterator<Item = (PrivateValueLabel, Vec<u8>)> {
        let secret = JobSecret::of_bundle(&self.files.bundle).unwrap();
        let values = [
            (PrivateValueKind::Mark, self.mark.to_vec()),
            (PrivateValueKind::Secret, secret.0.to_vec()),
            (PrivateValueKind::Salt, secret.response_salt(&self.id, 0).0.to_vec()),
            (PrivateValueKind::RequestSalt, secret.request_salt(&self.id, 0).0.to_vec()),
        ];
        let hashes = self.hashes().map(|hash| (PrivateValueKind::Hash, hash.0.to_vec()));
        values.into_iter().chain(hashes).map(|(kind, value)| ((self.id, kind), value))
    }

    fn at<'a>(
        &self,
        nodes: impl IntoIterator<Item = &'a str>,
        place: &str,
        kinds: &[PrivateValueKind],
    ) -> FoundValues {
        let at_node = |node: &'a str| {
            kinds.iter().map(move |kind| (node.to_owned(), place.to_owned(), (self.id, *kind)))
        };
        nodes.into_iter().flat_map(at_node).collect()
    }

    fn outputs(&self) -> FoundValues {
        self.at(self.seats(), OUTPUTS, &OF_OUTPUT)
    }

    /// Where the input must be while the job runs. Seats keep a small one in memory.
    fn inputs(&self) -> FoundValues {
        if self.files.bundle.len() > UPLOADED_BYTES {
            self.at(self.seats().chain([FULL]), BLOBS, &OF_INPUT)
        } else {
            self.at([FULL], SAVED_INPUTS, &OF_INPUT)
        }
    }

    /// Where the input may be as well: a seat downloads a small one if no push arrives in time.
    fn downloads(&self) -> FoundValues {
        self.at(self.seats(), BLOBS, &OF_INPUT)
    }
}

#[test]
#[ignore = "long: searches the disks and all routes of nine nodes"]
fn long_marked_data_is_only_where_it_is_allowed_and_nowhere_after_its_retention() {
    let mut net = TOPOLOGY.start(|net, _, config| {
        config.api.auditors = vec![key(&net.account(AUDITOR).private_key).public().to_string()];
        config.log.filter = config.log.filter.replacen("info", "debug", 1);
    });
    let clock = Stopwatch::start();
    let step = |name: &str| println!("{:5.1} s  {name}", clock.seconds());
    step(&format!("the testnet took {:.1?} to start", net.started_in));
    let client = Client::at(&net, "client-0", FULL);
    net.ask(FULL, &["model", "push", arg(&example(ECHO))]);
    TOPOLOGY.set_profile(&net, "silent-seat");
    let mut jobs = Vec::new();
    for bytes in [SMALL_BYTES, UPLOADED_BYTES] {
        // Until an input of this kind has passed the sentry.
        loop {
            jobs.push(MarkedJob::submit(&net, &client, bytes));
            if jobs[jobs.len() - 1].seats().any(|seat| seat == HIDDEN) {
                break;
            }
        }
    }
    let search = ByteSearch::new(jobs.iter().flat_map(MarkedJob::private_values));
    let all = |findings_of: fn(&MarkedJob) -> FoundValues| {
        jobs.iter().flat_map(findings_of).collect::<FoundValues>()
    };
    let inputs = all(MarkedJob::inputs);
    let outputs = all(MarkedJob::outputs);
    let stored = &inputs | &outputs;
    let allowed = &stored | &all(MarkedJob::downloads);
    wait_for_disks(&net, &search, &allowed, |found| found.is_superset(&stored));
    step(&format!("{} jobs run, and their data is on the disks of their seats", jobs.len()));
    search_responses(&net, &jobs, &search);
    step("searched the API");

    TOPOLOGY.set_profile(&net, "off");
    net.wait_until_settled(&jobs.iter().map(|job| job.id.to_string()).collect::<Vec<_>>());
    // Signed only now, because a grant expires, and the steps above can be slow.
    let grants: Vec<OutputGrant> = jobs.iter().map(|job| grant(&client, job.id)).collect();
    let signatures =
        grants.iter().map(|it| ((it.job, PrivateValueKind::Grant), it.signature.0.to_vec()));
    let search = ByteSearch::new(jobs.iter().flat_map(MarkedJob::private_values).chain(signatures));
    for (node, grant) in TOPOLOGY.nodes().flat_map(|node| grants.iter().map(move |it| (node, it))) {
        net.wait_until("the output arrives", || {
            let (status, response) = fetch_output(&net, node, grant);
            let expected = OF_OUTPUT.map(|kind| (grant.job, kind)).into();
            // The start suffices, and a debug build searches slowly.
            let found = search.in_bytes(&response[..response.len().min(4_096)]);
            assert!(status != 200 || found == expected, "{node}: {found:?}");
            status == 200
        });
    }
    step("settled, and each node has delivered each output");
    search_responses(&net, &jobs, &search);
    search_chain(&net, &jobs, &search);
    wait_for_disks(&net, &search, &allowed, |found| {
        found.is_superset(&outputs) && found.iter().all(|(_, place, _)| place == OUTPUTS)
    });
    step("searched the API and the chain; the inputs are deleted");

    // Set only now, so that no step above races against the retention.
    net.testnet("down", &[]);
    TOPOLOGY
        .configure(&net, |_, config| config.storage.output_retention.0 = Duration::from_secs(1));
    net.start_again(&[]);
    wait_for_disks(&net, &search, &outputs, FoundValues::is_empty);
    assert_eq!(fetch_output(&net, FULL, &grant(&client, jobs[0].id)).0, 404);
    wait_for_audit_records(&net, &inputs, &outputs);
    step("the outputs are deleted, and all deletions audited");
}

fn fetch_output(net: &Cluster, node: &str, grant: &OutputGrant) -> (u16, Vec<u8>) {
    let path = format!("/v1/jobs/{}/output", grant.job);
    fetch(net, node, CallerKind::Anonymous, &path, &grant_header(grant))
}

/// Whether a node has a value where a seat keeps it, and was called to its job after the start. A job
/// calls further validators if a seat misses a turn to propose, or reports later than another.
fn is_of_further_seat(net: &Cluster, (node, place, (job, kind)): &FoundValue) -> bool {
    let is_in_place = match place.as_str() {
        BLOBS => OF_INPUT.contains(kind),
        OUTPUTS => OF_OUTPUT.contains(kind),
        _ => false,
    };
    if !is_in_place {
        return false;
    }
    // Another node may lack the block that has called this one.
    let ask = || serde_json::from_value(get(&net.api(node), &format!("/v1/jobs/{job}")).body).ok();
    let job: Job = poll(WAIT_TIMEOUT, ask).unwrap_or_else(|| panic!("{node} lacks job {job}"));
    job.seats.iter().any(|seat| !seat.first_call && seat.moniker.as_ref() == Some(node))
}

/// Searches the whole testnet, with the homes and logs of all nodes, until `is_done`. Each search must
/// find only what is `allowed`, and what further seats keep.
fn wait_for_disks(
    net: &Cluster,
    search: &ByteSearch<PrivateValueLabel>,
    allowed: &FoundValues,
    is_done: impl Fn(&FoundValues) -> bool,
) {
    let place = |(path, label): (std::path::PathBuf, PrivateValueLabel)| {
        let mut parts = path.strip_prefix("nodes").unwrap_or(Path::new("")).iter();
        let node = parts.next().unwrap_or_default().to_string_lossy().into_owned();
        let mut known = [SAVED_INPUTS, BLOBS, OUTPUTS].into_iter();
        let directory = known.find(|directory| parts.as_path().starts_with(directory));
        (node, directory.unwrap_or(arg(&path)).to_owned(), label)
    };
    let mut found = FoundValues::new();
    let done = poll(WAIT_TIMEOUT, || {
        let mut files = search.in_directory(&net.file(""));
        // The database is the sender's own copy.
        files.retain(|(path, _)| !arg(path).starts_with(palisade_sdk::testnet::DATABASE_FILE));
        found = files.into_iter().map(place).collect();
        let mut forbidden = &found - allowed;
        forbidden.retain(|value| !is_of_further_seat(net, value));
        assert!(forbidden.is_empty(), "not allowed: {forbidden:?}");
        is_done(&found).then_some(())
    });
    assert!(done.is_some(), "timed out; found: {found:?}\nnot found: {:?}", allowed - &found);
}

/// Requests every route and page that can be read, from the accepting node and from a seat.
fn search_responses(net: &Cluster, jobs: &[MarkedJob], search: &ByteSearch<PrivateValueLabel>) {
    // One job of each kind in which that seat takes part.
    let jobs: Vec<_> = jobs.iter().filter(|job| job.seats().any(|seat| seat == HIDDEN)).collect();
    let [other, auditor] = ["client-1", AUDITOR].map(|account| Client::new(net, account));
    let accounts = [&other, &auditor].map(CallerKind::Account);
    let rows = route_table::rows();
    for caller in [CallerKind::Anonymous, CallerKind::Operator, CallerKind::Monitor]
        .into_iter()
        .chain(accounts)
    {
        let rows =
            rows.iter().filter(|row| row.method == "GET" && row.listener == caller.listener());
        for row in rows.filter(|row| row.path != "/v1/events") {
            let (pattern, values) = requests_to(net, &row.path, &jobs);
            for (node, value) in values.iter().flat_map(|value| [(FULL, value), (HIDDEN, value)]) {
                let lines = match (caller, value.parse()) {
                    (CallerKind::Account(client), Ok(job)) => grant_header(&grant(client, job)),
                    _ => String::new(),
                };
                let path = pattern.replace("{}", value);
                let (status, response) = fetch(net, node, caller, &path, &lines);
                let is_refused = !path.contains("/output") && [401, 403].contains(&status);
                assert!(!is_refused, "{node} {path}: {}", String::from_utf8_lossy(&response));
                // An error may repeat a hash that the request has, but must not confirm it.
                let asked = search.in_bytes(path.as_bytes());
                let answers_any_hash = path.contains("search") || path.contains("/registry/");
                assert!(asked.is_empty() || status == 404 || answers_any_hash, "{node} {path}");
                let found = search.in_bytes(&response);
                assert!(found.is_subset(&asked), "{node} {path}: {found:?}");
            }
        }
    }
}

/// The target of a request to a route, and the values for its `{}` that lead towards these jobs.
fn requests_to(net: &Cluster, route: &str, jobs: &[&MarkedJob]) -> (String, Vec<String>) {
    let of_each = |field: fn(&Job) -> String| -> Vec<String> {
        jobs.iter().map(|job| field(&job.started)).collect()
    };
    let hashes = || jobs.iter().flat_map(|job| job.hashes()).map(|hash| hash.to_string());
    let files = || {
        hashes().chain(of_each(|job| job.input.to_string())).collect::<BTreeSet<_>>().into_iter()
    };
    let tx_of =
        |job: &&MarkedJob| text(&net.wait_for_event(&job.started, "Queued")["tx"]).to_owned();
    let values = match route.trim_start_matches("/v1").split('/').nth(1).unwrap() {
        "search" => {
            return (
                format!("{route}?q={{}}"),
                files().chain(of_each(|job| job.id.to_string())).collect(),
            );
        }
        "audit" if route.ends_with("proof") => {
            return (format!("{route}?record={{}}"), vec!["0".to_owned()]);
        }
        _ if !route.contains("{}") => vec![String::new()],
        "jobs" => of_each(|job| job.id.to_string()),
        "blobs" | "models" | "registry" => {
            files().chain(of_each(|job| job.model_root.to_string()).pop()).collect()
        }
        "blocks" => of_each(|job| job.inclusion_height.0.to_string()),
        "tx" => jobs.iter().map(tx_of).collect(),
        "accounts" => of_each(|job| job.client.to_string()).split_off(1),
        "validators" => vec![net.validator_id(HIDDEN)],
        _ => vec!["0".repeat(64)],
    };
    (route.to_owned(), values)
}

/// Searches all blocks and events.
fn search_chain(net: &Cluster, jobs: &[MarkedJob], search: &ByteSearch<PrivateValueLabel>) {
    let manifests =
        jobs.iter().map(|job| (job.id, job.files.input.reference().manifest.0.to_vec()));
    let ids = jobs.iter().map(|job| (job.id, job.id.as_bytes().to_vec()));
    let public = ByteSearch::new(manifests.chain(ids));
    let auditor = Client::new(net, AUDITOR);
    let mut sources = vec![requests::blocks(net, "alice")];
    for (node, caller) in [(FULL, CallerKind::Anonymous), (HIDDEN, CallerKind::Account(&auditor))] {
        sources.push(requests::events(net, node, caller, jobs.len()));
    }
    for bytes in sources {
        assert_eq!(public.in_bytes(&bytes).len(), jobs.len(), "a job is missing");
        assert_eq!(search.in_bytes(&bytes), BTreeSet::new());
    }
}

/// Waits until the audit log of each node counts the inputs that were found on its disk, and has a
/// record for its outputs.
fn wait_for_audit_records(net: &Cluster, inputs: &FoundValues, outputs: &FoundValues) {
    let mut expected = BTreeMap::<(&str, &str), u64>::new();
    for (node, ..) in inputs.iter().filter(|(.., (_, kind))| *kind == PrivateValueKind::Secret) {
        *expected.entry((node, "inputs_deleted")).or_default() += 1;
    }
    expected.extend(outputs.iter().map(|(node, ..)| ((node.as_str(), "outputs_deleted"), 1)));
    for ((node, action), count) in expected {
        net.wait_until(&format!("{count} {action} in the audit log of {node}"), || {
            let log = get(&net.api(node), "/v1/audit/records?limit=100").body;
            let records = list(&log["records"]).iter().filter(|record| record["action"] == action);
            let count_of = |record: &Value| {
                text(&record["subject"]).strip_suffix(" deleted")?.parse::<u64>().ok()
            };
            records.filter_map(count_of).sum::<u64>() >= count
        });
    }
}
