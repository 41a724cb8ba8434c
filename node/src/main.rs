//! The binary `palisade`: the node, the command line client and the internal helper processes.
//!
//! ```text
//! main -> modes (launcher, runner, probe, supervisor)        helper processes, matched first
//!      -> cli -> cmd/<verb> -> client -> a node's HTTP API   client commands
//!             -> cmd/node   -> run -> actors, storage, net, sandbox
//!                                  -> api, metrics           read state, submit transactions
//! ```
//! Reading order: [`exit`] and [`problem`] (exit codes and errors), [`config`], [`home`], [`keys`],
//! then [`cli`] and `cmd/`, or `run/` and `api/`.
//!
//! Invariants: the helper `modes` run before anything else is set up. Stdout carries data only. A
//! secret never appears in an argument, the environment or a log. An API request cannot end the
//! process.
//!
//! The crate `ledger` has the rules of the chain, `consensus` the BFT agreement, and `actors` the
//! work of a running validator.

mod admin;
mod amount;
mod api;
mod auth;
mod cli;
mod client;
mod clock;
mod cmd;
mod config;
mod estimate;
mod exit;
mod firewall;
mod global_options;
mod heap;
mod history;
mod home;
mod keys;
mod modes;
mod output;
mod pages;
mod panic;
mod peer_id;
mod printable;
mod problem;
mod receipt;
mod run;
mod tls;
mod usage;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Parser as _;

use crate::cli::Cli;
use crate::cmd::Context;

fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    if let Some(code) = modes::run(&args) {
        return code;
    }
    // Inherited sockets are found by their descriptors, so take them before any file is opened.
    cmd::node::take_sockets();
    modes::set_process_name(&args);
    panic::install();
    let cli = match Cli::try_parse_from(&args) {
        Ok(cli) => cli,
        Err(error) if cli::asks_for_json_version(&error, &args) => {
            cli::print_version();
            return ExitCode::SUCCESS;
        }
        Err(error) => return usage::report(&error, &args),
    };
    let context = Context::new(cli.global);
    let exit = match cmd::run(cli.command, &context) {
        Ok(exit) => exit,
        Err(error) => {
            let problem = context.home.explain_denial(problem::from_error(&error));
            context.output.problem(&problem)
        }
    };
    ExitCode::from(exit.code())
}
