//! The command line as it is documented: by `--help`, the manual pages, the completions and the reference.
//!
//! The parser accepts each option of [`Global`] with every command, so that a script can put `--home` before
//! all its calls. Here a command has only those that it uses (docs/adr/0127-list-only-used-options.md).

use clap::builder::Styles;
use clap::{Arg, Args as _, Command, Subcommand as _};
use palisade_terminal::{COMMAND, GOOD};

use crate::client::checkpoint::CheckpointArg;
use crate::global_options::Global;

const ABOUT: &str = "Run ONNX models on a network of validators, and get a proof of each answer.";

/// The commands by who needs them. The first group is for newcomers, and must fit on the first screen.
const GROUPS: [(&str, &str); 7] = [
    ("Run models", "testnet run verify model gateway job proof explain"),
    ("Keep records", "decisions audit database"),
    ("Manage an account", "init keys account faucet tx"),
    ("Run a validator", "join status doctor validator node drain upgrade pool worker"),
    ("Configure a node", "config net certs signer sign-state sandbox health"),
    ("Govern a network", "found invite member gov chain evidence site genesis"),
    ("Other commands", "demo completions"),
];

/// Without a node there is no testnet.
const EXAMPLE: [&str; 2] = [
    if cfg!(node) { "palisade testnet up --detach" } else { "palisade init --help" },
    "palisade run distilbert/distilbert-base-uncased-finetuned-sst-2-english \"Wow!\"",
];

pub(crate) const SHARED_HEADING: &str = "Shared options";

/// The options of every command.
pub(crate) const OUTPUT: [&str; 3] = ["output", "quiet", "color"];

const CONFIG: &str = "home config";
const NODE: &str = "home config api ca net";
const KEY: &str = "key password-file";
const DATABASE: &str = "database database-password-file";
const ADMIN: &str = "admin-api cert ca";
const LOG: &str = "log-format verbose";

/// The shared options of each command. A subcommand that has no row uses that of its parent.
///
/// An option with `!` is not listed: the command runs code that reads it, but refuses it or has no use for it.
const USES: &[(&str, &[&str])] = &[
    (
        "run, job, model push, model remove, model publish, proof fetch, account transfer, gov, \
         member, evidence submit, validator",
        &[NODE, KEY, DATABASE, "checkpoint"],
    ),
    ("job estimate", &[NODE, KEY, "checkpoint"]),
    ("tx show", &[NODE, DATABASE, "checkpoint"]),
    (
        "validator join, validator rotate, validator takeover",
        &[NODE, KEY, DATABASE, ADMIN, "checkpoint"],
    ),
    ("account, faucet", &[NODE, KEY]),
    (
        "job show, job explain, tx, site, chain params, chain block, chain checkpoint",
        &[NODE, "checkpoint"],
    ),
    (
        "job list, model list, model listings, model show, gov show, gov list, gov status, member list, \
         evidence, chain, validator status, health, audit, node audit, upgrade prepare",
        &[NODE],
    ),
    ("status", &[NODE, ADMIN, "key"]),
    ("doctor, net peers", &[NODE, ADMIN]),
    ("drain", &[CONFIG, ADMIN, KEY]),
    ("found, join", &["home !config !api !admin-api", KEY, DATABASE]),
    ("invite", &[CONFIG, "!api"]),
    ("pool", &["home !config !admin-api"]),
    ("member apply", &[CONFIG, KEY, "net !api"]),
    ("genesis entry", &[CONFIG, KEY]),
    ("tx sign", &[CONFIG, "password-file"]),
    ("node run", &[CONFIG, LOG, "password-file"]),
    ("node reset", &[CONFIG, "ca"]),
    (
        "node, config check, config show, net firewall, certs, genesis export, genesis adopt, upgrade try, sandbox run, \
         sandbox attack",
        &[CONFIG],
    ),
    ("decisions, database", &["home net", DATABASE]),
    ("worker", &[LOG]),
    ("net pass", &["home"]),
    ("init", &["home ca"]),
    ("keys", &["home password-file"]),
    ("gateway", &[NODE, KEY, DATABASE, "checkpoint log-format"]),
    ("gateway token", &["home net"]),
    ("gateway token create, gateway token list, gateway token revoke", &["home net", DATABASE]),
    (
        "keys list, keys export, genesis build, genesis check, node checkpoint, sign-state, signer, \
         certs client, upgrade switch",
        &["home"],
    ),
    ("verify, proof update", &["ca"]),
];

/// The entries of [`USES`] for a command such as `job submit`.
pub(crate) fn shared_options(path: &str) -> Vec<&'static str> {
    let row = USES.iter().find(|(commands, _)| commands.split(", ").any(|it| it == path));
    match (row, path.rsplit_once(' ')) {
        (Some((_, sets)), _) => sets.iter().flat_map(|set| set.split(' ')).collect(),
        (None, Some((parent, _))) => shared_options(parent),
        (None, None) => Vec::new(),
    }
}

