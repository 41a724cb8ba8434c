//! Routes for proposals, and for what they have decided.

use std::sync::Arc;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::governance::{
    Deadline, Governance, GovernanceSchema, Guardian, Proposal, ProposalDetails,
    ProposalDetailsSchema, ProposalList, ProposalListSchema, Voter,
};
use palisade_api::status::GovernanceStatus;
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::{PROTOCOL_VERSION, State};

use crate::history::state_proof;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

pub(super) const fn deadline(
    palisade_ledger::Deadline { height, time_ms }: palisade_ledger::Deadline,
) -> Deadline {
    Deadline { height, time_ms }
}

impl ApiState {
    /// The newest protocol that this node can follow: by itself, or with the binary that is in place for the
    /// coming upgrade.
    pub(crate) fn reachable_protocol(&self, state: &State) -> u32 {
        state
            .coming_upgrade()
            .map(|coming| coming.upgrade)
            .filter(|it| {
                self.installation.next_hash().is_some_and(|hash| it.binary_hashes.contains(&hash))
            })
            .map_or(PROTOCOL_VERSION, |upgrade| upgrade.protocol.max(PROTOCOL_VERSION))
    }

    pub(crate) fn governance_status(&self, snapshot: &ChainSnapshot) -> GovernanceStatus {
        let state = &snapshot.state;
        let own = self.registered_validator(snapshot);
        let upgrade = state.coming_upgrade();
        GovernanceStatus {
            protocol: state.protocol(),
            release_protocol: PROTOCOL_VERSION,
            upgrade_unprepared: upgrade
                .as_ref()
                .is_some_and(|it| it.upgrade.protocol > self.reachable_protocol(state)),
            upgrade: upgrade.map(Into::into),
            paused_until: state.governance().pause.map(deadline),
            proposals_to_vote: own
                .into_iter()
                .flat_map(|id| state.proposals_awaiting(id))
                .collect(),
        }
    }
}

/// `GET /v1/governance`.
pub(crate) fn show(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<Governance, Problem> {
    let snapshot = shared.snapshot();
    let state = &snapshot.state;
    let row = state.governance();
    Ok(Governance {
        schema: GovernanceSchema,
        protocol: row.protocol,
        conformance: row.conformance,
        upgrade: state.coming_upgrade().map(Into::into),
        paused_until: row.pause.map(deadline),
        guardian: row.guardian.map(|role| Guardian {
            addresses: role.guardian.addresses,
            threshold: role.guardian.threshold,
            until: deadline(role.until),
            requests: role.requests.iter().map(|(address, _)| *address).collect(),
        }),
        proof: state_proof(&snapshot, State::prove_governance),
    })
}

/// `GET /v1/proposals`.
pub(crate) fn proposals(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<ProposalList, Problem> {
    let state = &shared.snapshot().state;
    let mut proposals: Vec<_> =
        state.proposals.iter().map(|(id, row)| describe(*id, row)).collect();
    proposals.reverse();
    Ok(ProposalList { schema: ProposalListSchema, proposals })
}

/// `GET /v1/proposals/{id}`.
pub(crate) fn proposal(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
) -> Result<ProposalDetails, Problem> {
    let state = &shared.snapshot().state;
    let id = request.parse_param(0, ErrorCode::GovUnknown)?;
    let row = state.proposals.get(&id).ok_or_else(|| Problem::new(ErrorCode::GovUnknown, id))?;
    let voters =
        row.voters.iter().map(|&palisade_ledger::governance::Voter { validator, power, yes }| {
            let moniker = state.validators.get(&validator).map(|row| row.moniker.clone());
            Voter { validator, moniker: moniker.unwrap_or_default(), power, yes }
        });
    Ok(ProposalDetails {
        schema: ProposalDetailsSchema,
        proposal: describe(id, row),
        voters: voters.collect(),
    })
}

fn describe(id: u64, row: &palisade_ledger::governance::GovernanceProposal) -> Proposal {
    let (yes, no, total) = row.tally();
    Proposal {
        id,
        proposer: row.proposer,
        action: row.action.clone().into(),
        text_hash: row.text_hash,
        submitted: row.submitted,
        state: row.state,
        failure: row.failure,
        due: deadline(row.due),
        yes,
        no,
        needed: row.action.threshold(total),
        total,
    }
}
