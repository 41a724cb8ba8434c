//! Routes for the evidence of double signing that the chain has accepted, and for slashed stake.

use std::sync::Arc;

use palisade_api::evidence::{
    Evidence, EvidenceItem, EvidenceItemSchema, EvidenceList, EvidenceListSchema, EvidenceMessages,
    EvidenceMessagesSchema, Slash, SlashList, SlashListSchema,
};
use palisade_api::id_prefix::{IdRange, unique_match};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::events::Event;
use palisade_protocol::tx::SubmitEvidence;
use palisade_protocol::units::Round;
use palisade_storage::chain_index::{IndexedEvent, IndexedEvidence};

use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// `GET /v1/evidence`: all evidence on the chain.
pub(crate) fn list(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<EvidenceList, Problem> {
    let history = &shared.history;
    let (all, covers) =
        history.query_with_coverage(|_| history.index().evidence().map_err(index_problem))?;
    let evidence = all.iter().map(describe).collect();
    Ok(EvidenceList { schema: EvidenceListSchema, evidence, covers })
}

fn describe(row: &IndexedEvidence) -> Evidence {
    Evidence {
        id: row.id,
        kind: row.kind.into(),
        validator: row.validator,
        height: row.height,
        round: row.round.map(Round),
        included_at: row.included_at,
        reporter: row.reporter,
    }
}

/// Finds the evidence that the path parameter names, by its id or by a unique id prefix.
fn find_evidence(shared: &ApiState, request: &ApiRequest) -> Result<IndexedEvidence, Problem> {
    let text = request.path_param(0);
    let range = IdRange::parse(text, ErrorCode::EvidenceUnknown)?;
    let all = shared.history.index().evidence().map_err(index_problem)?;
    let matches = all.iter().filter(|row| range.contains(&row.id.0));
    let id = unique_match(text, matches.map(|row| row.id))?;
    let found = all.into_iter().find(|row| Some(row.id) == id);
    found.ok_or_else(|| shared.history.not_indexed(ErrorCode::EvidenceUnknown, text))
}

/// `GET /v1/evidence/{id}`: one piece of evidence.
pub(crate) fn show(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<EvidenceItem, Problem> {
    let evidence = describe(&find_evidence(shared, request)?);
    Ok(EvidenceItem { schema: EvidenceItemSchema, evidence })
}

/// `GET /v1/evidence/{id}/raw`: the two conflicting messages, in their signed encoding.
pub(crate) async fn raw(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<EvidenceMessages, Problem> {
    let found = find_evidence(&shared, &request)?;
    let id = found.id;
    let history = shared.history.clone();
    let messages = run_blocking(move || history.evidence_messages(&found)).await;
    let missing = || Problem::new(ErrorCode::BlobMissing, format!("the messages of evidence {id}"));
    let SubmitEvidence { kind, a, b } = messages.ok_or_else(missing)?;
    Ok(EvidenceMessages {
        schema: EvidenceMessagesSchema,
        id,
        kind: kind.into(),
        first: a,
        second: b,
    })
}

/// `GET /v1/slashes`: all slashes on the chain.
pub(crate) fn slashes(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<SlashList, Problem> {
    let history = &shared.history;
    let (all, covers) =
        history.query_with_coverage(|_| history.index().slashes().map_err(index_problem))?;
    let slashes = all.iter().filter_map(slash_of).collect();
    Ok(SlashList { schema: SlashListSchema, slashes, covers })
}

/// A `Slashed` event as a row; `None` for any other event.
fn slash_of(slash: &IndexedEvent) -> Option<Slash> {
    let Event::Slashed { validator, offence, amount, burned, job, .. } = slash.event else {
        return None;
    };
    Some(Slash { validator, offence: offence.into(), amount, burned, height: slash.id.height, job })
}
