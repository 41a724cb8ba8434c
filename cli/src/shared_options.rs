//! How a command says which of the options that all commands accept it uses.
//!
//! The parser accepts each option of [`crate::global_options::Global`] with every command, so that a script can
//! put `--home` before all its calls. A command's help has only those that it declares, as in
//! `#[command(uses = &[NODE, KEY])]` (docs/design/structure.md). Without that, it has those of its parent.

use SharedOption::{
    AdminApi, Api, Ca, Cert, Checkpoint, Color, Config, Database, DatabasePasswordFile, Home, Key,
    LogFormat, Net, Output, PasswordFile, Quiet, Verbose,
};
use clap::{ArgGroup, Command};

macro_rules! shared_options {
    ($($option:ident = $name:literal,)*) => {
        /// An option that several commands have.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum SharedOption {
            $($option,)*
        }

        impl SharedOption {
            const ALL: OptionSet = &[$($option,)*];

            /// The option's name, without the two hyphens.
            pub(crate) const fn name(self) -> &'static str {
                match self { $($option => $name,)* }
            }

            /// clap has no stable place for data about a command. An empty group with this id records the use,
            /// and changes nothing about parsing.
            const fn marker(self, usage: Usage) -> &'static str {
                match (self, usage) {
                    $(($option, Usage::Listed) => concat!("lists --", $name),)*
                    $(($option, Usage::Unlisted) => concat!("reads --", $name),)*
                }
            }
        }
    };
}

shared_options! {
    AdminApi = "admin-api",
    Api = "api",
    Ca = "ca",
    Cert = "cert",
    Checkpoint = "checkpoint",
    Color = "color",
    Config = "config",
    Database = "database",
    DatabasePasswordFile = "database-password-file",
    Home = "home",
    Key = "key",
    LogFormat = "log-format",
    Net = "net",
    Output = "output",
    PasswordFile = "password-file",
    Quiet = "quiet",
    Verbose = "verbose",
}

#[derive(Clone, Copy)]
enum Usage {
    Listed,
    Unlisted,
}

type OptionSet = &'static [SharedOption];

/// The options of every command.
pub(crate) const OUTPUT: OptionSet = &[Output, Quiet, Color];
pub(crate) const HOME: OptionSet = &[Home];
/// For reading a node's configuration.
pub(crate) const CONFIG: OptionSet = &[Home, Config];
/// For finding the chain of a home or a testnet.
pub(crate) const CHAIN: OptionSet = &[Home, Net];
/// For calling a node's API.
pub(crate) const NODE: OptionSet = &[Home, Config, Api, Ca, Net];
/// For calling a node's admin listener.
#[cfg(node)]
pub(crate) const ADMIN: OptionSet = &[AdminApi, Cert, Ca];
/// For calling an address that an argument names.
pub(crate) const HTTPS: OptionSet = &[Ca];
/// For verifying what a node says.
pub(crate) const CHECKPOINT: OptionSet = &[Checkpoint];
/// For finding the user's address.
pub(crate) const ACCOUNT: OptionSet = &[Key];
pub(crate) const PASSWORD: OptionSet = &[PasswordFile];
/// For signing.
pub(crate) const KEY: OptionSet = &[Key, PasswordFile];
/// For recording decisions and payments.
pub(crate) const DATABASE: OptionSet = &[Database, DatabasePasswordFile];
/// For sending a transaction.
pub(crate) const PAYMENT: OptionSet =
    &[Home, Config, Api, Ca, Net, Key, PasswordFile, Database, DatabasePasswordFile, Checkpoint];
pub(crate) const LOG_FORMAT: OptionSet = &[LogFormat];
#[cfg(node)]
pub(crate) const LOG: OptionSet = &[LogFormat, Verbose];

/// The attributes with which a command declares its shared options.
pub(crate) trait DeclareOptions {
    /// The options that its help lists, besides [`OUTPUT`].
    fn uses(self, sets: &[OptionSet]) -> Self;

    /// Options that its code reads, though it refuses them or has no use for them.
    fn reads_unlisted(self, options: OptionSet) -> Self;
}

impl DeclareOptions for Command {
    fn uses(self, sets: &[OptionSet]) -> Self {
        mark(self, &[&sets.concat(), OUTPUT].concat(), Usage::Listed)
    }

    fn reads_unlisted(self, options: OptionSet) -> Self {
        mark(self, options, Usage::Unlisted)
    }
}

fn mark(command: Command, options: &[SharedOption], usage: Usage) -> Command {
    let distinct = SharedOption::ALL.iter().filter(|option| options.contains(option));
    command.groups(distinct.map(|option| ArgGroup::new(option.marker(usage))))
}

/// The shared options of one command.
#[derive(Clone, Debug)]
pub(crate) struct DeclaredOptions {
    pub(crate) listed: Vec<SharedOption>,
    unlisted: Vec<SharedOption>,
}

/// Those of `palisade` itself.
impl Default for DeclaredOptions {
    fn default() -> Self {
        Self { listed: OUTPUT.to_vec(), unlisted: Vec::new() }
    }
}

impl DeclaredOptions {
    /// The options of a subcommand of the command that has these.
    pub(crate) fn of_subcommand(&self, command: &Command) -> Self {
        let marked = |usage| -> Vec<SharedOption> {
            let is_marked = |option: &SharedOption| {
                command.get_groups().any(|group| group.get_id() == option.marker(usage))
            };
            SharedOption::ALL.iter().copied().filter(is_marked).collect()
        };
        let own = Self { listed: marked(Usage::Listed), unlisted: marked(Usage::Unlisted) };
        if own.listed.is_empty() { self.clone() } else { own }
    }

    /// Whether the command's code is expected to read an option.
    pub(crate) fn contains(&self, option: SharedOption) -> bool {
        self.listed.contains(&option) || self.unlisted.contains(&option)
    }
}
