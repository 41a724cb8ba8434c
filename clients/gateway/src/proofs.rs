//! `/v1/proofs`: lists, returns and deletes the proofs that the gateway keeps.

use std::collections::BinaryHeap;
use std::time::UNIX_EPOCH;

use palisade_protocol::digest::JobId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::Gateway;
use crate::error::{Code, Refusal, Result};
use crate::payer::Listed;
use crate::request::Request;
use crate::response::Response;

const PAGE_DEFAULT: usize = 100;
const PAGE_MAX: usize = 1_000;
/// How often a proof is in memory while it is read, given its vocabulary and written again.
const COPIES_PERCENT: usize = 350;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct ListQuery {
    /// Only the proofs of the response that had this `x-request-id`.
    request: Option<String>,
    /// Only proofs that were created at this Unix time, in seconds, or later.
    since: Option<u64>,
    /// The `last_id` of the previous page.
    after: Option<String>,
    /// From 1 to 1000; 100 by default.
    limit: Option<usize>,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct ProofQuery {
    /// Whether the proof discloses the job's input and note; false by default.
    input: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct ProofList {
    object: &'static str,
    data: Vec<ProofEntry>,
    has_more: bool,
    last_id: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct ProofEntry {
    /// The id of the job.
    id: String,
    /// Unix time in seconds.
    created: u64,
}

#[derive(Serialize, ToSchema)]
struct DeletedProof {
    id: String,
    deleted: bool,
}

/// List the proofs
#[utoipa::path(get, path = "/v1/proofs", tag = "Gateway", params(ListQuery),
    responses((status = 200, description = "A page of proofs, the oldest first", body = ProofList)))]
pub(crate) fn list_proofs(gateway: &Gateway, request: &Request) -> Result<Response> {
    let (query, store) = (request.query::<ListQuery>()?, gateway.payer.proofs());
    let limit = query.limit.unwrap_or(PAGE_DEFAULT);
    if !(1..=PAGE_MAX).contains(&limit) {
        return Err(Refusal::invalid("limit", format!("must be between 1 and {PAGE_MAX}")));
    }
    let cursor = |job: String| {
        let why = "must be the id of a proof that is still kept; begin again without it";
        find(gateway, &job).map_err(|_| Refusal::invalid("after", why))
    };
    let after = query.after.map(cursor).transpose()?;
    let first = query.request.map(|job| job.parse::<JobId>()).transpose();
    let first =
        first.map_err(|_| Refusal::invalid("request", "must be a response's x-request-id"))?;
    let is_wanted =
        |proof: &Listed| Some(*proof) > after && unix_seconds(proof) >= query.since.unwrap_or(0);
    let proofs = match first {
        Some(first) => oldest(limit + 1, store.of_request(first)?.into_iter().filter(is_wanted)),
        None => oldest(limit + 1, store.all().filter(is_wanted)),
    };
    let entry =
        |proof: &Listed| ProofEntry { id: proof.job.to_string(), created: unix_seconds(proof) };
    let data: Vec<_> = proofs.iter().take(limit).map(entry).collect();
    let last_id = data.last().map(|last| last.id.clone());
    Ok(Response::json(&ProofList { object: "list", data, has_more: proofs.len() > limit, last_id }))
}

/// Get the proof of a job
#[utoipa::path(get, path = "/v1/proofs/{job}", tag = "Gateway", params(ProofQuery),
    responses((status = 200, description = "The file that verifiers take", body = Object)))]
pub(crate) fn get_proof(gateway: &Gateway, request: &Request) -> Result<Response> {
    let (query, listed) = (request.query::<ProofQuery>()?, find(gateway, request.path("job"))?);
    request.reserve(listed.bytes.saturating_mul(COPIES_PERCENT) / 100)?;
    let kept = gateway.payer.proofs().get(listed.job)?.ok_or_else(not_found)?;
    let disclosed = if query.input == Some(true) { kept } else { kept.without_input() };
    Ok(Response::new("application/json", gateway.catalog.add_vocabulary(disclosed).to_bytes()))
}

/// Delete the proof of a job
#[utoipa::path(delete, path = "/v1/proofs/{job}", tag = "Gateway",
    responses((status = 200, description = "Its input, note and outputs are deleted", body = DeletedProof)))]
pub(crate) fn delete_proof(gateway: &Gateway, request: &Request) -> Result<Response> {
    let job = find(gateway, request.path("job"))?.job;
    gateway.payer.proofs().delete(job)?;
    Ok(Response::json(&DeletedProof { id: job.to_string(), deleted: true }))
}

fn find(gateway: &Gateway, job: &str) -> Result<Listed> {
    job.parse().ok().and_then(|job| gateway.payer.proofs().find(job)).ok_or_else(not_found)
}

fn not_found() -> Refusal {
    let text = "the gateway has no proof of this job, or no longer; palisade proof fetch JOB asks a \
                node for one without the input";
    Refusal::new(Code::ProofNotFound, text)
}

/// Sorts without holding more than a page, because there may be millions of proofs.
fn oldest(count: usize, proofs: impl Iterator<Item = Listed>) -> Vec<Listed> {
    let mut oldest = BinaryHeap::new();
    for proof in proofs {
        oldest.push(proof);
        if oldest.len() > count {
            oldest.pop();
        }
    }
    oldest.into_sorted_vec()
}

fn unix_seconds(proof: &Listed) -> u64 {
    proof.created.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