/// The tree of commands for documentation. It is not meant to parse a command line.
pub(crate) fn command() -> Command {
    let shared = shared_arguments();
    let root = crate::cli::Command::augment_subcommands(Command::new("palisade"))
        .about(ABOUT)
        .version(env!("CARGO_PKG_VERSION"))
        .subcommand_required(true)
        .disable_help_subcommand(true)
        .max_term_width(100)
        .styles(Styles::plain().header(GOOD).usage(GOOD).literal(COMMAND))
        .mut_subcommands(|command| {
            let name = command.get_name().to_owned();
            let mut order = GROUPS.iter().flat_map(|(_, names)| names.split(' '));
            let position = order.position(|it| it == name);
            with_options(command, &name, &shared).display_order(position)
        });
    // Shells complete hidden options, and have to know them to find the command that follows.
    let global = shared.iter().filter(|arg| arg.get_id() != "checkpoint");
    let root = root.args(global.map(|arg| arg.clone().hide(!is_among(arg, &OUTPUT))));
    let sections: String = groups(&root).map(|(title, all)| section(title, &all)).collect();
    root.help_template(format!(
        "{}{sections}{GOOD}Options:{GOOD:#}\n{{options}}\n\n\
         `palisade help COMMAND` describes a command and its options.",
        introduction()
    ))
}

/// All options that [`USES`] and [`OUTPUT`] can name.
pub(crate) fn shared_arguments() -> Vec<Arg> {
    let all = Global::augment_args(CheckpointArg::augment_args(Command::new("")));
    all.get_arguments().map(|arg| arg.clone().global(false)).collect()
}

fn is_among(arg: &Arg, names: &[&str]) -> bool {
    arg.get_long().is_some_and(|name| names.contains(&name))
}

/// Adds their shared options to a command and its subcommands.
fn with_options(command: Command, path: &str, shared: &[Arg]) -> Command {
    let is_group = command.is_subcommand_required_set();
    let command = command
        .mut_args(|arg| match arg.get_id() == "checkpoint" && arg.is_global_set() {
            true => arg.global(false).hide(is_group).help_heading(SHARED_HEADING),
            false => arg,
        })
        .mut_subcommands(|sub| {
            let path = format!("{path} {}", sub.get_name());
            with_options(sub, &path, shared)
        });
    if is_group {
        return command;
    }
    let mut names = [&shared_options(path)[..], &OUTPUT].concat();
    names.retain(|name| command.get_arguments().all(|own| own.get_long() != Some(name)));
    let used = shared.iter().filter(|arg| is_among(arg, &names));
    command.args(used.map(|arg| arg.clone().help_heading(SHARED_HEADING)))
}

/// The title of each group, with the commands that this build has.
pub(crate) fn groups(root: &Command) -> impl Iterator<Item = (&'static str, Vec<&Command>)> {
    let find = |names: &str| names.split(' ').filter_map(|it| root.find_subcommand(it)).collect();
    let all = GROUPS.into_iter().map(move |(title, names)| (title, find(names)));
    all.filter(|(_, commands): &(_, Vec<_>)| !commands.is_empty())
}

/// What `palisade` prints without arguments. It fits on one screen, because most commands are only named.
pub(crate) fn overview() -> Command {
    let root = command();
    let mut text = introduction();
    for (index, (title, commands)) in groups(&root).enumerate() {
        let names: Vec<&str> = commands.iter().map(|command| command.get_name()).collect();
        text += &match index {
            0 => section(title, &commands),
            _ => format!("{GOOD}{:<19}{GOOD:#}{}\n", format!("{title}:"), names.join(" ")),
        };
    }
    root.help_template(text + "More: `palisade --help`, or `palisade help COMMAND`.")
}

fn introduction() -> String {
    format!("{ABOUT}\n\n{GOOD}Get started:{GOOD:#}\n  {}\n\n", EXAMPLE.join("\n  "))
}

fn section(title: &str, commands: &[&Command]) -> String {
    let rows = commands.iter().map(|command| {
        let name = command.get_name();
        let about = command.get_about().unwrap_or_default();
        format!("  {COMMAND}{name:<12}{COMMAND:#}{about}\n")
    });
    format!("{GOOD}{title}:{GOOD:#}\n{}\n", rows.collect::<String>())
}

#[cfg(all(test, node))]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_is_in_one_group() {
        let root = command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<_> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn the_table_names_only_what_the_parser_accepts() {
        let mut root = <crate::cli::Cli as clap::CommandFactory>::command();
        root.build();
        for path in USES.iter().flat_map(|(commands, _)| commands.split(", ")) {
            let command = path.split(' ').try_fold(&root, Command::find_subcommand).expect(path);
            for name in shared_options(path) {
                let name = name.trim_start_matches('!');
                assert!(command.get_arguments().any(|arg| is_among(arg, &[name])), "{path} {name}");
            }
        }
    }
}
