//! Goal: completed jobs are paid, failed jobs are refunded, and results can be verified offline.
//! Malicious and invalid models end with the right outcome and do no harm.
//!
//! Method: run the example models on their samples; run the `probe` engine, which acts as a
//! compromised model runner; and upload invalid models with [`Client`], because the `palisade`
//! client would reject them.

use std::path::Path;

use palisade_api::jobs::{FailureReason, Job, PaymentState};
use palisade_fixtures::cli::{arg, list, number, text};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles, digit_batch};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::paths::example;
use palisade_protocol::engine::load_work;
use palisade_protocol::units::Fuel;
use palisade_sdk::requests::RequestError;
use palisade_sdk::{JobOrder, ModelHandle, Response, Wallet, read_array, read_proof};
use serde_json::Value;

/// The true label of a sample, from the list that comes with the samples.
fn label_of(sample: &str) -> u64 {
    let labels = std::fs::read_to_string(example("digits/samples/labels.txt")).unwrap();
    let line = labels.lines().find_map(|line| line.strip_prefix(sample)).unwrap();
    line.trim().parse().unwrap()
}

/// The values of the output tensor `name` in the JSON output of `run`.
fn tensor<'a>(job: &'a Value, name: &str) -> &'a [Value] {
    let found = list(&job["results"][0]["outputs"]).iter().find(|output| output["name"] == name);
    list(&found.unwrap_or_else(|| panic!("no output {name}: {job}"))["values"])
}

/// Runs an example model with `run`, checks the payments and returns the JSON
/// output.
fn run_job(net: &Cluster, model: &str, input: &str, folder: &Path) -> Value {
    let input_bytes = JobFiles::read(model, read_array(&example(input)).unwrap()).bundle.len();
    let model = example(model);
    let input = example(input);
    let before = net.balance("alice", "client-0");
    let args = [
        "run",
        arg(&model),
        "--input",
        arg(&input),
        "--max-price",
        "5PAL",
        "--output-dir",
        arg(folder),
    ];
    let job = net.ask("alice", &args);
    assert_eq!(job["answer"]["outcome"], "ok", "{job}");
    // The command returns when the job is final, which can be before its seats are paid.
    let settled = &net.wait_until_settled(&[text(&job["id"]).to_owned()])[0];
    assert_eq!(number(&job["cost"]), settled.cost.unwrap().0);
    let for_model = number(&job["model_fee"]) + number(&job["model_deposit"]);
    assert_payments(net, settled, input_bytes, before - for_model);
    job
}

#[test]
fn models_run_and_seats_are_paid() {
    let net = Cluster::with_jobs("digits");
    let folder = net.cli.path("out");
    for sample in ["digit-00.npy", "digit-03.npy"] {
        let image = format!("digits/samples/{sample}");
        let job = run_job(&net, "digits/digits.onnx", &image, &folder);
        let label = tensor(&job, "label");
        assert_eq!(label, [Value::from(label_of(sample))], "{sample}");
        let proof = text(&job["results"][0]["proof"]);
        assert!(Path::new(proof).starts_with(&folder), "{proof}");
        for name in ["label", "probs"] {
            let array = std::fs::read(folder.join(format!("{name}.npy"))).unwrap();
            assert!(array.starts_with(b"\x93NUMPY"), "{name}");
        }
    }
    let job = run_job(&net, "digits/digits.onnx", "digits/samples/digit-01.npy", &folder);
    // A job id may be given in upper case or as a prefix. The output always has its canonical form.
    let id = text(&job["id"]);
    let file = folder.join("again.json");
    for id_arg in [id.to_uppercase().as_str(), &id[..8]] {
        let args = ["job", "watch", id_arg, "--proof", arg(&file)];
        assert_eq!(net.ask("alice", &args)["job"], id);
    }
    net.assert_holds(&["jobs(succeeded) == 3", "jobs(failed) == 0", "supply_conserved"]);
}

/// Checks that the escrow of a job equals the sum of payments, fees and refund, and that the
/// client has spent the right amount since its balance was `before`.
fn assert_payments(net: &Cluster, job: &Job, input_bytes: usize, before: u64) {
    let reward = net.seat_reward(job, input_bytes);
    let seats = &job.seats;
    assert_eq!(seats.len(), 2, "{job:?}");
    for seat in seats {
        assert_eq!(seat.answer, job.answer, "{seat:?}");
        assert_eq!(seat.paid.0, reward, "{seat:?}");
    }
    assert_eq!(job.paid.0, 2 * reward);
    // The unused fuel of these small jobs is worth less than one upal.
    assert_eq!(job.fee.0, 2 * reward * 2 / 100);
    assert_eq!(job.refunded.0, job.locked.0 - job.paid.0 - job.fee.0);
    let spent = before - net.balance("alice", "client-0");
    let tx_fee = spent - job.paid.0 - job.fee.0;
    // A transaction costs 100 upal, 2 per byte and 500 per signature, and has at least 100 bytes.
    assert!((800..5_000).contains(&tx_fee), "{spent} spent, {tx_fee} of it for transactions");
    net.wait(&format!("height >= {}", job.height.0));
    for node in NAMES {
        assert_eq!(net.job(node, &job.id.to_string()).payment, PaymentState::Settled, "{node}");
        assert_eq!(net.compartments(node).escrow.0, 0, "{node}");
    }
}

