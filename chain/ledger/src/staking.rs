//! Staking: validators, their bonded stake and their states.
//!
//! ```text
//! registered -> active        Activate transaction
//! active    <-> waiting       `validators_max` others have more active stake, or no longer
//! active     -> jailed        downtime, on an open chain
//! jailed     -> active        Activate transaction
//! active     -> bond_too_low  on an open chain, slashes have left less than half of the minimum bond
//! any        -> gone          all of its bond is withdrawn
//! any        -> tombstoned    double signing
//! any        -> gone          its member is expelled, or loses the right to validate
//! ```
//! Bonded stake gets voting power only after the validator's node has shown that it is running,
//! with a heartbeat: a signature over a recent block. Withdrawn stake is paid out after
//! the unbonding period and stays slashable until then.
//!
//! Jobs change voting power only through a slash whose hold has ended, and where only members validate
//! not at all. Otherwise an attacker could
//! raise its share by omitting transactions, or with a bug of the engine.
//!
//! A validator's stake is its operator's bond. Nobody else can add to it.
//!
//! Reading order: `registration`, `bonding`, `activation`, `validator_set`, `rewards`, `rotation`,
//! `availability`, `slashing`, `held_slash`, `jail`, `downtime`, `payout`, `operator`, `anchors`,
//! `preview`, `founders`.

mod activation;
mod anchors;
mod availability;
mod bonding;
mod downtime;
mod founders;
mod held_slash;
mod host_memory;
mod hosts;
mod jail;
mod operator;
mod payout;
mod preview;
mod registration;
mod rewards;
mod rotation;
mod slashing;
mod validator_set;

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::events::Availability;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::{MONIKER_BYTES_MAX, PEER_ID_BYTES_MAX};
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::units::{Amount, Height};

pub(crate) use activation::activate;
pub(crate) use anchors::update_anchor;
pub use anchors::{AnchoredLog, AuditGap};
pub(crate) use availability::{mark_silent, set_availability};
pub use bonding::Unbonding;
pub(crate) use bonding::{bond, pay_matured, unbond};
pub use downtime::Absence;
pub(crate) use downtime::record_turns;
pub use held_slash::{HeldSlash, SlashCause};
pub(crate) use held_slash::{
    cancel_slashes, execute_held_slashes, hold_double_signing, hold_job_slash,
};
pub(crate) use host_memory::set_model_bytes_max;
pub use hosts::CountedHosts;
pub(crate) use hosts::set_hosts;
pub use jail::{ExitReason, Jail};
pub(crate) use jail::{remove_validator, tombstone};
pub(crate) use operator::replace_operator;
pub use payout::Payout;
pub(crate) use payout::set_payout;
pub use preview::StakePreview;
pub(crate) use registration::{change_peer, operated_validator, register};
pub use rewards::Earnings;
pub(crate) use rewards::reward_builder;
pub use rotation::{SigningKeys, new_keys_valid_from};
pub(crate) use rotation::{apply_rotations, rotate};
pub use slashing::DoubleSigning;
pub(crate) use validator_set::schedule_set;
pub use validator_set::{Power, ProposerPriorities};

use crate::state::State;
use crate::table::TableRow;

/// The record of a validator. It is never deleted, so that its keys cannot be registered again.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Validator {
    pub version: u8,
    /// The account that controls it. It receives the earnings unless there is a [`Payout`].
    pub operator: Address,
    /// Name for display, not unique.
    pub moniker: String,
    /// The member that runs it, or did. Unlike the moniker, this name was confirmed by a vote or the genesis.
    pub member: Option<MemberName>,
    /// Signs votes and proposals. After a key rotation this is the key valid at the next height.
    pub consensus_pk: PublicKey,
    /// Signs validator transactions, block headers, relayed certificates and peer proofs.
    pub session_pk: PublicKey,
    /// libp2p peer id of its node.
    pub peer_id: String,
    /// Its stake, without what is [unbonding](Unbonding).
    pub bond: Amount,
    pub earnings: Earnings,
    /// The [eligible stake](palisade_protocol::params::Params::eligible_stake) that the last heartbeat has
    /// activated, less what it has lost since. It determines voting power.
    pub active_stake: Amount,
    /// The next heartbeat must sign a block of this height or later.
    pub active_from: Height,
    pub jail: Option<Jail>,
    /// Set once it has exited or was removed, which is permanent.
    pub exit: Option<ExitReason>,
    /// The offence for which it was tombstoned.
    pub double_signing: Option<DoubleSigning>,
    /// Set once it misses a turn to propose.
    pub absence: Option<Absence>,
    pub availability: Availability,
    /// The longest model file for which its host has memory; `u64::MAX` until it reports one.
    pub model_bytes_max: u64,
    /// The number of hosts that it has declared, or 1. See [`CountedHosts`] for how many of them count.
    pub hosts: u16,
    pub last_report: Option<LastReport>,
    /// `None` until it has published an anchor of its audit log.
    pub audit: Option<AnchoredLog>,
}

/// The last report of a validator that a block has included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LastReport {
    /// See [`palisade_protocol::tx::Report::sequence`].
    pub sequence: (Height, u8),
    pub included: Height,
}

impl Canonical for Validator {
    const BYTES_MAX: usize = 767 + MemberName::BYTES_MAX + MONIKER_BYTES_MAX + PEER_ID_BYTES_MAX;
}

impl TableRow for Validator {
    type Key = ValidatorId;
    const MODULE: u8 = 2;
    const KIND: u8 = 0;
}

impl Validator {
    /// A validator without stake.
    pub(crate) fn new(
        operator: Address,
        (moniker, peer_id): (&str, &str),
        (consensus_pk, session_pk): (PublicKey, PublicKey),
    ) -> Self {
        Self {
            version: 1,
            operator,
            moniker: moniker.to_owned(),
            member: None,
            consensus_pk,
            session_pk,
            peer_id: peer_id.to_owned(),
            bond: Amount::ZERO,
            earnings: Earnings::default(),
            active_stake: Amount::ZERO,
            active_from: Height::ZERO,
            jail: None,
            exit: None,
            double_signing: None,
            absence: None,
            availability: Availability::Available,
            model_bytes_max: u64::MAX,
            hosts: 1,
            last_report: None,
            audit: None,
        }
    }

    /// Whether it has active stake and is neither jailed nor exited. Of these validators, the
    /// `validators_max` with the most stake vote and get seats.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.exit.is_none() && self.jail.is_none() && self.active_stake > Amount::ZERO
    }
}

impl State {
    /// Name of a validator's state in metrics and JSON.
    #[must_use]
    pub fn state_name(&self, id: &ValidatorId, row: &Validator) -> &'static str {
        match (row.exit, row.jail) {
            (Some(ExitReason::Tombstoned(_)), _) => "tombstoned",
            (Some(ExitReason::Gone | ExitReason::Removed), _) => "gone",
            (None, Some(_)) => "jailed",
            (None, None) if self.params().eligible_stake(row.bond) == Amount::ZERO => {
                "bond_too_low"
            }
            (None, None) if row.active_stake == Amount::ZERO => "activating",
            (None, None) if self.scheduled_power(id) == Amount::ZERO => "waiting",
            (None, None) => "active",
        }
    }

    /// Whether the chain takes a validator's reports about its availability, memory and hosts. On an open
    /// chain it must be active, or it could send free transactions without a stake. A member's validator
    /// reports before that, so that it enters the set ready for jobs.
    #[must_use]
    pub fn takes_host_reports(&self, row: &Validator) -> bool {
        match self.params().access {
            Access::Open => row.is_active(),
            Access::Members => row.exit.is_none(),
        }
    }
}
