//! Command-line options that every `palisade` command accepts. Commands read them from
//! `Context::global`, and [`crate::shared_options`] says how a command declares those that it uses.

use std::path::PathBuf;

use clap::Args;

use crate::output::Format;
use crate::shared_options::{DeclaredOptions, SharedOption};

/// Options of every command.
#[derive(Args, Clone, Debug)]
pub(crate) struct Global {
    /// Home directory of the client or node, with its configuration, keys and data.
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) home: Option<PathBuf>,
    /// Configuration file, instead of `node.toml` in the home directory.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// URL of the node's API, such as http://127.0.0.1:8645 or https://node.example:8645. Separate
    /// several URLs with commas; the others are fallbacks for when the first is not ready.
    #[arg(long, global = true, value_name = "URL")]
    pub(crate) api: Option<String>,
    /// PEM file with the CA certificates to trust for HTTPS, instead of the home's and system's.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// URL of the admin listener of a node on another host, such as https://node.example:8646, for commands that
    /// administer it. By default they use the admin socket in the home.
    #[arg(long, global = true, value_name = "URL")]
    #[cfg(node)]
    pub(crate) admin_api: Option<String>,
    /// PEM file with the client certificate for --admin-api. The file with its private key has the same name, but
    /// ends in .key.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cert: Option<PathBuf>,
    /// Format of the log. By default it is taken from the configuration, and a gateway writes text.
    #[arg(long, global = true, value_enum, value_name = "FORMAT")]
    #[cfg(node)]
    pub(crate) log_format: Option<palisade_node::config::LogFormat>,
    /// Log at debug level. Give it twice for trace level.
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    #[cfg(node)]
    pub(crate) verbose: u8,
    /// Name of the wallet or operator key that signs.
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) key: Option<String>,
    /// Read the password of the key from this file, which must have mode 0600.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Database of decisions and payments: a SQLite file, or a URL such as postgres://USER@HOST/NAME. The
    /// default is $PALISADE_DATABASE, else the testnet's, else $XDG_STATE_HOME/palisade/records.db.
    #[arg(long, global = true, value_name = "FILE|URL")]
    pub(crate) database: Option<String>,
    /// Read the password for PostgreSQL from this file, which must have mode 0600. The default is
    /// $PALISADE_DATABASE_PASSWORD_FILE.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) database_password_file: Option<PathBuf>,
    /// Name of the local testnet to use if there is no home directory.
    #[arg(long, global = true, value_name = "NAME", default_value = "default")]
    pub(crate) net: String,
    /// Output format. `jsonl` prints one JSON object for each event.
    #[arg(long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) output: Format,
    /// When to use colour. `auto` uses it on a terminal, unless NO_COLOR is set.
    #[arg(long, global = true, value_enum, default_value_t, value_name = "WHEN")]
    pub(crate) color: clap::ColorChoice,
    /// Do not show progress.
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
    /// Those of these options that the running command has declared.
    #[arg(skip)]
    pub(crate) declared: DeclaredOptions,
}

impl Global {
    /// Called by code that depends on an option, so that tests find a command whose help lacks it.
    /// Only they set the variable: a gap in the help must not stop a user's command.
    pub(crate) fn check_help_lists(&self, option: SharedOption) {
        if std::env::var_os("PALISADE_TEST_HELP").is_some() {
            debug_assert!(
                self.declared.contains(option),
                "this command uses --{}: add it to its #[command(uses)]",
                option.name()
            );
        }
    }
}
