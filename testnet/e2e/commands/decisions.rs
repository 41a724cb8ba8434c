//! Goal: what `palisade run` has decided can be found, shown, saved, exported and erased without a node or
//! a wallet, each access is logged, and no reference can harm a terminal, a folder or a spreadsheet.
//! Method: a tiny classifier with a policy, on a chain with one validator that is stopped afterwards.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;

use palisade_fixtures::cli::{list, text};
use palisade_fixtures::command::{assert_contains, assert_fails, palisade, stdout};
use palisade_fixtures::node::{SingleNode, client};
use palisade_fixtures::paths::example;
use palisade_sdk::proof::Proof;
use serde_json::{Value, json};
use tempfile::TempDir;

/// A folder with the database `records.db` and the imported model, and with neither a node nor a key.
struct RecordsFolder {
    dir: TempDir,
}

impl RecordsFolder {
    fn empty() -> Self {
        Self { dir: tempfile::tempdir().unwrap() }
    }

    /// Has each pair of a reference and a text decided by a command of its own.
    fn with_decisions(cases: &[(&str, &str)]) -> Self {
        let office = Self::empty();
        let node = SingleNode::start();
        let api = format!("http://{}", node.api);
        let config = fs::read(example("demo/tiny-classifier/config.json")).unwrap();
        let config: Value = serde_json::from_slice(&config).unwrap();
        let policy =
            format!("--policy={}:approved=0,declined=0.9999", text(&config["id2label"]["0"]));
        let mut import = client(node.dir.path(), &api);
        import.env("XDG_DATA_HOME", office.path("xdg"));
        import.args(["model", "import", "--name=bank/screen", &policy]);
        succeeded(import.arg(example("demo/tiny-classifier")).output().unwrap());
        for (reference, text) in cases {
            let request = json!({"task": "classification", "text": text, "reference": reference});
            let mut run = client(node.dir.path(), &api);
            run.env("XDG_DATA_HOME", office.path("xdg"));
            run.env("PALISADE_DATABASE", office.path("records.db"));
            succeeded(run.args(["run", "bank/screen", &request.to_string()]).output().unwrap());
        }
        office
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn run(&self, args: &[&str]) -> Output {
        let mut command = palisade(self.dir.path());
        command.env("SUDO_USER", "olivia").env("USER", "mallory");
        command.arg("--database=records.db").args(args).output().unwrap()
    }

    #[track_caller]
    fn text(&self, args: &[&str]) -> String {
        stdout(&succeeded(self.run(args)))
    }

    #[track_caller]
    fn json(&self, args: &[&str]) -> Value {
        serde_json::from_str(&self.text(&[&["--output=json"], args].concat())).unwrap()
    }

    /// The references that `decisions find` lists.
    #[track_caller]
    fn find(&self, args: &[&str]) -> Vec<Value> {
        let found = self.json(&[&["decisions", "find"], args].concat());
        list(&found["decisions"]).iter().map(|one| one["reference"].clone()).collect()
    }

    fn holds(&self, needle: &str) -> bool {
        let paths = fs::read_dir(self.dir.path()).unwrap().map(|entry| entry.unwrap().path());
        let mut files = paths.filter(|path| path.is_file()).map(|path| fs::read(path).unwrap());
        files.any(|bytes| String::from_utf8_lossy(&bytes).contains(needle))
    }
}

#[track_caller]
fn succeeded(output: Output) -> Output {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output
}

fn is_private(path: &Path) -> bool {
    path.metadata().unwrap().permissions().mode() & 0o077 == 0
}

#[test]
fn a_case_is_found_shown_saved_exported_and_erased() {
    let office = RecordsFolder::with_decisions(&[
        ("case-114", "red apples"),
        ("case-115", "pears"),
        ("case-114", "red apples again"),
    ]);
    let all = office.json(&["decisions", "find"]);
    let [first, second, third] = list(&all["decisions"]) else { panic!("{all}") };
    let first_day = &text(&first["time"])[..10];
    let last_day = &text(&third["time"])[..10];
    let short_id = format!("{:.12}-0", text(&second["id"]));
    assert_eq!(office.find(&["case-114"]), ["case-114", "case-114"]);
    assert_eq!(
        office.find(&["--from", first_day, "--to", last_day, "--model=bank/screen"]).len(),
        3
    );
    assert_eq!(office.find(&["--decision=approved"]).len(), 3);
    assert!(office.find(&["--decision=declined"]).is_empty());
    assert!(office.find(&["--model=bank/other"]).is_empty());
    assert!(office.find(&["--to=2020-01-01"]).is_empty());
    for command in ["find", "export"] {
        let warnings = |filter: &str| {
            let output = succeeded(office.run(&["decisions", command, "--to=2020-01-01", filter]));
            String::from_utf8(output.stderr).unwrap()
        };
        assert_contains(&warnings("--decision=Approved"), "has the decision \"Approved\"");
        assert_contains(&warnings("--model=nope"), "has the model \"nope\"");
        for known in ["--decision=approved", "--model=bank/screen"] {
            assert!(!warnings(known).contains("no record"), "{known}");
        }
    }
    assert_fails(&office.run(&["decisions", "find", "--from=March"]), "usage", 2);
    let page = office.json(&["decisions", "find", "--limit=2"]);
    assert_eq!(office.find(&["--after", text(&page["next"])]), ["case-114"]);
    let table = office.text(&["decisions", "find", "case-115"]);
    assert!(table.lines().nth(1).unwrap().starts_with(&short_id), "{table}");
    assert!(table.ends_with(" UTC  bank/screen  approved  case-115\n"), "{table}");

    let shown = office.text(&["decisions", "show", &short_id]);
    assert_eq!(shown, office.text(&["decisions", "show", "case-115"]));
    for part in ["Case     case-115\n", "\n  Approved. The score for ", "\n  text: \"pears\"\n"] {
        assert_contains(&shown, part);
    }
    assert_contains(&shown, "\nModel    bank/screen\n");
    let shown = office.json(&["decisions", "show", "case-114"]);
    assert_eq!(shown["decisions"][1]["request"]["text"], "red apples again");

    let saved = office.json(&["decisions", "save", "case-114", "--dir=out"]);
    let oldest = format!("out/case-114~{:.12}-0.json", text(&first["id"]));
    let newest = format!("out/case-114~{:.12}-0.json", text(&third["id"]));
    assert_eq!(saved["files"], json!([oldest, newest]));
    let printed = office.text(&["decisions", "save", "case-114", "--dir=out"]);
    assert!(printed.starts_with(first_day), "{printed}");
    assert_contains(&printed, &format!(" UTC  approved  proof saved as {newest};"));
    assert_eq!(fs::read_dir(office.path("out")).unwrap().count(), 2);
    assert_fails(&office.run(&["decisions", "save", "case-114", "--file=one.json"]), "usage", 2);
    let proof = Proof::parse(&fs::read(office.path(&oldest)).unwrap()).unwrap();
    let checkpoint = format!("--checkpoint={}", proof.checkpoint());
    office.text(&[
        "verify",
        &oldest,
        &checkpoint,
        "--model",
        text(&first["model"]),
        "--text=red apples",
    ]);

    let export = ["decisions", "export", "--file=out/all.jsonl"];
    assert_eq!(office.json(&export)["exported"], 3);
    assert_contains(&String::from_utf8_lossy(&office.run(&export).stderr), "file.exists");
    let lines = fs::read_to_string(office.path("out/all.jsonl")).unwrap();
    assert_eq!(Proof::parse(lines.lines().next().unwrap().as_bytes()).unwrap(), proof);
    assert_eq!(office.text(&["decisions", "export"]), lines);
    for name in ["out", oldest.as_str(), "out/all.jsonl", "records.db"] {
        assert!(is_private(&office.path(name)), "{name}");
    }

    assert_fails(&office.run(&["decisions", "erase", "case-114"]), "usage", 2);
    assert_fails(&office.run(&["decisions", "erase", "--yes"]), "usage", 2);
    let mistyped = office.run(&["decisions", "erase", "case-141", "--yes"]);
    assert_contains(&String::from_utf8_lossy(&mistyped.stderr), "records.unknown");
    assert!(office.holds("apples") && office.holds("case-114"));
    assert_eq!(office.json(&["decisions", "erase", "case-114", "--yes"])["erased"], 2);
    assert!(!office.holds("apples") && !office.holds("case-114"));
    assert_eq!(office.find(&[]), [Value::Null, json!("case-115"), Value::Null]);
    assert_contains(&office.text(&["decisions", "show", text(&first["id"])]), "Record   erased\n");

    let log = office.json(&["decisions", "log", text(&first["id"])]);
    let mut actions: Vec<&str> =
        list(&log["entries"]).iter().map(|it| text(&it["action"])).collect();
    actions.retain(|action| *action != "list");
    assert_eq!(actions, ["read", "read", "read", "export", "export", "erase", "read"]);
    let who = text(&log["entries"][0]["who"]);
    let uid = nix::unistd::getuid();
    let id = std::process::Command::new("id").arg("-un").output().unwrap();
    let names = [format!("user:{}", stdout(&id).trim()), format!("user:{uid} (mallory)")];
    assert!(names.iter().any(|name| who == format!("{name} (sudo by olivia)")), "{who}");
    assert_contains(
        &office.text(&["decisions", "log", "case-115"]),
        &format!("  read {short_id}\n"),
    );
}

#[test]
fn a_local_name_finds_and_erases_the_decisions_of_its_earlier_imports() {
    let office = RecordsFolder::with_decisions(&[("case-1", "pears"), ("case-2", "plums")]);
    let folder = example("demo/tiny-classifier");
    // Without the policy it is another model.
    office.text(&["model", "import", "--name=bank/screen", folder.to_str().unwrap()]);
    assert_eq!(office.find(&["--model=bank/screen"]), ["case-1", "case-2"]);
    let erase = |case| office.run(&["decisions", "erase", case, "--model=bank/screen", "--yes"]);
    succeeded(erase("case-1"));
    assert!(!office.holds("pears"));

    // Release 0.3 did not note which name an import had lost.
    fs::remove_dir_all(office.path("xdg/palisade/models/earlier")).unwrap();
    assert_fails(&erase("case-2"), "usage", 2);
    assert!(office.holds("plums"));
}

#[test]
fn hostile_references_are_harmless() {
    let references = [
        "\u{1b}[2J\u{202e}x\nCase     forged",
        "../../escaped",
        "=HYPERLINK(\"http://evil.example\")",
        "a;=1+1",
        "package",
    ];
    let office = RecordsFolder::with_decisions(
        &references.map(|reference| (reference, "\u{1b}[31m\nAnswer")),
    );
    assert_eq!(office.find(&[]), references);

    let table = office.text(&["decisions", "find"]);
    let shown = office.text(&["decisions", "show", references[0]]);
    let csv = office.text(&["decisions", "export", "--csv"]);
    for output in [&table, &shown, &csv] {
        assert!(!output.contains(['\u{1b}', '\u{202e}']), "{output:?}");
    }
    assert_eq!(table.lines().count(), 1 + references.len());
    for label in ["Case", "Answer"] {
        assert_eq!(shown.lines().filter(|line| line.starts_with(label)).count(), 1, "{shown}");
    }
    let rows: Vec<&str> = csv.lines().collect();
    assert_eq!(rows.len(), 1 + references.len());
    assert!(rows[3].starts_with("\"'=HYPERLINK("), "{csv}");
    assert!(rows[4].starts_with("\"a;"), "{csv}");

    fs::create_dir_all(office.path("a/b")).unwrap();
    fs::write(office.path("a/b/package.json"), "mine").unwrap();
    for reference in references {
        office.text(&["decisions", "save", reference, "--dir=a/b"]);
    }
    assert_eq!(fs::read_dir(office.path("a/b")).unwrap().count(), 1 + references.len());
    assert_eq!(fs::read_to_string(office.path("a/b/package.json")).unwrap(), "mine");
}

#[test]
fn a_backup_has_the_decisions_and_damage_is_no_empty_list() {
    let office = RecordsFolder::with_decisions(&[("case-1", "pears")]);
    let status = office.json(&["database", "status"]);
    assert_eq!(status["records"], 1);
    assert_eq!(status["open_jobs"], 0);
    office.text(&["database", "backup", "backup.db"]);
    assert_contains(&office.text(&["decisions", "log", "case-1"]), "made a backup");

    fs::write(office.path("records.db"), "").unwrap();
    for command in [["decisions", "find"], ["database", "status"], ["database", "migrate"]] {
        assert_contains(&String::from_utf8_lossy(&office.run(&command).stderr), "records.damaged");
    }
    fs::rename(office.path("backup.db"), office.path("records.db")).unwrap();
    assert_eq!(office.find(&[]), ["case-1"]);
}

#[test]
fn only_a_retention_period_creates_a_database() {
    let office = RecordsFolder::empty();
    for line in [
        "decisions find",
        "decisions erase 1 --yes",
        "database status",
        "database retention",
        "database migrate",
    ] {
        let output = office.run(&line.split(' ').collect::<Vec<_>>());
        assert_contains(&String::from_utf8_lossy(&output.stderr), "records.missing");
    }
    assert_fails(&office.run(&["database", "retention", "10"]), "usage", 2);
    assert!(!office.path("records.db").exists());

    office.text(&["database", "retention", "10y"]);
    assert_eq!(office.json(&["database", "retention"])["retention"], "10y");
    assert_contains(&office.text(&["decisions", "log"]), "set the retention period");
}
