//! `/v1/proofs`: finds, returns, exports and erases the records of the database. Only a checkpoint needs a node.
//!
//! An access is logged before anything is handed out, and is refused if it cannot be logged.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::select_ok;
use palisade_api::{ErrorCode, Problem};
use palisade_http::Bytes;
use palisade_records::access_log::AccessAction;
use palisade_records::tokens::TokenRole;
use palisade_records::{
    Database, DecisionRecord, ExportFile, ExportFormat, ExportOptions, Filter, RecordId,
    RecordState,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::apis::gateway::Gateway;
use crate::calls::request::HttpRequest;
use crate::shared::blocking::{on_database, on_nodes};
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::memory::Reservation;
use crate::shared::response::HttpResponse;

/// Says whether a proof has its request and its response, or why not.
const RECORD_STATE: &str = "x-palisade-record";
const JSON_LINES: &str = "application/x-ndjson";
const CSV: &str = "text/csv; charset=utf-8";
const XLSX: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";
/// Without it, Excel reads a table in the computer's legacy encoding.
const BYTE_ORDER_MARK: &str = "\u{feff}";
const PAGE_DEFAULT: usize = 100;
pub(crate) const PAGE_MAX: usize = 1_000;
/// How often a proof is in memory while it is read, checked and written again.
const COPIES_PERCENT: usize = 350;
/// What is reserved before a page of an export is read. One large proof can exceed it.
pub(crate) const EXPORT_PAGE_BYTES: usize = 16 << 20;
/// A person waits for the checkpoint, and can read the record without it.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(5);

/// A record must match all parameters.
#[derive(Default, Deserialize, IntoParams, ToSchema)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct RecordFilter {
    /// Only requests of the case with this reference.
    reference: Option<String>,
    /// Only records of this day or later, such as 2027-03-01. A record has its block's day in UTC.
    from: Option<String>,
    /// Only records of this day or earlier.
    to: Option<String>,
    /// Only the model with this name, listing or root.
    model: Option<String>,
    /// Only this decision of a model's policy, such as `declined`.
    decision: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct PageQuery {
    /// Only the proofs of the response that had this `x-request-id`, in the order of its texts.
    request: Option<String>,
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
    /// The time of the block in which its job ended, as Unix time in seconds.
    created: u64,
    /// The root of the model.
    model: String,
    model_name: Option<String>,
    /// Null for a token with the role `delete`.
    reference: Option<String>,
    /// Null for a token with the role `delete`, and for a model without a policy.
    decision: Option<String>,
    /// `kept` if the record has its request and its response, and `unanswered` if the response was lost.
    /// Otherwise `erased`, `expired` or `unstored`.
    state: &'static str,
}

#[derive(Serialize, ToSchema)]
struct DeletedProof {
    id: String,
    deleted: bool,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct ErasedProofs {
    /// How many records this call has erased.
    pub(crate) erased: u64,
}

#[derive(Serialize, ToSchema)]
struct ProofCheckpoint {
    /// Written `SIZE:ROOT`.
    checkpoint: String,
}

/// List the proofs
#[utoipa::path(get, path = "/v1/proofs", tag = "Gateway", params(RecordFilter, PageQuery),
    responses((status = 200, description = "A page of proofs, the oldest first", body = ProofList)))]
pub(crate) async fn list_proofs(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
) -> Result<HttpResponse> {
    let (page, filter): (PageQuery, RecordFilter) =
        http.split_query(&["request", "after", "limit"])?;
    let filter = filter.resolve(gateway)?;
    check_filter_for_role(&filter, http.role())?;
    let limit = page_limit(page.limit)?;
    let after = parse_cursor(page.after.as_deref())?;
    let wrong_call = || HttpRefusal::invalid("request", "must be a response's x-request-id");
    let call = page.request.map(|id| id.parse().map_err(|_| wrong_call())).transpose()?;
    let database = gateway.database.clone();
    let actor = http.actor();
    let role = http.role();
    let list = move || {
        // One more than the limit is read, to tell whether there is a next page.
        let mut records = match call {
            Some(first) => find_in_call(&database, first, &filter, after, limit + 1)?,
            None => database.find(&filter, after, limit + 1).map_err(explain_cursor)?,
        };
        let has_more = records.len() > limit;
        records.truncate(limit);
        let ids: Vec<RecordId> = records.iter().map(|record| record.id).collect();
        database.log_access(&actor, AccessAction::List, &ids)?;
        let data = records.into_iter().map(|record| ProofEntry::new(record, role)).collect();
        let last_id = ids.last().map(RecordId::to_string);
        Ok(HttpResponse::json(&ProofList { object: "list", data, has_more, last_id }))
    };
    on_database(list).await?
}

