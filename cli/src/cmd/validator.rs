//! `palisade validator …`: registers a validator and manages its stake and keys.

mod rotate;

use anyhow::Result;
use api::amount::{format_pal, parse_amount};
use api::status::{Status, SyncStatus};
use api::validators::{
    AvailabilityState, Unbonding, Validator, ValidatorState, ValidatorStateDetail,
};
use api::{ErrorCode, Exit, Problem, refuse};
use clap::Subcommand;
use keystore::{KeyRole, file};
use node::home::Chain;
use node::keys::rotation;
use node::problem::from_error;
use palisade_sdk::Wallet;
use protocol::digest::{Address, ValidatorId};
use protocol::tx::{Bond, ChangePeer, Registrant, TxBody, Unbond};
use protocol::units::{Amount, Height};
use serde::Serialize;

use super::Context;
use super::account::IncludedTx;
use super::chain::key_value_lines;
use super::registration::{self, ValidatorKeys, check_self_bond};
use crate::admin;
use crate::client::node_client::NodeClient;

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
    /// Show the validator's state, availability and held slashes, and the next step.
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
        /// Replace only this key. `peer` generates no key: it publishes the peer id of the running
        /// node, after you have replaced its key file.
        #[arg(long, value_parser = ["consensus", "session", "vrf", "peer"])]
        role: Option<String>,
    },
}

pub(crate) fn run(context: &Context, command: &ValidatorCommand) -> Result<Exit> {
    let node = context.node_client()?;
    match command {
        ValidatorCommand::Status { id } => status(context, &node, id.as_deref()),
        ValidatorCommand::Join { self_bond, moniker, yes } => {
            join(context, &node, *self_bond, moniker.as_deref(), *yes)
        }
        ValidatorCommand::Rotate { role: Some(role) } if role == "peer" => {
            send_as_operator(context, &node, |operator| change_peer(context, &node, operator))
        }
        ValidatorCommand::Rotate { role } => rotate::run(context, &node, role.as_deref()),
        ValidatorCommand::Bond { amount } => send_as_operator(context, &node, |operator| {
            let validators = node.transport.validators()?.validators;
            context.output.progress(&describe_share(&validators, operator.address(), *amount));
            Ok(TxBody::Bond(Bond { amount: Amount(*amount) }))
        }),
        ValidatorCommand::Unbond { amount } => send_as_operator(context, &node, |_| {
            Ok(TxBody::Unbond(Unbond { amount: Amount(*amount) }))
        }),
        ValidatorCommand::Unjail => send_as_operator(context, &node, |operator| {
            // The node's signatures of a recent block prove to the ledger that it is running.
            let heartbeat: api::admin::Heartbeat = admin::post(
                context,
                Some(operator),
                "/v1/admin/heartbeat",
                &serde_json::Map::new(),
            )?;
            Ok(TxBody::Unjail(heartbeat.into()))
        }),
    }
}

