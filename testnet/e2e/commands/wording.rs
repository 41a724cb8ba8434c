//! Goal: a change to what the commands print is seen in review.
//! Method: each test compares command lines, exit codes and the whole output with a file in `snapshots/`.
//! CONTRIBUTING.md says how to update those.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use palisade_fixtures::cli::{list, text};
use palisade_fixtures::cluster::poll;
use palisade_fixtures::command::{last_problem, palisade, stdout};
use palisade_fixtures::node::{HOST, SingleNode, home};
use palisade_fixtures::paths::example;
use palisade_protocol::digest::ChainId;
use serde_json::Value;

use crate::verify::{command_line, names_in};

const SNAPSHOTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../testnet/e2e/commands/snapshots");
const PROOFS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../chain/proof/tests/vectors/proofs");
const GENESIS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/rust/tests/data/genesis.toml");

/// Limits on what a user has to learn. At a limit, merge two commands before you add one.
const TOP_LEVEL_COMMANDS_MAX: usize = 24;
const COMMANDS_MAX: usize = 99;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Commands shorten an id to this many hexadecimal digits.
const SHORT_ID_DIGITS: usize = 12;
/// A word of this length that begins with `pal` is the address of an account or a validator.
const ADDRESS_CHARACTERS_MIN: usize = 38;
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// Runs commands in one folder, and records them as a user sees them.
struct Transcript {
    dir: PathBuf,
    /// The value of `PALISADE_HOME`.
    home: Option<PathBuf>,
    /// Texts that differ between runs, each with its placeholder.
    placeholders: Vec<(String, &'static str)>,
    text: String,
}

impl Transcript {
    fn new(dir: &Path) -> Self {
        // The commands print paths below their working directory with symbolic links resolved.
        let dir = dir.canonicalize().unwrap();
        let placeholders = vec![(dir.display().to_string(), "[DIR]")];
        Self { dir, home: None, placeholders, text: String::new() }
    }

    /// Runs a command without recording it. In `line`, single quotes enclose an argument with spaces.
    fn output(&self, line: &str) -> Output {
        let mut command = palisade(&self.dir);
        command.env("HOME", &self.dir).env("COLUMNS", "100").env_remove("CLICOLOR_FORCE");
        command.envs(self.home.iter().map(|home| ("PALISADE_HOME", home)));
        for (index, part) in line.split('\'').enumerate() {
            let is_quoted = index % 2 == 1;
            if is_quoted {
                command.arg(part);
            } else {
                command.args(part.split_whitespace());
            }
        }
        command.output().unwrap()
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        let output = self.output(&format!("{line} --output json"));
        assert!(output.status.success(), "{output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Records a command that prints the same in each run, and returns its stdout.
    fn record(&mut self, line: &str) -> String {
        let output = self.output(line);
        self.append(line, &output, str::to_owned);
        stdout(&output)
    }

    /// Records a command whose ids, numbers or times differ between runs.
    fn record_masked(&mut self, line: &str) {
        self.append(line, &self.output(line), mask);
    }

    fn append(&mut self, line: &str, output: &Output, filter: fn(&str) -> String) {
        let clean = |text: &str| {
            let mut text = text.to_owned();
            for (value, placeholder) in &self.placeholders {
                text = text.replace(value, placeholder);
            }
            filter(&text).lines().map(|line| format!("{}\n", line.trim_end())).collect::<String>()
        };
        let mut entry = clean(&format!("$ palisade {line}"));
        entry += &format!("exit code: {}\n", output.status.code().unwrap());
        for (name, text) in [("stdout", stdout(output)), ("stderr", stable_stderr(output))] {
            if !text.is_empty() {
                entry += &format!("----- {name} -----\n{}", clean(&text));
            }
        }
        self.text += &format!("{entry}\n");
    }

    /// Compares the transcript with `snapshots/NAME.snap`.
    fn assert_snapshot(&self, name: &str) {
        insta::with_settings!({ prepend_module_to_snapshot => false, omit_expression => true }, {
            insta::assert_snapshot!(name, self.text);
        });
    }
}

/// Stderr without the lines that depend on the machine or its load. The last line of a failed command
/// repeats the error as JSON, and is shortened to its code.
fn stable_stderr(output: &Output) -> String {
    let mut text = String::new();
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        let reports_slow_work = mask(line).ends_with(" ([DURATION])");
        if reports_slow_work || line.starts_with("warning: the sandbox runs without ") {
            continue;
        }
        text += &match last_problem(line) {
            Some(problem) => format!("{{\"code\":\"{}\",…}}\n", problem.code),
            None => format!("{line}\n"),
        };
    }
    text
}

/// Replaces ids, addresses, numbers, dates and durations with placeholders.
fn mask(text: &str) -> String {
    let mut masked = String::new();
    for piece in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let word = piece.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        let continues_name = masked
            .strip_suffix('-')
            .is_some_and(|before| before.ends_with(|c: char| c.is_ascii_alphabetic()));
        let is_number = !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit());
        if word.len() >= SHORT_ID_DIGITS && word.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            masked += "[HASH]";
        } else if word.len() >= ADDRESS_CHARACTERS_MIN && word.starts_with("pal") {
            masked += "[ADDRESS]";
        } else if is_number && !continues_name {
            masked += "[N]";
        } else {
            masked += word;
        }
        masked += &piece[word.len()..];
    }
    for month in MONTHS {
        masked = masked.replace(&format!("[N] {month} [N]"), "[DATE]");
    }
    for (pattern, placeholder) in
        [("[N].[N]", "[N]"), ("[N]-[N]-[N]", "[DATE]"), ("[N]:[N]:[N]", "[TIME]")]
    {
        masked = masked.replace(pattern, placeholder);
    }
    for unit in ["ms", "s"] {
        for end in [' ', ',', ':', ')', '\n'] {
            masked = masked.replace(&format!("[N] {unit}{end}"), &format!("[DURATION]{end}"));
        }
    }
    masked.lines().map(mask_layout).collect::<Vec<_>>().join("\n")
}

