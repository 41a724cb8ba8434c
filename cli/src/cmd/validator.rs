//! `palisade validator …`: registers a validator and manages its stake and keys.

mod replace_operator;
mod rotate;

use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::duration::{format_blocks, format_duration};
use palisade_api::status::{Status, SyncStatus};
use palisade_api::validators::{
    AvailabilityState, Unbonding, Validator, ValidatorState, ValidatorStateDetail,
};
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_clock::Deadline;
use palisade_home::Chain;
use palisade_keystore::{KeyRole, file};
use palisade_node::keys::rotation;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::events::JailReason;
use palisade_protocol::limits::COMMISSION_BPS_MAX;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{
    Bond, ChangePeer, LimitDelegation, Registrant, SetCommission, SetPayout, TxBody,
};
use palisade_protocol::units::{Amount, Height};
use palisade_sdk::faulty_node;
use serde::Serialize;

use super::Context;
use super::account::{IncludedTx, address_of};
use super::chain::labelled_lines;
use super::registration::{self, Host, check_self_bond};
use super::sender::{Sender, SenderArgs, has_registered};
use super::stake::{self, UnbondArgs};
use super::stake_preview::{self, ForceArgs};
use crate::admin;
use crate::client::node_client::NodeClient;

const SCHEMA: &str = "palisade.validator/1";

