//! Responses of the API for the tests of the pages, which replace the members that matter to them.

use palisade_api::blocks::{Block, BlockSchema};
use palisade_api::evidence::{Evidence, EvidenceKind};
use palisade_api::jobs::{
    Answer, Job, JobSchema, JobStatus, PaymentState, Seat, SeatState, Threshold,
};
use palisade_api::models::{ModelInfo, ModelKind};
use palisade_api::status::{Check, CheckScope, SandboxStatus, Status, StatusSchema, SyncStatus};
use palisade_api::txs::Heights;
use palisade_api::validators::{Validator, ValidatorState, ValidatorStateDetail};
use palisade_protocol::digest::{
    Address, BlockId, ChainId, Digest, EvidenceId, JobId, ValidatorId,
};
use palisade_protocol::events::Availability;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::job::Outcome;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::units::{Amount, Fuel, Height, Round, TimeMs};

pub(super) fn validator_id(number: u8) -> ValidatorId {
    ValidatorId(Digest([number; 32]))
}

pub(super) fn validator(number: u8) -> Validator {
    let key = SecretKey::from_bytes(&[number; 32]).unwrap().public();
    Validator {
        id: validator_id(number),
        moniker: String::new(),
        member: None,
        operator: key.address(),
        state: ValidatorState::Active,
        detail: ValidatorStateDetail::Active,
        stake: Amount::ZERO,
        active_stake: Amount::ZERO,
        eligible_stake: Amount::ZERO,
        power: Amount::ZERO,
        joining: None,
        earnings: palisade_api::validators::Earnings::default(),
        passed_over_seconds: 0,
        jailed_until: None,
        availability: Availability::Available.into(),
        held_slashes: Vec::new(),
        active_from: Height::ZERO,
        hosts: 1,
        counted_hosts: 1,
        open_seats: 0,
        open_work: Fuel::ZERO,
        peer_id: String::new(),
        consensus_pk: key,
        session_pk: key,
        next_keys_from: None,
        payout: Address([0; 20]),
        rotations: 0,
        last_vote: None,
    }
}

/// Evidence against the validator with this number.
pub(super) fn evidence(validator: u8) -> Evidence {
    Evidence {
        id: EvidenceId::ZERO,
        kind: EvidenceKind::DoubleVote,
        validator: validator_id(validator),
        height: Height(2),
        round: Some(Round::ZERO),
        included_at: Height(3),
        reporter: Address::default(),
    }
}

pub(super) fn block(height: u64) -> Block {
    Block {
        schema: BlockSchema,
        height: Height(height),
        id: BlockId::ZERO,
        parent: Digest::ZERO,
        history: Checkpoint { size: height.saturating_sub(1), root: Digest::ZERO },
        state_root: Digest::ZERO,
        time_ms: TimeMs::ZERO,
        builder: ValidatorId::ZERO,
        round: Round::ZERO,
        txs: Vec::new(),
        signers: Vec::new(),
    }
}

pub(super) fn job() -> Job {
    Job {
        schema: JobSchema,
        id: JobId::ZERO,
        height: Height::ZERO,
        client: Address::default(),
        status: JobStatus::Succeeded,
        waiting_for: None,
        payment: PaymentState::Settled,
        reason: None,
        answer: None,
        contested: false,
        threshold: Threshold::Third,
        attested_stake: Amount::ZERO,
        total_stake: Amount::ZERO,
        engine: 2,
        model_root: Digest::ZERO,
        listing: None,
        input: Digest::ZERO,
        fuel_limit: Fuel::ZERO,
        lane: palisade_protocol::params::Lane::Short,
        load_fuel: Fuel::ZERO,
        priority_fee: Amount::ZERO,
        cost: None,
        locked: Amount::ZERO,
        paid: Amount::ZERO,
        refunded: Amount::ZERO,
        fee: Amount::ZERO,
        burned: Amount::ZERO,
        inclusion_height: Height::ZERO,
        inclusion_time_ms: TimeMs::ZERO,
        phases: None,
        expiry: Height::ZERO,
        end_height: None,
        seats: Vec::new(),
    }
}

pub(super) fn answer(number: u8) -> Answer {
    Answer {
        outcome: Outcome::Ok,
        result_root: Digest([number; 32]),
        output_bytes: 0,
        fuel: Fuel::ZERO,
        trace_hash: Digest::ZERO,
    }
}

/// An open seat with 1 PAL of stake, called at height 10.
pub(super) fn seat(validator: u8) -> Seat {
    Seat {
        validator: validator_id(validator),
        moniker: None,
        stake: Amount::pal(1),
        first_call: true,
        called_height: Height(10),
        deadline: Height(60),
        state: SeatState::Open,
        attested_height: None,
        answer: None,
        wrong: false,
        declined: None,
        paid: Amount::ZERO,
    }
}

/// A [`seat`] that has attested the [`answer`] with this number at height 14.
pub(super) fn attested(validator: u8, number: u8) -> Seat {
    Seat {
        state: SeatState::Attested,
        attested_height: Some(Height(14)),
        answer: Some(answer(number)),
        ..seat(validator)
    }
}

pub(super) fn model(number: u8, name: &str) -> ModelInfo {
    ModelInfo {
        root: Digest([number; 32]),
        name: name.to_owned(),
        kind: ModelKind::Onnx,
        licence: String::new(),
        size: 0,
        sha256: Digest::ZERO,
    }
}

/// The status of a node. `checks` are names, each with whether that check passes.
pub(super) fn status(moniker: &str, checks: &[(&str, bool)]) -> Status {
    let check = |&(name, ok): &(&str, bool)| Check {
        check: name.to_owned(),
        scope: CheckScope::Votes,
        ok,
        code: None,
        detail: String::new(),
        fix: None,
    };
    Status {
        schema: StatusSchema,
        height: Height::ZERO,
        block_id: BlockId::ZERO,
        checkpoint: Checkpoint { size: 0, root: Digest::ZERO },
        missing_tiles: 0,
        missing_statement_blocks: Some(0),
        state_root: Digest::ZERO,
        chain_id: ChainId::ZERO,
        chain_name: String::new(),
        moniker: moniker.to_owned(),
        role: "validator".to_owned(),
        validator: None,
        standing: None,
        peer_id: String::new(),
        signing: false,
        sync: SyncStatus::Synced { height: Height::ZERO, lag: 0 },
        can_earn: false,
        votes: false,
        seats: false,
        reason: None,
        checks: checks.iter().map(check).collect(),
        sandbox: SandboxStatus { tier: String::new(), open: true },
        pool: None,
        byzantine: None,
        quiet: false,
        drained: false,
        output_retention_seconds: 0,
        governance: palisade_api::status::GovernanceStatus::default(),
        plain_off_loopback: false,
        version: String::new(),
    }
}

pub(super) const COVERS: Heights = Heights { from: Height(1), through: Height(9) };