/// Removes what still depends on the values in a masked line.
fn mask_layout(line: &str) -> String {
    if line.starts_with(' ') && line.trim_start().starts_with("[N]") {
        // The padding of a number that is aligned to the right depends on its digits.
        format!("  {}", line.trim_start())
    } else if let Some((total, _)) = line.split_once("[DURATION]: ") {
        // A job's phases that took no time are left out.
        format!("{total}[DURATION]: [PHASES]")
    } else {
        line.to_owned()
    }
}

/// The commands that a help text lists.
fn listed_commands(help: &str) -> Vec<String> {
    let has_commands = |section: &&str| {
        let title = section.lines().next().unwrap_or_default();
        if help.contains("\nGet started:") {
            !["Get started:", "Options:"].contains(&title)
        } else {
            title == "Commands:"
        }
    };
    let rows = help.split("\n\n").filter(has_commands).flat_map(str::lines);
    // A line that continues a description is indented further, so its first word here is empty.
    let names = rows.filter_map(|row| row.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Records the help of a command and of all below it. Returns how many of them can be run.
fn record_help(transcript: &mut Transcript, command: &str) -> usize {
    let help = transcript.record(&format!("{command} -h"));
    let is_only_a_group = help.contains(&format!("Usage: palisade {command} <COMMAND>\n"));
    let below = listed_commands(&help).into_iter();
    let count: usize =
        below.map(|name| record_help(transcript, &format!("{command} {name}"))).sum();
    count + usize::from(!is_only_a_group)
}

#[test]
fn overview() {
    let dir = tempfile::tempdir().unwrap();
    let mut transcript = Transcript::new(dir.path());
    transcript.record("");
    transcript.record("--help");
    transcript.assert_snapshot("overview");
}

#[test]
fn help_of_every_command() {
    let dir = tempfile::tempdir().unwrap();
    let top_level = listed_commands(&stdout(&Transcript::new(dir.path()).output("--help")));
    let mut count = 0;
    let mut compared = BTreeSet::new();
    for command in &top_level {
        let mut transcript = Transcript::new(dir.path());
        count += record_help(&mut transcript, command);
        transcript.assert_snapshot(&format!("help_{command}"));
        compared.insert(format!("help_{command}.snap"));
    }
    assert!(top_level.len() <= TOP_LEVEL_COMMANDS_MAX, "{top_level:?}");
    assert!(count <= COMMANDS_MAX, "there are {count} commands");

    let mut kept = names_in(Path::new(SNAPSHOTS));
    kept.retain(|name| name.starts_with("help_") && !name.ends_with(".new"));
    assert_eq!(
        BTreeSet::from_iter(kept),
        compared,
        "delete the snapshot of a command that is gone"
    );
}

#[test]
fn usage_mistakes() {
    let dir = tempfile::tempdir().unwrap();
    let mut transcript = Transcript::new(dir.path());
    for line in [
        "up",
        "testnet start",
        "doctor",
        "verfy proof.json",
        "job submit",
        "fly",
        "job",
        "job show",
        "status --peer",
        "status --output yaml",
        "status --peers --probe ready",
        "run posts hello --local --no-wait",
        "gov propose",
        "gov propose --pause --resume",
        "account transfer 5 client-1",
    ] {
        transcript.record(line);
    }
    transcript.assert_snapshot("usage_mistakes");
}

#[test]
fn error_codes() {
    let dir = tempfile::tempdir().unwrap();
    let mut transcript = Transcript::new(dir.path());
    transcript.record("explain tx.stale_nonce");
    transcript.record("explain no.such_code");
    transcript.assert_snapshot("error_codes");
}

#[test]
fn home_and_keys() {
    let dir = tempfile::tempdir().unwrap();
    let mut transcript = Transcript::new(dir.path());
    fs::copy(GENESIS, dir.path().join("genesis.toml")).unwrap();
    for (name, contents) in [
        ("password", "correct horse battery staple".to_owned()),
        ("words", format!("{}art", "abandon ".repeat(23))),
    ] {
        let file = dir.path().join(name);
        fs::write(&file, contents).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let hash = ChainId::of_genesis(&fs::read(GENESIS).unwrap());
    let init = "init --role client --chain genesis.toml --genesis-hash";

    transcript.record("status");
    transcript.record("run some/model hello");
    transcript.record(&format!("{init} {}", "0".repeat(64)));
    transcript.record(&format!("{init} {hash}"));
    transcript.record(&format!("{init} {hash}"));
    transcript.record("keys list");
    transcript.record("keys import --role wallet --mnemonic-file words --password-file password");
    transcript.record("keys list");
    // Nothing listens on port 1, whereas a developer's own node may have the default port.
    transcript.record("chain show --api http://127.0.0.1:1");
    transcript.assert_snapshot("home_and_keys");
}

#[test]
fn verdicts() {
    let dir = tempfile::tempdir().unwrap();
    let mut transcript = Transcript::new(dir.path());
    symlink(PROOFS, dir.path().join("proofs")).unwrap();
    for case in ["decision", "chat", "altered-response", "other-text"] {
        transcript.record(&command_line(case));
    }
    transcript.record("verify proofs/decision.json");
    transcript.record("verify missing.json");
    transcript.assert_snapshot("verdicts");
}

#[test]
fn local_models() {
    let dir = tempfile::tempdir().unwrap();
    let mut transcript = Transcript::new(dir.path());
    symlink(example("demo"), dir.path().join("demo")).unwrap();
    transcript.record("model list --local");
    transcript.record("model import demo/tiny-classifier --name posts");
    transcript.record("model list --local");
    transcript.record_masked("run --local posts 'red apples'");
    transcript.record("run --local psots 'red apples'");
    transcript.record("model remove --local posts");
    transcript.assert_snapshot("local_models");
}

#[test]
fn empty_database() {
    let dir = tempfile::tempdir().unwrap();
    let mut transcript = Transcript::new(dir.path());
    for line in [
        "decisions find",
        "database retention 10y",
        "database status",
        "database migrate",
        "decisions find",
        "decisions show case-114",
        "decisions export",
        "database backup backup.db",
    ] {
        transcript.record(line);
    }
    transcript.assert_snapshot("empty_database");
}

/// The user works in the home of the only validator of a development chain.
#[test]
fn session_on_a_node() {
    let node = SingleNode::start();
    let dir = node.dir.path();
    let mut transcript = Transcript::new(dir);
    transcript.home = Some(home(&transcript.dir));
    transcript.placeholders.push((node.api.clone(), "[NODE]"));
    transcript.placeholders.push((HOST.to_owned(), "[HOST]"));
    symlink(example("demo"), dir.join("demo")).unwrap();
    transcript
        .json("model import demo/tiny-classifier --name posts --policy flag:allowed=0,held=0.5");

    // Which steps `run` reports depends on the state of the job each time that it asks the node.
    transcript
        .record_masked("run posts 'red apples' --reference case-114 --proof proof.json --quiet");
    let found = transcript.json("decisions find");
    let job = format!("{:.SHORT_ID_DIGITS$}", text(&list(&found["decisions"])[0]["id"]));
    let is_settled = || transcript.json(&format!("job show {job}"))["payment"] == "settled";
    poll(TIMEOUT, || is_settled().then_some(())).expect("the job is settled");
    transcript.record_masked(&format!("job show {job}"));
    transcript.record_masked("decisions find");
    transcript.record_masked("decisions show case-114");
    transcript.record_masked(&format!(
        "verify proof.json --model posts --checkpoint http://{}",
        node.api
    ));
    transcript.record_masked("account show");
    transcript.record_masked("chain show");
    transcript.record("chain show --params");
    transcript.record_masked("gov show");
    // On a busy machine, a check of the node's health can fail for a moment.
    let is_healthy = |output: &Output| stdout(output).starts_with("can earn\n");
    let healthy = poll(TIMEOUT, || Some(transcript.output("status")).filter(is_healthy));
    transcript.append("status", &healthy.unwrap_or_else(|| transcript.output("status")), mask);
    transcript.assert_snapshot("session_on_a_node");
}
