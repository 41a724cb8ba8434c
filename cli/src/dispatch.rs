//! Calls the command that the command line names.

use anyhow::Result;
use palisade_api::Exit;

use crate::cli::Command;
#[cfg(node)]
use crate::cli::OperatorCommand;
use crate::client::checkpoint::WithCheckpoint;
use crate::context::Context;
use crate::{cmd, help};

/// Runs a command and returns its exit code.
pub(crate) fn run(command: Command, context: &Context) -> Result<Exit> {
    match command {
        Command::Run(args) => cmd::run::run(context, &args),
        Command::Init(args) => cmd::init::run(context, &args),
        Command::Keys(command) => cmd::keys::run(context, &command),
        Command::Gov(group) => run_group(context, &group, cmd::gov::run),
        Command::Member(group) => run_group(context, &group, cmd::member::run),
        Command::Job(group) => run_group(context, &group, cmd::job::run),
        Command::Model(group) => run_group(context, &group, cmd::model::run),
        Command::Gateway(args) => cmd::gateway::run(context, &args),
        Command::Account(group) => run_group(context, &group, cmd::account::run),
        Command::Decisions(command) => cmd::decisions::run(context, &command),
        Command::Database(command) => cmd::database::run(context, &command),
        Command::Proof(command) => cmd::proof::run(context, &command),
        Command::Verify(args) => cmd::verify::run(context, &args),
        Command::Audit(args) => cmd::audit::run(context, &args),
        Command::Chain(group) => run_group(context, &group, cmd::chain::run),
        #[cfg(node)]
        Command::Operator(command) => run_operator(command, context),
        Command::Explain(args) => cmd::explain::run(context, &args),
        Command::Completions(args) => cmd::completions::run(context, &args, help::command()),
        Command::Man(args) => cmd::man::run(context, &args, help::command()),
    }
}

fn run_group<C: clap::Subcommand>(
    context: &Context,
    group: &WithCheckpoint<C>,
    run: fn(&Context, &C) -> Result<Exit>,
) -> Result<Exit> {
    run(&context.with_checkpoint(&group.checkpoint)?, &group.command)
}

#[cfg(node)]
fn run_operator(command: OperatorCommand, context: &Context) -> Result<Exit> {
    match command {
        OperatorCommand::Found(args) => cmd::found::run(context, &args),
        OperatorCommand::Join(args) => cmd::join::run(context, &args),
        OperatorCommand::Node(command) => cmd::node::run(context, command),
        OperatorCommand::Status(args) => cmd::status::run(context, &args),
        OperatorCommand::Validator(group) => run_group(context, &group, cmd::validator::run),
        OperatorCommand::Testnet(command) => cmd::testnet::run(context, command),
        OperatorCommand::Demo(command) => cmd::testnet::demo(context, command),
    }
}
