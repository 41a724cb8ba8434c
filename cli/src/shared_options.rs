//! Which command uses which of the options that all commands accept.
//!
//! The parser accepts each option of [`crate::global_options::Global`] with every command, so that a script can
//! put `--home` before all its calls. A command's help has only those that the table here gives it
//! (docs/design/structure.md).

use SharedOption::{
    AdminApi, Api, Ca, Cert, Checkpoint, Color, Config, Database, DatabasePasswordFile, Home, Key,
    LogFormat, Net, Output, PasswordFile, Quiet, Verbose,
};

/// An option that several commands have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SharedOption {
    AdminApi,
    Api,
    Ca,
    Cert,
    Checkpoint,
    Color,
    Config,
    Database,
    DatabasePasswordFile,
    Home,
    Key,
    LogFormat,
    Net,
    Output,
    PasswordFile,
    Quiet,
    Verbose,
}

impl SharedOption {
    /// The option's name, without the two hyphens.
    pub(crate) fn name(self) -> &'static str {
        match self {
            AdminApi => "admin-api",
            Api => "api",
            Ca => "ca",
            Cert => "cert",
            Checkpoint => "checkpoint",
            Color => "color",
            Config => "config",
            Database => "database",
            DatabasePasswordFile => "database-password-file",
            Home => "home",
            Key => "key",
            LogFormat => "log-format",
            Net => "net",
            Output => "output",
            PasswordFile => "password-file",
            Quiet => "quiet",
            Verbose => "verbose",
        }
    }
}

type OptionSet = &'static [SharedOption];

/// The options of every command.
pub(crate) const OUTPUT: OptionSet = &[Output, Quiet, Color];
/// For reading a node's configuration.
const CONFIG: OptionSet = &[Home, Config];
/// For calling a node's API.
const NODE: OptionSet = &[Home, Config, Api, Ca, Net];
/// For calling a node's admin listener.
const ADMIN: OptionSet = &[AdminApi, Cert, Ca];
/// For signing.
const KEY: OptionSet = &[Key, PasswordFile];
/// For recording decisions and payments.
const DATABASE: OptionSet = &[Database, DatabasePasswordFile];
const LOG: OptionSet = &[LogFormat, Verbose];

