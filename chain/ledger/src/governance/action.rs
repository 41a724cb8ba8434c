//! Validation and execution of actions. An action is validated at its submission, and again before it is
//! executed, because other proposals may have been executed in between.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::governance::{Action, ActionFailure, Upgrade};
use palisade_protocol::limits::{MEMBERS_MAX, UPGRADE_BINARIES_MAX, VALIDATORS_MAX};
use palisade_protocol::names::MemberName;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Amount, Height, TimeMs};

use super::pause::{GuardianRole, set_pause};
use crate::context::ExecutionContext;
use crate::layout::SingletonKey;
use crate::members;
use crate::money::InvariantBroken;
use crate::staking::cancel_slashes;
use crate::state::State;
use crate::table::TableRow;

/// The longest pause that a proposal sets, in units of `pause_blocks`.
const PAUSES_MAX: u64 = 10;

/// The most to which one proposal can raise each price from zero, where doubling has no effect. These are
/// rules of the chain, so they must not follow later changes of a preset.
const FIRST_PRICES_MAX: [(&str, u64); 2] =
    [("fuel_price_per_million", 10), ("byte_price_per_mib", 1_000)];

/// The parameters that proposals have set, sorted by name. All others have the values of the genesis.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ChangedParams {
    pub version: u8,
    pub values: Vec<(String, u64)>,
}

impl Canonical for ChangedParams {
    const BYTES_MAX: usize = 4_096;
}

