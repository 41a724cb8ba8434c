//! `palisade stake …`: delegates stake to validators.

use anyhow::Result;
use clap::Subcommand;
use palisade_api::amount::{format_pal, format_rate, parse_amount};
use palisade_api::delegations::Delegation;
use palisade_api::duration::format_duration;
use palisade_api::governance::Deadline;
use palisade_api::validators::{Unbonding, Validator, ValidatorState};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::KeyRole;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::tx::{Bond, ClaimRewards, TxBody, Unbond};
use palisade_protocol::units::Amount;

use super::Context;
use super::account::address_of;
use super::chain::list_lines;
use super::gov::describe_deadline;
use super::sender::{Sender, SenderArgs};
use super::stake_preview::ForceArgs;
use crate::client::node_client::NodeClient;

const SCHEMA: &str = "palisade.stake/1";

#[derive(Subcommand, Debug)]
pub(crate) enum StakeCommand {
    /// Delegate stake. It shares the validator's block rewards, and any slash for double signing.
    Bond {
        /// Id of the validator, palval1...; on a local chain also its moniker.
        validator: String,
        /// Amount to delegate, such as 100PAL.
        #[arg(value_parser = parse_amount)]
        amount: u64,
        #[command(flatten)]
        force: ForceArgs,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Withdraw stake. It earns nothing, and remains slashable until the unbonding period ends.
    Unbond {
        /// Id of the validator.
        validator: String,
        #[command(flatten)]
        args: UnbondArgs,
    },
    /// Pay out the rewards of a delegation. Bond and unbond do that too.
    Claim {
        /// Id of the validator.
        validator: String,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Show the delegations of an account, with their rewards and what is unbonding.
    Show {
        /// Address of the account; by default that of this home's key.
        account: Option<String>,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct UnbondArgs {
    /// Amount to withdraw, such as 100PAL.
    #[arg(value_parser = parse_amount, required_unless_present = "all")]
    amount: Option<u64>,
    /// Withdraw all. A validator whose operator withdraws all its stake exits.
    #[arg(long, conflicts_with = "amount")]
    all: bool,
    #[command(flatten)]
    force: ForceArgs,
    #[command(flatten)]
    pub(super) sender: SenderArgs,
}

pub(crate) fn run(context: &Context, command: &StakeCommand) -> Result<Exit> {
    let node = &context.node_client()?;
    let delegator = |args| Sender::with_role(context, node, args, KeyRole::Wallet);
    match command {
        StakeCommand::Bond { validator, amount, force, sender } => {
            let row = find_validator(node, validator)?;
            context.output.progress(&validator_lines(&row));
            let params = node.chain()?.genesis.params;
            context.output.progress(&format!(
                "a slash for double signing reaches this stake too; unbonding takes at least {}",
                format_duration(params.unbonding_ms.0)
            ));
            let sender = delegator(sender)?;
            let body = TxBody::Bond(Bond { validator: row.id, amount: Amount(*amount) });
            force.check(context, node, &sender, &body)?;
            sender.send_one(SCHEMA, &body)
        }
        StakeCommand::Unbond { validator, args } => {
            let (validator, sender) =
                (find_validator(node, validator)?.id, delegator(&args.sender)?);
            sender.send_one(SCHEMA, &unbond(context, node, &sender, validator, args)?)
        }
        StakeCommand::Claim { validator, sender } => {
            let (validator, sender) = (find_validator(node, validator)?.id, delegator(sender)?);
            sender.send_one(SCHEMA, &claim(context, node, &sender, validator)?)
        }
        StakeCommand::Show { account } => {
            let list = node.transport.delegations(&address_of(node, account.as_deref())?)?;
            let validators = node.transport.validators()?.validators;
            context.output.document(&list, || {
                list_lines(&list.delegations, |row| delegation_lines(row, &validators))
            });
            Ok(Exit::Ok)
        }
    }
}

/// The validator with this id. Anybody can take any moniker, so one counts only on a local chain.
pub(super) fn find_validator(node: &NodeClient, name: &str) -> Result<Validator> {
    if name.starts_with("palval1") {
        return Ok(node.transport.validator(name)?.validator);
    }
    let mut rows = node.transport.validators()?.validators;
    rows.retain(|row| row.moniker == name);
    match rows.pop() {
        Some(row) if rows.is_empty() && node.chain()?.genesis.is_local() => Ok(row),
        _ => Err(Problem::new(ErrorCode::ValidatorUnknown, name)
            .hint("Give its id, because anybody can take any moniker: palisade chain validators.")
            .into()),
    }
}

pub(super) fn unbond(
    context: &Context,
    node: &NodeClient,
    sender: &Sender<'_>,
    validator: ValidatorId,
    args: &UnbondArgs,
) -> Result<TxBody> {
    node.transport.wait_until_ready()?;
    let shares =
        node.transport.shares_worth(&sender.address(), validator, args.amount.map(Amount))?;
    let body = TxBody::Unbond(Unbond { validator, shares });
    args.force.check(context, node, sender, &body)?;
    Ok(body)
}

pub(super) fn claim(
    context: &Context,
    node: &NodeClient,
    sender: &Sender<'_>,
    validator: ValidatorId,
) -> Result<TxBody> {
    if let Some(row) = node.transport.delegation(&sender.address(), validator)? {
        context.output.progress(&format!("rewards so far: {}", format_pal(row.rewards.0)));
    }
    Ok(TxBody::ClaimRewards(ClaimRewards { validator }))
}

pub(super) fn describe_commission(row: &Validator) -> String {
    let increase = row.commission_increase.as_ref().map(|next| {
        format!(" ({} from {})", format_rate(next.rate_bps), describe_deadline(&next.from))
    });
    format_rate(row.commission_bps) + &increase.unwrap_or_default()
}

pub(super) fn describe_unbonding(entry: &Unbonding) -> String {
    let matures = describe_deadline(&Deadline { height: entry.matures, time_ms: entry.matures_ms });
    format!("{}, paid out from {matures} on", format_pal(entry.amount.0))
}

fn heading(row: &Validator) -> String {
    let held = row.held_slashes.iter().map(|slash| {
        let bearer = if slash.job.is_some() { "its operator's stake" } else { "all stake" };
        format!(", with a held slash of {} from {bearer}", format_pal(slash.amount.0))
    });
    format!(
        "{} {}\n  the validator is {}{}; commission {}",
        row.label(),
        row.id.to_text(),
        row.state,
        held.collect::<String>(),
        describe_commission(row)
    )
}

pub(super) fn validator_lines(row: &Validator) -> String {
    let [stake, own, power] = [row.stake, row.self_bond, row.power].map(|it| format_pal(it.0));
    let limit = row
        .delegation_limit
        .map(|limit| format!("; delegation limit {}", format_pal(limit.0)))
        .unwrap_or_default();
    let vote =
        row.last_vote.map_or_else(|| "no recent vote".to_owned(), |at| format!("voted at {at}"));
    let jobs = match row.state {
        ValidatorState::Active => format!("; for jobs: {}", row.availability.state),
        _ => String::new(),
    };
    format!(
        "{}\n  stake {stake} ({power} voting, {own} the operator's){limit}\n  \
         {vote}; {} of its last 20 turns missed{jobs}",
        heading(row),
        row.missed_turns
    )
}

fn delegation_lines(row: &Delegation, validators: &[Validator]) -> String {
    let validator = validators.iter().find(|validator| validator.id == row.validator);
    let mut lines = vec![
        validator.map_or_else(|| row.validator.to_text(), heading),
        format!("  stake {}, rewards {}", format_pal(row.stake.0), format_pal(row.rewards.0)),
    ];
    lines.extend(
        row.unbonding.iter().map(|entry| format!("  unbonding {}", describe_unbonding(entry))),
    );
    if row.stake > Amount::ZERO && validator.is_some_and(|it| it.state != ValidatorState::Active) {
        lines.push(format!(
            "  this stake earns nothing, and stays until: palisade stake unbond {} --all",
            row.validator.to_text()
        ));
    }
    lines.join("\n")
}
