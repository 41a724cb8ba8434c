//! The pure reducer of the staking actor: turns each committed height into [`Intent`]s.
//!
//! It tracks the status of this node's validator, and decides when to send a heartbeat. A heartbeat
//! is a signature over a recent block, sent in an `Activate` transaction; bonded stake becomes active
//! only through a heartbeat.
//!
//! Where only members validate, a job needs most or all of the set. A newcomer's heartbeat therefore waits
//! until its host can run jobs, and the chain knows its memory.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use palisade_ledger::State;
use palisade_ledger::staking::{ExitReason, Validator};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, EvidenceId, JobId, ValidatorId, sha256};
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::limits::HEARTBEAT_BLOCKS_MAX;
use palisade_protocol::tx::{HostStatus, UnavailableReason};
use palisade_protocol::units::{Amount, Height};

/// Number of blocks to wait for an `Activate` transaction to be included before sending a new one.
const ACTIVATE_BLOCKS: u64 = 5;
const _: () = assert!(ACTIVATE_BLOCKS < HEARTBEAT_BLOCKS_MAX);

/// State of this node's validator in the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnValidatorState {
    /// No validator is registered with the keys of this node.
    Unregistered,
    /// Registered, but not active yet.
    Activating {
        /// First height at which the node can activate the stake.
        active_from: Height,
    },
    /// The validator set is full of validators with more stake.
    Waiting,
    /// A member of the validator set.
    Active,
    /// On an open chain, slashes have left less than half of the minimum bond.
    BondTooLow {
        /// The minimum bond of the chain.
        needed: Amount,
    },
    /// It has missed too many turns.
    Jailed {
        /// First height at which a heartbeat can release the validator.
        until: Height,
    },
    /// The validator has unbonded all its stake, or its member has lost the right to validate.
    Gone,
    /// The validator was removed permanently for equivocation.
    Tombstoned { evidence: EvidenceId },
}

impl OwnValidatorState {
    /// The label in metrics.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Unregistered => "unregistered",
            Self::Activating { .. } => "activating",
            Self::Waiting => "waiting",
            Self::Active => "active",
            Self::BondTooLow { .. } => "bond_too_low",
            Self::Jailed { .. } => "jailed",
            Self::Gone => "gone",
            Self::Tombstoned { .. } => "tombstoned",
        }
    }
}

/// What a node has found out about its host, and reports to the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostReport {
    pub status: HostStatus,
    /// The longest model file for which it has memory.
    pub model_bytes_max: u64,
}

impl HostReport {
    /// Whether the host can run jobs, and the validator's record says so with the right memory.
    fn is_ready_in(self, row: &Validator) -> bool {
        self.status == HostStatus::Available
            && row.availability == Availability::Available
            && row.model_bytes_max == self.model_bytes_max
    }
}

/// Status of the node's own validator at one height.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnValidatorStatus {
    pub state: OwnValidatorState,
    pub bonded: Amount,
    /// Whether the node is to send a heartbeat now.
    pub awaits_heartbeat: bool,
    /// Whether the validator gets voting power only once its host can run jobs.
    pub needs_ready_host: bool,
}

