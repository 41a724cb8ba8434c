//! `palisade status --validator`: a validator as the chain has it, and what its operator should do next.

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::duration::format_blocks;
use palisade_api::validators::{
    AvailabilityState, Unbonding, Validator, ValidatorState, ValidatorStateDetail,
};
use palisade_api::{ErrorCode, Exit, Problem, governance};
use palisade_operating::models::describe_models;
use palisade_operating::registration::own_id;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Height};
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::text::{describe_deadline, labelled_lines};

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

pub(crate) fn run(context: &Context, id: Option<&str>) -> Result<Exit> {
    let node = &context.node_client()?;
    let status = node.status()?;
    let id = match id {
        Some(text) => Some(id_of_member(node, text)?.unwrap_or_else(|| text.to_owned())),
        None => own_id(&context.home, &node.transport, &status)?.map(|id| id.to_text()),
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

fn describe_unbonding(entry: &Unbonding) -> String {
    let matures = governance::Deadline { height: entry.matures, time_ms: entry.matures_ms };
    format!("{}, paid out from {} on", format_pal(entry.amount.0), describe_deadline(&matures))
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
            "start palisade node worker: the validator gets voting power only when a worker is ready".to_owned()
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
            "a slash of {} is held until height {}: palisade job show {job}",
            format_pal(held.amount.0),
            held.until
        ),
        (None, AvailabilityState::Available) => "palisade status --check".to_owned(),
        (None, AvailabilityState::Drained) => "palisade node drain --off".to_owned(),
        (None, AvailabilityState::Silent) => {
            "keep the node running and synced: its next report makes it available".to_owned()
        }
        (None, _) => "palisade status --why".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use ValidatorStateDetail::{Activating, Active, BondTooLow, Gone, Jailed};
    use palisade_api::validators::{Availability, HeldSlash, Joining};
    use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::units::Fuel;

    use super::*;

    const MIB: u64 = 1 << 20;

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
        assert!(
            next_step(&without_workers, Height(20), None).starts_with("start palisade node worker")
        );
        assert_eq!(describe_models(&joining(1)), "1 of 2 fetched, 1 of 3 MiB");
    }
}
