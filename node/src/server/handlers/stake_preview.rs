//! The preview of a staking transaction. The ledger computes the validator set that would follow, and this
//! module adds what only a running node knows: which of its members vote.

use std::sync::Arc;

use palisade_api::stake_preview::{Quorum, StakePreview, StakePreviewRequest, StakePreviewSchema};
use palisade_api::status::SyncStatus;
use palisade_api::validators::ValidatorStateDetail;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_ledger::staking::{self, Validator};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::tx::TxKind;
use palisade_protocol::units::{Amount, Height};
use palisade_protocol::validators::ValidatorEntry;

use super::validators::state_detail;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::health::sync_state::SyncReport;
use crate::server::request::ApiRequest;

/// Number of blocks within which a validator has to vote to count as online.
const OBSERVED_BLOCKS: u64 = 4;

/// `POST /v1/stake/preview`. It never waits for votes, because a waiting request would hold a permit.
pub(crate) async fn preview(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<StakePreview, Problem> {
    let StakePreviewRequest { sender, body, since } = request.json()?;
    let snapshot = shared.snapshot();
    let kind = body.kind();
    let state = snapshot.state.clone();
    let effect = run_blocking(move || state.preview_stake(sender, &body))
        .await
        .map_err(|error| Problem::new(ErrorCode::parse(error.code()), &error))?;
    let Some(effect) = effect else {
        refuse!(ErrorCode::ApiBadRequest, "{} does not change voting power", kind.name());
    };
    let id = effect.validator;
    let state = &effect.state;
    let row = state.validators.get(&id).expect("the transaction has succeeded");
    let detail = state_detail(&id, row, state);
    // A validator may have voted at the next height already, and stopped just before this request.
    let since = since.unwrap_or(snapshot.height.plus(2));
    // The other kinds give power only to a validator whose node sends a heartbeat.
    let (quorum, danger) = if kind == TxKind::Unbond && effect.after != effect.before {
        let has_voted = |member: &&ValidatorEntry| {
            shared.node.seen_votes().height_of(&member.consensus_key) >= Some(since)
        };
        judge_quorum(&effect, &SyncReport::new(&shared, &snapshot).status(), since, has_voted)
    } else {
        (Quorum::Kept, None)
    };
    let above_a_third: Vec<ValidatorId> = effect.rising_above_a_third().collect();
    let mut warnings = Vec::from_iter(danger);
    warnings.extend(reward_warning(&effect, row, detail));
    warnings.extend(above_a_third.iter().map(|id| {
        let name = moniker(&effect, id);
        let share = percent(&effect, state.scheduled_power(id).0);
        format!(
            "{name} would hold {share} % of the power, so the chain stops whenever it is offline"
        )
    }));
    Ok(StakePreview {
        schema: StakePreviewSchema,
        validator: id,
        state: detail.into(),
        power: state.scheduled_power(&id),
        total_power: Amount(effect.after.total_power()),
        quorum,
        since,
        above_a_third,
        warnings,
    })
}

/// Returns the verdict, with its reason if the quorum is lost. A waiting validator that would move into the
/// set has cast no vote, so it counts as offline.
fn judge_quorum(
    effect: &staking::StakePreview,
    sync: &SyncStatus,
    since: Height,
    has_voted: impl Fn(&&ValidatorEntry) -> bool,
) -> (Quorum, Option<String>) {
    let (online, silent): (Vec<&ValidatorEntry>, Vec<_>) =
        effect.after.members().iter().partition(has_voted);
    let power = online.iter().map(|member| member.power).fold(0, u64::saturating_add);
    match sync {
        SyncStatus::Stalled { reason, .. } => {
            (Quorum::Lost, Some(format!("the chain has stopped already: {reason}")))
        }
        SyncStatus::Synced { .. } if effect.after.is_quorum(power) => (Quorum::Kept, None),
        SyncStatus::Synced { .. } if effect.state.has_elapsed(since, OBSERVED_BLOCKS) => {
            let names: Vec<_> = silent.iter().map(|member| moniker(effect, &member.id)).collect();
            let reason = format!(
                "{} % of the power would be online, and blocks need more than two thirds; not voting: {}",
                percent(effect, power),
                names.join(", ")
            );
            (Quorum::Lost, Some(reason))
        }
        // Too few blocks have passed to call a validator offline, or this node is not synced and
        // sees no current votes.
        _ => (Quorum::Undecided, None),
    }
}

/// Why some or all of the validator's stake would earn nothing.
fn reward_warning(
    effect: &staking::StakePreview,
    row: &Validator,
    detail: ValidatorStateDetail,
) -> Option<String> {
    use ValidatorStateDetail::{Active, BondTooLow, Waiting};
    let name = printable(&row.moniker);
    let cause = match detail {
        Active if row.bond <= effect.state.params().eligible_stake(row.bond) => return None,
        Active => {
            return Some(format!(
                "all members have the same power, so the bond of {name} above the minimum earns nothing"
            ));
        }
        Waiting => "waiting outside the full validator set",
        BondTooLow => "below half of the minimum bond",
        other => other.name(),
    };
    Some(format!("{name} would be {cause}, so its stake earns nothing"))
}

fn moniker(effect: &staking::StakePreview, id: &ValidatorId) -> String {
    effect.state.validators.get(id).map_or_else(|| id.to_text(), |row| printable(&row.moniker))
}

fn percent(effect: &staking::StakePreview, power: u64) -> u64 {
    Amount(100).share(power, effect.after.total_power()).0
}
