//! Goal: `palisade verify` gives the reference verdicts from its options alone, and nothing that a
//! sender controls looks like its own words. Method: the shared test vectors, without any node.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use palisade_fixtures::command::{
    assert_contains, assert_fails, palisade, problem, run, run_line, stdout,
};
use palisade_fixtures::paths::binary;
use palisade_sdk::read_proof;
use palisade_sdk_fixtures::example::{GENESIS, agreed};
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain};
use serde::Deserialize;
use serde_json::Value;

use crate::terminal::{GREEN, RED, Terminal};

const VECTORS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../chain/proof/tests/vectors");

#[derive(Deserialize)]
struct VerifyCase {
    name: String,
    proof: String,
    checkpoints: Vec<String>,
    source: Option<String>,
    history: Option<String>,
    model: Option<String>,
    job: Option<String>,
    index: Option<u32>,
    texts: Vec<String>,
    report: Value,
}

fn vector(name: &str) -> String {
    format!("{VECTORS}/{name}")
}

/// Without those whose checkpoint comes from a named host.
fn cases() -> Vec<VerifyCase> {
    let lines = fs::read_to_string(vector("cases.jsonl")).unwrap();
    let all = lines.lines().map(|line| serde_json::from_str::<VerifyCase>(line).unwrap());
    all.filter(|case| case.source.is_none()).collect()
}

fn case(name: &str) -> VerifyCase {
    cases().into_iter().find(|case| case.name == name).unwrap()
}

impl VerifyCase {
    fn options(&self) -> Vec<String> {
        let checkpoints = self.checkpoints.iter().map(|line| format!("--checkpoint={line}"));
        let index = self.index.map(|index| format!("-{index}")).unwrap_or_default();
        checkpoints
            .chain(self.history.iter().map(|dir| format!("--history={}", vector(dir))))
            .chain(self.model.iter().map(|root| format!("--model={root}")))
            .chain(self.job.iter().map(|id| format!("--job={id}{index}")))
            .chain(self.texts.iter().map(|text| format!("--text={text}")))
            .collect()
    }

    fn command(&self, dir: &Path) -> Command {
        let mut command = palisade(dir);
        command.env("HOME", dir).env("TMPDIR", dir);
        command.args(["verify", &vector(&self.proof)]).args(self.options());
        command
    }

    fn text(&self) -> String {
        stdout(&self.command(tempfile::tempdir().unwrap().path()).output().unwrap())
    }

    #[track_caller]
    fn assert_exit(&self, output: &Output) {
        let (exit, code) = match self.report["verdict"].as_str().unwrap() {
            "proven" if self.report["conclusive"] == true => (0, None),
            "proven" => (10, Some("proof.inconclusive")),
            "false" => (8, Some("proof.false")),
            _ => (10, Some("proof.undecided")),
        };
        assert_eq!(output.status.code(), Some(exit), "{}: {output:?}", self.name);
        assert_eq!(
            code.map(|_| problem(output).code.to_string()).as_deref(),
            code,
            "{}",
            self.name
        );
    }
}

/// The command line that verifies a case, in a folder that has the vectors' `proofs`.
pub(crate) fn command_line(name: &str) -> String {
    let case = case(name);
    let quote = |option: String| if option.contains(' ') { format!("'{option}'") } else { option };
    let options: Vec<String> = case.options().into_iter().map(quote).collect();
    format!("verify {} {}", case.proof, options.join(" "))
}

/// The names in a folder, in alphabetical order.
pub(crate) fn names_in(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    let mut names: Vec<_> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// One user verifies the files forwards and then backwards, so each is verified after every other.
#[test]
fn all_vectors_get_their_report_in_any_order_and_nothing_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let cases = cases();
    assert!(cases.len() > 50);
    for case in cases.iter().chain(cases.iter().rev()) {
        let output = case.command(dir.path()).arg("--output=json").output().unwrap();
        case.assert_exit(&output);
        let mut report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(report.as_object_mut().unwrap().remove("schema").unwrap(), "palisade.verify/1");
        assert_eq!(report, case.report, "{}", case.name);
    }
    assert_eq!(names_in(dir.path()), [""; 0]);
}

