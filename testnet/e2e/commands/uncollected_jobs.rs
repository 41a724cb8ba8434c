//! Goal: after validators have deleted an output, the real engine computes the same answers, and otherwise the
//! job is closed as unanswered.
//! Method: one validator that keeps outputs for a second. The rules themselves are tested in `palisade-records`.

use std::process::Output;
use std::time::Duration;

use palisade_fixtures::cli::{arg, list, text};
use palisade_fixtures::command::{assert_contains, palisade};
use palisade_fixtures::node::{SingleNode, client, make_home};
use palisade_fixtures::paths::example;
use serde_json::{Value, json};

const RETENTION: Duration = Duration::from_secs(1);

struct Sender {
    node: SingleNode,
    /// The node under two names, because a client does not believe a single one.
    urls: String,
}

impl Sender {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        make_home(dir.path());
        let node = SingleNode::start_in(dir, &[("PALISADE__STORAGE__OUTPUT_RETENTION", "1s")]);
        // This creates the home.
        client(node.dir.path(), "");
        let (_, port) = node.api.rsplit_once(':').unwrap();
        Self { urls: format!("http://{},http://localhost:{port}", node.api), node }
    }

    fn ask(&self, urls: &str, args: &[&str]) -> Output {
        let mut command = palisade(self.node.dir.path());
        command.args(["--home", "client", "--output", "json", "--api", urls]).args(args);
        command.output().unwrap()
    }

    #[track_caller]
    fn json(&self, args: &[&str]) -> Value {
        let output = self.ask(&self.urls, args);
        assert!(output.status.success(), "{args:?}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Submits a job, and returns its id once its output is deleted.
    fn abandon(&self, args: &[&str]) -> String {
        let job = text(&self.json(&[&["run", "--no-wait"], args].concat())["job"]).to_owned();
        self.json(&["job", "watch", &job, "--no-answers"]);
        std::thread::sleep(RETENTION);
        job
    }

    fn open_jobs(&self) -> Value {
        self.json(&["database", "status"])["open_jobs"].clone()
    }
}

#[test]
fn a_job_without_its_model_is_unanswered_until_the_file_is_named_again() {
    let sender = Sender::new();
    let model = example("demo/table.onnx");
    let request = [arg(&model), r#"{"a":1,"b":0}"#, "--reference", "2041"];
    let job = sender.abandon(&request);
    let watch = ["job", "watch", job.as_str()];
    assert!(!sender.ask(&format!("http://{}", sender.node.api), &watch).status.success());
    assert_eq!(sender.open_jobs(), 1);

    let refused = sender.ask(&sender.urls, &watch);
    assert!(!refused.status.success());
    assert_contains(&String::from_utf8_lossy(&refused.stderr), "recorded as unanswered");
    assert_eq!(sender.open_jobs(), 0);

    let again = sender.json(&[&["run"], &request[..]].concat());
    let [result] = list(&again["results"]) else { panic!("{again}") };
    assert_eq!((&result["id"], &result["earlier"]), (&json!(format!("{job}-0")), &json!(true)));
}

#[test]
fn an_imported_model_answers_for_a_watch_and_before_an_erasure() {
    let sender = Sender::new();
    sender.json(&["model", "import", arg(&example("demo/tiny-classifier")), "--name", "posts"]);
    let job = sender.abandon(&["posts", "red apples", "--reference", "post-1"]);
    assert_eq!(list(&sender.json(&["job", "watch", &job])["results"]).len(), 1);
    assert_eq!(sender.open_jobs(), 0);

    let posts = sender.node.dir.path().join("posts.csv");
    std::fs::write(&posts, "reference,body\npost-2,green pears\npost-3,blue plums\n").unwrap();
    let job = sender.abandon(&["posts", arg(&posts)]);
    assert_eq!(sender.json(&["decisions", "erase", "post-2", "--yes"])["erased"], 1);
    let again = sender.json(&["run", "posts", "blue plums", "--reference", "post-3"]);
    assert_eq!(list(&again["results"])[0]["id"], format!("{job}-1"));
}

#[test]
fn an_erasure_first_answers_an_unanswered_job_whose_model_has_turned_up() {
    let sender = Sender::new();
    let model = example("demo/table.onnx");
    let rows = sender.node.dir.path().join("rows.csv");
    std::fs::write(&rows, "reference,a,b\n2041,1,0\n2042,0,1\n").unwrap();
    let job = sender.abandon(&[arg(&model), arg(&rows)]);
    assert!(!sender.ask(&sender.urls, &["job", "watch", &job]).status.success());
    assert_eq!(sender.open_jobs(), 0);

    sender.json(&["model", "import", arg(&model)]);
    assert_eq!(sender.json(&["decisions", "erase", "2041", "--yes"])["erased"], 1);
    let again = sender.json(&["run", arg(&model), r#"{"a":0,"b":1}"#, "--reference", "2042"]);
    assert_eq!(list(&again["results"])[0]["id"], format!("{job}-1"));
}
