//! The command line of `palisade`. The commands are implemented in `cmd/`, except for `testnet` and
//! `demo`, which the `testnet` crate provides.

use clap::{Parser, Subcommand};

use crate::client::checkpoint::WithCheckpoint;
use crate::cmd;
use crate::global_options::Global;
#[cfg(node)]
use crate::shared_options::SharedOption::{AdminApi, Api, Config};
use crate::shared_options::{
    ACCOUNT, CHAIN, DATABASE, DeclareOptions as _, HOME, HTTPS, LOG_FORMAT, NODE, PASSWORD, PAYMENT,
};
#[cfg(node)]
use crate::shared_options::{ADMIN, CONFIG, KEY};

/// The parser. Its help texts are shown through [`crate::help`].
#[derive(Parser, Debug)]
#[command(name = "palisade", version)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Get a model's verified answer from the network.
    ///
    /// Imports and registers the model if necessary, pays for a job, verifies the answer, and records it
    /// with its proof in the database. Only the nodes that handle the job see requests and answers. On an open
    /// chain, the model becomes public. A file is checked whole before anything is paid. If its rows have references,
    /// running it again resumes it after an interruption.
    #[command(uses = &[PAYMENT])]
    Run(Box<cmd::run::RunArgs>),
    /// Create the home directory of a client or a node.
    #[command(uses = &[HOME, HTTPS])]
    Init(cmd::init::InitArgs),
    /// Create, import and export keys.
    #[command(subcommand, uses = &[HOME, PASSWORD])]
    Keys(cmd::keys::KeysCommand),
    /// Propose changes to the chain, vote on them, or pause jobs.
    #[command(uses = &[PAYMENT])]
    Gov(WithCheckpoint<cmd::gov::GovCommand>),
    /// Invite, admit, fund and expel members, and manage their wallets.
    #[command(uses = &[PAYMENT])]
    Member(WithCheckpoint<cmd::member::MemberCommand>),
    /// Show, follow and cancel jobs, and save their proofs.
    #[command(uses = &[PAYMENT])]
    Job(WithCheckpoint<cmd::job::JobCommand>),
    /// Import, list, publish and remove models.
    Model(WithCheckpoint<cmd::model::ModelCommand>),
    /// Serve verified answers to OpenAI clients and others.
    ///
    /// Serves imported models through the APIs of OpenAI, Hugging Face and Cohere, and the Open Inference
    /// Protocol. Every answer is a paid job, and is verified before it is returned. Without a home, this
    /// uses the testnet in the working directory and its development account.
    #[command(uses = &[PAYMENT, LOG_FORMAT])]
    Gateway(Box<cmd::gateway::GatewayArgs>),
    /// Show balances, send PAL, and sign transactions offline.
    #[command(uses = &[NODE, ACCOUNT])]
    Account(WithCheckpoint<cmd::account::AccountCommand>),
    /// Find, show, save, export, import and erase recorded decisions.
    #[command(subcommand, uses = &[CHAIN, DATABASE])]
    Decisions(cmd::decisions::DecisionsCommand),
    /// Inspect, migrate and back up the database of decisions.
    #[command(subcommand, uses = &[CHAIN, DATABASE])]
    Database(cmd::database::DatabaseCommand),
    /// Prepare a proof for its recipient.
    #[command(subcommand)]
    Proof(cmd::proof::ProofCommand),
    /// Verify a proof, and show which model gave which answer.
    #[command(uses = &[HTTPS])]
    Verify(Box<cmd::verify::VerifyArgs>),
    /// Check that an export has every decision of a period.
    ///
    /// The chain records every job of a member, so an audit finds what an export leaves out, jobs with other
    /// models, and cases that got differing decisions. The records of the period come from any node: that of
    /// --api, else of your home, else of --checkpoint. They are verified against the checkpoint.
    #[command(uses = &[NODE])]
    Audit(Box<cmd::audit::AuditArgs>),
    /// Inspect the chain, publish its history, or create a genesis.
    #[command(uses = &[NODE])]
    Chain(WithCheckpoint<cmd::chain::ChainCommand>),
    #[cfg(node)]
    #[command(flatten)]
    Operator(OperatorCommand),
    /// Explain an error code and what to do about it.
    Explain(cmd::explain::ExplainArgs),
    /// Print a completion script for a shell.
    Completions(cmd::completions::CompletionsArgs),
    /// Write a manual page for every command. The release packages contain them.
    #[command(hide = true)]
    Man(cmd::man::ManArgs),
}