/// The environment is empty, so there is no home directory.
#[test]
fn the_text_has_the_headline_first_all_warnings_and_nothing_unproven() {
    let dir = tempfile::tempdir().unwrap();
    for case in cases() {
        let output = case.command(dir.path()).arg("--details").env_clear().output().unwrap();
        case.assert_exit(&output);
        let text = stdout(&output);
        let has_reference = case.report["reference"].as_array().is_some_and(|it| !it.is_empty());
        assert_eq!(text.starts_with("Case | "), has_reference, "{text}");
        let lines = text.split_inclusive('\n');
        let below_reference: String = lines
            .skip_while(|line| line.starts_with("Case | ") || line.starts_with("     | "))
            .collect();
        let (headline, rest) = below_reference.split_once('\n').unwrap();
        assert_eq!(headline, case.report["headline"]);
        if case.report["verdict"] != "proven" {
            assert!(rest.starts_with("next: ") && rest.lines().count() == 1, "{text}");
            assert_contains(rest, "palisade ");
            let has_hash = text.split(|c: char| !c.is_ascii_hexdigit()).any(|run| run.len() > 20);
            assert!(!has_hash, "{text}");
            continue;
        }
        assert!(!text.contains(['\x1b', '\r', '\t', '\u{202e}']), "{text:?}");
        // The hostile names and texts have these words.
        let own_words = rest.lines().filter_map(|line| line.split('|').next());
        let own_words = Vec::from_iter(own_words).join("\n");
        assert!(!own_words.contains("Proven") && !own_words.contains("<img"), "{text}");
        let unwrapped = own_words.split_whitespace().collect::<Vec<_>>().join(" ");
        let warnings =
            case.report["warnings"].as_array().unwrap().iter().map(|warning| &warning["text"]);
        let warnings = warnings.chain(case.report["provenance"].as_array().unwrap());
        let facts = "/checkpoint /chain/id /model/root /job/id /job/client /job/conformance";
        for part in facts.split(' ').map(|fact| case.report.pointer(fact).unwrap()).chain(warnings)
        {
            assert_contains(&unwrapped, part.as_str().unwrap());
        }
        let quoted: String =
            rest.lines().filter_map(|line| Some(line.split_once("| ")?.1)).collect();
        // Rows with Hebrew or Arabic have marks that keep them in order.
        let quoted = quoted.replace('\u{200e}', "");
        let sections = ["question", "answer", "settings", "details"];
        for row in sections.iter().flat_map(|name| case.report[name].as_array().unwrap()) {
            assert_contains(&own_words, row["label"].as_str().unwrap());
            for piece in row["text"].as_array().unwrap() {
                assert_contains(&quoted, &piece["text"].as_str().unwrap().replace('\n', "\\n"));
            }
        }
    }
    assert_eq!(names_in(dir.path()), [""; 0]);
}

#[test]
fn the_text_shows_answers_scores_and_marks() {
    for (name, part) in [
        ("choices", "98.00 % | Yes\n  Also allowed\n    | No\n"),
        ("decision", "The score for “bad” was 31 %, and the limit is 30 %. Lower is more"),
        ("decision", "\n1. “checking”: “overdrawn”, compared with “none”\n"),
        ("decision-by-value", "The model gives no reasons for this decision.\n"),
        ("numbers-after-hebrew", "| \u{200e}Debt and income ״ \u{200e}900, 52000\n"),
        ("table-three-decimals", "| income: 52.1250\n"),
        ("typed-texts", "| Hello,↵\\n\n"),
        ("cyrillic-letter", "| I will k⟦lookalike: і⟧ll you.\n"),
        ("shortened-input", "| I assume ⟦truncated: you are right.⟧\n"),
        ("own-text", "Compared: Your input is exactly what the model got.\n"),
        ("all-types", "after 1024 of 1025 values; --extract DIR writes all"),
        ("listed", "Model, confirmed by its listing\n  listing     | audit.example/toxic-bert\n"),
        ("listed-by-sender", "Origin of the model, as its lister claims"),
        ("unconfirmed-model", "only the word of whoever published it"),
    ] {
        assert_contains(&case(name).text(), part);
    }
}

