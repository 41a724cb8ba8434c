//! The binary `palisade`: the node, the command line client, the gateway and the helper processes.
//!
//! ```text
//! main -> modes (launcher, runner, probe, supervisor)     helper processes, matched first
//!      -> cli -> cmd/<verb> -> SDK, node or testnet       parse, call a library, print
//! ```
//! Invariants: the helper `modes` run before anything else is set up. Stdout carries data only. A
//! secret never appears in an argument, the environment or a log.
//!
//! Code under `cfg(node)` needs Linux; see `build.rs`.
#![forbid(unsafe_code)]
// The doc comments of options are the text of `--help`, which is not Markdown.
#![allow(rustdoc::bare_urls, rustdoc::invalid_html_tags)]

mod answers;
mod cli;
mod client;
mod cmd;
mod context;
mod dispatch;
mod global_options;
mod help;
mod jobs;
mod lifetime;
mod local;
#[cfg(all(test, node))]
mod mentions;
mod models;
#[cfg(node)]
mod modes;
#[cfg(node)]
mod operator;
mod output;
mod page;
mod proofs;
#[cfg(all(test, node))]
mod reference;
mod release;
mod scratch;
mod shared_options;
mod suggestions;
mod text;
mod transactions;
mod usage;

use std::ffi::OsString;
use std::process::ExitCode;

// Linking it is all that it needs.
use palisade_no_nss as _;

use crate::context::Context;

#[global_allocator]
static ALLOCATOR: palisade_heap::Allocator = palisade_heap::Allocator;

fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    #[cfg(node)]
    {
        if let Some(code) = modes::run(&args) {
            return code;
        }
        // Inherited sockets are found by their descriptors, so take them before any file is opened.
        operator::sockets::take_sockets();
        modes::set_process_name(&args);
    }
    let cli = match usage::parse(&args) {
        Ok(cli) => cli,
        Err(error) if usage::asks_for_json_version(&error, &args) => {
            release::print_version();
            return ExitCode::SUCCESS;
        }
        Err(error) => return usage::report(&error, &args),
    };
    // In the gateway, a panic ends only its request.
    #[cfg(node)]
    if !matches!(cli.command, cli::Command::Gateway(_)) {
        palisade_node::panic::install();
    }
    // Progress messages are plain text, which a collector of JSON lines could not read.
    #[cfg(node)]
    let cli = {
        let mut cli = cli;
        cli.global.quiet |= matches!(cli.command, cli::Command::Gateway(_))
            && matches!(cli.global.log_format, Some(palisade_node::config::LogFormat::Json));
        cli
    };
    output::set_color(cli.global.color);
    if !cli.global.quiet {
        palisade_terminal::show_progress();
    }
    let context = Context::new(cli.global);
    let exit = match dispatch::run(cli.command, &context) {
        Ok(exit) => exit,
        Err(error) => {
            let problem = context.home.explain_denial(crate::output::from_error(&error));
            context.output.problem(&problem)
        }
    };
    ExitCode::from(exit.code())
}
