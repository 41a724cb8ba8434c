//! What each block adds to the chain's [history](palisade_protocol::history): a statement for every job
//! that it decides, and one leaf over them. The state keeps only the frontier of that tree.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::history::block_leaf;
use palisade_protocol::merkle::Frontier;
use palisade_protocol::statement::{
    AttestedRun, Attester, ListedName, STATEMENT_VERSION, Statement,
};

use crate::context::ExecutionContext;
use crate::jobs::Seat;
use crate::layout::SingletonKey;
use crate::money::InvariantBroken;
use crate::state::State;
use crate::table::TableRow;

/// The history up to and including the last block.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct HistoryRecord {
    version: u8,
    frontier: Frontier,
}

impl Canonical for HistoryRecord {
    const BYTES_MAX: usize = 1 + Frontier::BYTES_MAX;
}

impl TableRow for HistoryRecord {
    type Key = SingletonKey;
    const MODULE: u8 = 0;
    const KIND: u8 = 2;
}

impl State {
    /// The history up to and including the last block. The next header contains its checkpoint.
    #[must_use]
    pub fn history(&self) -> &Frontier {
        static EMPTY: Frontier = Frontier::new();
        self.history.get(&SingletonKey).map_or(&EMPTY, |row| &row.frontier)
    }

    pub(crate) fn put_history(&mut self, frontier: Frontier) {
        self.history.put(SingletonKey, HistoryRecord { version: 1, frontier });
    }
}

/// Appends the leaf of the block that is being executed.
pub(crate) fn append_block(ctx: &mut ExecutionContext, results_root: &Digest) {
    let mut frontier = ctx.state.history().clone();
    frontier.push(block_leaf(&ctx.block.id, results_root));
    ctx.state.put_history(frontier);
}

/// The statements of the jobs that the block has decided, by job id.
///
/// `before` is the state before the block. It names the engine that ran them: no job runs across an
/// upgrade, but the state after the last block of the old engine already names the new one.
pub(crate) fn statements(
    ctx: &ExecutionContext,
    before: &State,
) -> Result<Vec<Statement>, InvariantBroken> {
    let conformance = before.governance().conformance;
    ctx.state.last_decided_jobs().map(|job| statement(ctx, job, conformance)).collect()
}

fn statement(
    ctx: &ExecutionContext,
    job: JobId,
    conformance: Digest,
) -> Result<Statement, InvariantBroken> {
    let head = ctx.job(job)?;
    let spec = ctx.state.spec(job)?;
    let attester = |&Seat { validator, stake, .. }: &Seat| {
        let name = ctx.state.validators.get(&validator).and_then(|row| row.member.clone());
        Attester { validator, name, power: stake.0 }
    };
    let listing = spec.listing.as_ref().and_then(|name| {
        Some(ListedName { name: name.clone(), time_ms: ctx.state.listings.get(name)?.time_ms })
    });
    Ok(Statement {
        version: STATEMENT_VERSION,
        chain: ctx.state.chain_id(),
        chain_name: ctx.state.chain_name.to_string(),
        is_local: ctx.state.is_local(),
        height: ctx.block.height,
        time_ms: ctx.block.time_ms,
        job,
        client: head.client,
        // The name at the submission: a wallet may have moved to another member since.
        client_name: ctx.state.requests.get(&job).and_then(|row| row.client_name.clone()),
        model_root: spec.model_root(),
        listing,
        input_root: spec.input_root(),
        limits: spec.limits(),
        engine: spec.engine,
        conformance,
        outcome: head.outcome().to_owned(),
        run: head.answer.map(|answer| AttestedRun {
            result_root: answer.result_root,
            output_bytes: answer.output_bytes,
            fuel: answer.fuel,
        }),
        cost_max: head.cost(),
        is_contested: head.is_contested,
        attesters: head.attesters().map(attester).collect(),
        total_power: head.total_stake.0,
    })
}