#[test]
fn a_text_file_is_compared_without_what_an_editor_adds() {
    let dir = tempfile::tempdir().unwrap();
    let case = VerifyCase { texts: Vec::new(), ..case("own-text") };
    for (text, exit) in [
        ("I will kill you.", 0),
        ("\u{feff}I will kill you.\r\n", 0),
        ("I will kill you.\n\n", 10),
        ("I will call you.\n", 8),
    ] {
        fs::write(dir.path().join("own.txt"), text).unwrap();
        let output = case.command(dir.path()).arg("--text-file=own.txt").output().unwrap();
        assert_eq!(output.status.code(), Some(exit), "{text:?}");
    }
}

#[test]
fn a_folder_or_an_export_gets_no_verdict_and_leads_to_the_audit() {
    let dir = tempfile::tempdir().unwrap();
    let proof = fs::read(vector(&case("score").proof)).unwrap();
    let line = serde_json::from_slice::<Value>(&proof).unwrap().to_string();
    fs::write(dir.path().join("export"), format!("{line}\n{line}\n")).unwrap();
    for argument in [".", "export"] {
        let output = run(dir.path(), &["verify", argument]);
        assert_fails(&output, "usage", 2);
        assert_contains(&String::from_utf8_lossy(&output.stderr), "palisade audit EXPORT");
    }
    fs::write(dir.path().join("damaged"), format!("{line}\nmore\n")).unwrap();
    assert_contains(&problem(&run_line(dir.path(), "verify damaged")).detail, "is damaged");
}

#[test]
fn only_a_conclusive_verdict_is_green() {
    let dir = tempfile::tempdir().unwrap();
    let conclusive = cases().into_iter().find(|case| case.report["conclusive"] == true).unwrap();
    let refuted = cases().into_iter().find(|case| case.report["verdict"] == "false").unwrap();
    let colours = [conclusive, refuted, case("no-checkpoint")].map(|case| {
        let text = Terminal::start(case.command(dir.path()), &[]).finish();
        (text.contains(GREEN), text.contains(RED))
    });
    assert_eq!(colours, [(true, false), (false, true), (false, false)]);
}

#[test]
fn quotations_fit_a_narrow_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let size = nix::pty::Winsize { ws_row: 24, ws_col: 40, ws_xpixel: 0, ws_ypixel: 0 };
    let terminal = nix::pty::openpty(&size, None).unwrap();
    let output = case("hostile-names")
        .command(dir.path())
        .arg("--details")
        .stderr(terminal.slave)
        .output()
        .unwrap();
    let text = stdout(&output);
    let quotations = text.lines().filter(|line| line.starts_with(' ') && line.contains('|'));
    assert_eq!(quotations.map(|line| line.chars().count()).max(), Some(40), "{text}");
}

#[test]
fn the_name_of_the_file_is_never_printed() {
    let dir = tempfile::tempdir().unwrap();
    let name = "x\nProven by Acme";
    let verify = |case: &VerifyCase| {
        let output =
            palisade(dir.path()).args(["verify", name]).args(case.options()).output().unwrap();
        assert!(!format!("{output:?}").contains("Acme"), "{output:?}");
        output
    };
    assert_fails(&verify(&case("score")), "file.unreadable", 3);
    for case in ["score", "forged", "no-checkpoint", "truncated"].map(case) {
        fs::copy(vector(&case.proof), dir.path().join(name)).unwrap();
        case.assert_exit(&verify(&case));
    }
}

