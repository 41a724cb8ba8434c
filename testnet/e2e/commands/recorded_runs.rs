//! Goal: every answer is recorded under its own reference, and only files that the user names are written.
//! Method: the table model of `examples/demo`, on a chain with one validator, from an empty working directory.
//! What is refused before a payment is in `data/mistakes.txt`.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Output};

use palisade_fixtures::cli::{Cli, list, text};
use palisade_fixtures::cluster::WAIT_TIMEOUT;
use palisade_fixtures::command::{assert_contains, assert_fails, palisade, stdout};
use palisade_fixtures::node::{SingleNode, client};
use palisade_fixtures::paths::example;
use palisade_fixtures::sandbox::ALLOW_DEGRADED;
use palisade_sdk::{Request, read_proof};
use serde_json::{Value, json};

use crate::verify::names_in;

const ROW: &str = r#"{"a":1,"b":0}"#;

/// A user with a home, and with the working directory `work` beside it.
pub(crate) struct User {
    pub(crate) node: SingleNode,
    home: &'static str,
}

impl User {
    pub(crate) fn new() -> Self {
        let node = SingleNode::start();
        // This creates the home.
        client(node.dir.path(), "");
        Self::with_home(node, "../client")
    }

    fn with_home(node: SingleNode, home: &'static str) -> Self {
        fs::create_dir(node.dir.path().join("work")).unwrap();
        fs::copy(example("demo/table.onnx"), node.dir.path().join("table.onnx")).unwrap();
        Self { node, home }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.node.dir.path().join(name)
    }

    /// The arguments are separated by spaces.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = palisade(self.node.dir.path());
        command.current_dir(self.path("work"));
        command.args(["--home", self.home, "--api", &format!("http://{}", self.node.api)]);
        command.args(line.split(' '));
        command
    }

    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> Output {
        let output = self.command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        output
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        serde_json::from_slice(&self.run(&format!("--output=json {line}")).stdout).unwrap()
    }

    /// Whether the database has a decision with this reference.
    fn has_recorded(&self, options: &str, reference: &str) -> bool {
        let line = format!("{options}decisions show {reference}");
        self.command(&line).output().unwrap().status.success()
    }

    /// The request in a proof below the working directory, as JSON.
    fn request_in(&self, file: &str) -> Value {
        let proof = read_proof(&self.path("work").join(file)).unwrap();
        serde_json::to_value(Request::from_bytes(proof.request().unwrap().bytes).unwrap()).unwrap()
    }
}

