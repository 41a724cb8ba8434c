//! `palisade validator …`: registers a validator and manages its stake and keys.

mod rotate;

use anyhow::Result;
use api::amount::{format_pal, parse_amount};
use api::{ErrorCode, Exit, Problem, refuse};
use clap::Subcommand;
use keystore::{KeyRole, file};
use node::home::Chain;
use node::keys::rotation;
use protocol::digest::{BlockId, ValidatorId};
use protocol::keys::Signature;
use protocol::tx::{Bond, Heartbeat, Registrant, TxBody, Unbond};
use protocol::units::{Amount, Height};
use protocol::vrf::VrfProof;
use serde_json::{Value, json};

use super::Context;
use super::account::included_tx_document;
use super::chain::key_value_lines;
use super::registration::{self, ValidatorKeys, check_self_bond};
use crate::admin;
use crate::client::node_client::NodeClient;
use crate::client::{number, text};

#[derive(Subcommand, Debug)]
pub(crate) enum ValidatorCommand {
    /// Register this home's node as a validator. Signed with the operator's key.
    ///
    /// If this home lacks the node's keys, the command registers the node that it reaches through
    /// the admin socket or --admin-api.
    Join {
        /// Initial stake, such as 1000PAL.
        #[arg(long, value_parser = parse_amount)]
        self_bond: u64,
        /// Display name of the validator; the configured moniker by default.
        #[arg(long)]
        moniker: Option<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show the validator's state, the reason for it and the next step.
    Status {
        /// Id of a validator; this node's own by default.
        id: Option<String>,
    },
    /// Add to the stake of this home's validator.
    Bond {
        /// Amount to add, such as 100PAL.
        #[arg(value_parser = parse_amount)]
        amount: u64,
    },
    /// Withdraw stake. It remains slashable until the unbonding period ends.
    Unbond {
        /// Amount to withdraw, such as 100PAL. A validator that withdraws all stake exits.
        #[arg(value_parser = parse_amount)]
        amount: u64,
    },
    /// Return from jail after the jail term. The node must be running.
    Unjail,
    /// Replace the consensus, session and VRF keys with new ones that the running node generates.
    Rotate {
        /// Replace only this key.
        #[arg(long, value_parser = ["consensus", "session", "vrf"])]
        role: Option<String>,
    },
}

pub(crate) fn run(context: &Context, command: &ValidatorCommand) -> Result<Exit> {
    let node = context.node_client()?;
    match command {
        ValidatorCommand::Status { id } => return status(context, &node, id.as_deref()),
        ValidatorCommand::Join { self_bond, moniker, yes } => {
            return join(context, &node, *self_bond, moniker.as_deref(), *yes);
        }
        ValidatorCommand::Rotate { role } => return rotate::run(context, &node, role.as_deref()),
        // The other commands each send one transaction, signed with the operator key.
        ValidatorCommand::Bond { .. }
        | ValidatorCommand::Unbond { .. }
        | ValidatorCommand::Unjail => {}
    }
    let chain = node.chain()?;
    let operator = node.signer(&chain, KeyRole::Operator)?;
    if let ValidatorCommand::Bond { amount } = command {
        let address = operator.key.public().address().to_string();
        let share = describe_share(&fetch_validators(&node)?, &address, *amount);
        context.output.progress(&share);
    }
    let body = match command {
        ValidatorCommand::Bond { amount } => TxBody::Bond(Bond { amount: Amount(*amount) }),
        ValidatorCommand::Unbond { amount } => TxBody::Unbond(Unbond { amount: Amount(*amount) }),
        _ => unjail_body(context, &operator)?,
    };
    let kind = body.kind().name();
    let (tx, included) = node.transact(&chain, &operator, |_| Ok(body.clone()))?;
    let document = included_tx_document("palisade.validator/1", &tx, &included);
    context.output.document(&document, || {
        format!("{kind} included at height {}", number(&included, "height"))
    });
    Ok(Exit::Ok)
}

/// Creates an `Unjail` transaction with a [`Heartbeat`]: the node's signatures of a recent block,
/// which prove that it is running.
fn unjail_body(context: &Context, operator: &palisade_sdk::Wallet) -> Result<TxBody> {
    let response = admin::post(context, Some(operator), "/v1/admin/heartbeat", &json!({}))?;
    let bytes = |key: &str| hex::decode(text(&response, key));
    let signature = |key: &str| -> Result<Signature> { Ok(Signature::from_slice(&bytes(key)?)?) };
    Ok(TxBody::Unjail(Heartbeat {
        height: Height(number(&response, "height")),
        block: BlockId(text(&response, "block").parse()?),
        consensus: signature("consensus")?,
        session: signature("session")?,
        vrf: VrfProof(bytes("vrf")?.as_slice().try_into()?),
    }))
}

/// Registers the node as a validator. The registration is created from the keys of this home, or
/// fetched from the running node if the home has no consensus key.
fn join(
    context: &Context,
    node: &NodeClient,
    self_bond: u64,
    moniker: Option<&str>,
    yes: bool,
) -> Result<Exit> {
    let chain = node.chain()?;
    let status = node.api.status()?;
    if text(&status["sync"], "state") != "synced" {
        refuse!(ErrorCode::CheckSync, "the node is {}", text(&status["sync"], "state"));
    }
    check_self_bond(self_bond, &chain.genesis.params, "palisade validator join")?;
    let operator = node.signer(&chain, KeyRole::Operator)?;
    let configured_moniker =
        context.home.load_config(context.global.config.as_deref())?.config.node.moniker;
    let address = operator.key.public().address().to_string();
    let share = describe_share(&fetch_validators(node)?, &address, self_bond);
    context.output.progress(&share);
    confirm_risks(context, &chain, self_bond, yes)?;
    let keys = ValidatorKeys::find(context)?;
    // The validator's id and the proofs of possession depend on the nonce, which `transact` picks.
    let mut id = None;
    let (tx, included) = node.transact(&chain, &operator, |nonce| {
        let registrant =
            Registrant { chain: chain.id, operator: operator.key.public().address(), nonce };
        id = Some(ValidatorId::derive(&chain.id, &registrant.operator, nonce));
        let mut body = match &keys {
            Some(keys) => keys.register(&registrant, &configured_moniker, self_bond),
            None => registration::fetch(context, &operator, &registrant)?,
        };
        body.moniker = moniker.map_or(body.moniker, str::to_owned);
        body.self_bond = Amount(self_bond);
        Ok(TxBody::RegisterValidator(body))
    })?;
    let mut document = included_tx_document("palisade.validator-join/1", &tx, &included);
    document["validator"] = json!(id.map(|id| id.to_text()));
    context.output.document(&document, || {
        format!(
            "{} registered at height {}\nnext: palisade validator status",
            text(&document, "validator"),
            number(&included, "height")
        )
    });
    Ok(Exit::Ok)
}

fn fetch_validators(node: &NodeClient) -> Result<Vec<Value>> {
    let list = node.api.get("/v1/validators")?;
    Ok(list["validators"].as_array().cloned().unwrap_or_default())
}

/// Describes the share of the voting power that an operator's validator would have after adding
/// `bond`. Adds a warning at 25 % or more: blocks need more than two thirds of the power, so an
/// outage of such a validator leaves little margin.
fn describe_share(validators: &[Value], operator: &str, bond: u64) -> String {
    let (mut own, mut others) = (u128::from(bond), 0_u128);
    for row in validators {
        if text(row, "operator") == operator {
            own += u128::from(number(row, "stake"));
        } else if text(row, "state") == "active" {
            others += u128::from(number(row, "active_stake"));
        }
    }
    let percent = own * 100 / (own + others).max(1);
    let line = format!("this validator would hold {percent} % of the power");
    if own * 4 < own + others {
        return line;
    }
    format!(
        "{line}\nwarning: that is a quarter or more; the chain halts whenever validators with \
         a third of the power are offline"
    )
}

/// Prints the risks and, without `--yes`, asks for confirmation.
fn confirm_risks(context: &Context, chain: &Chain, self_bond: u64, yes: bool) -> Result<()> {
    use std::io::IsTerminal as _;
    let params = &chain.genesis.params;
    context.output.progress(&format!(
        "bond {}; double signing costs 5 % of the stake and bans the validator for good; a wrong \
         result in a committee costs 5 % of the stake, or the stake locked for that job if that \
         is more, and jails the validator; unbonding takes {} blocks",
        format_pal(self_bond),
        params.unbonding_blocks
    ));
    if yes {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        refuse!(ErrorCode::ApiBadRequest, "not a terminal: confirm with --yes");
    }
    context.output.progress("type yes to continue:");
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    if line.trim() != "yes" {
        refuse!(ErrorCode::ApiBadRequest, "not confirmed; nothing was sent");
    }
    Ok(())
}

fn status(context: &Context, node: &NodeClient, id: Option<&str>) -> Result<Exit> {
    let status = node.api.status()?;
    let id = match id {
        Some(id) => Some(id.to_owned()),
        None => own_id(context, node, &status)?,
    };
    let Some(id) = id else {
        let text = "this node's keys belong to no validator";
        return Err(Problem::new(ErrorCode::CheckRegistered, text).exit(Exit::NotFound).into());
    };
    let mut value = node.api.get(&format!("/v1/validators/{id}"))?;
    value["schema"] = json!("palisade.validator-status/1");
    value["next"] = json!(next_step(&value, number(&status, "height")));
    context.output.document(&value, || key_value_lines(&value));
    Ok(Exit::Ok)
}

/// The id of this home's validator, or of the queried node's if the home has no consensus key.
fn own_id(context: &Context, node: &NodeClient, status: &Value) -> Result<Option<String>> {
    let dir = context.home.keys_dir();
    let keys = file::list(&dir)?;
    let Some(current) = keys.iter().find(|key| key.label.role == KeyRole::Consensus) else {
        return Ok(status["validator"].as_str().map(str::to_owned));
    };
    // During a key rotation, the chain lists the new key shortly before the node replaces the old
    // key file, so look for both keys.
    let next = rotation::find_next(&dir, KeyRole::Consensus)?;
    let rows = fetch_validators(node)?;
    let is_own = |row: &&Value| {
        let mut keys = std::iter::once(current).chain(&next);
        keys.any(|key| text(row, "consensus_pk") == key.label.public_key)
    };
    Ok(rows.iter().find(is_own).map(|row| text(row, "id").to_owned()))
}

/// Tells the operator which command to run next, or which event the validator is waiting for.
///
/// Bonded stake gets voting power only after the node has sent a [`Heartbeat`] for a block of
/// height `active_from` or later, which it does automatically.
fn next_step(validator: &Value, height: u64) -> String {
    let jailed_until = number(validator, "jailed_until");
    let active_from = number(validator, "active_from");
    let next_keys_from = number(validator, "next_keys_from");
    let stake = number(validator, "stake");
    let active_stake = number(validator, "active_stake");
    let new_stake = format_pal(stake.saturating_sub(active_stake));
    match text(validator, "state") {
        "tombstoned" => "none: a tombstoned validator cannot return".to_owned(),
        "jailed" if jailed_until > height => {
            let blocks = jailed_until - height;
            format!("can unjail at height {jailed_until} (in {blocks} blocks)")
        }
        "jailed" => "palisade validator unjail".to_owned(),
        _ if text(validator, "detail") == "below_min_bond" => {
            "palisade validator bond AMOUNT".to_owned()
        }
        _ if next_keys_from > height => {
            format!("keep the node running: its new keys sign from height {next_keys_from} on")
        }
        "candidate" | "active" if stake > active_stake && active_from > height => {
            format!("keep the node running: it activates {new_stake} at height {active_from}")
        }
        "candidate" | "active" if stake > active_stake => {
            format!("keep the node running and synced: its heartbeat activates {new_stake}")
        }
        "unbonding" => {
            "none: the validator has exited, and its stake is paid out after the unbonding period; to \
             return, join from a home with new keys"
                .to_owned()
        }
        _ => "palisade status --check".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(operator: &str, state: &str, stake: u64, active: u64) -> Value {
        json!({"operator": operator, "state": state, "stake": stake.to_string(),
            "active_stake": active.to_string(), "active_from": 9})
    }

    #[test]
    fn a_share_of_a_quarter_or_more_gets_a_warning() {
        let others = [row("a", "active", 900, 600), row("b", "jailed", 500, 500)];
        assert_eq!(
            describe_share(&others, "new", 199),
            "this validator would hold 24 % of the power"
        );
        assert!(describe_share(&others, "new", 200).contains("25 % of the power\nwarning"));
        // The existing stake counts as well, even if it is not active.
        assert!(describe_share(&others, "b", 100).contains("50 % of the power\nwarning"));
    }

    #[test]
    fn the_next_step_depends_on_state_and_stake() {
        let candidate = row("a", "candidate", 100_000_000, 0);
        assert!(next_step(&candidate, 5).contains("activates 100 PAL at height 9"));
        assert!(next_step(&candidate, 9).contains("heartbeat activates 100 PAL"));
        let topped_up = row("a", "active", 100_000_000, 99_000_000);
        assert!(next_step(&topped_up, 20).contains("heartbeat activates 1 PAL"));
        let mut fully_active = row("a", "active", 5, 5);
        assert_eq!(next_step(&fully_active, 20), "palisade status --check");
        let mut small = row("a", "candidate", 5, 0);
        small["detail"] = json!("below_min_bond");
        assert_eq!(next_step(&small, 20), "palisade validator bond AMOUNT");
        assert!(next_step(&row("a", "unbonding", 0, 0), 20).contains("new keys"));
        fully_active["next_keys_from"] = json!(27);
        assert!(next_step(&fully_active, 20).contains("new keys sign from height 27"));
    }
}
