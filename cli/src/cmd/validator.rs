//! `palisade validator …`: manages a validator's stake, keys and earnings.

mod earnings;
mod replace_operator;
mod rotate;

use std::time::Duration;

use anyhow::Result;
use clap::{ArgGroup, Subcommand};
use palisade_api::amount::parse_amount;
use palisade_api::validators::{Validator, ValidatorState};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_clock::Deadline;
use palisade_keystore::KeyRole;
use palisade_operating::Frontend as _;
use palisade_operating::registration::{self, check_synced, not_operator};
use palisade_operating::rotation::OldHost;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::tx::{Bond, ChangePeer, Registrant, SetPayout, TxBody, Unbond};
use palisade_protocol::units::Amount;
use palisade_sdk::faulty_node;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::shared_options::{ACCOUNT, ADMIN, DeclareOptions as _, NODE, PAYMENT};
use crate::transactions::address::address_of;
use crate::transactions::sender::{SenderArgs, SendingAccount};
use crate::transactions::stake_preview::ForceArgs;

const SCHEMA: &str = "palisade.validator/1";
/// Bounds the time that a false nonce costs [`has_registered`], to seconds.
const NONCES_SEARCHED: u64 = 10_000_000;

#[derive(Subcommand, Debug)]
pub(crate) enum ValidatorCommand {
    /// Add to the stake of this home's validator.
    Bond {
        /// Amount to add, such as 100PAL.
        #[arg(value_parser = parse_amount)]
        amount: u64,
        #[command(flatten)]
        force: ForceArgs,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Withdraw stake. It remains slashable until the unbonding period ends.
    ///
    /// What remains must be at least the minimum bond, or nothing.
    Unbond(UnbondArgs),
    /// Replace the consensus and session keys with new ones from the running node or its signer.
    #[command(uses = &[PAYMENT, ADMIN])]
    Rotate(RotateArgs),
    /// Change the account that gets the earnings, or the operator key.
    Update(UpdateArgs),
    /// Export the earnings and slashes of an operator as CSV, summed by day.
    #[command(uses = &[NODE, ACCOUNT])]
    Earnings(earnings::EarningsArgs),
}

#[derive(clap::Args, Debug)]
pub(crate) struct RotateArgs {
    /// Replace only this key. `peer` generates no key: it publishes the peer id of the running
    /// node, after you have replaced its key file.
    #[arg(long, value_parser = ["consensus", "session", "peer"])]
    role: Option<String>,
    /// Move the operator's validator to this node and its new keys, after its host was lost.
    ///
    /// The validator keeps its stake. Its old keys count for nothing once the new ones take effect.
    #[arg(long, conflicts_with = "role")]
    takeover: bool,
    /// Take over even if the old host still votes, and the chain needs that vote.
    #[arg(long, requires = "takeover", conflicts_with = "role")]
    force: bool,
    #[command(flatten)]
    sender: SenderArgs,
}

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("change").required(true))]
pub(crate) struct UpdateArgs {
    /// Pay the validator's earnings to this account instead of the operator's.
    #[arg(long, value_name = "ADDRESS", group = "change")]
    payout: Option<String>,
    /// Replace the operator key by this one, from `palisade keys new --role operator`. Both keys sign.
    ///
    /// The validator keeps its id and its held slashes, and its stake belongs to the new key from then on.
    /// The balance of the old account does not move. With --unsigned, run `palisade account sign` first with
    /// the new key and then with the old one; otherwise both must be in this home.
    #[arg(long, value_name = "ADDRESS", group = "change")]
    operator: Option<Address>,
    /// With --operator: do not ask for confirmation.
    #[arg(long, conflicts_with = "payout")]
    yes: bool,
    #[command(flatten)]
    sender: SenderArgs,
}

#[derive(clap::Args, Debug)]
pub(crate) struct UnbondArgs {
    /// Amount to withdraw, such as 100PAL.
    #[arg(value_parser = parse_amount, required_unless_present = "all")]
    amount: Option<u64>,
    /// Withdraw all stake. The validator then exits for good.
    #[arg(long, conflicts_with = "amount")]
    all: bool,
    #[command(flatten)]
    force: ForceArgs,
    #[command(flatten)]
    sender: SenderArgs,
}

