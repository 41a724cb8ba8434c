//! `palisade chain show`: the state of the chain, its parameters, a block or a transaction.

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::blocks::Block;
use palisade_api::chain::ChainParams;
use palisade_api::duration::{format_blocks, format_duration};
use palisade_api::id_prefix::IdRange;
use palisade_api::txs::{Transaction, TransactionStatus};
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_home::ChainGenesis;
use palisade_protocol::digest::ChainId;
use palisade_protocol::params::Params;
use palisade_protocol::units::Height;
use serde::Serialize;

use super::key_value_lines;
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::output::from_error;
use crate::text::labelled_lines;
use crate::transactions::included::print_tx;

#[derive(clap::Args, Debug)]
pub(crate) struct ShowArgs {
    /// The height of a block, `latest`, or the id of a transaction or a block. Once a block has it, the first 8
    /// digits of an id are enough. A decimal number is read as a height if the chain has reached it.
    #[arg(value_name = "HEIGHT|latest|ID")]
    subject: Option<String>,
    /// Show who has access to the chain, and its current parameters.
    #[arg(long, conflicts_with_all = ["subject", "wait"])]
    params: bool,
    /// Wait until the transaction is included or can no longer be; the exit code tells whether it took effect.
    /// If it was sent from this user account and a node has lost it, it is resent.
    #[arg(long, requires = "subject")]
    wait: bool,
}

pub(super) fn run(context: &Context, args: &ShowArgs) -> Result<Exit> {
    let node = &context.node_client()?;
    match args.subject.as_deref() {
        None if args.params => print_params(context, node)?,
        None => {
            let chain = node.transport.chain()?;
            local_chain(node, chain.chain_id)?;
            context.output.document(&chain, || chain_lines(&chain));
        }
        Some(id) if args.wait => {
            if height_of(node, id)?.is_some() {
                let problem =
                    Problem::new(ErrorCode::Usage, "--wait is for a transaction, not a block");
                return Err(problem.hint("Leave out --wait.").into());
            }
            // Only an id or a prefix of one is safe in the path of a URL.
            IdRange::parse(id, ErrorCode::TxUnknown)?;
            let resumed = node.client_with_journal(&node.chain()?)?.resume(id);
            print_tx(context, &resumed.map_err(|problem| unless_job(node, id, problem))?);
        }
        Some(subject) => match height_of(node, subject)? {
            Some(height) => print_block(context, node, &node.transport.block(height)?)?,
            None => print_by_id(context, node, subject)?,
        },
    }
    Ok(Exit::Ok)
}

/// `None` if the text is to be read as an id. The beginning of an id can have only decimal digits.
fn height_of(node: &NodeClient, text: &str) -> Result<Option<Height>> {
    if text == "latest" {
        return Ok(Some(node.status()?.height));
    }
    let Ok(height) = text.parse().map(Height) else { return Ok(None) };
    let could_be_id = IdRange::parse(text, ErrorCode::TxUnknown).is_ok();
    let is_id = could_be_id && (text.starts_with('0') || height > node.status()?.height);
    Ok((!is_id).then_some(height))
}

/// If nothing has this id, the error is that of the transaction, because it says whether to pay again.
fn print_by_id(context: &Context, node: &NodeClient, id: &str) -> Result<()> {
    let problem = match look_up(node, id) {
        Ok(tx) => {
            print_tx(context, &tx);
            return Ok(());
        }
        Err(problem) if is_unknown_tx(&problem) => problem,
        Err(problem) => return Err(problem.into()),
    };
    match palisade_sdk::optional(node.transport.block_by_id(id))? {
        Some(block) => print_block(context, node, &block),
        None => Err(unless_job(node, id, problem).into()),
    }
}

fn is_unknown_tx(problem: &Problem) -> bool {
    matches!(problem.code, ErrorCode::TxUnknown | ErrorCode::TxInDoubt)
}

/// Replaces the error for an unknown transaction if the id is that of a job. The user might pay for it again.
fn unless_job(node: &NodeClient, id: &str, problem: Problem) -> Problem {
    if !is_unknown_tx(&problem) {
        return problem;
    }
    // The statement of a job outlives its description, and only `job watch` does with that.
    let has_statement = || match (id.parse(), node.chain()) {
        (Ok(job), Ok(chain)) => node.client(&chain).proven_job(&job).is_ok(),
        _ => false,
    };
    let hint = if node.transport.job(id).is_ok() {
        format!("palisade job show {id}")
    } else if has_statement() {
        format!("palisade job watch {id}")
    } else {
        return problem;
    };
    Problem::new(ErrorCode::Usage, format!("{id} is the id of a job, not of a transaction"))
        .hint(hint)
}

