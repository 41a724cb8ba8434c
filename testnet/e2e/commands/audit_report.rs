//! Goal: `palisade audit` tells its verdict in words, files and exit code, catches an auditor's mistakes,
//! and lets no reference harm a terminal, a browser or a spreadsheet. Method: a tiny classifier with two
//! policies on a chain with one validator, and a fake node whose validators attest a wrong answer.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Output;

use palisade_api::{ErrorCode, Problem};
use palisade_fixtures::command::{assert_contains, assert_fails, assert_problem, run_line, stdout};
use palisade_fixtures::node::SingleNode;
use palisade_fixtures::paths::example;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use palisade_protocol::history::Checkpoint;
use palisade_records::json_line;
use palisade_sdk::Wallet;
use palisade_sdk::proof::JobProofs;
use palisade_sdk_fixtures::chain::FakeChain;
use palisade_sdk_fixtures::example::{genesis, input, register_models, submit};
use palisade_sdk_fixtures::fake_node::{self, FakeNode, SharedChain};
use serde_json::{Value, json};

use crate::verify::names_in;

const HOSTILE: &str = "=1+1<script>alert(1)</script>\u{1b}[2J\nClean\u{202e}";

fn sender() -> String {
    format!("--account {} --from 2020-01-01", Wallet::dev("client-0").unwrap().address())
}

