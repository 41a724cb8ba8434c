//! Goal: `decisions import` takes the exports and proofs of each release as people save them, names what it
//! refuses, and erases nothing unasked.
//! Method: the files in `compatibility`, without a node. Each is verified against the checkpoint that it names.

use std::fs;
use std::path::{Path, PathBuf};

use palisade_fixtures::cli::{Cli, CommandOutput, arg, list};
use palisade_fixtures::command::assert_contains;
use palisade_fixtures::paths::repository;
use palisade_sdk::proof::Proof;

const DATABASE: &str = "--database=records.db";

fn kept(path: &str) -> PathBuf {
    repository().join("compatibility").join(path)
}

fn trust(proof: &str) -> String {
    format!("--checkpoint={}", Proof::parse(proof.as_bytes()).unwrap().checkpoint())
}

fn import(cli: &Cli, args: &[&str]) -> CommandOutput {
    cli.run(&[&["decisions", "import", DATABASE], args].concat())
}

fn states(cli: &Cli) -> Vec<String> {
    let found = cli.json(&["decisions", "find", DATABASE]);
    list(&found["decisions"]).iter().map(|it| it["state"].as_str().unwrap().to_owned()).collect()
}

/// The line of an approved case, and the same after an erasure.
fn approved_line() -> (String, String) {
    let export = fs::read_to_string(kept("0.3/sqlite.jsonl")).unwrap();
    let line = export.lines().next().unwrap().to_owned();
    let stripped = Proof::parse(line.as_bytes()).unwrap().without_request().without_response();
    (line, String::from_utf8(stripped.to_bytes()).unwrap())
}

fn assert_round_trip(cli: &Cli, folder: &Path) {
    let file = fs::read_to_string(folder.join("proof.json")).unwrap();
    let done = import(cli, &[arg(folder), &trust(&file)]);
    assert_eq!(done.code, 0, "{}: {}", folder.display(), done.stderr);
    assert_eq!(done.document["other_files"], 1, "{}", done.document);
    let proof = Proof::parse(file.as_bytes()).unwrap();
    let saved = cli.path(&format!("{}.json", proof.id()));
    cli.json(&["decisions", "save", DATABASE, &proof.id(), "--file", arg(&saved)]);
    assert_eq!(Proof::parse(&fs::read(saved).unwrap()).unwrap(), proof);
}

#[test]
fn the_proofs_of_each_release_are_imported_and_saved_unchanged() {
    let cli = Cli::new();
    for release in ["0.2/proofs", "0.3/proofs"] {
        for folder in fs::read_dir(kept(release)).unwrap() {
            assert_round_trip(&cli, &folder.unwrap().path());
        }
    }
    assert!(states(&cli).len() > 10);
}

#[test]
fn a_folder_gives_its_proofs_and_counts_its_other_files() {
    let cli = Cli::new();
    let (line, _) = approved_line();
    let id = Proof::parse(line.as_bytes()).unwrap().id();
    fs::create_dir(cli.path("saved")).unwrap();
    for name in ["export.jsonl.gz", "README"] {
        fs::write(cli.path("saved").join(name), "other").unwrap();
    }
    import(&cli, &["saved", &trust(&line)]).assert_error(2, "usage");
    fs::write(cli.path("saved").join(id), &line).unwrap();
    fs::write(cli.path("saved/failed.jsonl"), "").unwrap();
    let done = import(&cli, &["saved", &trust(&line)]);
    let counts = ["imported", "other_files", "empty_files"].map(|name| &done.document[name]);
    assert_eq!(counts, [1, 2, 1]);
}

#[test]
fn a_bad_line_is_named_and_the_others_are_imported() {
    let cli = Cli::new();
    let (line, _) = approved_line();
    let altered = line.replace("2000", "2001");
    let text = format!("\u{feff}{altered}\r\n\r\n{}\r\n{line}\r\n", &line[..200]);
    fs::write(cli.path("export.jsonl"), text).unwrap();
    let done = import(&cli, &["export.jsonl", &trust(&line)]);
    done.assert_error(8, "proof.false");
    assert_contains(&done.stderr, "export.jsonl, line 1: ");
    let lines = Vec::from_iter(list(&done.document["refusals"]).iter().map(|it| &it["line"]));
    assert_eq!(lines, [1, 3]);
    assert_eq!(states(&cli), ["kept"]);

    cli.json(&["decisions", "export", DATABASE, "--file=table.csv"]);
    cli.json(&["decisions", "export", DATABASE, "--file=table.xlsx"]);
    for table in ["table.csv", "table.xlsx"] {
        let done = import(&cli, &[table, &trust(&line)]);
        done.assert_error(2, "usage");
        assert_contains(&done.stderr, "no proofs");
    }
    let other_chain = fs::read_to_string(kept("0.2/proofs/table/proof.json")).unwrap();
    fs::write(cli.path("other.json"), other_chain).unwrap();
    import(&cli, &["other.json", &trust(&line)]).assert_error(10, "proof.undecided");
    assert_contains(&import(&cli, &["other.json"]).stderr, "--checkpoint");
    assert_eq!(states(&cli), ["kept"]);
}

#[test]
fn an_erasure_is_repeated_only_when_it_is_confirmed() {
    let cli = Cli::new();
    let (line, stripped) = approved_line();
    let trusted = trust(&line);
    fs::write(cli.path("whole.jsonl"), &line).unwrap();
    fs::write(cli.path("stripped.json"), stripped).unwrap();
    let mut piped = cli.command(&["decisions", "import", DATABASE, "-", &trusted]);
    piped.stdin(fs::File::open(cli.path("whole.jsonl")).unwrap());
    assert!(piped.output().unwrap().status.success());

    let unconfirmed = import(&cli, &["stripped.json", &trusted]);
    unconfirmed.assert_error(2, "usage");
    assert_contains(&unconfirmed.stderr, "This erases 1 decision");
    assert_contains(&unconfirmed.stderr, "sqlite-approved");
    let skipped = import(&cli, &["stripped.json", &trusted, "--skip-erasures"]);
    assert_eq!((skipped.code, skipped.document["erasures_left"].as_u64()), (0, Some(1)));
    assert_eq!(states(&cli), ["kept"]);

    assert_eq!(import(&cli, &["stripped.json", &trusted, "--yes"]).document["erased"], 1);
    assert_eq!(import(&cli, &["whole.jsonl", &trusted]).document["withheld"], 1);
    assert_eq!(states(&cli), ["erased"]);
}
