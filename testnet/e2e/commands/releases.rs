//! Goal: this binary works with the files that earlier releases have kept in `compatibility`, also in
//! twenty years. Method: commands run on copies, with a clock that is set ahead.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use palisade_clock::{OFFSET_FILE_VARIABLE, poll};
use palisade_fixtures::cli::{Cli, arg, list, number, text};
use palisade_fixtures::command::{assert_contains, assert_fails, run_line};
use palisade_fixtures::node::{SingleNode, home, make_home};
use palisade_fixtures::paths::repository;
use palisade_protocol::digest::sha256;
use palisade_protocol::history::Checkpoint;
use palisade_sdk::proof::Proof;

const TWENTY_YEARS: Duration = Duration::from_secs(20 * 366 * 24 * 3_600);
const BLOCK_TIMEOUT: Duration = Duration::from_secs(120);
const HASHES_FILE: &str = "SHA256SUMS";

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path())
}

fn files_below(path: PathBuf) -> Vec<PathBuf> {
    if path.is_dir() { entries(&path).flat_map(files_below).collect() } else { vec![path] }
}

fn releases() -> impl Iterator<Item = PathBuf> {
    entries(&repository().join("compatibility")).filter(|path| path.is_dir())
}

/// Release 0.2 has only proofs.
fn releases_with_records() -> Vec<PathBuf> {
    let releases = Vec::from_iter(releases().filter(|path| !path.ends_with("0.2")));
    assert!(!releases.is_empty());
    releases
}

fn in_twenty_years() -> Cli {
    let mut cli = Cli::new();
    cli.set_clock_ahead(TWENTY_YEARS);
    cli
}

#[test]
fn no_kept_file_is_changed_added_or_removed() {
    for release in releases() {
        let line_of = |file: PathBuf| {
            let hash = sha256(&fs::read(&file).unwrap());
            format!("{hash}  ./{}", file.strip_prefix(&release).unwrap().display())
        };
        let files = files_below(release.clone()).into_iter();
        let found = files.filter(|file| !file.ends_with(HASHES_FILE)).map(line_of);
        let listed = fs::read_to_string(release.join(HASHES_FILE)).unwrap();
        assert_eq!(
            BTreeSet::from_iter(found),
            BTreeSet::from_iter(listed.lines().map(str::to_owned)),
            "restore {} from Git; see docs/internals/releasing.md",
            release.display()
        );
    }
}

#[test]
fn a_kept_decision_is_found_shown_verified_and_erased() {
    for release in releases_with_records() {
        let cli = in_twenty_years();
        fs::copy(release.join("sqlite.db"), cli.path("records.db")).unwrap();
        let run = |args: &[&str]| cli.json(&[args, &["--database=records.db"]].concat());
        run(&["database", "migrate"]);
        let found = run(&["decisions", "find", "--decision=declined"]);
        let [declined] = list(&found["decisions"]) else { panic!("{found}") };
        let reference = text(&declined["reference"]);
        let shown = run(&["decisions", "show", reference]);
        assert_eq!(shown["decisions"][0]["request"]["row"]["months"], 48, "{shown}");

        run(&["decisions", "save", reference, "--file=proof.json"]);
        let proof = Proof::parse(&fs::read(cli.path("proof.json")).unwrap());
        let checkpoint = format!("--checkpoint={}", proof.unwrap().checkpoint());
        assert_eq!(cli.json(&["verify", "proof.json", &checkpoint])["conclusive"], true);

        assert_eq!(run(&["decisions", "export", "--file=all.jsonl"])["exported"], 3);
        run(&["decisions", "erase", reference, "--yes"]);
        assert!(list(&run(&["decisions", "find", reference])["decisions"]).is_empty());
    }
}

/// To make a block, the node must read its configuration, genesis, keys, sign-state, blocks and state.
#[test]
fn a_kept_node_continues_its_chain_and_serves_the_audit_of_the_kept_exports() {
    for release in releases_with_records() {
        let cli = in_twenty_years();
        let node = start_kept_node(&release, &cli.path("clock-offset"));
        let checkpoint = fs::read_to_string(release.join("checkpoint")).unwrap();
        let checkpoint: Checkpoint = checkpoint.trim().parse().unwrap();
        let height = || number(&node.json("/v1/status")["height"]);
        let first_height = height().max(checkpoint.size);
        poll(BLOCK_TIMEOUT, || (height() > first_height).then_some(())).expect("a new block");

        let audit = cli.run(&[
            "audit",
            arg(&release.join("sqlite.jsonl")),
            arg(&release.join("postgres.jsonl")),
            "--member=bank.example",
            "--model=audit.example/credit",
            "--from=2020-01-01",
            &format!("--checkpoint={checkpoint}"),
            &format!("--api=http://{}", node.api),
        ]);
        // This verdict means that erased records are the only gaps.
        audit.assert_error(11, "audit.erased");
        assert_eq!(audit.document["totals"]["requests"], 6, "{}", audit.document);
    }
}

#[test]
fn the_data_of_a_newer_release_is_not_called_damaged() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    fs::write(home(dir.path()).join("data/STORE"), "layout=999\n").unwrap();
    let output = run_line(dir.path(), "--home net/nodes/alice node run");
    let problem = assert_fails(&output, "upgrade.needed", 74);
    assert_contains(&problem.detail, "layout version 999");
}

fn start_kept_node(release: &Path, clock_offset: &Path) -> SingleNode {
    let dir = tempfile::tempdir().unwrap();
    let net = dir.path().join("net");
    fs::create_dir(&net).unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--gzip", "--no-same-owner", "--file"]).arg(release.join("node.tar.gz"));
    assert!(tar.current_dir(net).status().unwrap().success());
    SingleNode::start_in(
        dir,
        &[
            (OFFSET_FILE_VARIABLE, arg(clock_offset)),
            ("PALISADE__NET__LISTEN", r#"["/ip4/127.0.0.1/tcp/0"]"#),
            ("PALISADE__NET__ANNOUNCE", "[]"),
        ],
    )
}