/// The file that `run --proof` saves verifies offline, and not with a changed byte.
#[test]
fn the_saved_proof_verifies_offline() {
    let net = Cluster::with_jobs("proof");
    let model = example("digits/digits.onnx");
    let image = example("digits/samples/digit-02.npy");
    let submit = ["run", arg(&model), "--input", arg(&image), "--proof=p.json"];
    let job = net.ask("alice", &submit);
    let file = net.cli.path(text(&job["results"][0]["proof"]));
    let size = read_proof(&file).unwrap().checkpoint().size.to_string();
    let derived = net.ask("alice", &["chain", "checkpoint", "--size", &size]);
    net.testnet("down", &[]);

    let verify = |file: &Path, options: &[&str]| {
        let args = [
            "verify",
            arg(file),
            "--model",
            arg(&model),
            "--checkpoint",
            text(&derived["checkpoint"]),
        ];
        net.cli.run(&[&args, options].concat())
    };
    let valid = verify(&file, &[]);
    assert_eq!(valid.code, 0, "{}", valid.stderr);
    let original = std::fs::read(&file).unwrap();
    let changed = net.cli.path("changed");
    assert!(original.len() <= 8_000, "{} bytes", original.len());
    for offset in sample_offsets(original.len()) {
        let mut bytes = original.clone();
        bytes[offset] ^= 1;
        std::fs::write(&changed, bytes).unwrap();
        let output = verify(&changed, &[]);
        // A damaged file is undecided, and a well-formed one with other content is false.
        let is_proven = output.document["verdict"] == "proven";
        assert!([8, 10].contains(&output.code) && !is_proven, "byte {offset}: {}", output.document);
    }
    let other_chain = format!("{size}:{}", "ab".repeat(32));
    net.cli
        .run(&["verify", arg(&file), "--checkpoint", &other_chain])
        .assert_error(10, "proof.undecided");

    for (sample, code) in [("digit-02.npy", 0), ("digit-03.npy", 8)] {
        let input = example(&format!("digits/samples/{sample}"));
        let expected = ["--job", text(&job["id"]), "--input", arg(&input)];
        assert_eq!(verify(&file, &expected).code, code, "{sample}");
    }
}

/// Method: two requests share a job's fuel equally, which is too little for the first.
#[test]
fn a_request_that_fails_leaves_the_other_its_answer_and_its_own_proof() {
    let net = Cluster::with_jobs("requests");
    let sdk = net.sdk();
    let wallet = Wallet::dev("client-0").unwrap();
    let model = ModelHandle::read(example("digits/digits.onnx")).unwrap();
    let requests =
        [255, 1].map(|images| model.tensors(vec![(None, digit_batch(images))]).unwrap().into());
    let run = |requests| {
        sdk.run(&wallet, &JobOrder::new(&model, requests).with_fuel_limit(Fuel(2_000_000))).unwrap()
    };
    let both = run(&requests);
    let alone = run(&requests[1..]);
    let [large, small] = both.answers().collect::<Vec<_>>().try_into().unwrap();
    assert_eq!(*large.response(), Response::Error(RequestError::FuelExhausted { needed: None }));
    assert_eq!(small.response(), alone.answer().unwrap().response());

    let file = net.cli.path("proof.json");
    let root = model.root().to_string();
    for (answer, code) in [(large, 10), (small, 0)] {
        let proof = answer.proof().unwrap();
        assert_eq!(proof.request().unwrap().bytes, requests[answer.index() as usize].to_bytes());
        std::fs::write(&file, proof.to_bytes()).unwrap();
        let ran = net.cli.run(&[
            "verify",
            arg(&file),
            "--model",
            &root,
            "--checkpoint",
            &net.api("alice"),
        ]);
        assert_eq!(ran.code, code, "{}", ran.stderr);
    }
}

/// About sixty evenly spaced offsets in a file, including those of its first and last byte.
fn sample_offsets(length: usize) -> Vec<usize> {
    let step = (length / 60).max(1);
    (0..length).step_by(step).chain([length - 1]).collect()
}

/// Fuel limits. The limit determines how long a run may take, so slow attacks need the higher one.
const LOW_FUEL: &str = "500000000";
const HIGH_FUEL: &str = "4000000000";

/// Attacks of a compromised runner: name, fuel limit, and the reasons that a seat may give when it
/// declines the job.
const ATTACKS: [(&str, &str, &[&str]); 6] = [
    ("open_socket", LOW_FUEL, &["sandbox_violation"]),
    ("read_secret", LOW_FUEL, &["sandbox_violation"]),
    ("fork_bomb", LOW_FUEL, &["sandbox_violation"]),
    ("output_flood", LOW_FUEL, &["sandbox_violation"]),
    // Without a memory cgroup, the limit on the address space ends the job instead.
    ("memory_bomb", HIGH_FUEL, &["memory_limit", "sandbox_violation"]),
    ("abort", LOW_FUEL, &["crashed"]),
];

