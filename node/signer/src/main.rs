//! `palisade-signer`: holds a validator's consensus keys and their watermark, apart from its node.
//!
//! ```text
//! server (TLS) -> one thread: service -> guard -> keys (files or PKCS#11) -> verify -> sign_state -> reply
//! ```
//! The rules are those of [`palisade_protocol::signing::Guard`]. No signature of a vote or proposal leaves
//! the process before the watermark that covers it is durable.
#![forbid(unsafe_code)]

mod commands;
mod config;
mod keys;
mod metrics;
mod owner;
mod server;
mod service;
mod sign_state;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use palisade_api::{ErrorCode, Problem};
use serde::Serialize;

/// Sign the votes of a Palisade validator on another host, with a key file or an HSM.
#[derive(Parser)]
#[command(name = "palisade-signer", version, disable_help_subcommand = true)]
struct Cli {
    /// Folder with signer.toml, the identity, the sign-state and key files.
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "PALISADE_SIGNER_HOME",
        default_value = "/var/lib/palisade-signer"
    )]
    home: PathBuf,
    /// Format of the output and of the log.
    #[arg(long, global = true, value_enum, default_value_t = Output::Human)]
    output: Output,
    #[command(subcommand)]
    command: commands::Command,
}

#[derive(Clone, Copy, ValueEnum)]
enum Output {
    Human,
    Json,
}

impl Output {
    fn print(self, document: &impl Serialize, human: &str) -> Result<(), Problem> {
        let text = match self {
            Self::Human => human.to_owned(),
            Self::Json => serde_json::to_string(document).map_err(internal)?,
        };
        writeln!(io::stdout(), "{text}").map_err(internal)
    }
}

fn internal(error: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::Internal, error)
}

fn main() -> ExitCode {
    let Cli { home, output, command } = Cli::parse();
    let log = tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .with_env_filter("palisade_signer=info");
    match output {
        Output::Human => log.init(),
        Output::Json => log.json().init(),
    }
    let Err(problem) = owner::switch_to(&home).and_then(|()| commands::run(&home, output, command))
    else {
        return ExitCode::SUCCESS;
    };
    match output {
        Output::Human => eprintln!("error: {problem}\nnext:  {}", problem.hint),
        Output::Json => eprintln!("{}", problem.to_json_line()),
    }
    ExitCode::from(problem.exit_code)
}
