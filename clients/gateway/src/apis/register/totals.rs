//! The figures above the register's table, and the values of its filters.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_api::Problem;
use palisade_clock::timestamp::rfc3339;
use palisade_protocol::units::TimeMs;
use palisade_records::access_log::AccessAction;
use palisade_records::{Counts, NamedModel, RankedDecision, RecordId, Totals};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::apis::proofs::{PAGE_MAX, RecordFilter};
use crate::calls::request::HttpRequest;
use crate::shared::blocking::on_database;
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TotalsRequest {
    #[serde(default)]
    filter: RecordFilter,
}

#[derive(Serialize, ToSchema)]
struct RegisterTotals {
    all: OutcomeCounts,
    /// The days that have records, the oldest first.
    days: Vec<DayCounts>,
    models: Vec<ModelCounts>,
}

#[derive(Serialize, ToSchema)]
struct OutcomeCounts {
    /// The sum of the other numbers.
    total: u64,
    /// The number of each decision, such as `declined`.
    decisions: BTreeMap<String, u64>,
    /// Answers of models without a policy.
    answers: u64,
    errors: u64,
    /// Requests whose answers were lost. It is left out if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    unanswered: Option<u64>,
    /// Records that were erased, have expired or were never stored.
    erased: u64,
}

#[derive(Serialize, ToSchema)]
struct DayCounts {
    /// In UTC, such as `2027-03-31`.
    day: String,
    #[serde(flatten)]
    counts: OutcomeCounts,
}

#[derive(Serialize, ToSchema)]
struct ModelCounts {
    #[serde(flatten)]
    model: RegisterModel,
    #[serde(flatten)]
    counts: OutcomeCounts,
}

#[derive(Serialize, ToSchema)]
struct RegisterModel {
    root: String,
    /// Its listing, or else the name in its manifest. Several roots can have the same name.
    name: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct RegisterOverview {
    /// The member that has paid for the newest record.
    member: Option<String>,
    /// The day of the oldest record, in UTC.
    first_day: Option<String>,
    /// The day of the newest record.
    last_day: Option<String>,
    models: Vec<RegisterModel>,
    /// Up to 100, the most favourable first.
    decisions: Vec<RegisterDecision>,
}

#[derive(Serialize, ToSchema)]
struct RegisterDecision {
    name: String,
    /// Its place in the newest policy that has made it. The most favourable band has 0.
    rank: usize,
    /// The number of that policy's bands.
    ranks: usize,
}

/// Count the decisions
#[utoipa::path(post, path = "/v1/register/totals", tag = "Register", request_body = TotalsRequest,
    responses((status = 200, description = "The matching records, by day and by model", body = RegisterTotals)))]
pub(crate) async fn register_totals(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    request: TotalsRequest,
) -> Result<HttpResponse> {
    let filter = request.filter.resolve(gateway)?;
    // Counting a period takes long, and payments need the other threads of the database.
    let is_one_case = filter.reference.is_some();
    let _turn = if is_one_case { None } else { Some(gateway.counting.lock().await) };
    let database = gateway.database.clone();
    let actor = http.actor();
    let count = move || -> Result<Totals, Problem> {
        let totals = database.totals(&filter)?;
        // The totals of one case tell how it was decided.
        if is_one_case {
            let records = database.find(&filter, None, PAGE_MAX)?;
            let ids: Vec<RecordId> = records.iter().map(|record| record.id).collect();
            database.log_access(&actor, AccessAction::List, &ids)?;
        }
        Ok(totals)
    };
    Ok(HttpResponse::json(&RegisterTotals::from(on_database(count).await??)))
}

/// List what can be searched for
#[utoipa::path(get, path = "/v1/register/overview", tag = "Register",
    responses((status = 200, description = "The period, models and decisions of all records", body = RegisterOverview)))]
pub(crate) async fn register_overview(
    gateway: &Arc<Gateway>,
    _: &HttpRequest,
) -> Result<HttpResponse> {
    let database = gateway.database.clone();
    let overview = on_database(move || database.overview()).await??;
    Ok(HttpResponse::json(&RegisterOverview {
        member: overview.member,
        first_day: overview.first.map(day_of),
        last_day: overview.last.map(day_of),
        models: overview.models.into_iter().map(RegisterModel::from).collect(),
        decisions: overview.decisions.into_iter().map(RegisterDecision::from).collect(),
    }))
}

pub(super) fn day_of(time: TimeMs) -> String {
    rfc3339(time.0 / 1_000).split('T').take(1).collect()
}

impl From<Totals> for RegisterTotals {
    fn from(Totals { all, days, models }: Totals) -> Self {
        let of_day = |(day, counts)| DayCounts { day: day_of(day), counts: Counts::into(counts) };
        let of_model = |(model, counts): (NamedModel, Counts)| ModelCounts {
            model: model.into(),
            counts: counts.into(),
        };
        Self {
            all: all.into(),
            days: days.into_iter().map(of_day).collect(),
            models: models.into_iter().map(of_model).collect(),
        }
    }
}

impl From<Counts> for OutcomeCounts {
    fn from(counts: Counts) -> Self {
        let total = counts.total();
        let Counts { decisions, answers, errors, unanswered, erased } = counts;
        let unanswered = Some(unanswered).filter(|count| *count > 0);
        Self { total, decisions, answers, errors, unanswered, erased }
    }
}

impl From<NamedModel> for RegisterModel {
    fn from(NamedModel { name, root }: NamedModel) -> Self {
        Self { root: root.to_string(), name }
    }
}

impl From<RankedDecision> for RegisterDecision {
    fn from(RankedDecision { rank, ranks, name }: RankedDecision) -> Self {
        Self { name, rank, ranks }
    }
}
