//! Rotation: a validator replaces its consensus or session key.
//!
//! ```text
//! RotateKey in block h ----- activation delay -----> height `from`: the new keys replace the old ones
//! ```
//! Votes are signed with the key that is valid at their height. Evidence against the old key is
//! therefore accepted for heights before `from`, until it expires.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, TxId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::{KEY_ROTATIONS_MAX, RECENT_BLOCKS, SET_DELAY_BLOCKS};
use palisade_protocol::params::Params;
use palisade_protocol::tx::{NewKey, Registrant, RotateKey, VALIDATOR_FEE};
use palisade_protocol::units::Height;

use super::registration::operated_validator;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::fees;
use crate::layout::PeriodKey;
use crate::money::InvariantBroken;
use crate::state::State;
use crate::table::TableRow;

/// The signing keys of a validator, valid from the height in the row's `PeriodKey` until the
/// validator's next row. A validator that has never changed its keys has no row. Rows that have
/// taken effect are never deleted, so that their keys cannot be registered again.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SigningKeys {
    pub version: u8,
    /// Number of rotations before these keys; 0 for those of the registration.
    pub serial: u32,
    pub consensus_pk: PublicKey,
    pub session_pk: PublicKey,
}

impl Canonical for SigningKeys {
    const BYTES_MAX: usize = 80;
}

impl TableRow for SigningKeys {
    type Key = PeriodKey;
    const MODULE: u8 = 2;
    const KIND: u8 = 3;
}

/// The first height at which new keys are valid if the block of height `included` contains their
/// rotation. The delay includes [`SET_DELAY_BLOCKS`], because validator sets contain the consensus
/// keys and are fixed that far ahead.
#[must_use]
pub const fn new_keys_valid_from(included: Height, params: &Params) -> Height {
    included.plus(SET_DELAY_BLOCKS).plus(params.activation_blocks)
}

/// Schedules new keys for the sender's validator. Jailed validators may do this too.
pub(crate) fn rotate(
    ctx: &mut ExecutionContext,
    operator: Address,
    (nonce, tx): (u64, TxId),
    body: &RotateKey,
) -> Result<(), TxError> {
    let (id, row) = operated_validator(ctx, &operator)?;
    // The row of a rotation that has taken effect is never deleted, so their rate is limited.
    ctx.state.check_rotation_rate(id, ctx.block.height)?;
    let current = ctx.state.keys_at(&id, ctx.block.height);
    let current = current.unwrap_or(SigningKeys {
        version: 1,
        serial: 0,
        consensus_pk: row.consensus_pk,
        session_pk: row.session_pk,
    });
    let serial = current.serial.checked_add(1).ok_or(TxError::Overflow)?;
    if body.serial != serial {
        return Err(TxError::KeySerial { found: body.serial, expected: serial });
    }
    check_new_keys(ctx, operator, nonce, body)?;
    fees::burn_storage_fee(ctx, operator, VALIDATOR_FEE, tx)?;
    let new_or = |new: Option<NewKey>, old: PublicKey| new.map_or(old, |new| new.key);
    let keys = SigningKeys {
        version: 1,
        serial,
        consensus_pk: new_or(body.consensus, current.consensus_pk),
        session_pk: new_or(body.session, current.session_pk),
    };
    // The first rotation also stores the registration keys, as the row of height 0.
    if current.serial == 0 {
        ctx.state.add_keys((id, Height::ZERO), current);
    }
    let from = new_keys_valid_from(ctx.block.height, ctx.state.params());
    ctx.state.add_keys((id, from), keys);
    Ok(())
}

/// Checks that the new keys were never registered before and have valid proofs of possession.
fn check_new_keys(
    ctx: &ExecutionContext,
    operator: Address,
    nonce: u64,
    body: &RotateKey,
) -> Result<(), TxError> {
    let new_keys: Vec<NewKey> = body.consensus.into_iter().chain(body.session).collect();
    let is_taken = |new: &NewKey| ctx.state.key_holder(&new.key).is_some();
    let are_equal = matches!(new_keys.as_slice(), [first, second] if first.key == second.key);
    if new_keys.is_empty() {
        return Err(TxError::NoNewKey);
    }
    if are_equal || new_keys.iter().any(is_taken) {
        return Err(TxError::KeyTaken);
    }
    let registrant = Registrant { chain: ctx.state.chain_id(), operator, nonce };
    new_keys
        .iter()
        .try_for_each(|new| registrant.check_key(new))
        .map_err(|_| TxError::BadPossession)
}

/// Cancels a validator's pending rotation, which a thief of its operator key may have sent. Keys that are
/// valid from the next height on stay, because the validator set of that height is fixed.
pub(super) fn drop_pending_keys(ctx: &mut ExecutionContext, id: ValidatorId) {
    let pending = ctx.state.keys_since(id, ctx.block.height.plus(SET_DELAY_BLOCKS)).next();
    if let Some((from, _)) = pending {
        ctx.state.remove_keys((id, from));
    }
}