/// The role `delete` is not shown decisions. Which records a search finds, or an erasure changes, would tell them.
fn check_filter_for_role(filter: &Filter, role: TokenRole) -> Result<()> {
    if role == TokenRole::Delete && filter.decision.is_some() {
        let text = "only a token that may read can select by decision: palisade gateway token create NAME --role officer";
        return Err(HttpRefusal::new(RefusalCode::WrongRole, text));
    }
    Ok(())
}

pub(crate) fn page_limit(asked: Option<usize>) -> Result<usize> {
    let limit = asked.unwrap_or(PAGE_DEFAULT);
    if !(1..=PAGE_MAX).contains(&limit) {
        return Err(HttpRefusal::invalid("limit", format!("must be between 1 and {PAGE_MAX}")));
    }
    Ok(limit)
}

pub(crate) fn parse_cursor(after: Option<&str>) -> Result<Option<RecordId>> {
    after.map(|id| id.parse().map_err(|_| unknown_cursor())).transpose()
}

/// For an error of a search, whose only unknown record can be its cursor.
pub(crate) fn explain_cursor(problem: Problem) -> HttpRefusal {
    match problem.code {
        ErrorCode::RecordsUnknown => unknown_cursor(),
        _ => problem.into(),
    }
}

/// As [`Database::find`], among the records of the call whose first request is `first`.
fn find_in_call(
    database: &Database,
    first: RecordId,
    filter: &Filter,
    after: Option<RecordId>,
    limit: usize,
) -> Result<Vec<DecisionRecord>> {
    let all = database.records_of_call(first)?;
    let start = match after {
        Some(id) => 1 + all.iter().position(|record| record.id == id).ok_or_else(unknown_cursor)?,
        None => 0,
    };
    let mut found = Vec::new();
    for record in all.into_iter().skip(start) {
        let only_this = Filter { id: Some(record.id), ..filter.clone() };
        if filter.is_empty() || !database.find(&only_this, None, 1)?.is_empty() {
            found.push(record);
        }
        if found.len() == limit {
            break;
        }
    }
    Ok(found)
}

/// Get the proof of a request
///
/// Its id is `JOB-INDEX`. The id of a job alone means its first request. The proof has the request and
/// the response; `palisade proof redact` withholds either. Once its record is erased or has expired, it
/// has neither. An unanswered record has the proof of its job alone.
#[utoipa::path(get, path = "/v1/proofs/{id}", tag = "Gateway",
    responses((status = 200, description = "The file that verifiers take", body = Object,
        headers(("x-palisade-record" = String, description = "`kept`, `unanswered`, `erased`, `expired` or `unstored`")))))]
pub(crate) async fn get_proof(gateway: &Arc<Gateway>, http: &HttpRequest) -> Result<HttpResponse> {
    http.query::<EmptyQuery>()?;
    let record = record_in_path(gateway, http).await?;
    http.reserve(record.bytes.saturating_mul(COPIES_PERCENT) / 100).await?;
    let gateway = gateway.clone();
    let actor = http.actor();
    let read = move || {
        let (record, stored) = gateway.database.proof(record.id)?.ok_or_else(no_statement)?;
        let proof = match record.state {
            RecordState::Unstored => {
                gateway.payer.unstored_proofs(&[record.id])?.pop().flatten().unwrap_or(stored)
            }
            _ => stored,
        };
        gateway.database.log_access(&actor, AccessAction::Read, &[record.id])?;
        let response = HttpResponse::new("application/json", proof.to_bytes());
        Ok(response.with_header(RECORD_STATE, record.state.name()))
    };
    on_database(read).await?
}

/// Get a checkpoint for a proof
///
/// It has the size of the proof's own checkpoint, but does not come from the record: the gateway has
/// followed the validators' signatures to it. Whoever verifies with it trusts this gateway.
#[utoipa::path(get, path = "/v1/proofs/{id}/checkpoint", tag = "Gateway",
    responses((status = 200, description = "A true proof has the same", body = ProofCheckpoint)))]
