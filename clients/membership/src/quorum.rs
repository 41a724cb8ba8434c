//! Keeps a step that takes a validator offline from stopping the chain. Blocks need the votes of more
//! than two thirds of the power, so one operator's step can stop the chain while another's validator is off.
//!
//! A validator counts as online if the node sees a vote of it at a height that begins after the check.

use std::time::Duration;

use palisade_api::status::{Status, SyncStatus};
use palisade_api::validators::{AvailabilityState, Validator, ValidatorList};
use palisade_api::{ErrorCode, printable, refuse};
use palisade_clock::Deadline;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::{Amount, Height};
use palisade_sdk::{Result, Transport};
use palisade_terminal::{Task, note, notice};

const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// Number of blocks within which enough validators have to vote.
const OBSERVED_BLOCKS: u64 = 4;
/// They get at least this long, however fast the blocks are.
const OBSERVED_TIME: Duration = Duration::from_secs(2);

/// The part of the power that is online, after a change.
#[derive(Debug, PartialEq, Eq)]
struct OnlinePower {
    online: u128,
    total: u128,
    /// Monikers of the validators that would not vote.
    missing: Vec<String>,
}

impl OnlinePower {
    /// `runs` says whether a validator still runs afterwards.
    fn after(rows: &[Validator], since: Height, runs: impl Fn(&Validator) -> bool) -> Self {
        let mut share = Self { online: 0, total: 0, missing: Vec::new() };
        for row in rows.iter().filter(|row| row.power > Amount::ZERO) {
            let votes = row.last_vote >= Some(since);
            share.total += u128::from(row.power.0);
            share.online += if runs(row) && votes { u128::from(row.power.0) } else { 0 };
            if !votes {
                share.missing.push(printable(&row.moniker));
            }
        }
        share
    }

    const fn is_quorum(&self) -> bool {
        self.online * 3 > self.total * 2
    }
}

/// Fails if the chain would stop without the node that `fetch` asks, because others are off. If it
/// cannot do without that validator anyway, there is only a warning. A node that is not in sync may stop.
pub fn check_stop(fetch: impl Fn() -> Result<(Status, ValidatorList)>) -> Result<()> {
    let (status, list) = fetch()?;
    let Some(own) = status.validator.filter(|_| matches!(status.sync, SyncStatus::Synced { .. }))
    else {
        return Ok(());
    };
    if !has_quorum_with(&list.validators, |row| row.id != own) {
        note("warning: the chain makes no blocks while this validator is off");
        return Ok(());
    }
    // A drained validator still votes, but its operator has been told that it can be stopped.
    let stays =
        |row: &Validator| row.id != own && row.availability.state != AvailabilityState::Drained;
    if !has_quorum_with(&list.validators, stays) {
        notice(
            "warning: other validators are drained too, and the chain stops if all of them are off",
        );
    }
    observe(fetch, |row| row.id != own)
}

/// Fails if the chain would stop without the votes of this validator.
pub fn check_without(node: &Transport, id: ValidatorId) -> Result<()> {
    let fetch = || Ok((node.status()?, node.validators()?));
    observe(fetch, |row| row.id != id)
}

/// Fails if the chain would stop once this validator has left the set, so that its power no longer counts.
pub fn check_removal(node: &Transport, id: ValidatorId) -> Result<()> {
    let fetch = || {
        let status = node.status()?;
        let mut list = node.validators()?;
        list.validators.retain(|row| row.id != id);
        Ok((status, list))
    };
    observe(fetch, |_| true)
}

fn has_quorum_with(rows: &[Validator], runs: impl Fn(&Validator) -> bool) -> bool {
    let all_online: Vec<Validator> =
        rows.iter().map(|row| Validator { last_vote: Some(Height::ZERO), ..row.clone() }).collect();
    OnlinePower::after(&all_online, Height::ZERO, runs).is_quorum()
}

fn observe(
    fetch: impl Fn() -> Result<(Status, ValidatorList)>,
    runs: impl Fn(&Validator) -> bool,
) -> Result<()> {
    let _task = Task::new("checking that enough other validators vote");
    let since = fetch()?.0.height.next();
    let deadline = Deadline::after(OBSERVED_TIME);
    loop {
        let (status, list) = fetch()?;
        let share = OnlinePower::after(&list.validators, since, &runs);
        if status.height >= since && share.is_quorum() {
            return Ok(());
        }
        if let SyncStatus::Stalled { reason, .. } = &status.sync {
            refuse!(ErrorCode::QuorumAtRisk, "the chain has stopped already: {reason}");
        }
        if status.height >= since.plus(OBSERVED_BLOCKS) && deadline.passed() {
            refuse!(
                ErrorCode::QuorumAtRisk,
                "{} % of the power would be online, and blocks need more than two thirds; not voting: {}",
                share.online * 100 / share.total.max(1),
                share.missing.join(", ")
            );
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The number of validators with voting power, without this one.
pub fn voting_besides(node: &Transport, id: Option<ValidatorId>) -> Result<usize> {
    let rows = node.validators()?.validators;
    Ok(rows.iter().filter(|row| row.power > Amount::ZERO && Some(row.id) != id).count())
}
