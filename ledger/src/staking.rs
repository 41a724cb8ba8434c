//! Staking: validators, their bonded stake and their states.
//!
//! ```text
//! registered -> active        Activate transaction
//! active     -> jailed        slash for a wrong result
//! jailed     -> active        Unjail transaction
//! any        -> gone          all stake unbonded, third wrong result
//! any        -> tombstoned    double signing
//! ```
//! Bonded stake gets voting power only after the validator's node has shown that it is running,
//! with a heartbeat: a signature over a recent block. Withdrawn stake is paid out after
//! the unbonding period and stays slashable until then.
//!
//! Jobs change voting power only through a slash whose hold has ended. Otherwise an attacker could
//! raise its share by omitting transactions, or with a bug of the engine.
//!
//! Reading order: `registration`, `activation`, `bonding`, `validator_set`, `rotation`, `availability`,
//! `slashing`, `held_slash`, `jail`, `payout`, `anchors`.

mod activation;
mod anchors;
mod availability;
mod bonding;
mod held_slash;
mod jail;
mod payout;
mod registration;
mod rotation;
pub(crate) mod slashing;
mod validator_set;

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{Address, ValidatorId};
use protocol::events::Availability;
use protocol::keys::PublicKey;
use protocol::limits::{MONIKER_BYTES_MAX, PEER_ID_BYTES_MAX};
use protocol::units::{Amount, Height};
use protocol::vrf::VrfPublicKey;

pub(crate) use activation::activate;
pub(crate) use anchors::update_anchor;
pub use anchors::{AnchoredLog, AuditGap};
pub use availability::LastSuspension;
pub(crate) use availability::{Attendance, record_attendance, set_availability};
pub use bonding::Unbonding;
pub(crate) use bonding::{bond, pay_matured, unbond};
pub use held_slash::HeldSlash;
pub(crate) use held_slash::{add_claim, execute_held_slashes, hold_slash};
pub use jail::{Exit, Jail};
pub(crate) use jail::{expel, unjail};
pub use payout::Payout;
pub(crate) use payout::set_payout;
pub(crate) use registration::{change_peer, register};
pub use rotation::{SigningKeys, new_keys_valid_from};
pub(crate) use rotation::{apply_rotations, rotate};
pub(crate) use slashing::slash;
pub use validator_set::Power;
pub(crate) use validator_set::schedule_set;

use crate::table::Record;

/// The record of a validator. It is never deleted, so that its keys cannot be registered again.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Validator {
    pub version: u8,
    /// The account that bonds the stake. It receives the earnings unless there is a [`Payout`].
    pub operator: Address,
    /// Name for display, not unique.
    pub moniker: String,
    /// Signs votes and proposals. After a key rotation this is the key valid at the next height.
    pub consensus_pk: PublicKey,
    /// Signs validator transactions, block headers, relayed certificates and peer proofs.
    pub session_pk: PublicKey,
    /// Verifies its contributions to the chain's randomness ([`protocol::beacon`]).
    pub vrf_pk: VrfPublicKey,
    /// libp2p peer id of its node.
    pub peer_id: String,
    pub bonded: Amount,
    /// The part of `bonded` that the last heartbeat has activated. It determines voting power.
    pub active_stake: Amount,
    /// The next heartbeat must sign a block of this height or later.
    pub active_from: Height,
    pub jail: Option<Jail>,
    /// Set once it has exited or was removed, which is permanent.
    pub exit: Option<Exit>,
    /// Number of its rows in [`Unbonding`].
    pub unbonding_entries: u32,
    pub availability: Availability,
    /// Bitmap of its last [`MISS_WINDOW_SEATS`](protocol::limits::MISS_WINDOW_SEATS) seats, with
    /// the newest in the lowest bit. A set bit is a miss.
    pub misses: u32,
    pub last_suspension: Option<LastSuspension>,
    pub last_report: Option<LastReport>,
    /// Heights of its last slashes for wrong results, at most three. Those older than
    /// `jail_doubling_blocks` are removed only when the next one is added.
    pub wrong_results: Vec<Height>,
    /// `None` until it has published an anchor of its audit log.
    pub audit: Option<AnchoredLog>,
}

/// The last report of a validator that a block has included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LastReport {
    /// See [`protocol::tx::Report::sequence`].
    pub sequence: (Height, u8),
    pub included: Height,
}

impl Canonical for Validator {
    const BYTES_MAX: usize = 512 + MONIKER_BYTES_MAX + PEER_ID_BYTES_MAX;
}

impl Record for Validator {
    type Key = ValidatorId;
    const MODULE: u8 = 2;
    const KIND: u8 = 0;
}

impl Validator {
    /// Whether it has enough active stake and is neither jailed nor exited. Of these validators,
    /// the `validators_max` with the most stake vote and get seats.
    #[must_use]
    pub fn is_active(&self, self_bond_min: Amount) -> bool {
        self.exit.is_none() && self.jail.is_none() && self.active_stake >= self_bond_min
    }

    /// Whether a heartbeat that signs the block of this height would activate more of its stake.
    #[must_use]
    pub fn awaits_heartbeat(&self, height: Height, self_bond_min: Amount) -> bool {
        self.exit.is_none()
            && self.jail.is_none()
            && self.active_from <= height
            && self.bonded >= self_bond_min
            && self.bonded > self.active_stake
    }

    /// Name of its state in metrics and JSON.
    #[must_use]
    pub fn state_name(&self, self_bond_min: Amount) -> &'static str {
        match (self.exit, self.jail) {
            (Some(Exit::Tombstoned(_)), _) => "tombstoned",
            (Some(Exit::Gone), _) => "gone",
            (None, Some(_)) => "jailed",
            (None, None) if self.bonded < self_bond_min => "below_min_bond",
            (None, None) if self.active_stake < self_bond_min => "activating",
            (None, None) => "active",
        }
    }
}