/// The transaction that gives the operator's validator the peer id of the running node.
fn change_peer(context: &Context, node: &NodeClient, operator: &Wallet) -> Result<TxBody> {
    // The public API may be that of another node. Of the registration only the peer id is used, so
    // the nonce does not matter.
    let registrant = Registrant { chain: node.chain()?.id, operator: operator.address(), nonce: 0 };
    let peer_id = registration::fetch(context, operator, &registrant)?.peer_id;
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

/// Sends one transaction that is signed with the operator key, and waits until it is included.
fn send_as_operator(
    context: &Context,
    node: &NodeClient,
    body: impl FnOnce(&Wallet) -> Result<TxBody>,
) -> Result<Exit> {
    let chain = node.chain()?;
    let operator = node.signer(&chain, KeyRole::Operator)?;
    let body = body(&operator)?;
    let (tx, included) = node.client(&chain).transact(&operator, |_| Ok(body.clone()))?;
    context.output.document(&IncludedTx::new("palisade.validator/1", &tx, &included), || {
        format!("{} included at height {}", body.kind().name(), included.height)
    });
    Ok(Exit::Ok)
}

#[derive(Serialize)]
struct Joined {
    #[serde(flatten)]
    tx: IncludedTx,
    validator: String,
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
    let sync = node.status()?.sync;
    if !matches!(sync, SyncStatus::Synced { .. }) {
        refuse!(ErrorCode::CheckSync, "the node is {}", sync.name());
    }
    check_self_bond(self_bond, &chain.genesis.params, "palisade validator join")?;
    let operator = node.signer(&chain, KeyRole::Operator)?;
    let configured_moniker =
        context.home.load_config(context.global.config.as_deref())?.config.node.moniker;
    let validators = node.transport.validators()?.validators;
    context.output.progress(&describe_share(&validators, operator.address(), self_bond));
    confirm_risks(context, &chain, self_bond, yes)?;
    let keys = ValidatorKeys::find(context)?;
    // The validator's id and the proofs of possession depend on the nonce, which `transact` picks.
    let (tx, included) = node.client(&chain).transact(&operator, |nonce| {
        let registrant = Registrant { chain: chain.id, operator: operator.address(), nonce };
        let mut body = match &keys {
            Some(keys) => keys.register(&registrant, &configured_moniker, self_bond),
            None => registration::fetch(context, &operator, &registrant)
                .map_err(|error| from_error(&error))?,
        };
        body.moniker = moniker.map_or(body.moniker, str::to_owned);
        body.self_bond = Amount(self_bond);
        Ok(TxBody::RegisterValidator(body))
    })?;
    let id = ValidatorId::derive(&chain.id, &operator.address(), tx.nonce).to_text();
    let tx = IncludedTx::new("palisade.validator-join/1", &tx, &included);
    context.output.document(&Joined { tx, validator: id.clone() }, || {
        format!("{id} registered at height {}\nnext: palisade validator status", included.height)
    });
    Ok(Exit::Ok)
}

/// Describes the share of the voting power that an operator's validator would have after adding
/// `bond`. Adds a warning at 25 % or more: blocks need more than two thirds of the power, so an
/// outage of such a validator leaves little margin.
fn describe_share(validators: &[Validator], operator: Address, bond: u64) -> String {
    let (mut own, mut others) = (u128::from(bond), 0_u128);
    for row in validators {
        if row.operator == operator {
            own += u128::from(row.stake.0);
        } else if row.state == ValidatorState::Active {
            others += u128::from(row.active_stake.0);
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
         result costs 5 % of the stake, at least {}, and jails the validator after a hold of {} \
         blocks; unbonding takes {} blocks",
        format_pal(self_bond),
        format_pal(params.wrong_slash_min.0),
        params.slash_hold_blocks,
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

#[derive(Serialize)]
struct ValidatorStatus<'a> {
    schema: &'static str,
    #[serde(flatten)]
    validator: &'a Validator,
    unbonding: &'a [Unbonding],
    next: String,
}

fn status(context: &Context, node: &NodeClient, id: Option<&str>) -> Result<Exit> {
    let status = node.status()?;
    let id = match id {
        Some(id) => Some(id.to_owned()),
        None => own_id(context, node, &status)?.map(|id| id.to_text()),
    };
    let Some(id) = id else {
        let text = "this node's keys belong to no validator";
        return Err(Problem::new(ErrorCode::CheckRegistered, text).exit(Exit::NotFound).into());
    };
    let details = node.transport.validator(&id)?;
    let document = ValidatorStatus {
        schema: "palisade.validator-status/1",
        validator: &details.validator,
        unbonding: &details.unbonding,
        next: next_step(&details.validator, status.height),
    };
    context.output.document(&document, || key_value_lines(&document));
    Ok(Exit::Ok)
}

/// The id of this home's validator, or of the queried node's if the home has no consensus key.
fn own_id(context: &Context, node: &NodeClient, status: &Status) -> Result<Option<ValidatorId>> {
    let dir = context.home.keys_dir();
    let keys = file::list(&dir)?;
    let Some(current) = keys.iter().find(|key| key.label.role == KeyRole::Consensus) else {
        return Ok(status.validator);
    };
    // During a key rotation, the chain lists the new key shortly before the node replaces the old
    // key file, so look for both keys.
    let next = rotation::find_next(&dir, KeyRole::Consensus)?;
    let is_own = |row: &&Validator| {
        let listed = row.consensus_pk.to_string();
        std::iter::once(current).chain(&next).any(|key| key.label.public_key == listed)
    };
    Ok(node.transport.validators()?.validators.iter().find(is_own).map(|row| row.id))
}

/// Tells the operator which command to run next, or which event the validator is waiting for.
///
/// Bonded stake gets voting power only after the node has sent a heartbeat for a block of
/// height `active_from` or later, which it does automatically.
fn next_step(validator: &Validator, height: Height) -> String {
    use ValidatorState::{Active, Candidate, Jailed, Tombstoned};
    let Validator { stake, active_stake, active_from, .. } = *validator;
    let new_stake = format_pal(stake.0.saturating_sub(active_stake.0));
    let ahead = |at: Option<Height>| at.filter(|at| *at > height);
    match (validator.state, ahead(validator.jailed_until), ahead(validator.next_keys_from)) {
        (Tombstoned, ..) => "none: a tombstoned validator cannot return".to_owned(),
        (Jailed, Some(until), _) => {
            format!("can unjail at height {until} (in {} blocks)", until.0 - height.0)
        }
        (Jailed, None, _) => "palisade validator unjail".to_owned(),
        _ if validator.detail == ValidatorStateDetail::BelowMinBond => {
            "palisade validator bond AMOUNT".to_owned()
        }
        (.., Some(from)) => {
            format!("keep the node running: its new keys sign from height {from} on")
        }
        (Candidate | Active, ..) if stake > active_stake && active_from > height => {
            format!("keep the node running: it activates {new_stake} at height {active_from}")
        }
        (Candidate | Active, ..) if stake > active_stake => {
            format!("keep the node running and synced: its heartbeat activates {new_stake}")
        }
        (ValidatorState::Unbonding, ..) => {
            "none: the validator has exited, and its stake is paid out after the unbonding period; to \
             return, join from a home with new keys"
                .to_owned()
        }
        _ => step_to_get_seats(validator),
    }
}

/// The next step of a validator that votes.
fn step_to_get_seats(validator: &Validator) -> String {
    let availability = validator.availability;
    match (validator.held_slashes.first(), availability.state, availability.until) {
        (Some(held), ..) => format!(
            "a slash of {} is held until height {}: palisade job explain {}",
            format_pal(held.amount.0),
            held.until,
            held.job
        ),
        (None, AvailabilityState::Available, _) => "palisade status --check".to_owned(),
        (None, AvailabilityState::Drained, _) => "palisade drain --off".to_owned(),
        (None, _, Some(until)) => {
            format!("keep the node running: it ends the suspension after height {until}")
        }
        (None, _, None) => "palisade status --why".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ValidatorStateDetail::{Activating, Active, BelowMinBond, Gone, Jailed};
    use api::validators::{Availability, HeldSlash};
    use protocol::digest::{Digest, JobId};
    use protocol::keys::SecretKey;
    use protocol::units::Fuel;
    use protocol::vrf::VrfSecretKey;

    use super::*;

    fn row(operator: u8, detail: ValidatorStateDetail, stake: u64, active: u64) -> Validator {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap().public();
        Validator {
            id: ValidatorId(Digest([operator; 32])),
            moniker: "a".to_owned(),
            operator: Address([operator; 20]),
            state: detail.into(),
            detail,
            stake: Amount(stake),
            active_stake: Amount(active),
            jailed_until: None,
            availability: Availability { state: AvailabilityState::Available, until: None },
            held_slashes: Vec::new(),
            misses: 0,
            active_from: Height(9),
            open_seats: 0,
            open_work: Fuel::ZERO,
            peer_id: "b".to_owned(),
            consensus_pk: key,
            session_pk: key,
            vrf_pk: VrfSecretKey::from_bytes(&[1; 32]).public(),
            next_keys_from: None,
        }
    }

    #[test]
    fn a_share_of_a_quarter_or_more_gets_a_warning() {
        let others = [row(1, Active, 900, 600), row(2, Jailed, 500, 500)];
        let share = |operator: u8, bond| describe_share(&others, Address([operator; 20]), bond);
        assert_eq!(share(3, 199), "this validator would hold 24 % of the power");
        assert!(share(3, 200).contains("25 % of the power\nwarning"));
        // The existing stake counts as well, even if it is not active.
        assert!(share(2, 100).contains("50 % of the power\nwarning"));
    }

    #[test]
    fn the_next_step_depends_on_state_and_stake() {
        let step = |validator: &Validator, height| next_step(validator, Height(height));
        let candidate = row(1, Activating, 100_000_000, 0);
        assert!(step(&candidate, 5).contains("activates 100 PAL at height 9"));
        assert!(step(&candidate, 9).contains("heartbeat activates 100 PAL"));
        let topped_up = row(1, Active, 100_000_000, 99_000_000);
        assert!(step(&topped_up, 20).contains("heartbeat activates 1 PAL"));
        let mut fully_active = row(1, Active, 5, 5);
        assert_eq!(step(&fully_active, 20), "palisade status --check");
        assert_eq!(step(&row(1, BelowMinBond, 5, 0), 20), "palisade validator bond AMOUNT");
        assert!(step(&row(1, Gone, 0, 0), 20).contains("new keys"));
        fully_active.next_keys_from = Some(Height(27));
        assert!(step(&fully_active, 20).contains("new keys sign from height 27"));
        let jailed = Validator { jailed_until: Some(Height(23)), ..row(1, Jailed, 5, 5) };
        assert_eq!(step(&jailed, 20), "can unjail at height 23 (in 3 blocks)");
        assert_eq!(step(&jailed, 23), "palisade validator unjail");
    }

    #[test]
    fn a_validator_that_is_not_called_is_told_why() {
        let mut validator = row(1, Active, 5, 5);
        validator.availability =
            Availability { state: AvailabilityState::Suspended, until: Some(Height(30)) };
        assert!(next_step(&validator, Height(20)).ends_with("suspension after height 30"));
        let held = HeldSlash { job: JobId::ZERO, amount: Amount::pal(5), until: Height(90) };
        validator.held_slashes.push(held);
        let step = next_step(&validator, Height(20));
        assert!(step.starts_with("a slash of 5 PAL is held until height 90"), "{step}");
    }
}