/// No attack succeeds, its client pays for it, and no validator is penalized.
#[test]
fn hostile_models_are_contained() {
    assert_contained(&Cluster::with_jobs("hostile"), &ATTACKS);
}

#[test]
#[ignore = "long: four validators spin until their time is over"]
fn long_a_spinning_model_is_stopped_and_charged() {
    let net = Cluster::with_jobs("spin");
    assert_contained(&net, &[("spin", "10000000", &["cpu_limit"])]);
}

fn assert_contained(net: &Cluster, attacks: &[(&str, &str, &[&str])]) {
    let params = net.genesis().params;
    for &(attack, fuel, reasons) in attacks {
        let submitted = net.submit(&["--probe-attack", attack, "--fuel-limit", fuel]);
        let job = net.wait_for_job(&submitted.id);
        assert_eq!(job.reason, Some(FailureReason::RunAborted), "{job:?}");
        let declined: Vec<&str> =
            job.seats.iter().filter_map(|seat| Some(seat.declined?.name())).collect();
        assert!(declined.len() >= 2, "{attack}: {job:?}");
        for reason in &declined {
            assert!(reasons.contains(reason), "{attack}: {declined:?}");
        }
        // The price of the work and the load is burned for both seats of the first call. The few bytes of
        // the model round the price of fuel up, and the input is padded.
        let cost = 2 * params.seat_price(job.fuel_limit.saturating_add(load_work(1)), 256).0;
        assert_eq!(job.paid.0, 0, "{attack}");
        assert_eq!(job.burned.0, cost, "{attack}: {job:?}");
        assert_eq!(job.refunded.0, job.locked.0 - cost, "{attack}");
    }
    net.assert_no_penalties(&NAMES);
    net.assert_holds(&["agree"]);
}

/// Deterministic failures are results: every seat attests the same outcome and is paid.
#[test]
fn broken_models_end_in_a_signed_outcome() {
    let net = Cluster::with_jobs("broken");
    let client = Client::new(&net, "client-1");
    let digits = |fuel| JobFiles::read_with_fuel("digits/digits.onnx", digit_batch(16), fuel);
    let original = digits(DIGITS_FUEL).file;
    let forbidden = replace_all(&original, b"Softmax", b"Loop\x00\x00\x00");
    let unknown = replace_all(&original, b"Softmax", b"Softmix");
    let truncated = original[..original.len() / 2].to_vec();
    let noise = b"this is no model at all".to_vec();
    let cases = [
        ("a forbidden operator", forbidden, "engine_refused"),
        ("an unknown operator", unknown, "engine_refused"),
        ("half a file", truncated, "engine_refused"),
        ("no model", noise, "engine_refused"),
        ("a request with more fuel than its job", original.clone(), "input_refused"),
        ("too little fuel", original, "fuel_exhausted"),
    ];
    for (name, file, outcome) in cases {
        let (request_fuel, job_fuel) = match outcome {
            "fuel_exhausted" => (Fuel(100_000), Fuel(100_000)),
            "input_refused" => (Fuel(DIGITS_FUEL.0 + 1), DIGITS_FUEL),
            _ => (DIGITS_FUEL, DIGITS_FUEL),
        };
        let files = digits(request_fuel).with_model_file(file);
        net.register(&files.model, &files.file);
        let sent = client.upload_and_submit(&files, job_fuel);
        let id = sent.unwrap_or_else(|answer| panic!("{name}: {answer:?}"));
        let job = &net.wait_until_settled(&[id])[0];
        assert_eq!(job.reason.map(FailureReason::name), Some(outcome), "{name}: {job:?}");
        let reward = net.seat_reward(job, files.bundle.len());
        for seat in &job.seats {
            assert_eq!(seat.answer, job.answer, "{name}: {job:?}");
            assert_eq!(seat.paid.0, reward, "{name}: {seat:?}");
        }
    }
    // The `palisade` client rejects such a file before the upload.
    let bad = net.cli.path("bad.onnx");
    std::fs::write(&bad, b"this is no model at all").unwrap();
    let image = example("digits/samples/digit-00.npy");
    let output = net.try_ask("alice", &["run", arg(&bad), "--input", arg(&image)]);
    output.assert_error(5, "model.refused");
    let output = net.try_ask("alice", &["model", "push", arg(&bad)]);
    output.assert_error(5, "model.refused");
    net.assert_no_penalties(&NAMES);
    net.assert_holds(&["agree"]);
}

/// Replaces every occurrence of `from` with `to`, which must have the same length.
fn replace_all(file: &[u8], from: &[u8], to: &[u8]) -> Vec<u8> {
    let offsets: Vec<usize> =
        (0..=file.len() - from.len()).filter(|i| file[*i..].starts_with(from)).collect();
    assert!(!offsets.is_empty(), "the model has no {}", String::from_utf8_lossy(from));
    let mut bytes = file.to_vec();
    for offset in offsets {
        bytes[offset..offset + from.len()].copy_from_slice(to);
    }
    bytes
}
