//! Downloads from the register. Only a navigation lets a browser write a body of any length to disk, and
//! a navigation cannot set a header. So the page submits a form, which has the token as a field.

use std::sync::Arc;

use palisade_protocol::units::TimeMs;
use palisade_records::{self as records, Filter};
use serde::Deserialize;
use utoipa::ToSchema;

use super::totals::day_of;
use crate::apis::gateway::Gateway;
use crate::apis::proofs::{self, RecordFilter};
use crate::calls::request::{HttpRequest, decode_form};
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json;
use crate::shared::response::HttpResponse;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DownloadForm {
    /// The token, which other routes take in a header.
    #[expect(dead_code, reason = "it is checked before the handler runs")]
    token: String,
    format: ExportFormat,
    /// A `RecordFilter` as JSON. Without it, all records are exported.
    filter: Option<String>,
    /// With `true`, a table has `input.NAME` for each column of a table model, and `input` for what other
    /// models were given.
    #[serde(default)]
    inputs: bool,
}

/// `xlsx` and `csv` are a table for a spreadsheet, and `jsonl` has one proof a line, for an auditor.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ExportFormat {
    Xlsx,
    Csv,
    Jsonl,
}

/// Download a table or an export
///
/// A browser may send this form only from the gateway's own pages. If an error occurs after the first
/// line, the connection is closed before the body is complete.
#[utoipa::path(post, path = "/v1/register/download", tag = "Register", security(()),
    request_body(content = DownloadForm, content_type = "application/x-www-form-urlencoded"),
    responses((status = 200, description = "An attachment, with the oldest record first",
        content((String = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"),
            (String = "text/csv"), (String = "application/x-ndjson")))))]
pub(crate) async fn register_download(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: Vec<u8>,
) -> Result<HttpResponse> {
    let form: DownloadForm = decode_form(&body)?;
    let filter = form.filter.map(|text| json::decode::<RecordFilter>(text.as_bytes())).transpose();
    let filter = filter.map_err(|refusal| HttpRefusal::invalid("filter", refusal.message))?;
    let filter = filter.unwrap_or_default().resolve(gateway)?;
    let disposition = format!("attachment; filename=\"{}\"", file_name(&filter, form.format));
    let format = match form.format {
        ExportFormat::Xlsx => records::ExportFormat::Xlsx,
        ExportFormat::Csv => records::ExportFormat::Csv,
        ExportFormat::Jsonl => records::ExportFormat::Jsonl,
    };
    let response = proofs::export(gateway, http, filter, format, form.inputs).await?;
    Ok(response.with_header("content-disposition", disposition))
}

/// It names the period, and nothing that a caller has written.
fn file_name(filter: &Filter, format: ExportFormat) -> String {
    let mut name = "decisions".to_owned();
    if let Some(from) = filter.from {
        name += &format!("-from-{}", day_of(from));
    }
    if let Some(until) = filter.until {
        let last = TimeMs(until.0.saturating_sub(1));
        name += &format!("-to-{}", day_of(last));
    }
    match format {
        ExportFormat::Xlsx => name + ".xlsx",
        ExportFormat::Csv => name + ".csv",
        ExportFormat::Jsonl => name + ".jsonl",
    }
}