#[derive(Subcommand, Debug)]
pub(crate) enum ValidatorCommand {
    /// Register this home's node as a validator. Signed with the operator's key.
    ///
    /// If this home lacks the node's keys, the command registers the node that it reaches through
    /// the admin socket or --admin-api.
    Join(JoinArgs),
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
        #[command(flatten)]
        force: ForceArgs,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Withdraw stake. It remains slashable until the unbonding period ends.
    Unbond(UnbondArgs),
    /// Pay the rewards of the operator's own stake to the payout address.
    Claim(SenderArgs),
    /// Set the operator's share of the block rewards.
    ///
    /// A lower commission applies at once, and a higher one after the unbonding period.
    Commission {
        /// From 0 to 100, such as 7.5.
        #[arg(value_name = "PERCENT", value_parser = parse_percent)]
        rate_bps: u16,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Limit the stake that delegators can together bond to this home's validator.
    ///
    /// The operator's own stake does not count, and stake that is already delegated stays.
    LimitDelegation {
        /// The limit, such as 50000PAL. With 0PAL, the validator accepts no further delegation.
        #[arg(value_parser = parse_amount, required_unless_present = "off")]
        amount: Option<u64>,
        /// Remove the limit.
        #[arg(long, conflicts_with = "amount")]
        off: bool,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Return from jail after the jail period. The node must be running.
    Unjail(SenderArgs),
    /// Replace the consensus and session keys with new ones from the running node or its signer.
    Rotate {
        /// Replace only this key. `peer` generates no key: it publishes the peer id of the running
        /// node, after you have replaced its key file.
        #[arg(long, value_parser = ["consensus", "session", "peer"])]
        role: Option<String>,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Move the operator's validator to this node and its new keys, after its host was lost.
    ///
    /// The validator keeps its stake. Its old keys count for nothing once the new ones take effect.
    Takeover {
        /// Take over even if the old host still votes, and the chain needs that vote.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Replace the operator key. The old key and the new key both sign.
    ///
    /// The validator keeps its id, its delegators and its held slashes, and the operator's stake in it moves to
    /// the new key. The balance of the old account does not. With --unsigned, run `palisade tx sign` first with
    /// the new key and then with the old one; otherwise both must be in this home.
    ReplaceOperator {
        /// Address of the new key, from `palisade keys new --role operator`.
        to: Address,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Pay the validator's earnings to an account other than the operator's.
    Payout {
        /// Address of the account.
        to: String,
        #[command(flatten)]
        sender: SenderArgs,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct JoinArgs {
    /// Initial stake, such as 1000PAL.
    #[arg(long, value_parser = parse_amount)]
    self_bond: u64,
    /// Display name of the validator; the configured moniker by default.
    #[arg(long)]
    moniker: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    sender: SenderArgs,
}

pub(crate) fn run(context: &Context, command: &ValidatorCommand) -> Result<Exit> {
    let node = &context.node_client()?;
    let operator = |args| Sender::with_role(context, node, args, KeyRole::Operator);
    match command {
        ValidatorCommand::Status { id } => status(context, node, id.as_deref()),
        ValidatorCommand::Join(args) => join(context, node, args),
        ValidatorCommand::Rotate { role: Some(role), sender } if role == "peer" => {
            let operator = operator(sender)?;
            operator.send_one(SCHEMA, &change_peer(context, node, &operator)?)
        }
        ValidatorCommand::Rotate { role, sender } => {
            rotate::rotate(context, &operator(sender)?, role.as_deref())
        }
        ValidatorCommand::Takeover { force, sender } => {
            check_synced(node)?;
            rotate::take_over(context, node, &operator(sender)?, *force)
        }
        ValidatorCommand::Bond { amount, force, sender } => {
            let operator = operator(sender)?;
            let validator = operated_id(node, &operator)?;
            let body = TxBody::Bond(Bond { validator, amount: Amount(*amount) });
            force.check(context, node, &operator, &body)?;
            operator.send_one(SCHEMA, &body)
        }
        ValidatorCommand::LimitDelegation { amount, sender, .. } => {
            let body = LimitDelegation { limit: amount.map(Amount) };
            operator(sender)?.send_one(SCHEMA, &TxBody::LimitDelegation(body))
        }
        ValidatorCommand::Unbond(args) => {
            let operator = operator(&args.sender)?;
            operator.send_one(
                SCHEMA,
                &stake::unbond(context, node, &operator, operated_id(node, &operator)?, args)?,
            )
        }
        ValidatorCommand::Claim(sender) => {
            let operator = operator(sender)?;
            operator.send_one(
                SCHEMA,
                &stake::claim(context, node, &operator, operated_id(node, &operator)?)?,
            )
        }
        &ValidatorCommand::Commission { rate_bps, ref sender } => {
            context
                .output
                .progress("an increase waits for the unbonding period: palisade validator status");
            operator(sender)?.send_one(SCHEMA, &TxBody::SetCommission(SetCommission { rate_bps }))
        }
        ValidatorCommand::Unjail(sender) => {
            let (operator, path) = (operator(sender)?, "/v1/admin/heartbeat");
            // The node's signatures of a recent block prove to the ledger that it is running.
            let heartbeat: palisade_api::admin::Heartbeat =
                admin::post(context, operator.wallet(), path, &serde_json::Map::new())?;
            let body = TxBody::Unjail(heartbeat.into());
            stake_preview::show(context, node, operator.address(), &body);
            operator.send_one(SCHEMA, &body)
        }
        ValidatorCommand::ReplaceOperator { to, yes, sender } => {
            replace_operator::run(context, node, sender, *to, *yes)
        }
        ValidatorCommand::Payout { to, sender } => {
            let to = address_of(node, Some(to))?;
            operator(sender)?.send_one(SCHEMA, &TxBody::SetPayout(SetPayout { to }))
        }
    }
}

/// Converts a percentage with up to two decimals to basis points.
fn parse_percent(text: &str) -> Result<u16, &'static str> {
    let number = text.trim_end_matches(['%', ' ']);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let bps = format!("{whole}{fraction:0<2}").parse().ok();
    bps.filter(|bps| !whole.is_empty() && fraction.len() <= 2 && *bps <= COMMISSION_BPS_MAX)
        .ok_or("expected 0 to 100, with at most two decimals")
}

/// The id of the sender's validator; of one that has exited only if it has no other.
fn operated_id(node: &NodeClient, sender: &Sender<'_>) -> Result<ValidatorId> {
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
        Some(row) if has_registered(row.id, &account) => Ok(row.id),
        Some(row) => check_operator(node, sender, row.id).map(|()| row.id),
        None => Err(not_operator(operator).into()),
    }
}

fn not_operator(account: Address) -> Problem {
    Problem::new(ErrorCode::StakingNotOperator, format!("{account} operates no validator")).hint(
        "If the operator key was replaced, use the new one: palisade validator status ID shows its address. \
         palisade validator join registers another validator.",
    )
}

/// Has the node prove that the sender has replaced the key that registered a validator.
fn check_operator(node: &NodeClient, sender: &Sender<'_>, id: ValidatorId) -> Result<()> {
    let (client, operator) = (node.client(&sender.chain), sender.address());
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

fn check_synced(node: &NodeClient) -> Result<()> {
    let sync = node.status()?.sync;
    if !matches!(sync, SyncStatus::Synced { .. }) {
        refuse!(ErrorCode::CheckSync, "the node is {}", sync.name());
    }
    Ok(())
}

/// The transaction that gives the operator's validator the peer id of the running node.
fn change_peer(context: &Context, node: &NodeClient, operator: &Sender<'_>) -> Result<TxBody> {
    // The public API may be that of another node. Of the registration only the peer id is used, so
    // the nonce does not matter.
    let registrant =
        Registrant { chain: operator.chain.id, operator: operator.address(), nonce: 0 };
    let peer_id = registration::fetch(context, operator.wallet(), &registrant)?.peer_id;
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

#[derive(Serialize)]
struct Joined {
    #[serde(flatten)]
    tx: IncludedTx,
    validator: String,
}

fn join(context: &Context, node: &NodeClient, args: &JoinArgs) -> Result<Exit> {
    let JoinArgs { self_bond, ref moniker, yes, ref sender } = *args;
    let chain = node.chain()?;
    check_synced(node)?;
    check_self_bond(self_bond, &chain.genesis.params, "palisade validator join")?;
    let operator = Sender::with_role(context, node, sender, KeyRole::Operator)?;
    let host = Host::find(context, operator.wallet(), operator.chain.id)?;
    // The validator's id and the proofs of possession depend on the nonce.
    let body = |registrant: &Registrant| -> Result<TxBody> {
        let mut body = host.registration(registrant)?;
        body.moniker = moniker.clone().unwrap_or(body.moniker);
        body.self_bond = Amount(self_bond);
        Ok(TxBody::RegisterValidator(body))
    };
    let (address, nonce) = (operator.address(), node.transport.account(&operator.address())?.nonce);
    let draft = body(&Registrant { chain: chain.id, operator: address, nonce })?;
    stake_preview::show(context, node, address, &draft);
    context.output.progress(&describe_risks(&chain, self_bond));
    // `tx sign` asks for the confirmation of an unsigned transaction.
    context.confirm(yes || operator.wallet().is_none())?;
    operator.send(&[&body], |tx, included| {
        let id = ValidatorId::derive(&chain.id, &operator.address(), tx.nonce).to_text();
        let tx = IncludedTx::new("palisade.validator-join/1", tx, included);
        context.output.document(&Joined { tx, validator: id.clone() }, || {
            format!(
                "{id} registered at height {}\nnext: palisade validator status",
                included.height
            )
        });
    })
}

pub(super) fn describe_risks(chain: &Chain, self_bond: u64) -> String {
    let params = &chain.genesis.params;
    format!(
        "bond {}; double signing costs at least 5 % of the stake and bans the validator for good; a wrong \
         result costs 5 % of your own stake, at least {}, and jails the validator after a hold of {}; \
         unbonding takes at least {}",
        format_pal(self_bond),
        format_pal(params.wrong_slash_min.0),
        format_duration(params.slash_hold_ms.0),
        format_duration(params.unbonding_ms.0)
    )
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
    let params = node.chain().ok().map(|chain| chain.genesis.params);
    let document = ValidatorStatus {
        schema: "palisade.validator-status/1",
        validator: &details.validator,
        unbonding: &details.unbonding,
        next: next_step(&details.validator, status.height, params.as_ref()),
    };
    context.output.document(&document, || status_lines(&document));
    Ok(Exit::Ok)
}

fn status_lines(
    ValidatorStatus { validator: row, unbonding, next, .. }: &ValidatorStatus<'_>,
) -> String {
    let pal = |amount: Amount| format_pal(amount.0);
    let height = |at: Height| format!("height {at}");
    let mut lines = vec![
        ("id", row.id.to_text()),
        ("member", row.member.as_ref().map_or_else(|| "none".to_owned(), ToString::to_string)),
        ("moniker", row.moniker.clone()),
        ("state", row.state.to_string()),
        ("stake", format!("{}, of which {} votes", pal(row.stake), pal(row.power))),
        ("own stake", format!("{}, one of {} delegations", pal(row.self_bond), row.delegations)),
        ("commission", stake::describe_commission(row)),
        (
            "earned",
            format!(
                "{} in seats, {} as commission, {} for all stake",
                pal(row.earnings.seats),
                pal(row.earnings.commission),
                pal(row.earnings.shared)
            ),
        ),
    ];
    lines.extend(row.delegation_limit.map(|limit| ("delegation limit", pal(limit))));
    lines.extend(unbonding.iter().map(|entry| ("unbonding", stake::describe_unbonding(entry))));
    lines.extend(row.held_slashes.iter().map(|slash| {
        let cause = slash.job.map_or_else(|| slash.offence.to_string(), |job| format!("job {job}"));
        ("held slash", format!("{} until height {}, for {cause}", pal(slash.amount), slash.until))
    }));
    lines.extend(row.jailed_until.map(|until| ("jailed until", height(until))));
    lines.extend([
        ("last vote", row.last_vote.map_or_else(|| "none recently".to_owned(), height)),
        ("turns", format!("{} of the last 20 missed", row.missed_turns)),
        ("availability", row.availability.state.to_string()),
        ("hosts", format!("{} declared, {} counted", row.hosts, row.counted_hosts)),
        ("seats", format!("{} open", row.open_seats)),
        ("operator", row.operator.to_string()),
        ("payout", row.payout.to_string()),
        ("peer id", row.peer_id.clone()),
        ("consensus key", row.consensus_pk.to_string()),
        ("session key", row.session_pk.to_string()),
    ]);
    lines.extend(row.next_keys_from.map(|from| ("new keys from", height(from))));
    lines.push(("next", next.clone()));
    labelled_lines(&lines)
}

/// The id of this home's validator, or of the queried node's if the home has no consensus key.
pub(super) fn own_id(
    context: &Context,
    node: &NodeClient,
    status: &Status,
) -> Result<Option<ValidatorId>> {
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
    let listed = node.transport.validators()?.validators.iter().find(is_own).map(|row| row.id);
    // The keys of a takeover are not listed before they take effect, but the home's node knows them.
    let is_own_node = context.home.peer_id()?.is_some_and(|peer_id| peer_id == status.peer_id);
    Ok(listed.or(status.validator.filter(|_| is_own_node)))
}

/// Tells the operator which command to run next, or which event the validator is waiting for.
///
/// Bonded stake gets voting power only after the node has sent a heartbeat for a block of
/// height `active_from` or later, which it does automatically.
fn next_step(validator: &Validator, height: Height, params: Option<&Params>) -> String {
    use ValidatorState::{Active, Candidate, Jailed, Tombstoned, Waiting};
    let Validator { eligible_stake: stake, active_stake, active_from, .. } = *validator;
    let new_stake = format_pal(stake.0.saturating_sub(active_stake.0));
    let ahead = |at: Option<Height>| at.filter(|at| *at > height);
    match (validator.state, ahead(validator.jailed_until), ahead(validator.next_keys_from)) {
        (Tombstoned, ..) => "none: a tombstoned validator cannot return".to_owned(),
        (Jailed, ..) if validator.jailed_for == Some(JailReason::Downtime) => {
            "keep the node running: it ends the jail for downtime after its term".to_owned()
        }
        (Jailed, Some(until), _) => {
            let wait = params.map(|params| format_blocks(until.0 - height.0, params));
            let wait = wait.map(|wait| format!(", within about {wait}")).unwrap_or_default();
            format!("can unjail at height {until}{wait}")
        }
        (Jailed, None, _) => "palisade validator unjail".to_owned(),
        _ if validator.detail == ValidatorStateDetail::BelowMinBond => {
            "palisade validator bond AMOUNT".to_owned()
        }
        (.., Some(from)) => {
            format!("keep the node with the new keys running: they sign from height {from} on")
        }
        (Candidate | Waiting | Active, ..) if stake > active_stake && active_from > height => {
            format!("keep the node running: it activates {new_stake} at height {active_from}")
        }
        (Candidate | Waiting | Active, ..) if stake > active_stake => {
            format!("keep the node running and synced: its heartbeat activates {new_stake}")
        }
(Waiting, ..) => "the set is full, so its stake earns nothing: palisade validator bond AMOUNT".to_owned(),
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
    let held = validator.held_slashes.iter().find_map(|held| Some((held, held.job?)));
    match (held, validator.availability.state) {
        (Some((held, job)), ..) => format!(
            "a slash of {} is held until height {}: palisade job explain {job}",
            format_pal(held.amount.0),
            held.until
        ),
        (None, AvailabilityState::Available) => "palisade status --check".to_owned(),
        (None, AvailabilityState::Drained) => "palisade drain --off".to_owned(),
        (None, AvailabilityState::Silent) => {
            "keep the node running and synced: its next report makes it available".to_owned()
        }
        (None, _) => "palisade status --why".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ValidatorStateDetail::{Activating, Active, BelowMinBond, Gone, Jailed};
    use palisade_api::validators::{Availability, HeldSlash};
    use palisade_protocol::digest::{Address, Digest, JobId};
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::units::Fuel;

    use super::*;

    fn row(operator: u8, detail: ValidatorStateDetail, stake: u64, active: u64) -> Validator {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap().public();
        Validator {
            id: ValidatorId(Digest([operator; 32])),
            moniker: "a".to_owned(),
            member: None,
            operator: Address([operator; 20]),
            state: detail.into(),
            detail,
            stake: Amount(stake),
            active_stake: Amount(active),
            eligible_stake: Amount(stake),
            self_bond: Amount(stake),
            delegations: 1,
            power: Amount(active),
            delegation_limit: None,
            commission_bps: 0,
            commission_increase: None,
            earnings: palisade_api::validators::Earnings::default(),
            missed_turns: 0,
            jailed_for: None,
            jailed_until: None,
            availability: Availability { state: AvailabilityState::Available },
            held_slashes: Vec::new(),
            active_from: Height(9),
            hosts: 1,
            counted_hosts: 1,
            open_seats: 0,
            open_work: Fuel::ZERO,
            peer_id: "b".to_owned(),
            consensus_pk: key,
            session_pk: key,
            next_keys_from: None,
            payout: Address([0; 20]),
            rotations: 0,
            last_vote: None,
        }
    }

    #[test]
    fn the_next_step_depends_on_state_and_stake() {
        let params = Params::network();
        let step =
            |validator: &Validator, height| next_step(validator, Height(height), Some(&params));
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
        assert!(step(&fully_active, 20).contains("they sign from height 27"));
        let jailed = Validator { jailed_until: Some(Height(23)), ..row(1, Jailed, 5, 5) };
        assert_eq!(step(&jailed, 20), "can unjail at height 23, within about 6.0 s");
        assert_eq!(step(&jailed, 23), "palisade validator unjail");
    }

    #[test]
    fn a_validator_that_is_not_called_is_told_why() {
        let mut validator = row(1, Active, 5, 5);
        validator.availability = Availability { state: AvailabilityState::Silent };
        assert!(next_step(&validator, Height(20), None).contains("its next report"));
        let held = HeldSlash {
            offence: palisade_api::evidence::Offence::WrongResult,
            job: Some(JobId::ZERO),
            amount: Amount::pal(5),
            until: Height(90),
        };
        validator.held_slashes.push(held);
        let step = next_step(&validator, Height(20), None);
        assert!(step.starts_with("a slash of 5 PAL is held until height 90"), "{step}");
    }

    #[test]
    fn a_commission_is_a_percentage_with_two_decimals() {
        for (text, bps) in [("0", 0), ("7.5", 750), ("0.01", 1), ("100%", 10_000)] {
            assert_eq!(parse_percent(text), Ok(bps));
        }
        for text in ["", "%", "100.01", "0.001", "-1", "1e1", "99999"] {
            assert!(parse_percent(text).is_err(), "{text}");
        }
    }
}
