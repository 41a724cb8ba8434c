//! Invariants of stake:
//!
//! - S2: honest validators lose no stake, and are never found wrong or jailed.
//! - S3: evidence is accepted only once and only before it expires, and tombstones the offender.
//! - S4: unbonding stake is not paid out early.
//! - S5: proved offences are punished.
//! - S8: voting power changes only by staking transactions and executed slashes.
//! - S9: a validator whose node never ran does not become active.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use palisade_ledger::State;
use palisade_ledger::money::{Compartment, Reason};
use palisade_ledger::staking::Exit;
use palisade_protocol::digest::{Address, EvidenceId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::units::{Height, TimeMs};

use super::{BlockView, CheckResult, ensure};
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
    /// The start of each unbonding that is not paid out yet, by validator and delegator, oldest first.
    unbonding: BTreeMap<(ValidatorId, Address), VecDeque<UnbondingStart>>,
    accepted_evidence: BTreeSet<EvidenceId>,
}

/// Bonded and unbonding stake of each validator.
fn totals(state: &State) -> BTreeMap<ValidatorId, u64> {
    state.validators.iter().map(|(id, row)| (*id, row.pool.tokens.0)).collect()
}

impl Stakes {
    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        for event in &view.applied.events {
            self.check_event(view, event)?;
        }
        self.check_unbonding(view)?;
        check_active_stake(view)?;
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
        let (state, params) = (view.after(), view.after().params());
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
        let is_punished = matches!(row.exit, Some(Exit::Tombstoned(_))) && row.active_stake.0 == 0;
        ensure(is_punished, "S3", || {
            format!("{offender} has committed a proved offence and is not tombstoned")
        })
    }

    /// Checks that unbonding stake is paid out only after both `unbonding_blocks` and
    /// `unbonding_ms` have passed.
    fn check_unbonding(&mut self, view: &BlockView<'_>) -> CheckResult {
        let (height, time) = (view.block.header.height, view.block.header.time_ms);
        let params = view.after().params();
        for event in &view.applied.events {
            if let Event::Unbonding { validator, delegator, .. } = *event {
                self.unbonding
                    .entry((validator, delegator))
                    .or_default()
                    .push_back(UnbondingStart { height, time });
            }
            if let Event::OperatorReplaced { validator, from, to } = *event
                && let Some(starts) = self.unbonding.remove(&(validator, from))
            {
                self.unbonding.insert((validator, to), starts);
            }
            let Event::Unbonded { validator: id, delegator, .. } = *event else { continue };
            let known = self.unbonding.get_mut(&(id, delegator)).and_then(VecDeque::pop_front);
            let Some(began) = known else {
                return Err(Violation::new(
                    "S4",
                    format!("unbonding of {delegator} from {id} never began"),
                ));
            };
            let blocks = height.0.saturating_sub(began.height.0);
            let ms = time.0.saturating_sub(began.time.0);
            let has_matured = blocks >= params.unbonding_blocks && ms >= params.unbonding_ms.0;
            ensure(has_matured, "S4", || {
                format!("unbonding of {delegator} from {id} matures after {blocks} blocks, {ms} ms")
            })?;
        }
        Ok(())
    }

    /// Checks that each offence that an honest node can prove is punished, unless the node found it
    /// after its evidence had expired.
    pub(super) fn at_end(&self, facts: &RunFacts, state: &State) -> CheckResult {
        for proof in facts.proven_offences() {
            let row = state.validators.get(&proof.validator);
            let is_punished = row.is_some_and(|row| matches!(row.exit, Some(Exit::Tombstoned(_))));
            ensure(is_punished || proof.late, "S5", || {
                let (id, height) = (proof.validator, proof.height);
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

/// Checks that each change of voting power has a cause that is not a job. S1 checks that a slash is not
/// executed before its hold has ended.
fn check_voting_power(view: &BlockView<'_>) -> CheckResult {
    let (before, after) = (view.before.active_validators(), view.after().active_validators());
    let changed =
        before.iter().chain(&after).filter(|it| !before.contains(it) || !after.contains(it));
    for (id, _) in changed {
        let has_cause = view.applied.events.iter().any(|event| match event {
            Event::Activated { validator, .. }
            | Event::Unbonding { validator, .. }
            | Event::Unjailed { validator }
            | Event::Slashed { validator, .. } => validator == id,
            _ => false,
        });
        ensure(has_cause, "S8", || format!("the voting power of {id} changes without a cause"))?;
    }
    Ok(())
}

/// Checks that the stake of each honest validator changes only by the amounts that are
/// bonded and withdrawn.
fn check_honest_stake(view: &BlockView<'_>) -> CheckResult {
    let (before, after) = (totals(view.before), totals(view.after()));
    let mut requested: BTreeMap<ValidatorId, i128> = BTreeMap::new();
    for movement in &view.applied.moves {
        let amount = i128::from(movement.amount.0);
        match (movement.from, movement.to, movement.reason) {
            (_, Compartment::Stake(id), Reason::Bond) => {
                *requested.entry(id).or_default() += amount;
            }
            (Compartment::Stake(id), _, Reason::Matured) => {
                *requested.entry(id).or_default() -= amount;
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