/// Commands that use the same shared options.
struct OptionUse {
    /// Each command as its words after `palisade`.
    commands: &'static [&'static [&'static str]],
    listed: &'static [OptionSet],
    /// Options that the command's code reads, though it refuses them or has no use for them.
    unlisted: OptionSet,
}

const fn used_by(
    commands: &'static [&'static [&'static str]],
    listed: &'static [OptionSet],
) -> OptionUse {
    OptionUse { commands, listed, unlisted: &[] }
}

/// A subcommand that has no row uses that of its parent.
const USES: &[OptionUse] = &[
    // Commands that send transactions.
    used_by(
        &[
            &["run"],
            &["job"],
            &["model", "push"],
            &["model", "remove"],
            &["model", "publish"],
            &["account", "transfer"],
            &["gov"],
            &["member"],
            &["validator"],
        ],
        &[NODE, KEY, DATABASE, &[Checkpoint]],
    ),
    // It collects the open jobs that have a case before it erases that.
    used_by(&[&["decisions", "erase"]], &[NODE, KEY, DATABASE]),
    used_by(&[&["validator", "rotate"]], &[NODE, KEY, DATABASE, ADMIN, &[Checkpoint]]),
    used_by(&[&["join"]], &[NODE, KEY, DATABASE, ADMIN, &[Checkpoint]]),
    OptionUse {
        commands: &[&["found"]],
        listed: &[&[Home], KEY, DATABASE],
        unlisted: &[Config, Api, AdminApi],
    },
    used_by(&[&["gateway"]], &[NODE, KEY, DATABASE, &[Checkpoint, LogFormat]]),
    // Commands that ask a node.
    used_by(&[&["account"], &["validator", "earnings"]], &[NODE, &[Key]]),
    used_by(&[&["chain", "show"]], &[NODE, DATABASE, &[Checkpoint]]),
    used_by(
        &[
            &["job", "show"],
            &["account", "broadcast"],
            &["chain", "site"],
            &["chain", "checkpoint"],
        ],
        &[NODE, &[Checkpoint]],
    ),
    used_by(
        &[
            &["job", "list"],
            &["model", "list"],
            &["model", "show"],
            &["gov", "show"],
            &["member", "list"],
            &["chain"],
            &["audit"],
            &["node", "audit"],
            &["node", "upgrade"],
        ],
        &[NODE],
    ),
    used_by(&[&["status"]], &[NODE, ADMIN, &[Key]]),
    used_by(&[&["node", "check"]], &[NODE, ADMIN]),
    used_by(&[&["node", "drain"]], &[CONFIG, ADMIN, KEY]),
    used_by(&[&["verify"], &["proof", "update"]], &[&[Ca]]),
    // Commands that work on a home.
    used_by(&[&["init"]], &[&[Home, Ca]]),
    used_by(&[&["keys"]], &[&[Home, PasswordFile]]),
    used_by(&[&["account", "sign"]], &[CONFIG, &[PasswordFile]]),
    OptionUse { commands: &[&["member", "invite"]], listed: &[CONFIG], unlisted: &[Api] },
    OptionUse {
        commands: &[&["member", "apply"]],
        listed: &[CONFIG, KEY, &[Net]],
        unlisted: &[Api],
    },
    used_by(&[&["chain", "genesis", "entry"]], &[CONFIG, KEY]),
    used_by(&[&["chain", "genesis", "new"]], &[]),
    used_by(&[&["node"], &["chain", "genesis"]], &[CONFIG]),
    used_by(&[&["node", "run"]], &[CONFIG, LOG, &[PasswordFile]]),
    used_by(&[&["node", "restore"]], &[CONFIG, &[Ca]]),
    used_by(&[&["node", "worker"]], &[LOG]),
    OptionUse { commands: &[&["node", "pool"]], listed: &[&[Home]], unlisted: &[Config, AdminApi] },
    used_by(
        &[
            &["keys", "list"],
            &["keys", "export"],
            &["chain", "genesis", "build"],
            &["chain", "genesis", "check"],
            &["node", "sign-state"],
            &["node", "signer"],
        ],
        &[&[Home]],
    ),
    // Commands that work on the database.
    used_by(
        &[
            &["decisions"],
            &["database"],
            &["gateway", "token", "create"],
            &["gateway", "token", "list"],
            &["gateway", "token", "revoke"],
        ],
        &[&[Home, Net], DATABASE],
    ),
    used_by(&[&["decisions", "import"]], &[NODE, DATABASE]),
    used_by(&[&["gateway", "token"]], &[&[Home, Net]]),
];

/// The row of a command such as `["job", "show"]`, else that of its nearest parent.
fn row(command: &[&str]) -> Option<&'static OptionUse> {
    let (_, parent) = command.split_last()?;
    let own = USES.iter().find(|row| row.commands.contains(&command));
    own.or_else(|| row(parent))
}

/// The shared options that the help of a command lists.
pub(crate) fn listed(command: &[&str]) -> Vec<SharedOption> {
    let own = row(command).map(|row| row.listed.concat()).unwrap_or_default();
    [&own, OUTPUT].concat()
}

/// Whether the table expects the code of a command to read an option.
pub(crate) fn is_expected(command: &[&str], option: SharedOption) -> bool {
    let is_unlisted = row(command).is_some_and(|row| row.unlisted.contains(&option));
    is_unlisted || listed(command).contains(&option)
}

#[cfg(all(test, node))]
mod tests {
    use clap::{Command, CommandFactory as _};

    use super::*;

    #[test]
    fn the_table_names_only_what_the_parser_accepts() {
        let mut root = crate::cli::Cli::command();
        root.build();
        for row in USES {
            for words in row.commands {
                let command = words.iter().try_fold(&root, Command::find_subcommand);
                let command = command.unwrap_or_else(|| panic!("no command {words:?}"));
                for option in listed(words).iter().chain(row.unlisted) {
                    let mut names = command.get_arguments().filter_map(clap::Arg::get_long);
                    assert!(names.any(|name| name == option.name()), "{words:?} lacks {option:?}");
                }
            }
        }
    }

    #[test]
    fn no_command_has_two_rows() {
        let mut commands: Vec<_> = USES.iter().flat_map(|row| row.commands).collect();
        commands.sort_unstable();
        assert_eq!(commands.windows(2).find(|pair| pair[0] == pair[1]), None);
    }
}