/// Looks up a transaction by its id or a prefix of it. One that the node does not know is an error.
fn look_up(node: &NodeClient, id: &str) -> Result<Transaction, Problem> {
    let found = node.transport.tx_with_job(id)?;
    if found.status != TransactionStatus::Unknown {
        return Ok(found);
    }
    Err(match node.chain().and_then(|chain| node.client_with_journal(&chain)) {
        Ok(client) => client.unknown_tx_error(&found),
        Err(_) => palisade_sdk::unknown_tx(&found),
    })
}

/// The ids of the block are computed from its encoding, and with a local genesis its commit certificate is
/// verified. A node that is syncing or has pruned blocks may lack the proof; that is reported on stderr. `round`
/// and `signers` are the node's word.
fn print_block(context: &Context, node: &NodeClient, block: &Block) -> Result<()> {
    let chain_id = node.status()?.chain_id;
    let chain = local_chain(node, chain_id)?;
    let contents = node.transport.block_contents(block, &chain_id)?;
    if let Some(chain) = chain
        && let Err(problem) = node.client(&chain).check_certified(&contents)
    {
        if matches!(problem.code, ErrorCode::ProofFalse | ErrorCode::ApiBadRequest) {
            return Err(problem.into());
        }
        let warning = "warning: the node gives no proof that this block was committed";
        context.output.progress(&format!("{warning}: {}", problem.code));
    }
    context.output.document(block, || key_value_lines(block));
    Ok(())
}

/// The output of `chain show --params`.
#[derive(Serialize)]
struct ParamsDocument {
    access: &'static str,
    #[serde(flatten)]
    values: ChainParams,
}

fn print_params(context: &Context, node: &NodeClient) -> Result<()> {
    let mut values = ChainParams { proof: None, ..node.transport.params()? };
    let access = match local_chain(node, node.status()?.chain_id)? {
        Some(chain) => {
            let verified = node.client(&chain).params()?.entries().into_iter();
            values.params = verified.map(|(name, value)| (name.to_owned(), value)).collect();
            chain.genesis.params.access
        }
        None => node.transport.members()?.access,
    };
    // A node of another release may have other parameters.
    let known = Params::from_entries(values.params.iter().map(|(name, value)| (&**name, *value)));
    let lines = values.params.iter().map(|(name, &value)| {
        let period = match &known {
            Ok(params) if name.ends_with("_blocks") || name.ends_with("_blocks_max") => {
                format!(" ({} on an idle chain)", format_blocks(value, params))
            }
            _ if name.ends_with("_ms") || name.ends_with("_ms_min") => {
                format!(" ({})", format_duration(value))
            }
            _ => String::new(),
        };
        format!("\n{:<24} {value}{period}", printable(name))
    });
    let text = format!("{:<24} {}{}", "access", access.name(), lines.collect::<String>());
    context.output.document(&ParamsDocument { access: access.name(), values }, || text);
    Ok(())
}

/// The chain of the home or the testnet, which must be the one that the node says it is on. `None`
/// if there is no local genesis file.
fn local_chain(node: &NodeClient, theirs: ChainId) -> Result<Option<ChainGenesis>> {
    match node.chain() {
        Ok(chain) if chain.id == theirs => Ok(Some(chain)),
        Ok(ChainGenesis { id, .. }) => {
            refuse!(
                ErrorCode::ChainOther,
                "the node is on chain {theirs}, this command is for {id}"
            )
        }
        Err(error) if from_error(&error).code == ErrorCode::HomeMissing => Ok(None),
        Err(error) => Err(error),
    }
}

fn chain_lines(chain: &palisade_api::chain::Chain) -> String {
    let mut lines = vec![
        ("chain_name", chain.chain_name.clone()),
        ("chain_id", chain.chain_id.to_string()),
        ("height", chain.height.to_string()),
        ("block_id", chain.block_id.to_string()),
        ("state_root", chain.state_root.to_string()),
    ];
    let totals = [("total", chain.total), ("genesis_supply", chain.genesis_supply)];
    let amounts = chain.compartments.entries().into_iter().chain(totals);
    lines.extend(amounts.map(|(name, amount)| (name, format_pal(amount.0))));
    labelled_lines(&lines)
}
