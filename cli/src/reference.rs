//! Generates the pages of `docs/reference/` that describe the commands, the configuration, the error
//! codes and the metrics. Each test fails if its page is stale, and rewrites the page if
//! `UPDATE_DOCS=1` is set.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Arg, Command};
use palisade_api::{ErrorCode, Exit};
use palisade_node::config::{Config, WorkersSection};
use serde_json::Value;

use crate::help;
use crate::shared_options::OUTPUT;

/// What follows this line in a page is written by hand, and is kept.
const END: &str = "\n<!-- End of the generated part. -->\n";

#[test]
fn commands() {
    let mut root = help::command();
    root.build();
    let mut page = String::from(
        "# Commands\n\n`palisade COMMAND --help` prints the same text. Commands print data on stdout \
         and everything else on stderr; [Errors](errors.md) lists their exit codes.\n",
    );
    let link = |command: &&Command| format!("[`{0}`](#palisade-{0})", command.get_name());
    let rows = help::groups(&root).map(|(title, commands)| {
        [title.to_owned(), commands.iter().map(link).collect::<Vec<_>>().join(", ")]
    });
    page += &table(["purpose", "commands"], rows);
    for (title, commands) in help::groups(&root) {
        page += &format!("\n## {title}\n");
        page.extend(commands.iter().map(|command| command_section(command, "palisade")));
    }
    page += "\n## Shared options\n\nEvery command has `--output`, `--color` and `--quiet`, and lists \
             which of the others it uses. All but `--checkpoint` can also come before the command.\n";
    let mut shared = Command::new("").args(help::shared_arguments());
    shared.build();
    page += &argument_table(shared.get_arguments());
    assert_current("commands.md", &page);
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|sub| !sub.is_hide_set())
}

/// Describes a command and its subcommands. `parent` has the words before its name.
fn command_section(command: &Command, parent: &str) -> String {
    let path = format!("{parent} {}", command.get_name());
    let level = "#".repeat(path.split(' ').count() + 1);
    let about = command.get_long_about().or(command.get_about());
    let about = sentence(&about.unwrap_or_else(|| panic!("{path} has no help")).to_string());
    let mut text = format!("\n{level} {path}\n\n{}\n", escape(&about));
    if !command.has_subcommands() {
        let usage = command.clone().render_usage().to_string();
        text += &format!("\n```text\n{}\n```\n", usage.trim_start_matches("Usage: "));
    }
    let (shared, own): (Vec<&Arg>, Vec<&Arg>) = command
        .get_arguments()
        .partition(|arg| arg.get_help_heading() == Some(help::SHARED_HEADING));
    text += &argument_table(own.into_iter());
    let shared = shared.into_iter().filter(|arg| !help::is_among(arg, OUTPUT));
    let names = shared.filter_map(Arg::get_long);
    let names: Vec<String> = names.map(|name| format!("`--{name}`")).collect();
    if !names.is_empty() {
        text += &format!("\n[Shared options](#shared-options): {}.\n", names.join(", "));
    }
    if let Some(more) = command.get_after_long_help().or(command.get_after_help()) {
        text += &format!("\n```text\n{more}\n```\n");
    }
    text.extend(subcommands(command).map(|sub| command_section(sub, &path)));
    text
}

fn argument_table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let shown = arguments.filter(|arg| !arg.is_hide_set() && arg.get_id() != "help");
    let rows = shown.map(|arg| {
        let short = arg.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
        let help = arg.get_long_help().or(arg.get_help()).unwrap_or_default();
        let mut text = sentence(&help.to_string());
        if arg.get_action().takes_values() {
            let values = arg.get_possible_values();
            let values = values.iter().filter(|value| !value.is_hide_set());
            let values: Vec<String> = values
                .map(|value| match value.get_help() {
                    Some(help) => format!("`{}` ({help})", value.get_name()),
                    None => format!("`{}`", value.get_name()),
                })
                .collect();
            if !values.is_empty() {
                text += &format!(" Values: {}.", values.join(", "));
            }
            for default in arg.get_default_values() {
                text += &format!(" Default: `{}`.", default.display());
            }
        }
        [format!("{short}`{arg}`"), text]
    });
    table(["argument", "description"], rows)
}

