//! Invariants of stake:
//!
//! - S2: honest validators lose no stake, and are never found wrong or jailed.
//! - S3: evidence is accepted only once and only before it expires, and tombstones the offender.
//! - S4: unbonding stake is not paid out early, or while a slash is held.
//! - S5: proved offences are punished.
//! - S6: only downtime jails, and only its operator, evidence or a removal makes a validator exit.
//! - S8: voting power follows from the staking transactions. A slash lowers it only on an open chain.
//! - S9: a validator whose node never ran does not become active.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::State;
use palisade_ledger::money::{Compartment, MoveReason};
use palisade_ledger::staking::ExitReason;
use palisade_protocol::digest::{EvidenceId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::params::Access;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::{Height, TimeMs};

use super::{BlockView, CheckResult, ensure, missing, powers};
use crate::app::{START_MS, Violation};
use crate::ledger_app::cluster_state::RunFacts;

/// When an amount started to unbond.
#[derive(Clone, Copy, Debug)]
struct UnbondingStart {
    height: Height,
    time: TimeMs,
}

#[derive(Debug, Default)]
pub(super) struct Stakes {
    /// The start of each unbonding that is not paid out yet, by its compartment.
    unbonding: BTreeMap<Compartment, UnbondingStart>,
    accepted_evidence: BTreeSet<EvidenceId>,
}

/// Bonded and unbonding stake of each validator.
pub(super) fn totals(state: &State) -> BTreeMap<ValidatorId, u64> {
    let mut totals: BTreeMap<_, _> =
        state.validators.iter().map(|(id, row)| (*id, row.bond.0)).collect();
    for ((id, _), entry) in state.unbonding.iter() {
        *totals.entry(*id).or_default() += entry.amount.0;
    }
    totals
}

impl Stakes {
    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        for event in &view.applied.events {
            self.check_event(view, event)?;
        }
        self.check_unbonding(view)?;
        check_active_stake(view)?;
        check_exclusions(view)?;
        check_voting_power(view)?;
        check_honest_stake(view)
    }

    fn check_event(&mut self, view: &BlockView<'_>, event: &Event) -> CheckResult {
        let honest = |id: &ValidatorId| view.facts.is_honest(id);
        match event {
            Event::SlashHeld { validator, .. }
            | Event::Slashed { validator, .. }
            | Event::Tombstoned { validator, .. }
            | Event::Jailed { validator, .. } => ensure(!honest(validator), "S2", || {
                format!("an honest validator is punished: {event:?}")
            }),
            Event::EvidenceAccepted { evidence, validator, .. } => {
                self.check_evidence(view, *evidence, validator)
            }
            _ => Ok(()),
        }
    }

    /// Checks that accepted evidence is new and has not expired, and that its offender is
    /// tombstoned. Evidence expires when it is too old both in blocks and in time.
    fn check_evidence(
        &mut self,
        view: &BlockView<'_>,
        evidence: EvidenceId,
        offender: &ValidatorId,
    ) -> CheckResult {
        ensure(self.accepted_evidence.insert(evidence), "S3", || {
            format!("evidence {evidence} is punished twice")
        })?;
        let state = view.after();
        let params = view.after().params();
        let missing = || {
            let detail = format!("no record of evidence {evidence}, its height or its offender");
            Violation::new("S3", detail)
        };
        let record = state.evidence.get(&evidence).ok_or_else(missing)?;
        let blocks = view.block.header.height.0.saturating_sub(record.height.0);
        let time = view.facts.block(record.height).map_or(TimeMs(START_MS), |block| block.time);
        let age_ms = view.block.header.time_ms.0.saturating_sub(time.0);
        let is_expired = blocks > params.evidence_age_blocks && age_ms > params.evidence_age_ms.0;
        ensure(!is_expired, "S3", || {
            format!("evidence {evidence} is {blocks} blocks and {age_ms} ms old and accepted")
        })?;
        let row = state.validators.get(offender).ok_or_else(missing)?;
        let is_punished = matches!(row.exit, Some(ExitReason::Tombstoned(_))) && row.bond.0 == 0;
        ensure(is_punished, "S3", || {
            format!("{offender} has committed a proved offence and is not tombstoned")
        })
    }

    /// Checks that unbonding stake is paid out only after both `unbonding_blocks` and
    /// `unbonding_ms` have passed.
    fn check_unbonding(&mut self, view: &BlockView<'_>) -> CheckResult {
        let height = view.block.header.height;
        let time = view.block.header.time_ms;
        let params = view.after().params();
        for movement in &view.applied.moves {
            if movement.reason == MoveReason::Unbond {
                self.unbonding.insert(movement.to.clone(), UnbondingStart { height, time });
            }
            let (Compartment::Unbonding(id, _), MoveReason::Matured) =
                (&movement.from, movement.reason)
            else {
                continue;
            };
            let Some(began) = self.unbonding.remove(&movement.from) else {
                return Err(Violation::new("S4", format!("an unbonding from {id} never began")));
            };
            let blocks = height.0.saturating_sub(began.height.0);
            let ms = time.0.saturating_sub(began.time.0);
            let has_matured = blocks >= params.unbonding_blocks && ms >= params.unbonding_ms.0;
            ensure(has_matured, "S4", || {
                format!("an unbonding from {id} matures after {blocks} blocks, {ms} ms")
            })?;
            ensure(view.after().held_slashes_of(id).next().is_none(), "S4", || {
                format!("stake leaves {id} while a slash is held")
            })?;
        }
        Ok(())
    }

    /// Checks that each offence that an honest node can prove is punished, unless the node found it
    /// after its evidence had expired.
    pub(super) fn at_end(&self, facts: &RunFacts, state: &State) -> CheckResult {
        for proof in facts.proven_offences() {
            let row = state.validators.get(&proof.validator);
            let is_punished =
                row.is_some_and(|row| matches!(row.exit, Some(ExitReason::Tombstoned(_))));
            ensure(is_punished || proof.late, "S5", || {
                let id = proof.validator;
                let height = proof.height;
                format!("{id} equivocated at height {height}, which is proved and not punished")
            })?;
        }
        Ok(())
    }
}