/// The commands that run or administer a node, and therefore need Linux.
#[cfg(node)]
#[derive(Subcommand, Debug)]
pub(crate) enum OperatorCommand {
    /// Start a new chain, with this host as its first validator.
    ///
    /// Creates the keys and the genesis, starts the node, and prints an invitation. It can be interrupted and
    /// repeated.
    #[command(uses = &[HOME, KEY, DATABASE], reads_unlisted = &[Config, Api, AdminApi])]
    Found(cmd::found::FoundArgs),
    /// Make this host a validator of the chain to which you are invited.
    ///
    /// Creates the keys, starts the node, and prints your application. It bonds the stake once the members
    /// have voted and the money is there, which on a members' chain comes with the vote. The node then fetches the
    /// models, and gets voting power. The command can be interrupted and repeated.
    ///
    /// Without an invitation, it only registers a node that you have set up by hand, which also works with an
    /// operator key that is offline. If this home lacks the node's keys, it registers the node that it reaches
    /// through the admin socket or --admin-api.
    #[command(uses = &[PAYMENT, ADMIN])]
    Join(cmd::join::JoinArgs),
    /// Run, check and maintain a node and its workers.
    #[command(subcommand, uses = &[CONFIG])]
    Node(cmd::node::NodeCommand),
    /// Show whether the node is in sync and able to earn.
    ///
    /// The options also show a validator as the chain has it, the node's peers, and its remote signer.
    #[command(uses = &[NODE, ADMIN, ACCOUNT])]
    Status(cmd::status::StatusArgs),
    /// Manage a validator's stake, keys and earnings.
    #[command(uses = &[PAYMENT])]
    Validator(WithCheckpoint<cmd::validator::ValidatorCommand>),
    /// Start and manage a test network on this machine.
    #[command(subcommand)]
    Testnet(palisade_testnet::cli::TestnetCommand),
    /// Watch a testnet handle jobs, faults and cheating validators.
    #[command(hide = !cfg!(feature = "byzantine"))]
    Demo(palisade_testnet::cli::DemoCommand),
}

#[cfg(test)]
mod tests {
    /// Codes whose remedy is not a `palisade` command.
    const NO_COMMAND: [&str; 33] = [
        "api.content_type",
        "api.cross_site",
        "api.head_too_large",
        "api.length_required",
        "api.method",
        "api.not_found",
        "api.rate",
        "auth.bad_signature",
        "auth.expired",
        "auth.form",
        "auth.node",
        "auth.replay",
        "auth.required",
        "auth.role",
        "file.exists",
        "file.unreadable",
        "halt.doppelganger",
        "halt.fork",
        "halt.invariant",
        "halt.own_evidence",
        "halt.sign_state",
        "internal",
        "key.bomb",
        "key.mode",
        "key.password",
        "key.password_missing",
        "mempool.full",
        "mempool.superseded",
        "model.private",
        "model.refused",
        "records.claimed",
        "testnet.left_out",
        "tx.too_long",
    ];

    /// Goal: hints contain commands that exist.
    #[test]
    fn hints_name_existing_commands() {
        use clap::CommandFactory as _;
        let mut root = super::Cli::command();
        root.build();
        for code in palisade_api::ErrorCode::DESCRIBED {
            let named: Vec<&str> = code.info().hint.split("palisade ").skip(1).collect();
            assert_eq!(named.is_empty(), NO_COMMAND.contains(&code.as_str()), "{code}");
            for text in named {
                let plain = |word: &'static str| word.trim_matches(|c| ".,;:`)".contains(c));
                let mut words = text.split(' ').map(plain);
                let mut command = &root;
                // Follow subcommands until an argument, an option or the last command.
                while command.has_subcommands() {
                    let word = words.next().unwrap_or_default();
                    if word.starts_with("--") || word == "COMMAND" {
                        break;
                    }
                    let found = command.find_subcommand(word);
                    command = found.unwrap_or_else(|| panic!("{code}: palisade {text}"));
                }
            }
        }
    }
}