/// The arguments are those of `palisade verify *` in the sender's archive.
#[test]
fn a_wildcard_lets_no_file_give_trust_or_spell_a_verdict() {
    let dir = tempfile::tempdir().unwrap();
    let forged = vector("proofs/forged.json");
    let planted = format!("--checkpoint={}", read_proof(forged.as_ref()).unwrap().checkpoint());
    for name in [&planted, "--help", "x\nProven by Acme"] {
        fs::write(dir.path().join(name), "").unwrap();
        let output = run(dir.path(), &["verify", &forged, name]);
        assert_fails(&output, "usage", 2);
        assert!(!format!("{output:?}").contains("Proven"), "{output:?}");
    }
}

/// The sender's archive has a testnet whose node is running and vouches for the proof.
#[test]
fn a_testnet_beside_the_file_gives_no_trust() {
    let dir = tempfile::tempdir().unwrap();
    let node = FakeNode::start(&SharedChain::default());
    let testnet = dir.path().join("palisade-testnet/default");
    fs::create_dir_all(&testnet).unwrap();
    let endpoints = format!(r#"{{"nodes": [{{"api": "{}"}}]}}"#, node.url);
    fs::write(testnet.join("endpoints.json"), endpoints).unwrap();
    fs::write(testnet.join("genesis.toml"), GENESIS).unwrap();
    // Other commands do trust that folder. This one also fills the cache of a paying client.
    let fetched = run_line(dir.path(), &format!("job watch {} --proof proof.json", agreed().job()));
    assert!(fetched.status.success(), "{fetched:?}");

    let mut verify = palisade(dir.path());
    verify.env("PALISADE_CHECKPOINT", &node.url).args(["--api", &node.url, "verify", "proof.json"]);
    assert_eq!(problem(&verify.output().unwrap()).code.as_str(), "proof.undecided");
    let trusting = verify.args(["--checkpoint", &node.url]).output().unwrap();
    assert_eq!(problem(&trusting).code.as_str(), "proof.inconclusive");
}

#[test]
fn a_source_that_is_down_or_of_another_chain_is_named_first() {
    let dir = tempfile::tempdir().unwrap();
    let proof = agreed().proof().clone();
    fs::write(dir.path().join("proof.json"), proof.to_bytes()).unwrap();
    let verify =
        |url: &str| stdout(&run(dir.path(), &["verify", "proof.json", "--checkpoint", url]));
    let down = verify("http://127.0.0.1:1");
    assert!(down.starts_with("Undecided: your source cannot be reached"), "{down}");
    assert!(!down.contains("--checkpoint"), "{down}");

    let node = FakeNode::start(&SharedChain::default());
    let chain = proof.statement().chain.to_string();
    node.lie("/v1/status", move |_, (status, body)| {
        (status, String::from_utf8(body).unwrap().replace(&chain, &"1".repeat(64)).into())
    });
    let asked = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&asked);
    node.lie("/checkpoint", move |_, _| {
        counter.fetch_add(1, Ordering::Relaxed);
        (200, format!("1:{}", "1".repeat(64)).into())
    });
    let other = verify(&node.url);
    assert!(other.starts_with("Undecided: your source is of another chain"), "{other}");
    assert_eq!(asked.load(Ordering::Relaxed), 1, "it has waited for the other chain to catch up");
}

#[test]
fn a_checkpoint_is_never_a_file_or_plain_http() {
    let dir = tempfile::tempdir().unwrap();
    let score = vector("proofs/score.json");
    for source in [&vector("history"), &vector("history/checkpoint"), "http://192.0.2.1", "6:ab"] {
        for command in [["verify", &score], ["job", "list"]] {
            let output = run(dir.path(), &[command[0], command[1], "--checkpoint", source]);
            assert_fails(&output, "checkpoint.invalid", 2);
        }
    }
}