#[track_caller]
fn document(output: &Output, exit: i32) -> Value {
    assert_eq!(output.status.code(), Some(exit), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The problem of an audit that has printed its summary.
#[track_caller]
fn concluded(output: &Output, code: &str, exit: i32) -> Problem {
    assert_eq!(output.status.code(), Some(exit), "{output:?}");
    assert_problem(&String::from_utf8_lossy(&output.stderr), code, exit)
}

/// A node in whose folder the models `lenient` and `strict` have decided three requests.
struct AuditedNode {
    node: SingleNode,
}

impl AuditedNode {
    fn start() -> Self {
        let lender = Self { node: SingleNode::start() };
        let folder = example("demo/tiny-classifier");
        for (name, limit) in [("lenient", 0.9999), ("strict", 0.0001)] {
            let name = format!("--name={name}");
            let policy = format!("--policy=flag:approved=0,declined={limit}");
            lender.succeeds(&["model", "import", &name, &policy, folder.to_str().unwrap()]);
        }
        for (model, reference, text) in [
            ("lenient", "2027-114", "good"),
            ("strict", HOSTILE, "bad"),
            ("lenient", &format!("{HOSTILE} "), "better"),
        ] {
            let request = json!({"task": "classification", "text": text, "reference": reference});
            lender.succeeds(&["run", model, &request.to_string()]);
        }
        lender.succeeds(&["decisions", "export", "--file=all.jsonl"]);
        lender
    }

    #[track_caller]
    fn succeeds(&self, args: &[&str]) {
        document(&self.node.client(args), 0);
    }

    /// Without a home, and with only the address that a browser shows.
    fn audit(&self, arguments: &str) -> Output {
        let checkpoint = format!("--checkpoint http://{}/verify", self.node.api);
        run_line(self.node.dir.path(), &format!("audit {arguments} {} {checkpoint}", sender()))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.node.dir.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }
}

#[test]
fn each_verdict_has_its_words_its_files_and_its_exit_code() {
    let lender = AuditedNode::start();
    let one_model = "--model lenient --ignore-model strict";

    let clean = document(&lender.audit(&format!("all.jsonl {one_model} --output json")), 0);
    assert_eq!(
        clean["headline"],
        "Clean on a test chain: 2 requests with 2 decisions shown, and nothing is missing."
    );
    assert_eq!(clean["sample"]["reproduced"], 2);
    assert_eq!(clean["totals"]["ignored_jobs"], 1);

    // With a home, the checkpoint is the one that the validators have signed.
    let line = format!("audit all.jsonl {one_model} --sample 1 {}", sender());
    let signed = document(&lender.node.client(&Vec::from_iter(line.split(' '))), 0);
    assert_eq!(signed["sample"]["reproduced"], 1);

    let unapproved = lender.audit("all.jsonl --model lenient --sample 0");
    let problem = concluded(&unapproved, "audit.failed", 8);
    assert!(!problem.hint.contains("missing"), "{}", problem.hint);
    assert_contains(&stdout(&unapproved), "Jobs with an unapproved model: 1");

    a_hostile_reference_is_only_quoted(&lender);

    let first = lender.read("all.jsonl").lines().next().unwrap().to_owned();
    fs::write(lender.path("part.jsonl"), format!("{first}\n\nnot a proof\n")).unwrap();
    let partial = lender.audit(&format!("part.jsonl {one_model} --sample 0"));
    let problem = concluded(&partial, "audit.failed", 8);
    assert_eq!(problem.detail, "1 whole job missing, 1 line false or unreadable");
    assert_contains(&problem.hint, "Ask for the missing records.");
    assert_contains(&stdout(&partial), "line 3: ");

    lender.succeeds(&["decisions", "erase", "2027-114", "--yes"]);
    lender.succeeds(&["decisions", "export", "--file=erased.jsonl"]);
    let erased = lender.audit(&format!("erased.jsonl {one_model} --sample 0"));
    let problem = concluded(&erased, "audit.erased", 11);
    assert_eq!(problem.detail, "1 record erased according to the sender");

    let unfinished =
        lender.audit(&format!("all.jsonl {one_model} --to 2999-01-01 --report no.html"));
    let problem = assert_fails(&unfinished, "audit.undecided", 10);
    assert_eq!(problem.detail, "the day 2999-01-01 is not over in UTC");
    assert!(!lender.path("no.html").exists() && !lender.path("no.csv").exists());
}

fn a_hostile_reference_is_only_quoted(lender: &AuditedNode) {
    let output = lender.audit(
        "all.jsonl --model lenient --model strict --question loan=lenient --question loan=strict \
         --sample 0 --report march.html --rows rows.jsonl",
    );
    assert_eq!(concluded(&output, "audit.failed", 8).detail, "1 case with differing decisions");

    let summary = stdout(&output);
    assert_contains(&summary, "| =1+1<script>alert(1)</script>\\u{1b}[2J\\u{a}Clean\\u{202e}\n");
    assert_contains(&summary, "its reference is spelt in different ways");
    assert_contains(&summary, "Clean\\u{202e} \"\n");
    assert!(summary.lines().count() < 50, "{summary}");

    let report = lender.read("march.html");
    for part in ["<bdi>=1+1&lt;script&gt;", "<bdi>declined</bdi>", "better", "cannot show"] {
        assert_contains(&report, part);
    }
    assert_contains(&report, "Clean\\u{202e} &quot;</bdi>");
    for part in ["<script", "\u{1b}", "\u{202e}", "PAL", "fuel", "src=", "href="] {
        assert!(!report.contains(part), "{part}");
    }

    let table = lender.read("march.csv");
    assert_eq!(table.lines().count(), 4);
    assert_eq!(table.lines().filter(|row| row.starts_with("\"'=1+1")).count(), 2);

    let rows = lender.read("rows.jsonl");
    let row: Value = serde_json::from_str(rows.lines().nth(1).unwrap()).unwrap();
    let cells =
        ["reference", "model", "decision", "status"].map(|name| row[name].as_str().unwrap());
    assert_eq!(cells, [HOSTILE, "strict", "declined", "shown"]);

    for name in ["march.html", "march.csv", "rows.jsonl"] {
        assert_eq!(lender.path(name).metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}

/// A chain with one job of the digits model, whose validators have attested the wrong digit.
struct WrongAnswer {
    dir: tempfile::TempDir,
    node: FakeNode,
    checkpoint: Checkpoint,
    /// A checkpoint from before the job.
    stale: Checkpoint,
}

impl WrongAnswer {
    fn on_engine(conformance: Digest) -> Self {
        let mut genesis = genesis();
        genesis.conformance = conformance;
        let mut chain = FakeChain::new(genesis.clone());
        register_models(&mut chain, &genesis);
        chain.idle(5);
        let stale = chain.checkpoint();
        let job = submit(&mut chain);
        chain.run_jobs(false);
        let proofs = JobProofs::new(chain.proof(&job), &chain.output(&job)).unwrap();
        let proof = proofs.with_requests(&input().bundle).unwrap().proof(0).unwrap();

        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("all.jsonl"), json_line(&proof)).unwrap();
        fs::copy(example("digits/digits.onnx"), dir.path().join("digits.onnx")).unwrap();
        let checkpoint = chain.checkpoint();
        Self { dir, node: FakeNode::start(&SharedChain::new(chain)), checkpoint, stale }
    }

    #[track_caller]
    fn audit(&self, options: &str, exit: i32) -> Value {
        document(&self.run(self.checkpoint, &format!("--output json {options}")), exit)
    }

    fn run(&self, checkpoint: Checkpoint, options: &str) -> Output {
        let sources = format!("--api {} --checkpoint {checkpoint}", self.node.url);
        run_line(self.dir.path(), &format!("audit all.jsonl {sources} {options}"))
    }
}

#[test]
fn only_the_sample_finds_validators_that_lied() {
    let options = format!("{} --model ./digits.onnx", sender());
    let chain = WrongAnswer::on_engine(CONFORMANCE_DIGEST);
    assert_eq!(chain.audit(&format!("{options} --sample 0"), 0)["verdict"], "clean");
    let sampled = chain.audit(&options, 8);
    assert_eq!(sampled["verdict"], "failed");
    assert_eq!(
        sampled["headline"],
        "Failed on a test chain: 1 answer not reproduced, 1 answer not compared for lack of a case reference."
    );

    // Another engine may really give another answer.
    let other = WrongAnswer::on_engine(Digest([1; 32])).audit(&options, 10);
    assert_eq!(other["sample"]["undecided"][0]["reason"], "rerun_other_engine");
}

#[test]
fn a_misspelt_sender_has_no_gaps_and_is_not_clean() {
    let chain = WrongAnswer::on_engine(CONFORMANCE_DIGEST);
    let found = chain.audit("--member bnak.example --from 2020-01-01 --model a.example/b", 10);
    assert_eq!(found["verdict"], "undecided");
    assert_contains(
        &found["notes"].to_string(),
        "No job of the period named the listing a.example/b",
    );
}

#[test]
fn a_wrong_listing_or_checkpoint_is_no_verdict_on_the_sender() {
    let chain = WrongAnswer::on_engine(CONFORMANCE_DIGEST);
    let misspelt = chain.run(chain.checkpoint, &format!("{} --model a.example/credt", sender()));
    let problem = concluded(&misspelt, "audit.undecided", 10);
    assert_contains(&problem.detail, "1 job with a model that may be a.example/credt");
    assert_contains(&problem.hint, "palisade model show a.example/credt");
    assert_contains(&problem.hint, "--model ROOT");

    let options = format!("{} --model ./digits.onnx --sample 0", sender());
    let problem = concluded(&chain.run(chain.stale, &options), "audit.undecided", 10);
    assert_contains(&problem.detail, "1 record newer than the checkpoint");
    assert_contains(&problem.hint, "newer checkpoint");

    let mistyped = Checkpoint { root: Digest([1; 32]), ..chain.checkpoint };
    let problem = assert_fails(&chain.run(mistyped, &options), "audit.undecided", 10);
    assert_contains(&problem.hint, "mistyped or of another chain");

    // A node cannot choose the exit code of a failed audit either.
    chain.node.lie("/v1/history/statements", |_, _| fake_node::problem(ErrorCode::AuditFailed));
    assert_fails(&chain.run(chain.checkpoint, &options), "audit.undecided", 10);

    chain.node.state().is_down = true;
    let problem = assert_fails(&chain.run(chain.checkpoint, &options), "api.unreachable", 4);
    assert_eq!(problem.hint, "Check the address, or name another node with --api URL.");
}

#[test]
fn a_mistake_is_explained_before_any_node_is_asked() {
    let dir = tempfile::tempdir().unwrap();
    for (name, contents) in
        [("empty", ""), ("old.csv", "kept"), ("proof.json", "{\n}"), ("export.zip", "PK\x03\x04")]
    {
        fs::write(dir.path().join(name), contents).unwrap();
    }
    fs::write(dir.path().join("wide.jsonl"), b"\xff\xfe{\0").unwrap();
    let literal = format!("empty --checkpoint 1:{}", Digest::ZERO);
    fs::write(dir.path().join("--ignore-model=bank.example"), "").unwrap();
    let files = names_in(dir.path());
    for (arguments, code, exit, detail) in [
        ("none", "file.unreadable", 3, "cannot read the export"),
        ("empty --ignore-model=bank.example", "usage", 2, "named like an option"),
        (".", "usage", 2, "not a regular file"),
        ("proof.json", "usage", 2, "single proof"),
        ("export.zip", "usage", 2, "compressed"),
        ("empty old.csv", "usage", 2, "is no export"),
        ("wide.jsonl", "usage", 2, "UTF-16"),
        ("empty --ignore-model audit.example/credit", "usage", 2, "both approved and ignored"),
        ("empty --model a.example/b@2027-03-01", "usage", 2, "no first or last day"),
        ("empty --model a.example/b@..", "usage", 2, "no first or last day"),
        ("empty --model a.example/b@March..", "usage", 2, "not a date"),
        ("empty --model a.example/b@2027-03-02..2027-03-01", "usage", 2, "ends before it begins"),
        ("empty --question audit.example/credit", "usage", 2, "is not NAME=MODEL"),
        ("empty --question loan=a.example/b", "usage", 2, "which no --model approves"),
        ("empty --accept sampled", "usage", 2, "is not MODEL=WARNING"),
        ("empty --accept a.example/b=sampled", "usage", 2, "which no --model approves"),
        ("empty --accept audit.example/credit=request_withheld", "usage", 2, "names no warning"),
        (&literal, "usage", 2, "needs a node"),
        ("empty --report new.pdf", "usage", 2, "must end in .html"),
        ("empty --to March", "usage", 2, "not a date"),
        ("empty --to 2019-12-31", "usage", 2, "ends before it begins"),
        ("empty --report old.html", "file.exists", 5, "old.csv exists"),
        ("empty --report new.html --rows new.csv", "usage", 2, "two of the files"),
        ("empty --report none/new.html", "file.unreadable", 3, "cannot write"),
        ("empty --report new.html", "usage", 2, "needs a checkpoint"),
        ("empty --checkpoint http://node.example", "checkpoint.invalid", 2, "HTTPS"),
    ] {
        let line = format!("audit {arguments} --model audit.example/credit {}", sender());
        let problem = assert_fails(&run_line(dir.path(), &line), code, exit);
        assert_contains(&problem.detail, detail);
    }
    assert_eq!(names_in(dir.path()), files);
}
