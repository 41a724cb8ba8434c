//! Checks that each command line in the repository, be it in the book, in a hint or in a unit file, names a command
//! and options that exist. Most of them are run only by long checks, and hints by none.

use std::path::{Path, PathBuf};

use clap::{Command, CommandFactory as _};

use crate::cli::Cli;

const PROGRAM: &str = "palisade ";
/// After these, the program's name begins a command line. Elsewhere it may be a user, a unit or a Python package.
const OPENINGS: [&str; 7] = ["`", "$ ", "$(", "| ", "&& ", "bin/", "-u palisade "];
/// What ends a command line in prose, in a shell or in a string.
const ENDINGS: [char; 9] = ['\n', '`', '"', '\'', '|', ';', ')', '#', '&'];

const SKIPPED_FOLDERS: [&str; 5] = ["target", ".git", ".venv", "palisade-testnet", "node_modules"];
/// Files that show mistakes on purpose, or commands of former releases.
const SKIPPED_FILES: [&str; 5] = [
    "CHANGELOG.md",
    "cli/src/mentions.rs",
    "cli/src/suggestions.rs",
    "testnet/e2e/commands/snapshots",
    "testnet/e2e/commands/wording.rs",
];

#[test]
fn every_command_line_in_the_repository_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let parser = parser();
    let mut files = Vec::new();
    collect_files(root, &mut files);
    let mut checked = 0;
    let mut mistakes = Vec::new();
    for path in files {
        let name = path.strip_prefix(root).unwrap();
        if SKIPPED_FILES.iter().any(|skipped| name.starts_with(skipped)) {
            continue;
        }
        // Pictures and models are no text.
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        let text = text.replace("\\\n", " ");
        for arguments in command_lines(&text) {
            checked += 1;
            if let Some(word) = unknown_word(&parser, arguments) {
                mistakes.push(format!("{}: {word} in `palisade {arguments}`", name.display()));
            }
        }
    }
    assert!(checked > 500, "only {checked} command lines were found");
    assert!(mistakes.is_empty(), "unknown commands or options:\n{}", mistakes.join("\n"));
}

#[test]
fn unknown_commands_and_options_are_found() {
    let parser = parser();
    for (text, expected) in [
        ("Run `palisade job show ID --output json`.", None),
        ("$ palisade --home node status", None),
        ("`palisade help job` and `palisade COMMAND --help`", None),
        ("sudo -u palisade palisade node run | grep --count x", None),
        ("from palisade import Client", None),
        ("Run `palisade doctor`.", Some("doctor")),
        ("ExecStart=/usr/bin/palisade node start", Some("start")),
        ("text\n  palisade job show ID --watch=yes", Some("--watch=yes")),
    ] {
        let found = command_lines(text).find_map(|arguments| unknown_word(&parser, arguments));
        assert_eq!(found, expected, "{text}");
    }
}

fn parser() -> Command {
    let mut parser = Cli::command();
    parser.build();
    parser
}

fn collect_files(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        if !entry.file_type().unwrap().is_dir() {
            files.push(entry.path());
        } else if !SKIPPED_FOLDERS.iter().any(|skipped| entry.file_name() == *skipped) {
            collect_files(&entry.path(), files);
        }
    }
}

/// What follows the program's name in each command line of a text.
fn command_lines(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices(PROGRAM).filter_map(|(start, _)| {
        let before = &text[..start];
        let begins_its_line = before.trim_end_matches(' ').ends_with('\n');
        let is_opened = OPENINGS.iter().any(|opening| before.ends_with(opening));
        let arguments = text[start + PROGRAM.len()..].split(ENDINGS).next()?;
        // A hint can name a second command in the same sentence.
        let arguments = arguments.split(" palisade ").next()?;
        (begins_its_line || is_opened).then_some(arguments)
    })
}

/// The first word that should be a command or a long option, and is none.
fn unknown_word<'a>(parser: &Command, arguments: &'a str) -> Option<&'a str> {
    let is_name = |word: &str| word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    let mut command = parser;
    let mut words = arguments.split_whitespace();
    while let Some(word) = words.next() {
        if word == "--" {
            return None;
        } else if let Some(option) = word.strip_prefix("--") {
            let name = option.split(|c: char| c != '-' && !c.is_ascii_alphanumeric()).next()?;
            let Some(arg) = command.get_arguments().find(|arg| arg.get_long() == Some(name)) else {
                return Some(word);
            };
            if name == option && arg.get_action().takes_values() {
                words.next();
            }
        } else if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
        } else if command.has_subcommands() && !word.starts_with('-') {
            // After a placeholder for the command, its options are unknown.
            return is_name(word).then_some(word);
        }
    }
    None
}
