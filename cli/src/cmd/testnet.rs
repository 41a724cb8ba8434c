//! `palisade testnet` and `palisade demo`, which the crate `testnet` implements.

use anyhow::Result;
use palisade_api::Exit;
use palisade_testnet::cli::{DemoCommand, TestnetCommand};

use crate::context::Context;
use crate::output::Format;

/// Runs a `palisade testnet` command.
pub(crate) fn run(context: &Context, command: TestnetCommand) -> Result<Exit> {
    command.run(&testnet_context(context)).map(|()| Exit::Ok)
}

/// Runs the `palisade demo` command.
pub(crate) fn demo(context: &Context, command: DemoCommand) -> Result<Exit> {
    command.run(&testnet_context(context)).map(|()| Exit::Ok)
}

fn testnet_context(context: &Context) -> palisade_testnet::cli::Context {
    let output = match context.output.format {
        Format::Human => palisade_testnet::cli::Output::Human,
        Format::Json => palisade_testnet::cli::Output::Json,
        Format::Jsonl => palisade_testnet::cli::Output::JsonLines,
    };
    palisade_testnet::cli::Context { output, quiet: context.output.quiet }
}
