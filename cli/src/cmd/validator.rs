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
    AvailabilityState, Joining, Unbonding, Validator, ValidatorState, ValidatorStateDetail,
};
use palisade_api::{ErrorCode, Exit, Problem, governance, refuse};
use palisade_clock::Deadline;
use palisade_home::ChainGenesis;
use palisade_keystore::{KeyRole, file};
use palisade_node::keys::rotation;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::params::Params;
use palisade_protocol::tx::{Bond, ChangePeer, Registrant, SetPayout, TxBody, Unbond};
use palisade_protocol::units::{Amount, Height};
use palisade_sdk::faulty_node;
use serde::Serialize;

use super::Context;
use super::account::{IncludedTx, address_of};
use super::chain::labelled_lines;
use super::gov::describe_deadline;
use super::registration::{self, KeyHost, check_self_bond};
use super::sender::{SenderArgs, SendingAccount};
use super::stake_preview::{self, ForceArgs};
use crate::client::node_client::NodeClient;

const MIB: u64 = 1 << 20;
const SCHEMA: &str = "palisade.validator/1";
/// Bounds the time that a false nonce costs [`has_registered`], to seconds.
const NONCES_SEARCHED: u64 = 10_000_000;

#[derive(Subcommand, Debug)]
pub(crate) enum ValidatorCommand {
    /// Register this home's node as a validator. Signed with the operator's key.
    ///
    /// If this home lacks the node's keys, the command registers the node that it reaches through
    /// the admin socket or --admin-api.
    Join(JoinArgs),
    /// Show the validator's state, availability and held slashes, and the next step.
    Status {
        /// Id of a validator, or the name of its member; this node's own by default.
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
    ///
    /// What remains must be at least the minimum bond, or nothing.
    Unbond(UnbondArgs),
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
    /// The validator keeps its id and its held slashes, and its stake belongs to the new key from then on.
    /// The balance of the old account does not move. With --unsigned, run `palisade tx sign` first with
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
        ValidatorCommand::ReplaceOperator { to, yes, sender } => {
            replace_operator::run(context, node, sender, *to, *yes)
        }
        ValidatorCommand::Payout { to, sender } => {
            let to = address_of(node, Some(to))?;
            operator(sender)?.send_one(SCHEMA, &TxBody::SetPayout(SetPayout { to }))
        }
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

fn not_operator(account: Address) -> Problem {
    Problem::new(ErrorCode::StakingNotOperator, format!("{account} operates no validator")).hint(
        "If the operator key was replaced, use the new one: palisade validator status ID shows its address. \
         palisade validator join registers another validator.",
    )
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

fn check_synced(node: &NodeClient) -> Result<()> {
    let sync = node.status()?.sync;
    if !matches!(sync, SyncStatus::Synced { .. }) {
        refuse!(ErrorCode::CheckSync, "the node is {}", sync.name());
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
struct JoinedDocument {
    #[serde(flatten)]
    tx: IncludedTx,
    validator: String,
}

fn join(context: &Context, node: &NodeClient, args: &JoinArgs) -> Result<Exit> {
    let JoinArgs { self_bond, ref moniker, yes, ref sender } = *args;
    let chain = node.chain()?;
    check_synced(node)?;
    check_self_bond(self_bond, &chain.genesis.params, "palisade validator join")?;
    let operator = SendingAccount::with_role(context, node, sender, KeyRole::Operator)?;
    let host = KeyHost::find(context, operator.wallet(), operator.chain.id)?;
    // The validator's id and the proofs of possession depend on the nonce.
    let body = |registrant: &Registrant| -> Result<TxBody> {
        let mut body = host.registration(registrant)?;
        body.moniker = moniker.clone().unwrap_or(body.moniker);
        body.self_bond = Amount(self_bond);
        Ok(TxBody::RegisterValidator(body))
    };
    let address = operator.address();
    let nonce = node.transport.account(&operator.address())?.nonce;
    let draft = body(&Registrant { chain: chain.id, operator: address, nonce })?;
    stake_preview::show(context, node, address, &draft);
    context.output.progress(&describe_risks(&chain, self_bond));
    // `tx sign` asks for the confirmation of an unsigned transaction.
    context.confirm(yes || operator.wallet().is_none())?;
    operator.send(&[&body], |tx, included| {
        let id = ValidatorId::derive(&chain.id, &operator.address(), tx.nonce).to_text();
        let tx = IncludedTx::new("palisade.validator-join/1", tx, included);
        context.output.document(&JoinedDocument { tx, validator: id.clone() }, || {
            format!(
                "{id} registered at height {}\nnext: palisade validator status",
                included.height
            )
        });
    })
}

pub(super) fn describe_risks(chain: &ChainGenesis, self_bond: u64) -> String {
    let params = &chain.genesis.params;
    format!(
        "bond {}; double signing costs at least 5 % of the stake and bans the validator for good; a wrong \
         result or a copied one costs 5 % of the stake, at least {}, after a hold of {}; \
         unbonding takes at least {}",
        format_pal(self_bond),
        format_pal(params.wrong_slash_min.0),
        format_duration(params.slash_hold_ms.0),
        format_duration(params.unbonding_ms.0)
    )
}

#[derive(Serialize)]
struct ValidatorStatusDocument<'a> {
    schema: &'static str,
    #[serde(flatten)]
    validator: &'a Validator,
    unbonding: &'a [Unbonding],
    next: String,
}

/// The id of the validator of the member with this name, if there is one.
fn id_of_member(node: &NodeClient, name: &str) -> Result<Option<String>> {
    let Ok(name) = name.parse() else { return Ok(None) };
    let members = node.transport.members()?;
    Ok(members.named(&name).and_then(|member| Some(member.validator?.to_text())))
}

fn status(context: &Context, node: &NodeClient, id: Option<&str>) -> Result<Exit> {
    let status = node.status()?;
    let id = match id {
        Some(text) => Some(id_of_member(node, text)?.unwrap_or_else(|| text.to_owned())),
        None => own_id(context, node, &status)?.map(|id| id.to_text()),
    };
    let Some(id) = id else {
        let text = "this node's keys belong to no validator";
        return Err(Problem::new(ErrorCode::CheckRegistered, text).exit(Exit::NotFound).into());
    };
    let details = node.transport.validator(&id)?;
    let params = node.chain().ok().map(|chain| chain.genesis.params);
    let document = ValidatorStatusDocument {
        schema: "palisade.validator-status/1",
        validator: &details.validator,
        unbonding: &details.unbonding,
        next: next_step(&details.validator, status.height, params.as_ref()),
    };
    context.output.document(&document, || status_lines(&document));
    Ok(Exit::Ok)
}

fn status_lines(
    ValidatorStatusDocument { validator: row, unbonding, next, .. }: &ValidatorStatusDocument<'_>,
) -> String {
    let pal = |amount: Amount| format_pal(amount.0);
    let height = |at: Height| format!("height {at}");
    let mut lines = vec![
        ("id", row.id.to_text()),
        ("member", row.member.as_ref().map_or_else(|| "none".to_owned(), ToString::to_string)),
        ("moniker", row.moniker.clone()),
        ("state", row.state.to_string()),
        ("stake", pal(row.stake)),
        ("voting power", pal(row.power)),
        (
            "earned",
            format!(
                "{} for seats, {} for blocks",
                pal(row.earnings.seats),
                pal(row.earnings.blocks)
            ),
        ),
    ];
    if let Some(joining) = &row.joining {
        lines.push(("models", describe_models(joining)));
        let stopped = joining.models_stopped.iter();
        lines.extend(stopped.map(|root| ("would stop", format!("{root}, for lack of memory"))));
    }
    lines.extend(unbonding.iter().map(|entry| ("unbonding", describe_unbonding(entry))));
    lines.extend(row.held_slashes.iter().map(|slash| {
        let job = slash.job.map(|job| format!(" in job {job}")).unwrap_or_default();
        let cause = format!("{}{job}", slash.offence);
        ("held slash", format!("{} until height {}, for {cause}", pal(slash.amount), slash.until))
    }));
    lines.extend(row.jailed_until.map(|until| ("jailed until", height(until))));
    lines.extend([
        ("last vote", row.last_vote.map_or_else(|| "none recently".to_owned(), height)),
        ("turns", row.describe_turns()),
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

/// How far a newcomer is with the models that it must hold before it gets voting power.
pub(super) fn describe_models(joining: &Joining) -> String {
    format!(
        "{} of {} fetched, {} of {} MiB",
        joining.models_held,
        joining.models_needed,
        joining.bytes_held.div_ceil(MIB),
        joining.bytes_needed.div_ceil(MIB)
    )
}

fn describe_unbonding(entry: &Unbonding) -> String {
    let matures = governance::Deadline { height: entry.matures, time_ms: entry.matures_ms };
    format!("{}, paid out from {} on", format_pal(entry.amount.0), describe_deadline(&matures))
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
    let is_fetching_models =
        validator.joining.as_ref().is_some_and(|it| it.models_held < it.models_needed);
    match (validator.state, ahead(validator.jailed_until), ahead(validator.next_keys_from)) {
        (Tombstoned, ..) => "none: a tombstoned validator cannot return".to_owned(),
        (Jailed, Some(until), _) => {
            let wait = params.map(|params| format_blocks(until.0 - height.0, params));
            let wait = wait.map(|wait| format!(", within about {wait}")).unwrap_or_default();
            format!("keep the node running: its heartbeat ends the jail from height {until} on{wait}")
        }
        (Jailed, None, _) => "keep the node running and synced: its heartbeat ends the jail".to_owned(),
        _ if validator.detail == ValidatorStateDetail::BondTooLow => {
            "palisade validator bond AMOUNT".to_owned()
        }
        // Workers hold the models, so without one the fetching would never end.
        _ if validator.joining.is_some()
            && validator.availability.state == AvailabilityState::NoWorkers =>
        {
            "start palisade worker: the validator gets voting power only when a worker is ready".to_owned()
        }
        _ if is_fetching_models => {
            "keep the node running: it gets voting power once it has fetched the models".to_owned()
        }
        // A newcomer gets voting power only when it can run jobs.
        _ if validator.joining.is_some()
            && validator.availability.state != AvailabilityState::Available =>
        {
            step_to_get_seats(validator)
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

/// What a validator has to do to get jobs.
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
    use ValidatorStateDetail::{Activating, Active, BondTooLow, Gone, Jailed};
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
            power: Amount(active),
            joining: None,
            earnings: palisade_api::validators::Earnings::default(),
            passed_over_seconds: 0,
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
        assert_eq!(step(&row(1, BondTooLow, 5, 0), 20), "palisade validator bond AMOUNT");
        assert!(step(&row(1, Gone, 0, 0), 20).contains("new keys"));
        fully_active.next_keys_from = Some(Height(27));
        assert!(step(&fully_active, 20).contains("they sign from height 27"));
        let jailed = Validator { jailed_until: Some(Height(23)), ..row(1, Jailed, 5, 5) };
        assert!(step(&jailed, 20).ends_with("the jail from height 23 on, within about 6.0 s"));
        assert!(step(&jailed, 23).ends_with("its heartbeat ends the jail"));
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
    fn a_newcomer_waits_for_its_models_before_its_heartbeat() {
        let joining = |models_held| Joining {
            models_held,
            models_needed: 2,
            bytes_held: 5,
            bytes_needed: 3 * MIB,
            models_stopped: Vec::new(),
        };
        let step = |models_held| {
            let newcomer =
                Validator { joining: Some(joining(models_held)), ..row(1, Activating, 5, 0) };
            next_step(&newcomer, Height(20), None)
        };
        assert!(step(1).ends_with("once it has fetched the models"));
        assert!(step(2).contains("its heartbeat activates"));
        let mut without_workers =
            Validator { joining: Some(joining(0)), ..row(1, Activating, 5, 0) };
        without_workers.availability.state = AvailabilityState::NoWorkers;
        assert!(next_step(&without_workers, Height(20), None).starts_with("start palisade worker"));
        assert_eq!(describe_models(&joining(1)), "1 of 2 fetched, 1 of 3 MiB");
    }
}