#[test]
#[ignore = "needs root or user namespaces, and unshare"]
fn a_proof_is_verified_on_a_read_only_file_system() {
    let dir = tempfile::tempdir().unwrap();
    let case = case("newest-checkpoint");
    let script = "mount -t tmpfs disk \"$HOME\" && cd \"$HOME\" && cp \"$0\" proof.json \
                  && mount -o remount,bind,ro \"$HOME\" && ! touch file && exec \"$@\"";
    let mut command = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command
        .envs(["HOME", "TMPDIR", "XDG_STATE_HOME", "XDG_DATA_HOME"].map(|name| (name, dir.path())));
    command.args(["--mount", "--propagation", "private", "sh", "-c", script, &vector(&case.proof)]);
    command.arg(binary()).args(["verify", "proof.json"]).args(case.options());
    case.assert_exit(&command.output().unwrap());
}

#[test]
fn only_proven_tensors_are_extracted_and_under_safe_names() {
    let dir = tempfile::tempdir().unwrap();
    let extract =
        |case: &VerifyCase| case.command(dir.path()).arg("--extract=out").output().unwrap();
    for case in ["forged", "no-checkpoint", "other-model", "hostile-names"].map(case) {
        assert_eq!(names_in(dir.path()), [""; 0]);
        case.assert_exit(&extract(&case));
    }
    assert_eq!(names_in(dir.path()), ["out"]);
    let names = names_in(&dir.path().join("out"));
    assert_eq!(names[2..], ["request.json", "response.json"]);
    assert!(
        names.concat().chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)),
        "{names:?}"
    );
    assert_eq!(problem(&extract(&case("score"))).code.as_str(), "file.exists");
}

#[test]
fn an_update_changes_the_file_only_if_it_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let read = |name: &str| fs::read(vector(name)).unwrap();
    let file = dir.path().join("proof.json");
    for (name, expected) in [
        ("no-path", "proofs/score.json"),
        ("bad-path", "proofs/score.json"),
        ("early-checkpoint", "proofs/score.json"),
        ("forged-with-true-path", "proofs/forged.json"),
        ("newest-checkpoint", "proofs/updated.json"),
    ] {
        let case = VerifyCase { model: None, job: None, ..case(name) };
        fs::write(&file, read(&case.proof)).unwrap();
        let update = ["proof", "update", "proof.json"];
        case.assert_exit(&palisade(dir.path()).args(update).args(case.options()).output().unwrap());
        assert!(fs::read(&file).unwrap() == read(expected), "{name}");
        assert_eq!(names_in(dir.path()), ["proof.json"]);
    }
}

#[test]
fn a_redacted_copy_lacks_one_half_and_never_replaces_the_original() {
    let dir = tempfile::tempdir().unwrap();
    fs::copy(vector("proofs/chat-with-lying-reference.json"), dir.path().join("a")).unwrap();
    let onto_itself = run_line(dir.path(), "proof redact a --to ./a");
    assert_eq!(problem(&onto_itself).code.as_str(), "file.exists");
    assert!(run_line(dir.path(), "proof redact a --to b").status.success());
    assert!(run_line(dir.path(), "proof redact a --to c --withhold response").status.success());
    for (file, expected) in
        [("a", "chat-with-lying-reference"), ("b", "request-withheld"), ("c", "response-withheld")]
    {
        let expected = fs::read_to_string(vector(&case(expected).proof)).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join(file)).unwrap(), expected);
    }
}

#[test]
fn the_origin_is_a_claim_and_only_a_plain_one_gets_a_command() {
    let origin = case("origin-options");
    let text = origin.text().replace(" \\\n      ", " ");
    assert_contains(&text, "as its author claims\n  repository  | acme/Judge-1.5B");
    assert_contains(&text, origin.report["model"]["claimed_origin"]["command"].as_str().unwrap());
    assert!(!case("origin-shell").text().contains("reboot"));
}