/// Copies the keys that become valid at the next height to the records of their validators.
pub(crate) fn apply_rotations(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let next = ctx.block.height.next();
    while let Some((from, id)) = ctx.state.first_scheduled_keys().filter(|(at, _)| *at <= next) {
        let keys = ctx
            .state
            .keys_at(&id, from)
            .ok_or_else(|| InvariantBroken(format!("keys of {id} are missing")))?;
        ctx.state.unschedule_keys((from, id));
        ctx.update_validator(id, |row| {
            row.consensus_pk = keys.consensus_pk;
            row.session_pk = keys.session_pk;
        })?;
        ctx.emit(Event::KeysRotated { validator: id, serial: keys.serial });
    }
    Ok(())
}

impl State {
    /// The keys of a validator at a height; `None` if it has never changed them.
    #[must_use]
    pub fn keys_at(&self, id: &ValidatorId, height: Height) -> Option<SigningKeys> {
        let ((owner, _), keys) = self.signing_keys.last_up_to(&(*id, height))?;
        (owner == id).then(|| keys.clone())
    }

    /// Rotations of a validator that take effect at this height or later, oldest first.
    pub fn keys_since(
        &self,
        id: ValidatorId,
        height: Height,
    ) -> impl Iterator<Item = (Height, &SigningKeys)> {
        // The row of height 0 has the keys of the registration.
        let rows = self.signing_keys.range_from((id, height.max(Height(1))));
        rows.take_while(move |((owner, _), _)| *owner == id).map(|((_, from), keys)| (*from, keys))
    }

    /// Checks that a validator may rotate its keys at this height: its previous rotation has taken
    /// effect, and it stays within [`KEY_ROTATIONS_MAX`] rotations per unbonding period.
    ///
    /// # Errors
    /// [`TxError::RotationPending`] and [`TxError::TooManyRotations`].
    pub fn check_rotation_rate(&self, id: ValidatorId, height: Height) -> Result<(), TxError> {
        let unbonding = self.params().unbonding_blocks;
        let busy_unbonding = self.params().scaled_blocks(unbonding);
        let since = height.minus(busy_unbonding).next();
        let is_recent = |from: &Height| {
            height < from.plus(unbonding) || !self.has_elapsed(from.previous(), unbonding)
        };
        let recent: Vec<Height> =
            self.keys_since(id, since).map(|(from, _)| from).filter(is_recent).collect();
        if let Some(from) = recent.last().copied().filter(|from| *from > height) {
            return Err(TxError::RotationPending { from });
        }
        match recent.first() {
            Some(first) if recent.len() >= KEY_ROTATIONS_MAX => {
                // If the blocks have passed and the time has not, the chain is busy.
                let blocks =
                    if height < first.plus(unbonding) { unbonding } else { busy_unbonding };
                Err(TxError::TooManyRotations { until: first.plus(blocks) })
            }
            _ => Ok(()),
        }
    }

    /// The key with which a validator votes at a height.
    pub(crate) fn consensus_key_at(&self, id: &ValidatorId, height: Height) -> Option<PublicKey> {
        match self.keys_at(id, height) {
            Some(keys) => Some(keys.consensus_pk),
            None => self.validators.get(id).map(|row| row.consensus_pk),
        }
    }

    /// Whether a validator uses this session key, will use it, or has used it within the last
    /// [`RECENT_BLOCKS`]. Peers at other heights may forward messages that it has signed.
    #[must_use]
    pub fn is_recent_session_key(&self, key: &PublicKey) -> bool {
        let Some(id) = self.key_holder(key) else {
            return false;
        };
        if self.session_holder(key).is_some() {
            return true;
        }
        let since = self.height().minus(RECENT_BLOCKS);
        let oldest = self.keys_at(&id, since);
        let later = self.keys_since(id, since).map(|(_, keys)| keys.clone());
        let mut recent = oldest.into_iter().chain(later);
        recent.any(|keys| keys.session_pk == *key)
    }

    /// Whether another key has replaced this registered key.
    #[must_use]
    pub fn is_retired_key(&self, key: &PublicKey) -> bool {
        let Some((id, row)) =
            self.key_holder(key).and_then(|id| Some((id, self.validators.get(&id)?)))
        else {
            return false;
        };
        let mut scheduled = self.keys_since(id, self.height().next());
        let is_in_use = row.consensus_pk == *key
            || row.session_pk == *key
            || scheduled.any(|(_, keys)| keys.consensus_pk == *key || keys.session_pk == *key);
        !is_in_use
    }
}