impl OwnValidatorStatus {
    /// Reads the status of validator `own` from the ledger's state. `host` is `None` while the node has not
    /// checked its sandbox, or has no worker.
    #[must_use]
    pub fn of(state: &State, own: Option<ValidatorId>, host: Option<HostReport>) -> Self {
        let Some((own, row)) = own.and_then(|own| Some((own, state.validators.get(&own)?))) else {
            return Self {
                state: OwnValidatorState::Unregistered,
                bonded: Amount::ZERO,
                awaits_heartbeat: false,
                needs_ready_host: false,
            };
        };
        let params = state.params();
        let validator_state = match (row.exit, row.jail) {
            (Some(ExitReason::Tombstoned(evidence)), _) => {
                OwnValidatorState::Tombstoned { evidence }
            }
            (Some(ExitReason::Gone | ExitReason::Removed), _) => OwnValidatorState::Gone,
            (None, Some(jail)) => OwnValidatorState::Jailed { until: jail.until },
            (None, None) if params.eligible_stake(row.bond) == Amount::ZERO => {
                OwnValidatorState::BondTooLow { needed: params.self_bond_min }
            }
            (None, None) if !row.is_active() => {
                OwnValidatorState::Activating { active_from: row.active_from }
            }
            (None, None) if state.scheduled_power(&own) == Amount::ZERO => {
                OwnValidatorState::Waiting
            }
            (None, None) => OwnValidatorState::Active,
        };
        // Only a validator without active stake waits for its host. For any other, a host that is
        // down does not hold up the heartbeat.
        let must_be_ready = row.active_stake == Amount::ZERO && state.takes_host_reports(row);
        let is_ready = host.is_some_and(|host| host.is_ready_in(row));
        Self {
            state: validator_state,
            bonded: row.bond,
            awaits_heartbeat: state.awaits_heartbeat(&own) && (is_ready || !must_be_ready),
            needs_ready_host: must_be_ready,
        }
    }
}

/// Input of the reducer: the events of a committed height, from consensus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StakingCommit {
    pub height: Height,
    /// Events of the domains staking and governance, in order.
    pub events: Vec<Event>,
    /// Status of the node's own validator after this height.
    pub status: OwnValidatorStatus,
    /// Why the host cannot run jobs now.
    pub host_problem: Option<UnavailableReason>,
}

/// An action that the reducer asks the staking actor to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    Publish(OwnValidatorStatus),
    /// Sign and submit an `Activate` transaction with a heartbeat.
    Activate,
    /// Tell the operator that the validator gets no voting power until this problem is solved.
    ActivationBlocked(UnavailableReason),
    /// Write an event about this node's validator into the audit log.
    Audit {
        action: &'static str,
        /// Hash of the event's canonical bytes.
        body: Digest,
    },
    /// Count a slash of any validator in the metrics.
    Slashed {
        offence: palisade_protocol::events::Offence,
        /// Whether this node's validator was slashed.
        own: bool,
    },
    /// Alert the operator: the final answer of `job` differs from this validator's attestation, or its
    /// seal was false.
    Contradicted {
        job: JobId,
        /// The first height at which the slash can be executed.
        until: Height,
    },
    /// Alert the operator: the other members have removed this validator, or its right has ended.
    Removed,
    /// Store this height as processed by the actor.
    SaveHeight(Height),
}

/// State of the reducer. `height` is durable, the rest is derived from the chain.
#[derive(Clone, Debug)]
pub struct Staking {
    validator: Option<ValidatorId>,
    status: Option<OwnValidatorStatus>,
    /// The last processed height.
    height: Height,
    /// Height at which the last `Activate` transaction was sent; `None` if no stake awaits one.
    activation_sent_at: Option<Height>,
    /// The problem that blocks the activation, of which the operator has been told.
    blocked_by: Option<UnavailableReason>,
}

impl Staking {
    /// Creates the reducer. `height` is the last height that was processed before this start.
    #[must_use]
    pub const fn new(height: Height) -> Self {
        Self { validator: None, status: None, height, activation_sent_at: None, blocked_by: None }
    }

    /// Sets the node's own validator, which may be registered while the node runs.
    pub const fn set_validator(&mut self, validator: Option<ValidatorId>) {
        self.validator = validator;
    }

    /// Processes one height. The first call publishes the status even if the height was processed before.
    pub fn step(&mut self, input: &StakingCommit) -> Vec<Intent> {
        let mut intents = Vec::new();
        if self.status.as_ref() != Some(&input.status) {
            self.status = Some(input.status.clone());
            intents.push(Intent::Publish(input.status.clone()));
        }
        // These two follow from the status and not from events, so they apply even to a height that
        // was processed before.
        intents.extend(self.activate(input));
        intents.extend(self.report_blocked_activation(input));
        // The events of a height that was processed before must not be audited or counted again.
        if input.height > self.height {
            self.height = input.height;
            let events = input.events.iter();
            intents.extend(events.flat_map(|event| self.event_intents(event)));
            // Last, so that a crash repeats the audit records of a height rather than loses them.
            intents.push(Intent::SaveHeight(input.height));
        }
        intents
    }

