//! Goal: `sandbox run` runs static programs and returns their exit code, and rejects all others
//! with a reason. Method: use the `palisade` binary itself as the static program.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use palisade_fixtures::command::{assert_contains, assert_fails, run, stdout};

const PALISADE_BIN: &str = env!("CARGO_BIN_EXE_palisade");

fn sandboxed(dir: &Path, args: &[&str]) -> std::process::Output {
    // Accept the strongest sandbox that this host has.
    let config = dir.join("node.toml");
    let allowed = r#"sandbox.allow_degraded = ["cgroup", "landlock-abi", "namespaces"]"#;
    std::fs::write(&config, allowed).unwrap();
    let mut full_args = vec!["--config", config.to_str().unwrap(), "sandbox", "run"];
    full_args.extend(args);
    run(dir, &full_args)
}

#[test]
#[ignore = "needs user namespaces"]
fn exit_code_of_the_program_is_returned() {
    let dir = tempfile::tempdir().unwrap();
    let output = sandboxed(dir.path(), &["--", PALISADE_BIN, "--version"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert_eq!(stdout(&output), stdout(&run(dir.path(), &["--version"])));
    let output = sandboxed(dir.path(), &["--", PALISADE_BIN, "explain", "no.such.code"]);
    let unsandboxed = run(dir.path(), &["explain", "no.such.code"]);
    assert_ne!(unsandboxed.status.code(), Some(0));
    assert_eq!(output.status.code(), unsandboxed.status.code(), "{output:?}");
    assert_eq!(output.stderr, unsandboxed.stderr);
}

#[test]
#[ignore = "needs user namespaces"]
fn exceeded_limits_have_exit_codes() {
    let dir = tempfile::tempdir().unwrap();
    // In its probe mode, the binary attempts the named attack on the sandbox.
    let probe = [PALISADE_BIN, palisade_sandbox::PROBE_MODE, "one"];
    for (limit, attack, code, outcome) in [
        ("wall=300ms", "sleep", 124, "wall_timeout"),
        ("stdout=4KiB", "output_flood", 141, "output_limit"),
        ("tasks=2", "unshare", 159, "seccomp_violation"),
        ("tasks=2", "abort", 134, "signaled"),
    ] {
        let mut args = vec!["--output", "json", "--limit", limit, "--"];
        args.extend(probe);
        args.extend([attack, ""]);
        let output = sandboxed(dir.path(), &args);
        assert_eq!(output.status.code(), Some(code), "{attack} {output:?}");
        let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(document["outcome"], outcome, "{document}");
        assert_eq!(document["exit_code"], code);
    }
}

/// Unlike the default profile, this one also runs without user namespaces.
#[test]
fn the_runner_profile_kills_a_program_that_opens_a_socket() {
    let dir = tempfile::tempdir().unwrap();
    let probe = [PALISADE_BIN, palisade_sandbox::PROBE_MODE, "one", "open_socket", ""];
    let output = sandboxed(dir.path(), &[&["--profile", "runner", "--"], &probe[..]].concat());
    assert_eq!(output.status.code(), Some(159), "{output:?}");
}

#[test]
fn unusable_programs_are_rejected_with_a_reason() {
    let dir = tempfile::tempdir().unwrap();
    let script = dir.path().join("script");
    std::fs::write(&script, "#!/bin/sh\n").unwrap();
    let not_executable = dir.path().join("plain");
    std::fs::copy(PALISADE_BIN, &not_executable).unwrap();
    for (path, mode) in [(&script, 0o755), (&not_executable, 0o644)] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    }
    let script = script.to_str().unwrap();
    let not_executable = not_executable.to_str().unwrap();
    for (program, expected_detail) in [
        (script, "is a script"),
        (not_executable, "chmod +x"),
        ("/bin/true", "link it statically"),
        ("/etc/hostname", "not an ELF"),
        ("/tmp", "not a regular file"),
    ] {
        let problem = assert_fails(&sandboxed(dir.path(), &["--", program]), "sandbox.program", 2);
        assert_contains(&problem.detail, expected_detail);
    }
    assert_fails(&sandboxed(dir.path(), &["--", "/no/such"]), "sandbox.missing", 3);
    assert_fails(&sandboxed(dir.path(), &["--", "no-such-tool"]), "sandbox.missing", 3);
}

#[test]
fn invalid_options_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for (option, value, expected_detail) in [
        ("--limit", "wall=1h", "500ms"),
        ("--limit", "speed=1", "names are"),
        ("--limit", "memory=9GiB", "memory_bytes is"),
        ("--env", "LD_PRELOAD=x", "allow-list"),
    ] {
        let output = sandboxed(dir.path(), &[option, value, "--", PALISADE_BIN, "--version"]);
        let problem = assert_fails(&output, "sandbox.spec", 2);
        assert_contains(&problem.detail, expected_detail);
    }
    let output = sandboxed(dir.path(), &["--input", "/no/such", "--", PALISADE_BIN, "--version"]);
    assert_fails(&output, "sandbox.file", 2);
}

#[test]
fn unknown_attack_lists_the_known_ones() {
    let dir = tempfile::tempdir().unwrap();
    let problem = assert_fails(&run(dir.path(), &["sandbox", "attack", "nope"]), "usage", 2);
    assert_contains(&problem.detail, "nope");
    assert_contains(&problem.detail, "fork_bomb");
    assert_eq!(problem.hint, "palisade sandbox attack list");
}
