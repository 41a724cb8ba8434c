//! Goal: registered models reach the validators however slowly they come, and nobody is blamed for that.

use std::os::unix::fs::MetadataExt as _;

use palisade_api::registry::ModelState;
use palisade_api::status::Status;
use palisade_api::validators::AvailabilityState;
use palisade_fixtures::cli::{arg, parse};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles, digit_batch};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::paths::example;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::Digest;
use palisade_protocol::job::Outcome;
use palisade_protocol::manifest::CHUNK_BYTES;

/// The model `digits` with a `doc_string` (field 6) of this even number of MiB.
fn padded_digits(mib: u8) -> JobFiles {
    let digits = JobFiles::read("digits/digits.onnx", digit_batch(1));
    let mut file = [&digits.file[..], &[6 << 3 | 2, 0x80, 0x80, 0x80, mib / 2]].concat();
    for block in 0..16 * u32::from(mib) {
        file.extend(format!("{block:08}").repeat(8 << 10).into_bytes());
    }
    digits.with_model_file(file)
}

fn restart_with(net: &Cluster, node: &str, (section, key): (&str, &str), value: &str) {
    net.testnet("fault", &["kill", node]);
    let file = net.file(&format!("nodes/{node}/node.toml"));
    let mut config: toml::Table = std::fs::read_to_string(&file).unwrap().parse().unwrap();
    config[section].as_table_mut().unwrap().insert(key.to_owned(), value.into());
    std::fs::write(file, config.to_string()).unwrap();
    net.testnet("fault", &["resume", node]);
    net.wait("agree && all(signing, validators)");
}

fn is_holder(net: &Cluster, client: &Client, node: &str, root: &Digest) -> bool {
    client
        .registry_entry(root)
        .holders
        .iter()
        .any(|it| it.validator.to_string() == net.validator_id(node))
}

/// Method: the model is large enough that the uploads overlap, and that the other nodes link its file.
#[test]
fn parallel_submissions_of_one_large_new_model_all_succeed() {
    let net = Cluster::with_jobs("parallel-uploads");
    let model = net.cli.path("large.onnx");
    let input = example("digits/samples/digit-00.npy");
    let files = padded_digits(16);
    std::fs::write(&model, &files.file).unwrap();
    let submit = || net.submit(&[arg(&model), "--input", arg(&input)]).id;
    let jobs = std::thread::scope(|scope| {
        [(); 3].map(|()| scope.spawn(submit)).map(|it| it.join().unwrap())
    });
    net.wait_until_settled(&jobs);
    let stored = net.file(&format!("nodes/alice/data/blobs/models/{}", files.model.file.sha256));
    let links = || usize::try_from(stored.metadata().unwrap().nlink()).unwrap();
    net.wait_until("all nodes have the same file", || links() == NAMES.len());
}

/// Method: there is no other validator, whose download would lead to a block.
#[test]
fn an_uploaded_model_is_ready_before_the_next_idle_block() {
    const IDLE_SECONDS: u64 = 60;
    let idle = format!("--idle-block-time={IDLE_SECONDS}s");
    let net = Cluster::start("idle-upload", &["--nodes=1", &idle]);
    let client = Client::new(&net, "client-0");
    let files = padded_digits(2);
    let entry = || client.registry_entry(&files.model.root());
    assert_eq!(client.register(&files.model, &files.file).status, 202);
    net.wait_until("the block that follows the deposit", || {
        let entry = entry();
        entry.used_ms.is_some_and(|registered| registered < entry.time_ms)
    });
    let idle_since = entry().time_ms;
    assert_eq!(client.put("model", &encode(&files.model), &files.file).status, 200);
    net.wait_until("the model is ready", || entry().state == ModelState::Ready);
    let waited_ms = entry().time_ms.0 - idle_since.0;
    assert!(waited_ms < (IDLE_SECONDS - 1) * 1_000, "{waited_ms} ms");
}

