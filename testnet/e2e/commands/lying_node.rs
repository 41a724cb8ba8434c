//! Goal: no lie of a node is printed or written as a result. Method: the SDK's fake node serves
//! example jobs with one lie. The command must fail for that reason, print no result and leave the
//! working directory as it was.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_api::ErrorCode;
use palisade_api::history::CertifiedStatement;
use palisade_clock::{OFFSET_FILE_VARIABLE, poll};
use palisade_fixtures::cluster::WAIT_TIMEOUT;
use palisade_fixtures::command::{assert_contains, assert_fails, palisade, problem, stdout};
use palisade_protocol::digest::{Address, Digest, JobId};
use palisade_protocol::job_files::decode_output;
use palisade_protocol::tx::{CancelJob, TxBody};
use palisade_protocol::units::Height;
use palisade_sdk::{SignedTx, Wallet, read_proof};
use palisade_sdk_fixtures::chain::output;
use palisade_sdk_fixtures::example::{self, GENESIS, agreed, contested, genesis};
use palisade_sdk_fixtures::fake_node::{self, FakeNode, SharedChain, example_file, example_model};
use serde_json::{Value, json};

const WALLET: &str = "the user's own file";

/// A fake node, and a user who has its genesis and a file `wallet.json` in the working directory.
struct LyingNodeSetup {
    dir: tempfile::TempDir,
    node: FakeNode,
    /// The id of the example job [`agreed`].
    job: String,
}