/// Checks that only validators with a node are active.
fn check_active_stake(view: &BlockView<'_>) -> CheckResult {
    for (id, stake) in view.after().active_validators() {
        ensure(view.facts.validators.contains(&id), "S9", || {
            format!("{id} is active with {stake} although its node never ran")
        })?;
    }
    Ok(())
}

/// Checks S6, and so that a slash for a job takes money and nothing else.
fn check_exclusions(view: &BlockView<'_>) -> CheckResult {
    let events = &view.applied.events;
    for (id, before) in view.before.validators.iter() {
        let after = view.after().validators.get(id).ok_or_else(|| missing(id))?;
        let longest_wait_ms = 60 * view.before.params().pass_over_ms.0;
        let is_down = view.access() == Access::Open
            && before.absence.is_some_and(|absence| {
                view.block.header.time_ms.saturating_sub(absence.since_ms).0 >= longest_wait_ms
            });
        let is_jailed = before.jail.is_none() && after.jail.is_some();
        let has_cause = match after.exit.filter(|_| after.exit != before.exit) {
            None => true,
            Some(ExitReason::Gone) => view.accepted_txs().any(|tx| {
                matches!(tx.body, TxBody::Unbond(_)) && tx.signer.address() == after.operator
            }),
            Some(ExitReason::Tombstoned(_)) => events.iter().any(
                |event| matches!(event, Event::EvidenceAccepted { validator, .. } if validator == id),
            ),
            // N4 checks its cause.
            Some(ExitReason::Removed) => true,
        };
        ensure(has_cause && (is_down || !is_jailed), "S6", || {
            format!("{id} has {:?} and {:?} without a cause", after.jail, after.exit)
        })?;
    }
    Ok(())
}

/// Checks S8. S1 checks the slashes by which a bond has shrunk.
fn check_voting_power(view: &BlockView<'_>) -> CheckResult {
    for (id, row) in view.after().validators.iter() {
        let limit =
            if row.exit.is_none() { powers::eligible(view.before.params(), row.bond.0) } else { 0 };
        let expected = powers::of(view, id).min(limit);
        let power = if row.is_active() { row.active_stake.0 } else { 0 };
        ensure(power == expected, "S8", || {
            format!("{id} has a power of {power}, the rules say {expected}")
        })?;
    }
    Ok(())
}

/// Checks that the stake of each honest validator changes only by the amounts that are
/// bonded and withdrawn.
fn check_honest_stake(view: &BlockView<'_>) -> CheckResult {
    let before = totals(view.before);
    let after = totals(view.after());
    let mut requested: BTreeMap<ValidatorId, i128> = BTreeMap::new();
    for movement in &view.applied.moves {
        let amount = i128::from(movement.amount.0);
        match (&movement.from, &movement.to, movement.reason) {
            (_, Compartment::Bond(id), MoveReason::Bond) => {
                *requested.entry(*id).or_default() += amount;
            }
            (Compartment::Unbonding(id, _), _, MoveReason::Matured) => {
                *requested.entry(*id).or_default() -= amount;
            }
            _ => {}
        }
    }
    for (id, held) in &after {
        let held_before = before.get(id).copied().unwrap_or(0);
        let change = i128::from(*held) - i128::from(held_before);
        let requested = requested.get(id).copied().unwrap_or(0);
        ensure(change == requested || !view.facts.is_honest(id), "S2", || {
            format!("the stake of honest {id} changes by {change}, requested was {requested}")
        })?;
    }
    Ok(())
}