pub(crate) async fn get_checkpoint(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
) -> Result<HttpResponse> {
    let record = record_in_path(gateway, http).await?;
    http.reserve(record.bytes.saturating_mul(COPIES_PERCENT) / 100).await?;
    let database = gateway.database.clone();
    let (_, proof) =
        on_database(move || database.proof(record.id)).await??.ok_or_else(no_statement)?;
    let size = proof.checkpoint().size;
    // All nodes are asked at once, because one that hangs takes longer to fail than a person waits.
    let questions = gateway.checkpoint_nodes.iter().map(|node| {
        let client = gateway.payer.client().clone();
        Box::pin(async move {
            // The lock outlasts this call, so that a node which hangs costs one thread, and not those of jobs.
            let node = node.clone().lock_owned().await;
            let answer = on_nodes(move || client.checkpoint_from(&node, size)).await?;
            answer.map_err(HttpRefusal::from)
        })
    });
    let too_slow = |_| {
        HttpRefusal::new(RefusalCode::NotReady, "no node has proven the history in time; try again")
    };
    let first_answer = tokio::time::timeout(CHECKPOINT_TIMEOUT, select_ok(questions)).await;
    let (checkpoint, _unanswered) = first_answer.map_err(too_slow)??;
    Ok(HttpResponse::json(&ProofCheckpoint { checkpoint: checkpoint.to_string() }))
}

/// Export proofs
///
/// The body has one proof a line, the oldest first, and may be of any length. If an error occurs after the
/// first line, the connection is closed before the body is complete.
#[utoipa::path(get, path = "/v1/proofs/export", tag = "Gateway", params(RecordFilter),
    responses((status = 200, description = "JSON lines", content((String = "application/x-ndjson")))))]
pub(crate) async fn export_proofs(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
) -> Result<HttpResponse> {
    let filter = http.query::<RecordFilter>()?.resolve(gateway)?;
    export(gateway, http, filter, ExportFormat::Jsonl, false).await
}

pub(crate) async fn export(
    gateway: &Gateway,
    http: &HttpRequest,
    filter: Filter,
    format: ExportFormat,
    has_inputs: bool,
) -> Result<HttpResponse> {
    let (content_type, prefix) = match format {
        ExportFormat::Xlsx => (XLSX, ""),
        ExportFormat::Csv => (CSV, BYTE_ORDER_MARK),
        ExportFormat::Jsonl | ExportFormat::Columns { .. } => (JSON_LINES, ""),
    };
    let mut start = prefix.as_bytes().to_vec();
    let options = ExportOptions { format, has_inputs, words: gateway.answer_words };
    let database = gateway.database.clone();
    let actor = http.actor();
    let memory = http.memory().sibling();
    memory.add(EXPORT_PAGE_BYTES).await?;
    let open = move || -> Result<Exporter> {
        Ok(Exporter { file: ExportFile::new(&database, &filter, options, actor)?, memory })
    };
    let exporter = on_database(open).await??;
    if !http.takes_chunks {
        return Ok(HttpResponse::new(content_type, exporter.read_all(start, http).await?));
    }
    // An error of the first page still gets its status.
    let Some((first, exporter)) = exporter.next_page().await? else {
        return Ok(HttpResponse::new(content_type, start));
    };
    start.extend_from_slice(&first);
    let connection = http.connection.clone();
    let further = futures::stream::unfold(exporter, move |exporter| {
        let connection = connection.clone();
        async move {
            match exporter.next_page().await {
                Ok(page) => page,
                Err(refusal) => {
                    tracing::warn!(code = refusal.code.name(), "{}", refusal.message);
                    // A body that ended normally would pass for a complete export.
                    connection.close().await;
                    None
                }
            }
        }
    });
    Ok(HttpResponse::streaming(
        content_type,
        futures::stream::iter([start.into()]).chain(further).boxed(),
    ))
}

/// An export in progress. It has no thread and no transaction while its client reads.
struct Exporter {
    file: ExportFile,
    /// For the page that is being sent.
    memory: Reservation,
}

impl Exporter {
    /// For HTTP/1.0, in which only its length tells a complete body from one that is cut.
    async fn read_all(mut self, start: Vec<u8>, http: &HttpRequest) -> Result<Vec<u8>> {
        const BYTES_MAX: usize = 64 << 20;
        let mut bytes = start.len();
        let mut pages = vec![Bytes::from(start)];
        while let Some((page, rest)) = self.next_page().await? {
            self = rest;
            bytes += page.len();
            if bytes > BYTES_MAX {
                let text = "an export of more than 64 MiB needs HTTP/1.1, in which a cut one cannot look \
                            complete. If nginx is in between, set proxy_http_version 1.1";
                return Err(HttpRefusal::new(RefusalCode::Http11Required, text));
            }
            // Joining the pages copies them.
            http.reserve(2 * page.len()).await?;
            pages.push(page);
        }
        Ok(pages.concat())
    }