pub(crate) fn run(context: &Context, command: &ValidatorCommand) -> Result<Exit> {
    let node = &context.node_client()?;
    let operator = |args| SendingAccount::with_role(context, node, args, KeyRole::Operator);
    match command {
        ValidatorCommand::Rotate(args) if args.takeover => {
            check_synced(&node.transport)?;
            let old_host = if args.force { OldHost::Replace } else { OldHost::KeepIfNeeded };
            rotate::take_over(context, node, &operator(&args.sender)?, old_host)
        }
        ValidatorCommand::Rotate(args) if args.role.as_deref() == Some("peer") => {
            let operator = operator(&args.sender)?;
            operator.send_one(SCHEMA, &change_peer(context, node, &operator)?)
        }
        ValidatorCommand::Rotate(args) => {
            rotate::rotate(context, &operator(&args.sender)?, args.role.as_deref())
        }
        ValidatorCommand::Bond { amount, force, sender } => {
            let operator = operator(sender)?;
            operated_validator(node, &operator)?;
            let body = TxBody::Bond(Bond { amount: Amount(*amount) });
            force.check(context, node, &operator, &body)?;
            operator.send_one(SCHEMA, &body)
        }
        ValidatorCommand::Unbond(args) => {
            let operator = operator(&args.sender)?;
            let stake = operated_validator(node, &operator)?.stake;
            let body = TxBody::Unbond(Unbond { amount: args.amount.map_or(stake, Amount) });
            args.force.check(context, node, &operator, &body)?;
            operator.send_one(SCHEMA, &body)
        }
        ValidatorCommand::Update(UpdateArgs { operator: Some(to), yes, sender, .. }) => {
            replace_operator::run(context, node, sender, *to, *yes)
        }
        ValidatorCommand::Update(args) => {
            let to = address_of(node, args.payout.as_deref())?;
            operator(&args.sender)?.send_one(SCHEMA, &TxBody::SetPayout(SetPayout { to }))
        }
        ValidatorCommand::Earnings(args) => earnings::run(context, node, args),
    }
}

/// The sender's validator; one that has exited only if it has no other.
fn operated_validator(node: &NodeClient, sender: &SendingAccount<'_>) -> Result<Validator> {
    node.transport.wait_until_ready()?;
    let operator = sender.address();
    let account = Registrant {
        chain: sender.chain.id,
        operator,
        nonce: node.transport.account(&operator)?.nonce,
    };
    let rows =
        node.transport.validators()?.validators.into_iter().filter(|row| row.operator == operator);
    match rows.max_by_key(|row| {
        !matches!(row.state, ValidatorState::Unbonding | ValidatorState::Tombstoned)
    }) {
        Some(row) if has_registered(row.id, &account) => Ok(row),
        Some(row) => check_operator(node, sender, row.id).map(|()| row),
        None => Err(not_operator(operator).into()),
    }
}

/// Whether an account has registered this validator before it came to its nonce. The id shows that, so a node
/// cannot pass off another's validator as the operator's own.
fn has_registered(id: ValidatorId, Registrant { chain, operator, nonce }: &Registrant) -> bool {
    (0..NONCES_SEARCHED.min(*nonce))
        .any(|earlier| ValidatorId::derive(chain, operator, earlier) == id)
}

/// Has the node prove that the sender has replaced the key that registered a validator.
fn check_operator(node: &NodeClient, sender: &SendingAccount<'_>, id: ValidatorId) -> Result<()> {
    let client = node.client(&sender.chain);
    let operator = sender.address();
    // A proof is one block older than the node's list.
    let idle = Duration::from_millis(sender.chain.genesis.params.idle_block_interval_ms.0);
    let deadline = Deadline::after(idle * 10);
    while client.operator_of(&id)? != Some(operator) {
        if deadline.passed() {
            return Err(faulty_node(format!("{operator} does not operate {}", id.to_text())).into());
        }
        std::thread::sleep(idle / 4);
    }
    Ok(())
}

/// The transaction that gives the operator's validator the peer id of the running node.
fn change_peer(
    context: &Context,
    node: &NodeClient,
    operator: &SendingAccount<'_>,
) -> Result<TxBody> {
    // The public API may be that of another node. Of the registration only the peer id is used, so
    // the nonce does not matter.
    let registrant =
        Registrant { chain: operator.chain.id, operator: operator.address(), nonce: 0 };
    let peer_id =
        registration::fetch(&context.signed_admin_api(operator.wallet())?, &registrant)?.peer_id;
    let validators = node.transport.validators()?.validators;
    if validators.iter().any(|row| row.operator == registrant.operator && row.peer_id == peer_id) {
        let text = format!("the chain has the node's peer id already: {peer_id}");
        let hint = "For a new one, stop the node, delete its file keys/peer-NAME.json, run palisade \
                    keys new --role peer, and start the node (docs/security/keys.md).";
        return Err(Problem::new(ErrorCode::TxInapplicable, text).hint(hint).into());
    }
    context.output.progress(&format!("new peer id: {peer_id}"));
    Ok(TxBody::ChangePeer(ChangePeer { peer_id }))
}