    fn activate(&mut self, input: &StakingCommit) -> Option<Intent> {
        if !input.status.awaits_heartbeat {
            self.activation_sent_at = None;
            return None;
        }
        // After this wait the transaction counts as lost, and the next one names a newer block.
        let is_pending = |sent: Height| input.height <= sent.plus(ACTIVATE_BLOCKS);
        if self.activation_sent_at.is_some_and(is_pending) {
            return None;
        }
        self.activation_sent_at = Some(input.height);
        Some(Intent::Activate)
    }

    /// A problem can last for many blocks, so it is reported only when it begins.
    fn report_blocked_activation(&mut self, input: &StakingCommit) -> Option<Intent> {
        let problem = input.host_problem.filter(|_| input.status.needs_ready_host);
        if problem == self.blocked_by {
            return None;
        }
        self.blocked_by = problem;
        problem.map(Intent::ActivationBlocked)
    }

    fn is_own(&self, event: &Event) -> bool {
        let subject = match event {
            Event::Registered { validator, .. }
            | Event::Bonded { validator, .. }
            | Event::Unbonding { validator, .. }
            | Event::Unbonded { validator, .. }
            | Event::Jailed { validator, .. }
            | Event::Unjailed { validator }
            | Event::KeysRotated { validator, .. }
            | Event::PeerChanged { validator, .. }
            | Event::PayoutChanged { validator, .. }
            | Event::OperatorReplaced { validator, .. }
            | Event::Activated { validator, .. }
            | Event::AvailabilityChanged { validator, .. }
            | Event::SlashHeld { validator, .. }
            | Event::SlashCancelled { validator, .. }
            | Event::Proposed { validator, .. }
            | Event::Voted { validator, .. }
            | Event::Slashed { validator, .. }
            | Event::Removed { validator }
            | Event::Tombstoned { validator, .. } => validator,
            _ => return false,
        };
        self.validator.as_ref() == Some(subject)
    }

    fn event_intents(&self, event: &Event) -> Vec<Intent> {
        let own = self.is_own(event);
        let mut intents = Vec::new();
        if let Event::Slashed { offence, .. } = event {
            intents.push(Intent::Slashed { offence: *offence, own });
        }
        if own && let Event::SlashHeld { job: Some(job), until, .. } = event {
            intents.push(Intent::Contradicted { job: *job, until: *until });
        }
        if own && matches!(event, Event::Removed { .. }) {
            intents.push(Intent::Removed);
        }
        let action = match event {
            Event::AvailabilityChanged { .. } => "validator_availability_changed",
            Event::SlashHeld { .. } => "validator_slash_held",
            Event::Jailed { .. } => "validator_jailed",
            Event::Unjailed { .. } => "validator_unjailed",
            Event::Activated { .. } => "validator_activated",
            Event::Slashed { .. } => "validator_slashed",
            Event::Tombstoned { .. } => "validator_tombstoned",
            Event::Removed { .. } => "validator_removed",
            Event::KeysRotated { .. } => "validator_keys_rotated",
            Event::PeerChanged { .. } => "validator_peer_changed",
            Event::PayoutChanged { .. } => "validator_payout_changed",
            Event::OperatorReplaced { .. } => "validator_operator_replaced",
            Event::SlashCancelled { .. } => "validator_slash_cancelled",
            Event::Proposed { .. } => "validator_proposed",
            Event::Voted { .. } => "validator_voted",
            _ => return intents,
        };
        if own {
            intents.push(Intent::Audit { action, body: sha256(&encode(event)) });
        }
        intents
    }
}
