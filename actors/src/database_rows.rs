//! Converts an applied block to the rows that storage writes: the changed leaves (key-value pairs)
//! of the state, and the entries of the chain index, which the API queries. It is
//! called for each commit, and for each block that is replayed at start.

use std::collections::BTreeMap;

use palisade_ledger::{AppliedBlock, State};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::JobId;
use palisade_protocol::events::Event;
use palisade_protocol::evidence::evidence_id;
use palisade_protocol::limits::SET_DELAY_BLOCKS;
use palisade_protocol::units::Round;
use palisade_storage::chain_index::{
    BlockResults, EventId, IndexRows, IndexedEvidence, IndexedTx, TxFailure,
};
use palisade_storage::state::{StateCommit, StateMeta};

/// Number of consensus rounds that `evidence_of` tries. The state does not store the round of an
/// offence, so it is found by recomputing the evidence id for each round. An offence in a later
/// round, which is rare, is indexed without its round.
const ROUNDS_TRIED: u32 = 64;

/// Creates the database rows of the genesis state.
#[must_use]
pub fn from_genesis(state: &State) -> StateCommit {
    let leaves = state.leaves();
    StateCommit {
        meta: meta_of(state),
        changes: leaves.map(|(key, value)| (key, Some(value))).collect(),
        index: validator_set_rows(state),
    }
}

/// Creates the database rows that an applied block adds or changes.
#[must_use]
pub fn from_block(applied: &AppliedBlock) -> StateCommit {
    let changes = applied.changes.iter();
    StateCommit {
        meta: meta_of(&applied.state),
        changes: changes.map(|c| (c.key.clone(), c.value.clone())).collect(),
        index: block_rows(applied),
    }
}

pub(crate) fn meta_of(state: &State) -> StateMeta {
    let head = state.head();
    StateMeta { height: head.height, block: head.block, root: state.root() }
}

/// Creates the rows of the chain index for the validator sets that a state knows.
#[must_use]
pub fn validator_set_rows(state: &State) -> IndexRows {
    let mut rows = IndexRows::default();
    for (from, set) in state.set_history() {
        rows.validator_set(from, &set);
    }
    rows
}

/// Creates the rows of the chain index for a block.
#[must_use]
pub fn block_rows(applied: &AppliedBlock) -> IndexRows {
    let state = &applied.state;
    let height = applied.state.height();
    let mut rows = IndexRows::default();
    for (index, outcome) in (0..).zip(&applied.outcomes) {
        let failure = outcome
            .refused
            .as_ref()
            .map(|error| TxFailure { code: error.code().to_owned(), detail: error.to_string() });
        let tx = IndexedTx { height, index, failure };
        rows.tx(outcome.id, tx, &outcome.accounts);
    }
    for (index, event) in (0..).zip(&applied.events) {
        if let Some(evidence) = evidence_of(state, event) {
            rows.evidence(EventId { height, index }, &evidence);
        }
    }
    rows.block(height, &applied.events, job_records(applied), block_results(applied));
    rows.earnings(height, state.head().time_ms, applied.earnings());
    if let Some(set) = &applied.next_set {
        rows.validator_set(height.plus(SET_DELAY_BLOCKS), set);
    }
    rows
}

pub(crate) fn block_results(applied: &AppliedBlock) -> BlockResults {
    BlockResults {
        block: applied.state.head().block,
        before: applied.before.history().clone(),
        results_root: applied.results_root,
        statements: applied.statements.as_slice().into(),
    }
}

/// The encoded records of the jobs that ended in this block.
fn job_records(applied: &AppliedBlock) -> BTreeMap<JobId, Vec<u8>> {
    let records = applied.events.iter().filter_map(|event| match event {
        Event::Settled { job, .. }
        | Event::Failed { job, .. }
        | Event::Cancelled { job, .. }
        | Event::Displaced { job, .. }
        | Event::Expired { job, .. } => Some((*job, encode(applied.state.jobs.get(job)?))),
        _ => None,
    });
    records.collect()
}

/// Creates the index entry for an `EvidenceAccepted` event; `None` for other events.
fn evidence_of(state: &State, event: &Event) -> Option<IndexedEvidence> {
    let Event::EvidenceAccepted { evidence: id, kind, validator, reporter } = event else {
        return None;
    };
    let included_at = state.height();
    // The record exists: evidence does not expire in the block that accepts it.
    let record = state.evidence.get(id);
    let height = record.map_or(included_at, |record| record.height);
    let is_round = |round: &u32| evidence_id(*kind, validator, height, Round(*round)) == *id;
    Some(IndexedEvidence {
        id: *id,
        kind: *kind,
        validator: *validator,
        height,
        round: (0..ROUNDS_TRIED).find(is_round),
        included_at,
        reporter: *reporter,
    })
}