/// Method: one client registers a model of 41 chunks and stops after 30, the node is killed, and the
/// command line of another account makes its own deposit and sends only the rest.
#[test]
fn an_upload_resumes_after_its_client_and_its_node_have_died() {
    let net = Cluster::with_jobs("resumed-upload");
    let client = Client::new(&net, "client-1");
    let files = padded_digits(10);
    let root = files.model.root();
    let model = net.cli.path("digits.onnx");
    let offer = || client.post(&format!("/v1/blobs/manifests?model={root}"), &encode(&files.model));
    assert_eq!(offer().body["code"], "model.not_registered");
    assert_eq!(client.register(&files.model, &files.file).status, 202);
    net.wait_until("the deposit", || client.registry_entry(&root).state == ModelState::Pending);
    net.wait(&format!("height >= {}", client.height() + 2));
    assert_eq!(offer().status, 200);
    for chunk in files.file.chunks(CHUNK_BYTES).take(30) {
        assert_eq!(client.upload_model_chunk(&root, chunk).status, 201);
    }
    net.testnet("fault", &["kill", "alice"]);
    net.testnet("fault", &["resume", "alice"]);
    net.wait("agree && all(signing, validators)");

    std::fs::write(&model, &files.file).unwrap();
    let log = net.try_ask("alice", &["model", "push", arg(&model)]).stderr;
    assert!(log.contains("11 chunks sent"), "{log}");
    net.wait_for_holders(&root);
}

/// Method: one copy of the model takes alice's uplink more than twice the wait for a file.
#[test]
#[ignore = "long: the model takes a minute"]
fn long_the_first_job_of_a_large_model_over_a_slow_uplink_blames_nobody() {
    let net = Cluster::with_network_rules("slow-uplink", "", &[]);
    restart_with(&net, "alice", ("net", "uplink"), "1MiB");
    let model = net.cli.path("large.onnx");
    let input = example("digits/samples/digit-00.npy");
    std::fs::write(&model, padded_digits(12).file).unwrap();
    let submitted = net.submit(&[arg(&model), "--input", arg(&input)]);
    let job = net.wait_until_settled(&[submitted.id]).remove(0);
    assert_eq!(job.answer.unwrap().outcome, Outcome::Ok, "{job:?}");
    assert!(
        job.seats.iter().filter_map(|seat| seat.declined).all(|it| it.blame().is_none()),
        "{job:?}"
    );
    net.assert_no_penalties(&NAMES);
}

#[test]
#[ignore = "long: two restarts"]
fn long_a_validator_reports_a_lost_model_and_fetches_it_again_when_it_has_space() {
    let net = Cluster::with_jobs("lost-model");
    let client = Client::new(&net, "client-0");
    let files = padded_digits(2);
    let root = files.model.root();
    assert_eq!(client.register(&files.model, &files.file).status, 202);
    net.wait_until("the deposit", || client.registry_entry(&root).state == ModelState::Pending);
    assert_eq!(client.put("model", &encode(&files.model), &files.file).status, 200);
    net.wait_for_holders(&root);

    let hash = files.model.file.sha256;
    let path = net.file(&format!("nodes/bob/data/blobs/models/{hash}"));
    std::fs::remove_file(&path).unwrap();
    restart_with(&net, "bob", ("storage", "blobs"), "4MiB");
    net.wait_until("bob reports the loss", || !is_holder(&net, &client, "bob", &root));
    net.wait_for_availability("bob", AvailabilityState::Available);
    let at_bob = Client::at(&net, "client-1", "bob");
    let status: Status = parse(&at_bob.get("/v1/status").body);
    assert!(status.checks.iter().any(|it| it.check == "registry" && !it.ok), "{status:?}");
    net.wait_until_settled(&[at_bob.submit_small(&files, DIGITS_FUEL)]);
    assert!(!path.exists());

    restart_with(&net, "bob", ("storage", "blobs"), "1GiB");
    net.wait_for_holders(&root);

    // Damage is found by the next read.
    std::fs::write(&path, vec![0; files.file.len()]).unwrap();
    assert_eq!(at_bob.get(&format!("/v1/blobs/{hash}")).status, 404);
    net.wait_until("bob has the file again", || {
        std::fs::read(&path).is_ok_and(|it| it == files.file)
    });
    net.wait_for_holders(&root);
}
