//! The register as a table for programs, which Python's `client.decisions()` reads.

use std::sync::Arc;

use palisade_records::ExportFormat;
use serde::Deserialize;
use utoipa::ToSchema;

use super::search::count_open_jobs;
use crate::apis::gateway::Gateway;
use crate::apis::proofs::{self, RecordFilter};
use crate::calls::request::HttpRequest;
use crate::shared::blocking::on_database;
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RegisterTable {
    #[serde(default)]
    filter: RecordFilter,
    /// Adds `input.NAME` for each column of a table model, and `input` for what other models were given.
    #[serde(default)]
    inputs: bool,
}

/// Read the decisions as columns
///
/// Each line of the body is `{"columns": {...}}` for some records, the oldest first. It has a list for
/// each of `reference`, `time` (Unix time in seconds), `model` (its name, or else its root), `decision`,
/// `score`, `reasons`, `error`, `state` and `id`. The last line is `{"open_jobs": N}`, as in a search. A
/// body without it is incomplete.
#[utoipa::path(post, path = "/v1/register/table", tag = "Register", request_body = RegisterTable,
    responses((status = 200, description = "JSON lines", content((String = "application/x-ndjson")))))]
pub(crate) async fn register_table(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    table: RegisterTable,
) -> Result<HttpResponse> {
    let filter = table.filter.resolve(gateway)?;
    let database = gateway.database.clone();
    let reference = filter.reference.clone();
    // If they were counted after the rows, a job that ends in between would be in neither.
    let open_jobs = on_database(move || count_open_jobs(&database, reference.as_deref())).await??;
    proofs::export(gateway, http, filter, ExportFormat::Columns { open_jobs }, table.inputs).await
}
