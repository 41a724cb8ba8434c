//! Command-line options that every `palisade` command accepts. Commands read them from
//! `Context::global`.

use std::path::PathBuf;

use clap::Args;

use crate::output::Format;

/// Options of every command.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Options of every command")]
pub(crate) struct Global {
    /// Home directory of the node, with its configuration, keys and data.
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
    /// Output format of the command.
    #[arg(long, global = true, value_enum, default_value_t, value_name = "FMT")]
    pub(crate) output: Format,
    /// When to colour a node's text log; auto: on a terminal, unless NO_COLOR is set.
    #[arg(long, global = true, value_enum, default_value_t = clap::ColorChoice::Auto)]
    #[cfg(node)]
    pub(crate) color: clap::ColorChoice,
    /// Log format of a node; taken from the configuration by default.
    #[arg(long, global = true, value_enum, value_name = "FMT")]
    #[cfg(node)]
    pub(crate) log_format: Option<palisade_node::config::LogFormat>,
    /// Print no progress messages on stderr.
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
    /// Make a node log at debug level; twice for trace level.
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    #[cfg(node)]
    pub(crate) verbose: u8,
    /// Name of the wallet or operator key that signs.
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) key: Option<String>,
    /// File with the password of the key, mode 0600.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Name of the testnet under ./palisade-testnet to use if there is no home.
    #[arg(long, global = true, value_name = "NAME", default_value = "default")]
    pub(crate) net: String,
}
