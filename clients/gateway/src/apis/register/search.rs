//! The rows of the register's table.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use palisade_api::Problem;
use palisade_clock::timestamp::rfc3339;
use palisade_proof::score_text;
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, DecisionRecord, Outcome, RecordContent, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::apis::proofs::{self, EXPORT_PAGE_BYTES, RecordFilter};
use crate::calls::request::HttpRequest;
use crate::shared::blocking::on_database;
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;

/// Responses are read together until they have this many bytes.
const BATCH_BYTES: usize = 2 << 20;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RegisterSearch {
    #[serde(default)]
    filter: RecordFilter,
    /// The `last_id` of the previous page.
    after: Option<String>,
    /// The most rows to return, from 1 to 1000. The default is 100.
    limit: Option<usize>,
}

#[derive(Serialize, ToSchema)]
struct RegisterRows {
    data: Vec<RegisterRow>,
    has_more: bool,
    last_id: Option<String>,
    /// The number of jobs that have a request with the filter's reference, and no records yet.
    open_jobs: usize,
}

#[derive(Serialize, ToSchema)]
struct RegisterRow {
    /// The id of the proof.
    id: String,
    /// The time of the block in which its job ended, such as `2027-03-03T09:12:45Z`.
    time: String,
    /// The root of the model.
    model: String,
    model_name: Option<String>,
    reference: Option<String>,
    /// Null for a model without a policy, as are `score` and `score_text`.
    decision: Option<String>,
    score: Option<f32>,
    /// The score as verifiers show it, such as `31 %`.
    score_text: Option<String>,
    /// The columns that have counted against the request, the strongest first.
    reasons: Vec<String>,
    /// Why the request has no answer.
    error: Option<String>,
    /// `kept` if the record has its request and its response, and `unanswered` if the response was lost.
    /// Otherwise `erased`, `expired` or `unstored`.
    state: &'static str,
}

/// Search the decisions
#[utoipa::path(post, path = "/v1/register/search", tag = "Register", request_body = RegisterSearch,
    responses((status = 200, description = "A page of records, the newest first", body = RegisterRows)))]
pub(crate) async fn register_search(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    search: RegisterSearch,
) -> Result<HttpResponse> {
    let filter = search.filter.resolve(gateway)?;
    let limit = proofs::page_limit(search.limit)?;
    let after = proofs::parse_cursor(search.after.as_deref())?;
    http.reserve(EXPORT_PAGE_BYTES).await?;
    let database = gateway.database.clone();
    let actor = http.actor();
    let list = move || {
        // In the other order, a job that ends in between would be in neither.
        let open_jobs = count_open_jobs(&database, filter.reference.as_deref())?;
        let found = database.find_newest(&filter, after, limit + 1);
        let mut records = found.map_err(proofs::explain_cursor)?;
        let has_more = records.len() > limit;
        records.truncate(limit);
        let ids: Vec<RecordId> = records.iter().map(|record| record.id).collect();
        database.log_access(&actor, AccessAction::List, &ids)?;
        let data = rows(&database, records)?;
        let last_id = ids.last().map(RecordId::to_string);
        Ok(HttpResponse::json(&RegisterRows { data, has_more, last_id, open_jobs }))
    };
    on_database(list).await?
}

pub(super) fn count_open_jobs(
    database: &Database,
    reference: Option<&str>,
) -> Result<usize, Problem> {
    let Some(reference) = reference else { return Ok(0) };
    Ok(database.open_cases(&BTreeSet::from([reference]))?.len())
}

/// Reads only the responses of decisions and errors. Other answers add nothing, and may be large.
fn rows(database: &Database, records: Vec<DecisionRecord>) -> Result<Vec<RegisterRow>, Problem> {
    let mut rows = Vec::with_capacity(records.len());
    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    for record in records {
        if record.decision.is_some() || record.is_error {
            batch.push((rows.len(), record.clone()));
            batch_bytes += record.bytes;
        }
        rows.push(RegisterRow::new(record));
        if batch_bytes >= BATCH_BYTES {
            complete(database, &mut rows, std::mem::take(&mut batch))?;
            batch_bytes = 0;
        }
    }
    complete(database, &mut rows, batch)?;
    Ok(rows)
}

/// Adds what their responses say to the rows at the positions in `batch`.
fn complete(
    database: &Database,
    rows: &mut [RegisterRow],
    batch: Vec<(usize, DecisionRecord)>,
) -> Result<(), Problem> {
    let (positions, records): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
    for (position, content) in positions.into_iter().zip(database.contents(records)?) {
        rows[position] = RegisterRow::with_response(content)?;
    }
    Ok(())
}

impl RegisterRow {
    fn new(record: DecisionRecord) -> Self {
        Self {
            id: record.id.to_string(),
            time: rfc3339(record.time.0 / 1_000),
            model: record.model.to_string(),
            model_name: record.model_name,
            reference: record.reference,
            decision: record.decision,
            score: None,
            score_text: None,
            reasons: Vec::new(),
            error: None,
            state: record.state.name(),
        }
    }

    fn with_response(content: RecordContent) -> Result<Self, Problem> {
        let response = content.response.as_deref();
        let Outcome { score, reasons, error, .. } = Outcome::of(content.record.id, response)?;
        Ok(Self {
            score,
            score_text: response.and_then(score_text),
            reasons: reasons.into_iter().map(Cow::into_owned).collect(),
            error,
            ..Self::new(content.record)
        })
    }
}
