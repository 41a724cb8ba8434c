//! Routes for the registry of models. They read the ledger, and so also know models that this node lacks.

use std::sync::Arc;

use palisade_api::registry::{Holder, Lease, LeaseList, LeaseListSchema, LeaseSchema, LeaseState};
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::State;
use palisade_protocol::digest::Digest;
use palisade_protocol::units::Amount;

use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// `GET /v1/models/{root}/lease`: the lease and the holders of a model.
pub(crate) fn show(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<Lease, Problem> {
    let (snapshot, root) = (shared.snapshot(), request.parse_param(0, ErrorCode::ModelUnknown)?);
    let mut lease = api_lease(&snapshot.state, root);
    if lease.state == LeaseState::Pending {
        let others = snapshot.next_validator_set().len().saturating_sub(1).max(1) as u64;
        let served = shared.node.storage().blobs().served_bytes(root);
        lease.fetched_bytes = lease.size.map(|size| size.min(served / others));
    }
    Ok(lease)
}

/// `GET /v1/leases`: a page of the registry, ordered by root.
pub(crate) fn list(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<LeaseList, Problem> {
    let after = request.query.get("after").map(|text| text.parse::<Digest>()).transpose();
    let after =
        after.map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a model root"))?;
    let (limit, state) = (request.page_limit()?, &shared.snapshot().state);
    let mut roots = state.leases.iter().map(|(root, _)| *root).filter(|root| Some(*root) > after);
    let leases: Vec<Lease> =
        roots.by_ref().take(limit).map(|root| api_lease(state, root)).collect();
    Ok(LeaseList {
        schema: LeaseListSchema,
        registry_bytes: state.registry_bytes(),
        registry_bytes_max: state.params().registry_bytes_max,
        after: roots.next().and(leases.last()).map(|last| last.root),
        leases,
    })
}

pub(super) fn api_lease(state: &State, root: Digest) -> Lease {
    let (row, head) = (state.leases.get(&root), state.head());
    let set = state.validator_set(head.height.next());
    let holders = row.iter().flat_map(|row| &row.holders).filter_map(|id| {
        let (power, moniker) = (set?.get(id)?.power, &state.validators.get(id)?.moniker);
        Some(Holder { validator: *id, moniker: moniker.clone(), power: Amount(power) })
    });
    Lease {
        schema: LeaseSchema,
        root,
        height: head.height,
        time_ms: head.time_ms,
        state: match row {
            Some(_) if state.is_ready(&root) => LeaseState::Ready,
            Some(row) if head.time_ms < row.until => LeaseState::Pending,
            _ => LeaseState::Unregistered,
        },
        size: row.map(|row| row.model.file_bytes),
        until_ms: row.map(|row| row.until),
        ready_by_ms: row.and_then(|row| row.ready_by),
        holders: holders.collect(),
        held_power: row.map(|row| state.held_power(row)).unwrap_or_default(),
        total_power: state.starting_power(),
        loadable_bytes_max: state.loadable_bytes_max(),
        fetched_bytes: None,
        registry_bytes: state.registry_bytes(),
    }
}
