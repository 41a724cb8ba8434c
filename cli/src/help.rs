//! The command line as it is documented: by `--help`, the manual pages, the completions and the reference.
//!
//! Unlike in the parser, a command has only the shared options that it uses: see [`crate::shared_options`].

use clap::builder::Styles;
use clap::{Arg, Args as _, Command, Subcommand as _};
use palisade_terminal::{COMMAND, GOOD};

use crate::client::checkpoint::CheckpointArg;
use crate::global_options::Global;
use crate::shared_options::{DeclaredOptions, OUTPUT, SharedOption};

const ABOUT: &str = "Run ONNX models on a network of validators, and get a proof of each answer.";

/// The commands by who needs them. The first group is for newcomers, and must fit on the first screen.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Run models", &["testnet", "run", "verify", "model", "gateway", "job", "proof", "explain"]),
    ("Keep records", &["decisions", "audit", "database"]),
    ("Manage an account", &["init", "keys", "account"]),
    ("Run a validator", &["found", "join", "status", "validator", "node"]),
    ("Govern a network", &["member", "gov", "chain"]),
    ("Other commands", &["demo", "completions"]),
];

pub(crate) const SHARED_HEADING: &str = "Shared options";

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
            let mut order = GROUPS.iter().flat_map(|(_, names)| *names);
            let position = order.position(|it| *it == command.get_name());
            with_options(command, &DeclaredOptions::default(), &shared).display_order(position)
        });
    // Shells complete hidden options, and have to know them to find the command that follows.
    let global = shared.iter().filter(|arg| arg.get_id() != "checkpoint");
    let root = root.args(global.map(|arg| arg.clone().hide(!is_among(arg, OUTPUT))));
    let sections: String = groups(&root).map(|(title, all)| section(title, &all)).collect();
    root.help_template(format!(
        "{}{sections}{GOOD}Options:{GOOD:#}\n{{options}}\n\n\
         `palisade help COMMAND` describes a command and its options.",
        introduction()
    ))
}

/// The argument of each [`SharedOption`].
pub(crate) fn shared_arguments() -> Vec<Arg> {
    let all = Global::augment_args(CheckpointArg::augment_args(Command::new("")));
    all.get_arguments().map(|arg| arg.clone().global(false)).collect()
}

pub(crate) fn is_among(arg: &Arg, options: &[SharedOption]) -> bool {
    options.iter().any(|option| arg.get_long() == Some(option.name()))
}

/// Adds their shared options to a command and its subcommands.
fn with_options(command: Command, parent: &DeclaredOptions, shared: &[Arg]) -> Command {
    let declared = parent.of_subcommand(&command);
    let is_group = command.is_subcommand_required_set();
    let command = command
        .mut_args(|arg| match arg.get_id() == "checkpoint" && arg.is_global_set() {
            true => arg.global(false).hide(is_group).help_heading(SHARED_HEADING),
            false => arg,
        })
        .mut_subcommands(|sub| with_options(sub, &declared, shared));
    if is_group {
        return command;
    }
    let mut options = declared.listed;
    options.retain(|option| !command.get_arguments().any(|own| is_among(own, &[*option])));
    let used = shared.iter().filter(|arg| is_among(arg, &options));
    command.args(used.map(|arg| arg.clone().help_heading(SHARED_HEADING)))
}

/// The title of each group, with the commands that this build has.
pub(crate) fn groups(root: &Command) -> impl Iterator<Item = (&'static str, Vec<&Command>)> {
    let find = |names: &[&str]| {
        let commands = names.iter().filter_map(|it| root.find_subcommand(it));
        commands.filter(|command| !command.is_hide_set()).collect()
    };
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
    format!("{ABOUT}\n\n{GOOD}Get started:{GOOD:#}\n  {}\n\n", first_commands().join("\n  "))
}

#[cfg(node)]
fn first_commands() -> [String; 2] {
    use palisade_testnet::example::{APPLICATION, LISTING};
    [
        "palisade testnet up --detach --example".to_owned(),
        format!("palisade run {LISTING} \\\n    '{APPLICATION}'"),
    ]
}

/// Without a node there is no testnet.
#[cfg(not(node))]
fn first_commands() -> [String; 2] {
    ["palisade init --help", "palisade run --help"].map(str::to_owned)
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
    fn a_command_declares_only_options_that_the_parser_accepts() {
        fn check(command: &Command, declared: &DeclaredOptions) {
            for option in &declared.listed {
                let is_accepted = command.get_arguments().any(|arg| is_among(arg, &[*option]));
                assert!(is_accepted, "{} lacks {option:?}", command.get_name());
            }
            for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help") {
                check(inner, &declared.of_subcommand(inner));
            }
        }
        let mut root = <crate::cli::Cli as clap::CommandFactory>::command();
        root.build();
        check(&root, &DeclaredOptions::default());
    }

    #[test]
    fn every_visible_command_is_in_one_group() {
        let root = command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<_> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.to_vec()).collect();
        grouped.retain(|name| *name != "demo" || cfg!(feature = "byzantine"));
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }
}