impl TableRow for ChangedParams {
    type Key = SingletonKey;
    const MODULE: u8 = 5;
    const KIND: u8 = 1;
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ActionStage {
    Submission,
    Execution,
}

/// Why an action is invalid.
pub(super) struct InvalidAction {
    pub(super) failure: ActionFailure,
    /// For the proposer. It is not stored, so its wording is not a rule of the chain.
    pub(super) reason: String,
}

macro_rules! invalid {
    ($failure:ident, $($reason:tt)*) => {
        InvalidAction { failure: ActionFailure::$failure, reason: format!($($reason)*) }
    };
}

/// Returns from the function with this failure and reason unless the condition holds.
macro_rules! require {
    ($condition:expr, $($invalid:tt)*) => {
        if !$condition {
            return Err(invalid!($($invalid)*));
        }
    };
}

pub(super) fn check(
    ctx: &ExecutionContext,
    action: &Action,
    submitted: Height,
    stage: ActionStage,
) -> Result<(), InvalidAction> {
    let state = &ctx.state;
    let params = ctx.state.params();
    match action {
        Action::SetParams { changes } => check_params(state, changes)?,
        Action::ScheduleUpgrade(upgrade) => {
            // At the execution the timelock is over, and must not be counted a second time.
            let timelock =
                if stage == ActionStage::Submission { params.timelock_blocks } else { 0 };
            check_upgrade(state, upgrade, ctx.block.height.plus(timelock))?;
        }
        Action::ScheduleTimedUpgrade { time_ms, release } => {
            require!(
                stage == ActionStage::Execution || is_after_timelock(ctx, *time_ms),
                HeightPassed,
                "the time must lie after the timelock"
            );
            check_upgrade(state, &release.at(ctx.block.height.next()), ctx.block.height)?;
        }
        Action::SetGuardian { guardian, blocks } => {
            guardian.check().map_err(|reason| invalid!(Malformed, "{reason}"))?;
            let max = params.guardian_blocks_max;
            require!(
                (1..=max).contains(blocks),
                Malformed,
                "a guardian's term is 1 to {max} blocks"
            );
        }
        Action::CancelUpgrade => require!(
            state.pending_upgrade().is_some(),
            NoUpgrade,
            "no upgrade is pending; one whose proposal is still open is stopped by voting no"
        ),
        Action::CancelSlashes { validators } => {
            check_cancellation(state, validators, submitted, stage)?
        }
        Action::SetPause { blocks } => {
            let max = params.pause_blocks.saturating_mul(PAUSES_MAX);
            require!(*blocks <= max, Malformed, "a pause lasts at most {max} blocks");
            require!(
                *blocks > 0 || state.governance().pause.is_some(),
                NotPaused,
                "jobs are not paused"
            );
        }
        // An empty treasury must not keep a member from replacing a stolen key, so the grant is not checked.
        Action::Admit { name, account, may_validate, grant: _ } => {
            check_admission(state, name, *account, *may_validate)?;
        }
        Action::Expel { name } => {
            let row = state.members.get(name);
            let row = row.ok_or_else(|| invalid!(UnknownMember, "{name} is not a member"))?;
            check_others_stay(state, name, row.validator)?;
        }
        Action::Grant { name, amount } => check_grant(state, name, *amount)?,
    }
    Ok(())
}

fn check_admission(
    state: &State,
    name: &MemberName,
    account: Address,
    may_validate: bool,
) -> Result<(), InvalidAction> {
    if let Some(other) = state.name_of(&account).filter(|other| *other != name) {
        return Err(invalid!(AlreadyMember, "{account} belongs to {other}"));
    }
    let old = state.members.get(name);
    require!(
        old.is_none_or(|old| (old.account, old.may_validate) != (account, may_validate)),
        AlreadyMember,
        "{name} is already a member, with this account and this right"
    );
    require!(
        old.is_some() || state.members.len() < MEMBERS_MAX,
        TooManyMembers,
        "a chain has at most {MEMBERS_MAX} members"
    );
    if may_validate && state.params().access == Access::Members {
        let others = state.members.iter().filter(|(other, row)| *other != name && row.may_validate);
        let max = state.params().validators_max;
        require!(
            u64::try_from(others.count()).is_ok_and(|others| others < max),
            SetTooLarge,
            "{max} members may validate already, which is validators_max"
        );
    }
    check_others_stay(state, name, state.validator_lost_by_admission(name, account, may_validate))
}

fn check_grant(state: &State, name: &MemberName, amount: Amount) -> Result<(), InvalidAction> {
    require!(state.members.contains(name), UnknownMember, "{name} is not a member");
    require!(amount > Amount::ZERO, Malformed, "a grant must not be zero");
    let treasury = state.pools().treasury;
    require!(amount <= treasury, TreasuryShort, "the treasury has {treasury} upal, not {amount}");
    Ok(())
}

/// Checks that the chain keeps an active validator if this member's leaves.
fn check_others_stay(
    state: &State,
    name: &MemberName,
    leaving: Option<ValidatorId>,
) -> Result<(), InvalidAction> {
    require!(
        leaving.is_none() || state.active_validators().iter().any(|(id, _)| Some(*id) != leaving),
        LastValidator,
        "without the validator of {name}, the chain would have none"
    );
    Ok(())
}

/// Checks changes of parameters as far as that needs no state, for a client that signs offline.
///
/// # Errors
/// The reason with which the ledger would reject their proposal.
pub fn check_param_changes(current: &Params, changes: &[(String, u64)]) -> Result<(), String> {
    changed_params(current, changes).map(drop).map_err(|invalid| invalid.reason)
}

/// The parameters after these changes, if one proposal may make them.
fn changed_params(current: &Params, changes: &[(String, u64)]) -> Result<Params, InvalidAction> {
    require!(!changes.is_empty(), Malformed, "no parameter is named");
    let mut named = BTreeSet::new();
    for (name, new) in changes {
        let Some(old) = current.get(name).filter(|_| Params::GOVERNED.contains(&&**name)) else {
            return Err(invalid!(
                Malformed,
                "a proposal cannot change {name:.40}, only {}",
                Params::GOVERNED.join(", ")
            ));
        };
        // Two values for one name would leave it unclear to voters which of them applies.
        require!(named.insert(name), Malformed, "{name} is named twice");
        // Rounded up, so that a parameter which is not zero can never become zero.
        let min = old.div_ceil(Params::STEP_FACTOR);
        let max = highest_after(name, old);
        require!(
            (min..=max).contains(new),
            StepTooLarge,
            "{name} is {old}, so one proposal can set it to {min} to {max}, not {new}"
        );
    }
    let params =
        current.with_changes(changes).map_err(|error| invalid!(ParamsConflict, "{error}"))?;
    params.check().map_err(|error| invalid!(ParamsConflict, "{error}"))?;
    Ok(params)
}

fn check_params(state: &State, changes: &[(String, u64)]) -> Result<(), InvalidAction> {
    let params = changed_params(state.params(), changes)?;
    params
        .check_supply(state.pools().supply)
        .map_err(|error| invalid!(ParamsConflict, "{error}"))?;
    // Without some of its members, the set could lack a running quorum.
    let entitled = match params.access {
        Access::Open => state.active_validators().len(),
        Access::Members => state.members.iter().filter(|(_, row)| row.may_validate).count(),
    };
    let entitled = u64::try_from(entitled).unwrap_or(u64::MAX);
    require!(
        entitled <= params.validators_max,
        SetTooLarge,
        "validators_max cannot be less than the {entitled} validators of the set"
    );
    Ok(())
}

/// The highest value to which one proposal can set a parameter.
fn highest_after(name: &str, old: u64) -> u64 {
    if old > 0 {
        return old.saturating_mul(Params::STEP_FACTOR);
    }
    FIRST_PRICES_MAX.iter().find(|(price, _)| *price == name).map_or(1, |(_, max)| *max)
}

/// Whether a timelock that begins with this block ends by that time.
pub(super) fn is_after_timelock(ctx: &ExecutionContext, time: TimeMs) -> bool {
    time >= ctx.block.time_ms.saturating_add(ctx.state.params().timelock_ms)
}

fn check_upgrade(state: &State, upgrade: &Upgrade, executed: Height) -> Result<(), InvalidAction> {
    require!(state.pending_upgrade().is_none(), UpgradePending, "another upgrade is pending");
    require!(
        upgrade.height > executed,
        HeightPassed,
        "the height must lie after the timelock, which ends at {executed} at the earliest"
    );
    let current = state.protocol();
    require!(
        upgrade.protocol > current,
        ProtocolNotNewer,
        "the protocol must be newer than the current one, {current}"
    );
    require!(
        (1..=UPGRADE_BINARIES_MAX).contains(&upgrade.binary_hashes.len()),
        Malformed,
        "an upgrade names 1 to {UPGRADE_BINARIES_MAX} binaries"
    );
    Ok(())
}

fn check_cancellation(
    state: &State,
    validators: &[ValidatorId],
    submitted: Height,
    stage: ActionStage,
) -> Result<(), InvalidAction> {
    let count = validators.len();
    require!(
        (1..=VALIDATORS_MAX).contains(&count) && BTreeSet::from_iter(validators).len() == count,
        Malformed,
        "a cancellation names 1 to {VALIDATORS_MAX} different validators"
    );
    let has_none = |id: &ValidatorId| state.cancellable_slashes(id, submitted).is_empty();
    // A hold that ends during the vote must not keep the other slashes from being cancelled.
    if let Some(id) = validators.iter().find(|id| has_none(id))
        && (stage == ActionStage::Submission || validators.iter().all(has_none))
    {
        return Err(invalid!(NoHeldSlash, "{} has no held slash for a job", id.to_text()));
    }
    Ok(())
}

/// Executes an action that has passed [`check`].
pub(super) fn execute(
    ctx: &mut ExecutionContext,
    action: &Action,
    submitted: Height,
) -> Result<(), InvariantBroken> {
    match action {
        Action::SetParams { changes } => set_params(&mut ctx.state, changes)?,
        Action::ScheduleUpgrade(upgrade) => {
            ctx.state.update_governance(|row| row.upgrade = Some(upgrade.clone()))
        }
        Action::ScheduleTimedUpgrade { release, .. } => {
            let upgrade = release.at(ctx.block.height.next());
            ctx.state.update_governance(|row| row.upgrade = Some(upgrade));
        }
        Action::SetGuardian { guardian, blocks } => {
            let until = ctx.block.after(*blocks, ctx.state.params().span_of(*blocks));
            ctx.state.update_governance(|row| {
                row.guardian = Some(GuardianRole::new(guardian.clone(), until))
            });
        }
        Action::CancelUpgrade => ctx.state.update_governance(|row| row.upgrade = None),
        Action::CancelSlashes { validators } => {
            for id in validators {
                cancel_slashes(ctx, *id, submitted);
            }
        }
        Action::SetPause { blocks } => set_pause(ctx, *blocks),
        Action::Admit { name, account, may_validate, grant } => {
            members::admit(ctx, name, *account, *may_validate)?;
            members::grant(ctx, name, ctx.state.pools().treasury.min(*grant))?;
        }
        Action::Expel { name } => members::expel(ctx, name)?,
        Action::Grant { name, amount } => members::grant(ctx, name, *amount)?,
    }
    Ok(())
}

fn set_params(state: &mut State, changes: &[(String, u64)]) -> Result<(), InvariantBroken> {
    let params = state.params().with_changes(changes);
    state.params = Arc::new(params.map_err(|error| InvariantBroken(error.to_string()))?);
    // The row keeps all changes since the genesis, because a state that is loaded from its leaves
    // rebuilds its parameters from the genesis and this row.
    let earlier = state.changed_params.iter().flat_map(|(_, row)| &row.values);
    let mut values = BTreeMap::from_iter(earlier.cloned());
    values.extend(changes.iter().cloned());
    state
        .changed_params
        .put(SingletonKey, ChangedParams { version: 1, values: values.into_iter().collect() });
    Ok(())
}
