//! Governance: the validators change the rules, and respond to incidents, by voting on
//! [actions](palisade_protocol::governance::Action). The only role is the guardian, which can pause new jobs once.
//!
//! Reading order: `proposal`, `action`, `pause`, `upgrade`.

mod action;
mod pause;
mod proposal;
mod upgrade;

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::Digest;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::governance::Upgrade;
use palisade_protocol::units::Height;

pub use action::{ChangedParams, check_param_changes};
pub use pause::GuardianRole;
pub(crate) use pause::request_pause;
pub use proposal::{GovernanceProposal, Voter};
pub(crate) use proposal::{propose, vote};
pub(crate) use upgrade::begin_upgrade;

use crate::context::ExecutionContext;
use crate::deadline::Deadline;
use crate::layout::SingletonKey;
use crate::money::InvariantBroken;
use crate::state::State;
use crate::table::TableRow;

/// What governance has decided, apart from parameters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Governance {
    pub version: u8,
    /// Version of the rules of the next block.
    pub protocol: u32,
    /// Digest that the conformance vectors must have on a validator that takes seats.
    pub conformance: Digest,
    /// The upgrade that is pending, or else the one that has led to `protocol`.
    pub upgrade: Option<Upgrade>,
    pub guardian: Option<GuardianRole>,
    /// The end of the current pause.
    pub pause: Option<Deadline>,
}

impl Canonical for Governance {
    const BYTES_MAX: usize = 1_024;
}

impl TableRow for Governance {
    type Key = SingletonKey;
    const MODULE: u8 = 5;
    const KIND: u8 = 0;
}

impl Governance {
    pub(crate) fn of(genesis: &Genesis) -> Self {
        let blocks = genesis.params.guardian_blocks_max;
        let time_ms = genesis.time_ms.saturating_add(genesis.params.span_of(blocks));
        let until = Deadline { height: Height(blocks), time_ms };
        Self {
            version: 1,
            protocol: genesis.protocol,
            conformance: genesis.conformance,
            upgrade: None,
            guardian: genesis.guardian.clone().map(|guardian| GuardianRole::new(guardian, until)),
            pause: None,
        }
    }
}

impl State {
    #[must_use]
    pub fn governance(&self) -> Governance {
        self.governance.get(&SingletonKey).cloned().unwrap_or_default()
    }

    fn update_governance(&mut self, change: impl FnOnce(&mut Governance)) {
        let mut row = self.governance();
        change(&mut row);
        self.governance.put(SingletonKey, row);
    }
}

pub(crate) fn end_block(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    proposal::decide_all(ctx)?;
    pause::end_terms(ctx);
    Ok(())
}