#[test]
fn configuration() {
    let mut page = String::from(
        "# Configuration\n\nA node reads `node.toml` in its home directory; unknown keys are errors. \
         The environment variable `PALISADE__SECTION__KEY` overrides the file, as in \
         `PALISADE__API__LISTEN=127.0.0.1:9000`, and command line options override both. The \
         parameters of the chain are not settings: they are in the genesis file.\n\n`palisade node print \
         default-config` prints a file with the defaults, `palisade node check --config-only` checks yours, and \
         `palisade node print config --origins` prints the values in effect.\n",
    );
    let structs = documented_fields(include_str!("../../node/src/config/mod.rs"));
    let workers = Some(WorkersSection::new("broker".parse().unwrap()));
    let mut defaults = serde_json::to_value(Config { workers, ..Config::default() }).unwrap();
    defaults["workers"]["broker"] = Value::Null;
    // The counts show that the source has a documented field for everything that serde writes.
    let count = |value: &Value| value.as_object().unwrap().len();
    assert_eq!(structs["Config"].len(), count(&defaults));
    for section in &structs["Config"] {
        let type_name = section.type_name.trim_start_matches("Option<").trim_end_matches('>');
        let keys = &structs[type_name];
        let defaults = &defaults[section.name];
        assert_eq!(keys.len(), count(defaults), "{}", section.name);
        let rows = keys.iter().map(|key| {
            let default = match defaults.get(key.name).unwrap() {
                Value::Null => "not set".to_owned(),
                value => format!("`{}`", toml::Value::try_from(value).unwrap()),
            };
            [format!("`{}`", key.name), key.doc.clone(), default]
        });
        page += &format!("\n## `[{}]`\n\n{}\n", section.name, escape(&section.doc));
        page += &table(["key", "description", "default"], rows);
    }
    assert_current("configuration.md", &page);
}

struct ConfigField<'a> {
    name: &'a str,
    type_name: &'a str,
    doc: String,
}

/// The public fields of the public structs in formatted Rust source, by the name of the struct.
/// Fails if one has no doc comment.
fn documented_fields(source: &str) -> BTreeMap<&str, Vec<ConfigField<'_>>> {
    let mut structs = BTreeMap::new();
    for item in source.split("\npub struct ").skip(1) {
        let (struct_name, body) = item.split_once("\n}").unwrap().0.split_once(" {").unwrap();
        let mut fields = Vec::new();
        let mut doc = Vec::new();
        for line in body.lines().map(str::trim) {
            if let Some(text) = line.strip_prefix("///") {
                doc.push(text.trim());
            } else if let Some(field) = line.strip_prefix("pub ") {
                let (name, type_name) = field.trim_end_matches(',').split_once(": ").unwrap();
                assert!(!doc.is_empty(), "{struct_name}::{name} has no doc comment");
                fields.push(ConfigField {
                    name,
                    type_name,
                    doc: std::mem::take(&mut doc).join(" "),
                });
            }
        }
        structs.insert(struct_name, fields);
    }
    structs
}

