//! Tests that the conformance vectors, a fixed set of models and inputs, give the same results
//! under any environment variables and on other processors, which QEMU emulates.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use palisade_protocol::engine::{CONFORMANCE_DIGEST, CONFORMANCE_DIGEST_1, ENGINE_PROTOCOL};
use palisade_runner::conformance::{REQUESTS, digest_of, request_reports, run_requests};
use palisade_runner::{ENGINE_ONNX, RunnerResult};

use crate::support::engine;

const EXPECTED: &str = include_str!("../../vectors/expected.txt");
const LINES_OF_PROTOCOL_1: usize = 251;

/// On failure, the report's remark names the outputs that differ.
#[test]
fn this_host_conforms() {
    let report = engine().check_conformance();
    let expected = RunnerResult::Conformance { digest: CONFORMANCE_DIGEST };
    assert_eq!(report.result, expected, "{}", report.remark);
}

/// Equal errors would say little about a task.
#[test]
fn only_the_requests_that_are_meant_to_fail_get_an_error() {
    for (protocol, requests) in (1..).zip(REQUESTS) {
        let lines = run_requests(requests, protocol).unwrap();
        assert_eq!(lines.len(), requests.lines().count());
        for line in lines {
            assert_eq!(line.contains("/error-"), line.contains(" error "), "{line}");
        }
    }
}

/// A host that passes this release's vectors takes jobs on a chain of protocol 1, so they must
/// include all of that protocol's, unchanged.
#[test]
fn the_vectors_begin_with_those_of_protocol_1() {
    let lines = EXPECTED.lines().take(LINES_OF_PROTOCOL_1).map(str::to_owned);
    assert_eq!(digest_of(ENGINE_ONNX, &Vec::from_iter(lines)), CONFORMANCE_DIGEST_1);
}

/// `verify --rerun` runs the request of an old proof under the newest protocol. It compares no trace.
#[test]
fn the_models_of_protocol_1_keep_their_answers() {
    let under = |protocol| {
        let reports = request_reports(REQUESTS[0], protocol).unwrap().into_iter();
        Vec::from_iter(reports.map(|(name, report)| (name, report.result)))
    };
    assert_eq!(under(ENGINE_PROTOCOL), under(1));
}

/// Path of the example `conformance`, which prints the results of the vectors. Cargo builds it
/// together with the tests.
fn example_path() -> PathBuf {
    let tests = std::env::current_exe().expect("a path");
    let profile = tests.ancestors().nth(2);
    let profile = profile.expect("target/<profile>/deps/<test>");
    profile.join("examples/conformance")
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn environment_variables_do_not_change_results() {
    let hostile = [
        ("GLIBC_TUNABLES", "glibc.cpu.hwcaps=-AVX2,-FMA"),
        ("OMP_NUM_THREADS", "64"),
        ("LC_ALL", "de_DE.UTF-8"),
        ("RUST_BACKTRACE", "full"),
    ];
    let mut command = Command::new(example_path());
    let output =
        command.env_clear().envs(hostile).output().expect("the example is built with the tests");
    assert!(output.status.success(), "{}", stderr(&output));
    assert_eq!(String::from_utf8_lossy(&output.stdout), EXPECTED);
}

/// Runs the example on an emulated `cpu`.
fn emulated(cpu: &str) -> Output {
    let candidates = ["/usr/bin/qemu-x86_64-static", "/usr/bin/qemu-x86_64"];
    let emulator = candidates.into_iter().find(|path| Path::new(path).exists());
    let mut command = Command::new(emulator.expect("qemu-x86_64 is installed"));
    let output = command.args(["-cpu", cpu]).arg(example_path()).output();
    output.expect("the emulator starts")
}

#[test]
#[ignore = "needs qemu-x86_64"]
fn haswell_and_epyc_have_the_same_results() {
    for cpu in ["Haswell", "EPYC"] {
        let output = emulated(cpu);
        assert!(output.status.success(), "{cpu}: {}", stderr(&output));
        assert_eq!(String::from_utf8_lossy(&output.stdout), EXPECTED, "{cpu}");
    }
}

/// Nehalem has no AVX2. The example must get past loading a model, and then fail the CPU check.
#[test]
#[ignore = "needs qemu-x86_64"]
fn nehalem_is_not_supported() {
    let output = emulated("Nehalem");
    assert!(!output.status.success() && output.stdout.is_empty());
    let stderr = stderr(&output);
    assert!(stderr.contains("UnsupportedCpu(\"avx2\")"), "{stderr}");
}
