//! Routes for the status of this node, the chain and its parameters, and error codes.

use std::sync::Arc;

use palisade_api::chain::{
    Chain, ChainParams, ChainParamsSchema, ChainSchema, Compartments, Explanation,
    ExplanationSchema,
};
use palisade_api::status::{SandboxStatus, Standing, Status, StatusSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_http::Bytes;
use palisade_ledger::State;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Amount;

use super::validators::state_detail;
use crate::history::state_proof;
use crate::server::api_state::ApiState;
use crate::server::health::checks;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

/// `GET /v1/status`: the sync state, last block, validator and health checks of this node.
pub(crate) fn status(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<Status, Problem> {
    let snapshot = shared.snapshot();
    let report = checks::run_checks(shared, &snapshot);
    let validator = shared.registered_validator(&snapshot);
    let standing = validator.and_then(|id| {
        let row = snapshot.state.validators.get(&id)?;
        let state = state_detail(&id, row, &snapshot.state).into();
        Some(Standing { id, state, stake: row.bond, availability: row.availability.into() })
    });
    let pool = shared.pool.as_ref().filter(|_| request.caller.sees_all());
    Ok(Status {
        schema: StatusSchema,
        height: snapshot.height,
        block_id: snapshot.block,
        state_root: snapshot.state.root(),
        checkpoint: Checkpoint::of(snapshot.state.history()),
        missing_tiles: shared.history.missing_tiles(),
        missing_statement_blocks: Some(shared.history.missing_statement_blocks()),
        chain_id: shared.chain.id,
        chain_name: shared.chain.genesis.chain_name.clone(),
        moniker: shared.config.node.moniker.clone(),
        role: shared.config.node.role.name().to_owned(),
        validator,
        standing,
        peer_id: shared.peer_id.clone(),
        signing: report.signing,
        sync: report.sync.status(),
        can_earn: report.can_earn(),
        votes: report.can_vote(),
        seats: report.can_take_seats(),
        reason: report.first_failure(),
        checks: report.rows(),
        sandbox: SandboxStatus {
            tier: shared.host.tier.clone(),
            open: shared.host.sandbox_error.is_none(),
        },
        pool: pool.map(|pool| pool.status()),
        byzantine: shared.node.byzantine_profile().map(str::to_owned),
        quiet: shared.is_draining(),
        drained: shared.is_drained(),
        output_retention_seconds: shared.config.storage.output_retention.0.as_secs(),
        plain_off_loopback: shared.plaintext_exposed,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        governance: shared.governance_status(&snapshot),
    })
}

/// `GET /v1/chain`: the newest height, the state root, and the distribution of the money supply.
/// Each unit of money is in exactly one compartment, so `total` must equal `genesis_supply`.
pub(crate) fn chain(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<Chain, Problem> {
    let snapshot = shared.snapshot();
    let state = &snapshot.state;
    let pools = state.pools();
    let sum = |amounts: &mut dyn Iterator<Item = Amount>| {
        amounts.fold(Amount::ZERO, Amount::saturating_add)
    };
    let compartments = Compartments {
        balance: sum(&mut state.accounts.iter().map(|(_, row)| row.balance)),
        bonded: sum(&mut state.validators.iter().map(|(_, row)| row.bond)),
        unbonding: sum(&mut state.unbonding.iter().map(|(_, row)| row.amount)),
        deposits: sum(&mut state.deposits.iter().map(|(_, row)| row.amount)),
        treasury: pools.treasury,
        escrow: sum(&mut state
            .live_jobs()
            .filter_map(|id| Some(state.jobs.get(&id)?.amounts.held))),
        reward_pool: pools.reward_pool,
        burned: pools.burned,
    };
    Ok(Chain {
        schema: ChainSchema,
        chain_id: shared.chain.id,
        chain_name: shared.chain.genesis.chain_name.clone(),
        height: snapshot.height,
        block_id: snapshot.block,
        state_root: state.root(),
        genesis_supply: pools.supply,
        total: sum(&mut compartments.entries().into_iter().map(|(_, amount)| amount)),
        compartments,
    })
}

/// `GET /v1/chain/params`: the consensus parameters by name, with their proof.
pub(crate) fn params(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<ChainParams, Problem> {
    let snapshot = shared.snapshot();
    let proof = state_proof(&snapshot, State::prove_params);
    let entries = snapshot.state.params().entries();
    let params = entries.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    Ok(ChainParams { schema: ChainParamsSchema, params, proof })
}

/// Lends the genesis file to a response. That of a successor is too large to copy for each request.
struct SharedGenesisBytes(Arc<ApiState>);

impl AsRef<[u8]> for SharedGenesisBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0.chain.bytes
    }
}

/// `GET /v1/genesis`: the genesis file, byte for byte.
pub(crate) fn genesis(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    Ok(ApiResponse::Shared(Bytes::from_owner(SharedGenesisBytes(shared.clone()))))
}

/// `GET /v1/problems/{code}`: title, hint, HTTP status and exit code of an error code.
pub(crate) fn problem(_: &Arc<ApiState>, request: &ApiRequest) -> Result<Explanation, Problem> {
    let code = request.path_param(0);
    let code = ErrorCode::find(code).ok_or_else(|| Problem::new(ErrorCode::CodeUnknown, code))?;
    let entry = code.info();
    Ok(Explanation {
        schema: ExplanationSchema,
        code,
        title: entry.title.to_owned(),
        hint: entry.hint.to_owned(),
        status: entry.status,
        exit_code: entry.exit.code(),
    })
}