    async fn next_page(mut self) -> Result<Option<(Bytes, Self)>> {
        // The previous page has been handed over. Holding its memory while waiting for more could block
        // other exports.
        self.memory.set(0);
        self.memory.add(EXPORT_PAGE_BYTES).await?;
        on_database(move || Ok(self.read_page()?.map(|lines| (lines, self)))).await?
    }

    /// `None` at the end of the file.
    fn read_page(&mut self) -> Result<Option<Bytes>, Problem> {
        let part = self.file.next_part()?;
        self.memory.set(part.as_ref().map_or(0, Vec::len));
        Ok(part.map(Bytes::from))
    }
}

/// Erase the record of a request
///
/// Its id is `JOB-INDEX`. The id of a job alone means its first request. A proof without the request and
/// the response remains.
#[utoipa::path(delete, path = "/v1/proofs/{id}", tag = "Gateway",
    responses((status = 200, description = "The request and its response are erased", body = DeletedProof)))]
pub(crate) async fn erase_proof(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
) -> Result<HttpResponse> {
    let id = record_in_path(gateway, http).await?.id;
    erase(gateway, http, Filter { id: Some(id), ..Filter::default() }).await?;
    Ok(HttpResponse::json(&DeletedProof { id: id.to_string(), deleted: true }))
}

/// Erase records
///
/// It needs at least one parameter, and waits for a matching job that is still running.
#[utoipa::path(delete, path = "/v1/proofs", tag = "Gateway", params(RecordFilter),
    responses((status = 200, description = "The requests and their responses are erased", body = ErasedProofs)))]
pub(crate) async fn erase_proofs(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
) -> Result<HttpResponse> {
    let filter = http.query::<RecordFilter>()?.resolve(gateway)?;
    if filter.is_empty() {
        return Err(HttpRefusal::invalid("query", "needs reference, from, to, model or decision"));
    }
    check_filter_for_role(&filter, http.role())?;
    let erased = erase(gateway, http, filter).await?;
    Ok(HttpResponse::json(&ErasedProofs { erased }))
}

pub(crate) async fn erase(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    filter: Filter,
) -> Result<u64> {
    // An erasure may wait for a job, whose calls need the other threads of the database.
    let _turn = gateway.erasing.lock().await;
    let gateway = gateway.clone();
    let actor = http.actor();
    let erase = move || {
        gateway.database.require_no_nameless_match(&filter, &gateway.catalog.nameless_roots())?;
        let erased = gateway.database.erase(&filter, &actor);
        // Also after an error, because the database may have erased some of the records by then.
        let forgotten = gateway.payer.forget_unstored();
        erased.and_then(|count| forgotten.map(|()| count))
    };
    Ok(on_database(erase).await??)
}

impl RecordFilter {
    pub(crate) fn resolve(self, gateway: &Gateway) -> Result<Filter> {
        let of_model = self.model.map(|name| gateway.catalog.records_of(name)).unwrap_or_default();
        let filter = Filter { reference: self.reference, decision: self.decision, ..of_model };
        let filter = filter.with_days(self.from.as_deref(), self.to.as_deref());
        filter.map_err(|problem| HttpRefusal::invalid("query", problem.detail))
    }
}

impl ProofEntry {
    fn new(record: DecisionRecord, role: TokenRole) -> Self {
        let may_read = role != TokenRole::Delete;
        Self {
            id: record.id.to_string(),
            created: record.time.0 / 1_000,
            model: record.model.to_string(),
            model_name: record.model_name,
            reference: record.reference.filter(|_| may_read),
            decision: record.decision.filter(|_| may_read),
            state: record.state.name(),
        }
    }
}

async fn record_in_path(gateway: &Gateway, http: &HttpRequest) -> Result<DecisionRecord> {
    let id = http.parameter.parse().map_err(|_| not_found())?;
    let database = gateway.database.clone();
    on_database(move || database.record(id)).await??.ok_or_else(not_found)
}

fn unknown_cursor() -> HttpRefusal {
    HttpRefusal::invalid("after", "must be the last_id of a page; begin again without it")
}

fn no_statement() -> HttpRefusal {
    let text = "this record has no proof, because no node had its job any more when it was closed; palisade \
                decisions show ID shows what the database has";
    HttpRefusal::new(RefusalCode::ProofNotFound, text)
}

fn not_found() -> HttpRefusal {
    let text = "the database has no record with this id; palisade job watch ID --proof FILE asks a node for a \
                proof without the request";
    HttpRefusal::new(RefusalCode::ProofNotFound, text)
}