impl LyingNodeSetup {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        for (path, content) in
            [("home/genesis.toml", GENESIS), ("work/wallet.json", WALLET.as_bytes())]
        {
            let path = dir.path().join(path);
            std::fs::create_dir(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        let node = FakeNode::start(&SharedChain::default());
        Self { dir, node, job: agreed().job().to_string() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = palisade(self.dir.path());
        command.current_dir(self.path("work")).args(["--home", "../home", "--api", &self.node.url]);
        command.args(args);
        command
    }

    fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its document.
    #[track_caller]
    fn json(&self, args: &[&str]) -> Value {
        let output = self.run(&[&["--output", "json"], args].concat());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Asserts that a command fails like this in every output format, and prints and writes nothing.
    #[track_caller]
    fn assert_refused(&self, args: &[&str], code: &str, exit: i32, reason: &str) {
        for format in ["human", "json"] {
            let output = self.run(&[&["--output", format], args].concat());
            assert_contains(&assert_fails(&output, code, exit).detail, reason);
        }
        self.assert_nothing_written();
    }

    #[track_caller]
    fn assert_nothing_written(&self) {
        let names = |dir: &str| -> Vec<_> {
            let entries = std::fs::read_dir(self.path(dir)).into_iter().flatten();
            entries.map(|entry| entry.unwrap().file_name()).collect()
        };
        assert_eq!(names("work"), ["wallet.json"]);
        assert_eq!(std::fs::read_to_string(self.path("work/wallet.json")).unwrap(), WALLET);
        assert!(names("out").is_empty());
    }

    /// Asserts that every command that reports the result of `job` fails like this.
    #[track_caller]
    fn assert_no_result(&self, job: &str, code: &str, exit: i32, reason: &str) {
        for options in [&[][..], &["--proof", "proof.json"], &["--output-dir", "../out"]] {
            self.assert_refused(&[&["job", "watch", job], options].concat(), code, exit, reason);
        }
    }
}

#[test]
fn an_honest_node_yields_outputs_and_a_proof() {
    let setup = LyingNodeSetup::new();
    let job = setup.json(&["job", "watch", &setup.job[..8], "--output-dir", "../out"]);
    assert_eq!((&job["schema"], &job["id"]), (&json!("palisade.job-watch/1"), &json!(setup.job)));
    assert_eq!(job["proof"], "../out/proof.json");
    let proof = read_proof(&setup.path("out/proof.json")).unwrap();
    assert_eq!(proof.statement(), agreed().statement());
    assert_eq!(
        proof.response().unwrap(),
        decode_output(&output(&agreed().job())).unwrap()[0].bytes
    );
    let output = job["results"][0]["outputs"][0]["name"].as_str().unwrap();
    assert!(setup.path(&format!("out/{output}.npy")).exists());
    assert_eq!(setup.json(&["job", "show", &setup.job])["verified"], true);
}

/// Goal: a job is reported in a few lines, and what it saves suffices to show input and answer.
#[test]
fn a_submitted_job_can_be_shown_with_the_saved_proof() {
    let setup = LyingNodeSetup::new();
    let [model, input] =
        ["demo/echo.onnx", "demo/echo-x.npy"].map(|name| example_file(name).display().to_string());
    let submitted =
        setup.json(&["run", &model, &input, "--no-wait", "--no-trial", "--fuel-limit", "1000"]);
    let job = submitted["job"].as_str().unwrap();
    let printed = stdout(&setup.run(&["job", "watch", job, "--proof=proof.json"]));
    let starts: Vec<_> = printed.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(starts, ["output", "attested", "cost", "proof", "next:"], "{printed}");

    let mut verify: Vec<&str> = printed.lines().last().unwrap().split(' ').skip(2).collect();
    verify.extend(["--input", &input]);
    let verdict = stdout(&setup.run(&verify));
    assert_contains(&verdict, "Proven on a test chain");
    assert_contains(&verdict, "with 50.0 % of the voting power");
}

/// Goal: `run` says why it waits, and Ctrl-C loses nothing that was paid for. Method: one node claims that the
/// chain has stopped before the job's end, and another then tells the truth.
#[test]
fn a_run_on_a_stopped_chain_warns_and_can_be_continued() {
    let mut setup = LyingNodeSetup::new();
    let stalled = json!({"state": "stalled", "reason": "too few validators vote", "lag": 0});
    setup.node.edit("palisade.status/1", move |status| status["sync"] = stalled.clone());
    setup.node.edit("palisade.job/1", |job| job["status"] = json!("running"));
    setup.node.lie("/statement", |_, _| fake_node::problem(ErrorCode::JobNotDecided));
    let [model, input] =
        ["demo/echo.onnx", "demo/echo-x.npy"].map(|name| example_file(name).display().to_string());
    let run = ["run", &model, "--input", &input, "--no-trial", "--fuel-limit", "1000"];
    let mut child = setup.command(&run).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let mut missing = vec!["waiting for the job", "the chain has stopped: too few validators vote"];
    for line in lines.by_ref().take(8) {
        missing.retain(|part| !line.contains(part));
        if missing.is_empty() {
            break;
        }
    }
    kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGINT).unwrap();
    let next =
        lines.filter_map(|line| Some(line.strip_prefix("next: palisade ")?.to_owned())).last();
    child.wait().unwrap();
    assert!(missing.is_empty(), "{missing:?}");

    let next = next.unwrap();
    let watch: Vec<&str> = next.split(' ').chain(["--proof=proof.json"]).collect();
    assert_eq!(watch[..2], ["job", "watch"]);
    setup.assert_nothing_written();
    let chain = setup.node.state().chain.clone();
    setup.node = FakeNode::start(&chain);
    assert_contains(&stdout(&setup.run(&watch)), "it discloses request and response");
}

/// Method: the job is submitted by a clock that is a minute behind, so the next command takes it for abandoned.
#[test]
fn a_job_that_cannot_be_recovered_does_not_stop_other_payments() {
    let setup = LyingNodeSetup::new();
    setup.node.lie("/output", |_, _| fake_node::problem(ErrorCode::BlobMissing));
    let [model, input] =
        ["demo/echo.onnx", "demo/echo-x.npy"].map(|name| example_file(name).display().to_string());
    std::fs::write(setup.path("offset"), "-60000").unwrap();
    let mut submit = setup.command(&["run", "--no-wait", "--no-trial", &model, &input]);
    let submitted = submit.env(OFFSET_FILE_VARIABLE, setup.path("offset")).output().unwrap();
    assert!(submitted.status.success(), "{submitted:?}");

    let has_tried = poll(WAIT_TIMEOUT, || {
        setup.json(&["account", "transfer", "client-1", "1upal"]);
        setup.node.state().requests.iter().any(|request| request.contains("/output")).then_some(())
    });
    assert!(has_tried.is_some());
}

#[test]
fn a_job_that_runs_out_of_fuel_is_followed_by_another() {
    let setup = LyingNodeSetup::new();
    setup.node.state().chain.lock().fuel.0 = 400_000_000;
    let [model, input] =
        ["demo/echo.onnx", "demo/echo-x.npy"].map(|name| example_file(name).display().to_string());
    let printed = stdout(&setup.run(&["run", &model, &input, "--no-trial", "--output=jsonl"]));
    assert_eq!(printed.matches("palisade.job-submit/1").count(), 2, "{printed}");
    let last: Value = serde_json::from_str(printed.lines().last().unwrap()).unwrap();
    let amount = |member: &str| last[member].as_str().unwrap().parse::<u64>().unwrap();
    assert!(amount("total_cost") > amount("cost") + amount("model_fee"), "{last}");
}

#[test]
fn a_true_proof_of_another_job_fails_the_command() {
    let setup = LyingNodeSetup::new();
    setup.node.pass_off_another_job();
    let reason = format!("statement is for job {}", setup.job);
    let other = contested().job().to_string();
    setup.assert_no_result(&other, "proof.false", 8, &reason);
    setup.assert_refused(&["job", "show", &other], "proof.false", 8, &reason);

    let model = example_file("demo/echo.onnx");
    let input = example_file("demo/echo-x.npy");
    let mut submit = vec!["run", model.to_str().unwrap()];
    submit.extend(["--input", input.to_str().unwrap(), "--no-trial", "--fuel-limit", "1000"]);
    submit.extend(["--expiry", "50"]);
    let output = setup.run(&submit);
    assert_eq!(output.status.code(), Some(8), "{}", problem(&output));
    assert_contains(&problem(&output).detail, &reason);
    assert_contains(&problem(&output).hint, "Do not submit it again");
    assert_eq!(stdout(&output), "");
    setup.assert_nothing_written();
}

#[test]
fn no_path_comes_from_a_response() {
    let setup = LyingNodeSetup::new();
    setup.node.edit("palisade.job/1", |job| job["id"] = json!("/../wallet"));
    for job in [&setup.job, &setup.job[..8]] {
        setup.assert_no_result(job, "api.bad_request", 2, "response is malformed");
    }
}

#[test]
fn forged_outputs_fail_the_command() {
    let setup = LyingNodeSetup::new();
    let mut forged = output(&agreed().job());
    *forged.last_mut().unwrap() ^= 1;
    setup.node.replace("/output", 200, &forged);
    setup.assert_no_result(&setup.job, "proof.false", 8, "the output is not");
}

#[test]
fn withheld_outputs_fail_the_command_of_their_client() {
    let setup = LyingNodeSetup::new();
    setup.node.lie("/output", |_, _| fake_node::problem(ErrorCode::BlobMissing));
    setup.assert_no_result(&setup.job, "blob.missing", 3, "");
    for option in ["--key=client-5", "--no-answers"] {
        let watched = setup.json(&["job", "watch", &setup.job, option]);
        assert_eq!((&watched["status"], &watched["results"]), (&json!("succeeded"), &json!([])));
    }
}

#[test]
fn a_proof_is_saved_although_the_node_does_not_describe_the_job() {
    let setup = LyingNodeSetup::new();
    let job = setup.job.clone();
    setup.node.lie("/jobs/", move |path, response| {
        if path.ends_with(&job) { fake_node::problem(ErrorCode::JobUnknown) } else { response }
    });
    let watched = setup.json(&["job", "watch", &setup.job, "--proof=proof.json"]);
    assert_eq!((&watched["job"], &watched["seats"]), (&json!(setup.job), &Value::Null));
    assert!(read_proof(&setup.path("work/proof.json")).unwrap().response().is_some());
}

#[test]
fn a_forged_certificate_fails_the_command() {
    let setup = LyingNodeSetup::new();
    let (_, body) = fake_node::statement_of(&example::chain(), &agreed().job());
    let mut forged: CertifiedStatement = serde_json::from_slice(&body).unwrap();
    // The header matches the forged statement, so only its certificate is wrong.
    forged.statement.client = Address([7; 20]);
    let path = forged.path.history_path(&forged.statement).unwrap();
    forged.light_block.header.history = path.checkpoint().unwrap();
    setup.node.replace("/statement", 200, &serde_json::to_vec(&forged).unwrap());
    setup.assert_no_result(&setup.job, "proof.false", 8, "history");
}

#[test]
fn an_inflated_cost_fails_the_command() {
    let setup = LyingNodeSetup::new();
    setup.node.edit("palisade.job/1", |job| job["cost"] = json!("999000000"));
    setup.assert_no_result(&setup.job, "proof.false", 8, "cost: ");
    setup.assert_refused(&["job", "show", &setup.job], "proof.false", 8, "cost: ");
}

#[test]
fn an_end_without_a_proof_is_not_a_result() {
    let setup = LyingNodeSetup::new();
    setup.node.lie("/statement", |_, _| fake_node::problem(ErrorCode::BlockPruned));
    setup.assert_no_result(&setup.job, "block.pruned", 3, "");
    assert_eq!(setup.json(&["job", "show", &setup.job])["verified"], false);
    assert!(stdout(&setup.run(&["job", "show", &setup.job])).contains("\nnot verified: "));
}

#[test]
fn a_response_that_lacks_a_field_fails_the_command() {
    let setup = LyingNodeSetup::new();
    let show = ["account", "show", "client-0"];
    let balance = setup.node.state().chain.lock().state.balance(&agreed().statement().client);
    assert_eq!(setup.json(&show)["balance"], balance.0.to_string());
    for (schema, member) in [("palisade.account/1", "balance"), ("palisade.job/1", "cost")] {
        setup.node.edit(schema, move |all| drop(all.as_object_mut().unwrap().remove(member)));
    }
    setup.assert_refused(&show, "api.bad_request", 2, "missing field `balance`");
    setup.assert_no_result(&setup.job, "api.bad_request", 2, "missing field `cost`");
}

#[test]
fn the_id_of_a_sent_transaction_is_computed_locally() {
    let setup = LyingNodeSetup::new();
    let wallet = Wallet::dev("client-0").unwrap();
    let body = TxBody::CancelJob(CancelJob { job: JobId::ZERO });
    let tx = SignedTx::sign(&genesis().chain_id, &wallet.key, 0, Height(1), 200, body);
    std::fs::write(setup.path("tx"), &tx.bytes).unwrap();
    let send = ["account", "broadcast", "../tx"];
    let id = tx.id.to_string();
    assert_eq!(setup.json(&send)["id"], id);
    setup.node.edit("palisade.tx-submit/1", |sent| sent["id"] = json!(Digest::ZERO.to_string()));
    let in_doubt = palisade_api::Exit::InDoubt.code().into();
    setup.assert_refused(&send, "tx.in_doubt", in_doubt, &format!("transaction {id} may be"));
}

#[test]
fn a_node_cannot_say_what_a_name_stands_for() {
    let setup = LyingNodeSetup::new();
    let root = example_model("demo/echo").root().to_string();
    setup.node.edit("palisade.model/1", |model| model["licence"] = json!("forged"));
    assert_eq!(setup.json(&["model", "show", &root])["licence"], "NOASSERTION");
    for name in ["echo", &root[..12]] {
        for command in [&["model", "show", name][..], &["run", "--estimate", name]] {
            setup.assert_refused(command, "model.unknown", 3, "is imported on this machine");
        }
    }
}

#[test]
fn the_nonce_of_an_unsigned_transaction_is_proven() {
    let setup = LyingNodeSetup::new();
    setup.node.edit("palisade.account/1", |account| account["next_nonce"] = json!(5));
    let own = Wallet::dev("client-0").unwrap().address().to_string();
    setup.json(&[
        "account",
        "transfer",
        "client-1",
        "1upal",
        "--unsigned",
        "../tx",
        "--from",
        &own,
    ]);
    let file: Value = serde_json::from_slice(&std::fs::read(setup.path("tx")).unwrap()).unwrap();
    assert_eq!(file["nonce"], 4, "after two registrations and two jobs");
}