#[test]
fn answers_are_recorded_and_no_file_is_written_unasked() {
    let user = User::new();
    let printed = stdout(&user.run(&format!("run ../table.onnx {ROW} --reference 2027-114")));
    assert!(printed.ends_with(" · recorded as 2027-114\n"), "{printed}");
    let printed = stdout(&user.run(&format!("run ../table.onnx {ROW}")));
    let (_, id) = printed.trim_end().split_once(" · recorded as ").unwrap();
    user.run(&format!("run ../table.onnx {ROW} --reference 2027-115"));
    user.run(&format!("job watch {id}"));
    assert!(names_in(&user.path("work")).is_empty());
    for name in ["2027-114", "2027-115", id] {
        assert!(user.has_recorded("", name), "{name}");
    }
    let mode = user.path("state/palisade/records.db").metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn each_row_is_printed_and_saved_under_its_own_reference() {
    let user = User::new();
    fs::write(user.path("two.csv"), "a,reference,b\n1,2027-114,0\n0,../2027/115,2\n").unwrap();
    let printed = stdout(&user.run("run ../table.onnx ../two.csv --proof proofs"));
    let lines: Vec<_> = printed.lines().map(str::trim_start).collect();
    assert_eq!(lines[..2], ["2027-114  a 73.1 %", "../2027/115  b 88.1 %"]);

    assert_eq!(names_in(&user.path("work")), ["proofs"]);
    let mut files = names_in(&user.path("work/proofs"));
    files.sort();
    let [plain, changed] = &files[..] else { panic!("{files:?}") };
    assert_eq!(plain, "2027-114.json");
    assert!(changed.starts_with("_._2027_115~"), "{changed}");
    for (file, reference, a) in [(plain, "2027-114", 1), (changed, "../2027/115", 0)] {
        let request = user.request_in(&format!("proofs/{file}"));
        assert_eq!((&request["reference"], &request["row"]["a"]), (&json!(reference), &json!(a)));
        assert!(user.has_recorded("", reference), "{reference}");
    }

    // A second decision in a case replaces no file.
    let job = user.json(r#"run ../table.onnx {"a":5,"b":0,"reference":"2027-114"} --proof proofs"#);
    let [result] = list(&job["results"]) else { panic!("{job}") };
    assert_eq!(result["reference"], "2027-114");
    assert_eq!(user.request_in(text(&result["proof"]))["row"]["a"], 5);
    assert_eq!(user.request_in("proofs/2027-114.json")["row"]["a"], 1);
}

#[test]
fn answers_as_csv_have_no_formulas() {
    let user = User::new();
    fs::write(user.path("two.csv"), "reference,a,b\n\"Meier, 114\",1,0\n=1+1,0,2\n").unwrap();
    let output = user.run("run ../table.onnx ../two.csv --csv");
    let mut reader = csv::Reader::from_reader(&output.stdout[..]);
    assert_eq!(
        reader.headers().unwrap(),
        vec!["reference", "answer", "score", "reasons", "error", "id", "earlier", "warnings"]
    );
    let rows: Vec<_> = reader.records().map(Result::unwrap).collect();
    let shown = |row: &csv::StringRecord| format!("{}|{}|{:.4}", &row[0], &row[1], &row[2]);
    assert_eq!(Vec::from_iter(rows.iter().map(shown)), ["Meier, 114|a|0.73", "'=1+1|b|0.88"]);
    assert!(user.has_recorded("", &rows[1][5]));
    assert_contains(&String::from_utf8_lossy(&output.stderr), "2 answers recorded");

    // A model with a policy answers with its decision.
    fs::write(user.path("posts.csv"), "reference,body\npost-7,red apples\n").unwrap();
    std::os::unix::fs::symlink(example("demo"), user.path("demo")).unwrap();
    user.run(
        "model import ../demo/tiny-classifier --name posts --policy flag:kept=0,removed=0.9999",
    );
    assert_contains(&stdout(&user.run("run posts ../posts.csv --csv")), "\n\"post-7\",\"kept\",0.");
    assert!(names_in(&user.path("work")).is_empty());
}

#[test]
fn a_job_that_nobody_has_waited_for_is_recorded_later() {
    let user = User::new();
    let submit = |reference: &str| {
        let job = user.json(&format!("run --no-wait ../table.onnx {ROW} --reference {reference}"));
        text(&job["job"]).to_owned()
    };
    user.run(&format!("job watch {} --proof .", submit("watched")));
    assert_eq!(user.request_in("watched.json")["row"]["a"], 1);
    assert!(user.has_recorded("", "watched"));

    let job = submit("abandoned");
    user.run(&format!("--database ../other.db job watch {job}"));
    assert!(!user.has_recorded("", "abandoned"));
    // No command waits for the recovery, so a short one may end before it.
    let recovered = palisade_clock::poll(WAIT_TIMEOUT, || {
        user.run("account transfer client-1 1upal");
        user.has_recorded("", "abandoned").then_some(())
    });
    assert!(recovered.is_some());
}

#[test]
fn a_case_in_an_open_job_is_pointed_out_and_not_decided_again() {
    let user = User::new();
    let submit = format!("run --no-wait ../table.onnx {ROW} --reference open");
    let job = text(&user.json(&submit)["job"]).to_owned();
    let watch = format!("palisade job watch {job}");
    let stderr = |output: Output| String::from_utf8(output.stderr).unwrap();
    assert_eq!(user.json("decisions find open")["open_jobs"], json!([job]));
    assert_eq!(user.json("decisions find other")["open_jobs"], json!([]));
    for line in ["decisions find open", "decisions export open"] {
        assert_contains(&stderr(user.run(line)), &watch);
    }
    for line in ["decisions show open", "decisions save open"] {
        let refused = user.command(line).output().unwrap();
        assert!(!refused.status.success(), "{line}");
        assert_contains(&stderr(refused), &watch);
    }
    assert_eq!(user.json(&submit)["earlier_jobs"], json!([job]));
    fs::write(user.path("two.csv"), "reference,a,b\nother,0,2\nopen,1,0\n").unwrap();
    let both = user.json("run ../table.onnx ../two.csv");
    let [other, open] = list(&both["results"]) else { panic!("{both}") };
    assert_eq!((&other["earlier"], &open["earlier"]), (&json!(false), &json!(true)));
    assert_eq!(open["id"], format!("{job}-0"));
    assert_eq!(user.json("database status")["records"], 2);
    assert_eq!(user.json("decisions find open")["open_jobs"], json!([]));

    // The recorded decisions of a case may not be its last.
    let later = text(&user.json(&format!("{submit} --again"))["job"]).to_owned();
    assert_contains(&stderr(user.run("decisions show open")), &format!("job watch {later}"));
}

#[test]
fn the_option_selects_the_database_before_the_variable_and_the_testnet() {
    let user = User::with_home(SingleNode::start(), "../net/nodes/alice");
    let run =
        |reference: &str| user.command(&format!("run ../table.onnx {ROW} --reference {reference}"));
    let succeeds = |command: &mut Command| assert!(command.output().unwrap().status.success());
    succeeds(&mut run("testnet"));
    succeeds(run("variable").env("PALISADE_DATABASE", "../variable.db"));
    succeeds(
        run("option").env("PALISADE_DATABASE", "../variable.db").arg("--database=../option.db"),
    );
    let databases =
        [("testnet", "net/records.db"), ("variable", "variable.db"), ("option", "option.db")];
    for (own, file) in databases {
        for (reference, _) in databases {
            assert_eq!(
                user.has_recorded(&format!("--database ../{file} "), reference),
                reference == own
            );
        }
    }
    assert!(!user.path("state/palisade/records.db").exists());
}

#[test]
fn the_first_job_on_a_real_chain_needs_a_period() {
    let cli = Cli::new();
    let init =
        "testnet up --files-only net --nodes 1 --keys random --chain-name aurora-1 --client carl";
    cli.json(&Vec::from_iter(init.split(' ')));
    let dir = tempfile::tempdir().unwrap();
    fs::rename(cli.path("net"), dir.path().join("net")).unwrap();
    let variables = [
        ("PALISADE__NET__LISTEN", r#"["/ip4/127.0.0.1/tcp/0"]"#),
        ("PALISADE__API__LISTEN", "127.0.0.1:0"),
        ("PALISADE__METRICS__LISTEN", "127.0.0.1:0"),
        (ALLOW_DEGRADED, r#"["landlock-abi", "namespaces"]"#),
    ];
    let user = User::with_home(SingleNode::start_in(dir, &variables), "../net/clients/carl");
    let run = format!("run ../table.onnx {ROW}");
    let refused = user.command(&run).output().unwrap();
    assert_contains(&assert_fails(&refused, "records.retention", 78).hint, "--keep");
    assert_eq!(
        stdout(&user.run("--output=json account show --transactions")).matches("\"kind\"").count(),
        0
    );
    // Other transactions ask nothing.
    user.run("model push ../table.onnx");

    let nix::pty::OpenptyResult { master, slave } = nix::pty::openpty(None, None).unwrap();
    let mut keyboard = File::from(master);
    keyboard.write_all(b"a while\n7y\n").unwrap();
    let asked = user.command(&run).stdin(slave).output().unwrap();
    assert!(asked.status.success(), "{asked:?}");
    let question = String::from_utf8_lossy(&asked.stderr);
    assert_contains(&question, "net/records.db");
    assert_eq!(question.matches("how long").count(), 2, "{question}");

    // The option never shortens a period that is set.
    let later = user.run(&format!("{run} --keep 30d"));
    assert_contains(&String::from_utf8_lossy(&later.stderr), "palisade database retention");
    assert_contains(&stdout(&user.run("database retention")), "7y");
    user.run(&format!("--database ../other.db {run} --keep forever"));
    assert_contains(&stdout(&user.run("--database ../other.db database retention")), "ever");
}
