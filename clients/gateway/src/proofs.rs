//! `/v1/proofs`: lists, returns and deletes the proofs that the gateway keeps.

use std::collections::BinaryHeap;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::Gateway;
use crate::error::{Code, Refusal, Result};
use crate::payer::{Action, Filter, Listed};
use crate::request::HttpRequest;
use crate::request_id::RequestId;
use crate::response::HttpResponse;

const PAGE_DEFAULT: usize = 100;
const PAGE_MAX: usize = 1_000;
/// How often a proof is in memory while it is read, checked and written again.
const COPIES_PERCENT: usize = 350;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct ListQuery {
    /// Only the proofs of the response that had this `x-request-id`, in the order of its texts.
    request: Option<String>,
    /// Only the proofs of the model with this name or root.
    model: Option<String>,
    /// Only the proofs of requests with exactly this reference.
    reference: Option<String>,
    /// Only proofs that were created at this Unix time, in seconds, or later.
    since: Option<u64>,
    /// Only proofs that were created before this Unix time.
    until: Option<u64>,
    /// The `last_id` of the previous page.
    after: Option<String>,
    /// The most proofs to return, from 1 to 1000. The default is 100.
    limit: Option<usize>,
}

/// Refuses every parameter, so that nobody believes that one has withheld a part of a proof.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EmptyQuery {}

#[derive(Serialize, ToSchema)]
struct ProofList {
    object: &'static str,
    data: Vec<ProofEntry>,
    has_more: bool,
    last_id: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct ProofEntry {
    /// The id of the proof: the job's id, a hyphen, and the index of the request in the job.
    id: String,
    /// When the proof was stored, as Unix time in seconds.
    created: u64,
    /// The root of the model.
    model: String,
}

#[derive(Serialize, ToSchema)]
struct DeletedProof {
    id: String,
    deleted: bool,
}

/// List the proofs
#[utoipa::path(get, path = "/v1/proofs", tag = "Gateway", params(ListQuery),
    responses((status = 200, description = "A page of proofs, the oldest first", body = ProofList)))]
pub(crate) fn list_proofs(gateway: &Gateway, http: &HttpRequest) -> Result<HttpResponse> {
    let (query, store) = (http.query::<ListQuery>()?, gateway.payer.proofs());
    let limit = query.limit.unwrap_or(PAGE_DEFAULT);
    if !(1..=PAGE_MAX).contains(&limit) {
        return Err(Refusal::invalid("limit", format!("must be between 1 and {PAGE_MAX}")));
    }
    let cursor = |id: String| {
        let why = "must be the id of a proof that is still kept; begin again without it";
        find(gateway, &id).map_err(|_| Refusal::invalid("after", why))
    };
    let after = query.after.map(cursor).transpose()?;
    let period = query.since.unwrap_or(0)..query.until.unwrap_or(u64::MAX);
    let is_in_period = |created| period.contains(&unix_seconds(created));
    // A root need not be served any more.
    let root_of =
        |name: String| name.parse().or_else(|_| gateway.catalog.find(&name).map(|it| it.root));
    let filter = Filter::new(query.model.map(root_of).transpose()?, query.reference.as_deref());
    let proofs: Vec<Listed> = if let Some(first) = &query.request {
        let wrong = || Refusal::invalid("request", "must be a response's x-request-id");
        let all = store.of_call(RequestId::parse(first).ok_or_else(wrong)?)?;
        let start = all.iter().position(|proof| Some(*proof) == after).map_or(0, |at| at + 1);
        all.into_iter()
            .skip(start)
            .filter(|it| is_in_period(it.created) && filter.takes(it))
            .collect()
    } else {
        let from = after.map(|proof| (proof.created, proof.id.job));
        let chosen = |job| store.of_job(job).into_iter().filter(move |proof| filter.takes(proof));
        let jobs = store.jobs().filter(|job| Some(*job) >= from && is_in_period(job.0));
        let jobs = jobs.filter(|(_, job)| filter.takes_all() || chosen(*job).next().is_some());
        // Each job adds a proof, except perhaps that of the cursor.
        let proofs = oldest(limit + 2, jobs).into_iter().flat_map(|(_, job)| chosen(job));
        proofs.filter(|proof| Some(*proof) > after).take(limit + 1).collect()
    };
    gateway.payer.audit(http, Action::List, None)?;
    let entry = |proof: &Listed| ProofEntry {
        id: proof.id.to_string(),
        created: unix_seconds(proof.created),
        model: proof.model.to_string(),
    };
    let data: Vec<_> = proofs.iter().take(limit).map(entry).collect();
    let last_id = data.last().map(|last| last.id.clone());
    Ok(HttpResponse::json(&ProofList {
        object: "list",
        data,
        has_more: proofs.len() > limit,
        last_id,
    }))
}

/// Get the proof of a request
///
/// Its id is `JOB-INDEX`. The id of a job alone means its first request. The proof has the request and
/// the response; `palisade proof redact` withholds either.
#[utoipa::path(get, path = "/v1/proofs/{id}", tag = "Gateway",
    responses((status = 200, description = "The file that verifiers take", body = Object)))]
pub(crate) fn get_proof(gateway: &Gateway, http: &HttpRequest) -> Result<HttpResponse> {
    http.query::<EmptyQuery>()?;
    let listed = find(gateway, http.path("id"))?;
    http.reserve(listed.bytes.saturating_mul(COPIES_PERCENT) / 100)?;
    let kept = gateway.payer.proofs().get(listed.id)?.ok_or_else(not_found)?;
    gateway.payer.audit(http, Action::Read, Some(listed.id))?;
    Ok(HttpResponse::new("application/json", kept.to_bytes()))
}

/// Delete the proof of a request
///
/// Its id is `JOB-INDEX`. The id of a job alone means its first request.
#[utoipa::path(delete, path = "/v1/proofs/{id}", tag = "Gateway",
    responses((status = 200, description = "The request and its response are deleted", body = DeletedProof)))]
pub(crate) fn delete_proof(gateway: &Gateway, http: &HttpRequest) -> Result<HttpResponse> {
    let id = find(gateway, http.path("id"))?.id;
    gateway.payer.audit(http, Action::Delete, Some(id))?;
    gateway.payer.proofs().delete(id)?;
    Ok(HttpResponse::json(&DeletedProof { id: id.to_string(), deleted: true }))
}

fn find(gateway: &Gateway, id: &str) -> Result<Listed> {
    let id = RequestId::parse(id).ok_or_else(not_found)?;
    let kept = gateway.payer.proofs().of_job(id.job);
    kept.into_iter().find(|proof| proof.id == id).ok_or_else(not_found)
}

fn not_found() -> Refusal {
    let text = "the gateway has no proof with this id, or no longer; palisade proof fetch ID asks a \
                node for one without the request";
    Refusal::new(Code::ProofNotFound, text)
}

/// Sorts without holding more than a page, because there may be millions of jobs.
fn oldest<T: Ord>(count: usize, jobs: impl Iterator<Item = T>) -> Vec<T> {
    let mut oldest = BinaryHeap::new();
    for job in jobs {
        oldest.push(job);
        if oldest.len() > count {
            oldest.pop();
        }
    }
    oldest.into_sorted_vec()
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
