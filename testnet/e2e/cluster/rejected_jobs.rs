//! Goal: the client rejects jobs that cannot succeed before anything is paid. Method: submit jobs
//! for the example model `digits` with one fault each, and compare the account before and after.

use palisade_fixtures::cli::{CommandOutput, arg, list, number};
use palisade_fixtures::client::digit_batch;
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::paths::example;

#[test]
fn jobs_that_cannot_succeed_cost_nothing() {
    let net = Cluster::with_jobs("unpaid");
    let account = || net.ask("alice", &["account", "show", "client-0"]);
    let before = account();
    assert_invalid_limits_are_rejected(&net);
    assert_invalid_inputs_are_rejected(&net);
    assert_unwritable_output_dir_is_rejected(&net);
    assert_oversized_transactions_are_rejected(&net);
    let jobs = net.ask("alice", &["job", "list"]);
    assert_eq!(list(&jobs["jobs"]).len(), 0, "{jobs}");
    assert_eq!(account(), before);
}

/// Runs `palisade run` for the example model with this input and these flags.
fn run_digits(net: &Cluster, input: &str, flags: &[&str]) -> CommandOutput {
    let model = example("digits/digits.onnx");
    let args = ["run", arg(&model), "--input", input];
    net.try_ask("alice", &[&args, flags].concat())
}

fn assert_invalid_limits_are_rejected(net: &Cluster) {
    let image = net.cli.path("batch.npy");
    std::fs::write(&image, palisade_sdk::npy::write(&digit_batch(16)).unwrap()).unwrap();
    for flags in [["--expiry", "1", "--no-wait"], ["--fuel-limit", "4000000001", "--estimate"]] {
        let message = run_digits(net, arg(&image), &flags).assert_error(2, "usage");
        assert!(message.contains(&format!(" {}: ", flags[1])), "{message}");
    }
    let estimate = run_digits(net, arg(&image), &["--estimate"]).document;
    let price = number(&estimate["max_price"]);
    for (limit, code) in [(price - 1, "job.price_limit"), (price, "model.price_too_high")] {
        let flags = ["--max-price", &format!("{limit}upal")];
        run_digits(net, arg(&image), &flags).assert_error(5, code);
    }
    let too_little_fuel = palisade_protocol::limits::FUEL_STEP.to_string();
    let ran = run_digits(net, arg(&image), &["--fuel-limit", &too_little_fuel]);
    let message = ran.assert_error(7, "job.hopeless");
    assert!(message.contains(&format!("its limit is {too_little_fuel}")), "{message}");
    let estimate = run_digits(net, arg(&image), &["--estimate", "--fuel-limit", &too_little_fuel]);
    assert_eq!(estimate.code, 0, "{}", estimate.stderr);
    assert_eq!(estimate.document["outcome"], "fuel_exhausted");
}

fn assert_invalid_inputs_are_rejected(net: &Cluster) {
    let image = std::fs::read(example("digits/samples/digit-00.npy")).unwrap();
    let path = net.cli.path("bad.npy");
    // The header of a `.npy` file names the element type, here `<f4` (32-bit float).
    let with_dtype = |descr: &[u8]| {
        let mut bytes = image.clone();
        let offset = bytes.windows(3).position(|part| part == b"<f4").unwrap();
        bytes[offset..offset + 3].copy_from_slice(descr);
        bytes
    };
    for bytes in [
        with_dtype(b"<i4"),
        with_dtype(b"<u4"),
        image[..image.len() - 1].to_vec(),
        b"\x80\x04pickle".to_vec(),
    ] {
        std::fs::write(&path, bytes).unwrap();
        run_digits(net, arg(&path), &[]).assert_error(5, "input.refused");
    }
    let unknown_input = format!("nobody={}", example("digits/samples/digit-00.npy").display());
    let message = run_digits(net, &unknown_input, &[]).assert_error(5, "input.refused");
    assert!(message.contains("f32[0..") && message.contains("8, 8]"), "{message}");
    run_digits(net, "nowhere.npy", &[]).assert_error(3, "file.unreadable");
}

fn assert_unwritable_output_dir_is_rejected(net: &Cluster) {
    let image = example("digits/samples/digit-00.npy");
    let file = net.cli.path("file");
    std::fs::write(&file, b"").unwrap();
    let output_dir = file.join("out");
    let flags = ["--output-dir", arg(&output_dir)];
    let message = run_digits(net, arg(&image), &flags).assert_error(76, "storage.failed");
    assert!(message.contains(arg(&output_dir)), "{message}");
}

fn assert_oversized_transactions_are_rejected(net: &Cluster) {
    let file = net.cli.path("long.bin");
    for length in [33 << 10, 40_000, 70_000] {
        std::fs::write(&file, vec![1; length]).unwrap();
        let ran = net.try_ask("alice", &["account", "broadcast", arg(&file)]);
        ran.assert_error(5, "tx.too_long");
    }
}