#[test]
fn errors() {
    let mut page = String::from(
        "# Errors\n\nThe API and the command line report an error as the same JSON object (RFC 9457), \
         with the members `type`, `title`, `status`, `code`, `detail`, `hint` and `exit_code`. A \
         failed command prints it as the last line of stderr, unless that is a terminal. Programs should \
         read `code` and the exit code, which are stable; the texts are for people. `palisade explain CODE` \
         prints an entry of this page.\n\n## Exit codes\n\nLater sections say [when to restart a \
         node](#when-to-restart-a-node), how to read [the verdict on a proof](#the-verdict-on-a-proof), \
         and what to do about [a payment in doubt](#a-payment-in-doubt).\n",
    );
    let exits = Exit::ALL.iter().map(|exit| [exit.code().to_string(), exit.meaning().to_owned()]);
    page += &table(["code", "meaning"], exits);
    page += "\n## Error codes\n";
    let rows = ErrorCode::DESCRIBED.iter().map(|code| {
        let info = code.info();
        let status = info.status.to_string();
        let exit = info.exit.code().to_string();
        [format!("`{code}`"), status, exit, sentence(info.title), info.hint.to_owned()]
    });
    page += &table(["code", "HTTP", "exit", "meaning", "what to do"], rows);
    let rule = ErrorCode::LEDGER_RULES[0].info();
    page += &format!(
        "\n## Rules of the ledger\n\nThe ledger refuses a transaction with these further codes, all \
         with HTTP status {} and exit code {}. {}\n\n",
        rule.status,
        rule.exit.code(),
        rule.hint
    );
    page.extend(ErrorCode::LEDGER_RULES.iter().map(|code| format!("- `{code}`\n")));
    assert_current("errors.md", &page);
}

#[test]
fn metrics() {
    let mut page = String::from(
        "# Metrics\n\nNodes, workers and gateways serve these metrics at `/metrics`, in the text \
         format of Prometheus. A metric with labels may be absent until its first event. \
         [Monitoring](../operations/monitoring.md) describes the alerts and dashboards.\n",
    );
    let families = [palisade_gateway::metric_families(), palisade_node::metric_families()];
    let rows = families.into_iter().flat_map(Result::unwrap).map(|family| {
        let labels: Vec<String> = family.labels.iter().map(|label| format!("`{label}`")).collect();
        let kind = family.kind.name().to_owned();
        [format!("`{}`", family.name), kind, labels.join(", "), sentence(&family.help)]
    });
    page += &table(["name", "type", "labels", "description"], rows);
    assert_current("metrics.md", &page);
}

/// Ends a text with a full stop, which clap removes from help texts.
fn sentence(text: &str) -> String {
    if text.is_empty() || text.ends_with('.') { text.to_owned() } else { format!("{text}.") }
}

/// Fails unless `docs/reference/{name}` has a notice and `page` before any [`END`]. With `UPDATE_DOCS=1` the
/// file is rewritten instead.
#[track_caller]
fn assert_current(name: &str, page: &str) {
    let command = "UPDATE_DOCS=1 cargo test --workspace --bins reference";
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name);
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    let kept = found.find(END).map_or("", |start| &found[start..]);
    let expected = format!("<!-- Generated by `{command}`. Do not edit. -->\n{page}{kept}");
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        return std::fs::write(&path, &expected).unwrap();
    }
    let difference = found.lines().zip(expected.lines()).find(|(old, new)| old != new);
    let (old, new) = difference.unwrap_or_default();
    assert!(found == expected, "docs/reference/{name} is stale: {command}\n- {old}\n+ {new}");
}

/// Escapes text in which backticks mark code, so that nothing is read as HTML or emphasis.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for c in text.chars() {
        match c {
            '`' => {
                is_code = !is_code;
                escaped.push(c);
            }
            '<' if !is_code => escaped.push_str("&lt;"),
            '>' if !is_code => escaped.push_str("&gt;"),
            '*' | '\\' if !is_code => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    assert!(!is_code, "unbalanced backticks: {text}");
    escaped
}

/// A table after an empty line, or nothing without rows. Cells are escaped and put on one line.
fn table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut text = String::new();
    for row in rows {
        let cells = row.map(|cell| {
            escape(&cell).split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
        });
        text.push_str(&format!("| {} |\n", cells.join(" | ")));
    }
    if text.is_empty() {
        return text;
    }
    format!("\n| {} |\n|{}\n{text}", head.join(" | "), "---|".repeat(N))
}

#[test]
fn cells_cannot_break_a_table_or_become_html() {
    let text = table(["a"], [["x <id> | `<y|z>`\n*".to_owned()]]);
    assert_eq!(text, "\n| a |\n|---|\n| x &lt;id&gt; \\| `<y\\|z>` \\* |\n");
}
