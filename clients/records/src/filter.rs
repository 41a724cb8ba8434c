//! [`Filter`]: chooses among the records.

use std::fmt;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::timestamp::parse_date;
use palisade_proof::{CaseName, Proof};
use palisade_protocol::digest::{ChainId, Digest, JobId};
use palisade_protocol::units::TimeMs;
use palisade_requests::Response;
use serde::{Deserialize, Serialize};

use crate::record::reference_of;
use crate::sql::{Sql, SqlValue};
use crate::{DAY_MS, RecordId, Result};

/// Chooses the records that meet all conditions, whichever wallet has paid. The default chooses all.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "FilterJson", from = "FilterJson")]
pub struct Filter {
    /// It stands for each reference with the same [`CaseName`].
    pub reference: Option<String>,
    /// The earliest time of the deciding block.
    pub from: Option<TimeMs>,
    /// The first time that is too late.
    pub until: Option<TimeMs>,
    /// A root in hexadecimal, a listing, or the name in a manifest. A name stands for each root that has
    /// run under it.
    pub model: Option<String>,
    /// Further roots that `model` stands for, because it is the local name of these imports.
    pub model_roots: Vec<Digest>,
    pub decision: Option<String>,
    pub id: Option<RecordId>,
    pub job: Option<JobId>,
    pub chain: Option<ChainId>,
}

/// A filter with types that have a form in JSON.
#[derive(Serialize, Deserialize)]
struct FilterJson {
    reference: Option<String>,
    from: Option<u64>,
    until: Option<u64>,
    model: Option<String>,
    model_roots: Vec<[u8; 32]>,
    decision: Option<String>,
    id: Option<([u8; 32], u32)>,
    job: Option<[u8; 32]>,
    chain: Option<[u8; 32]>,
}

/// A filter in SQL, for the tables that `search.rs` joins.
pub(crate) struct Condition {
    pub(crate) text: String,
    pub(crate) values: Vec<SqlValue>,
    /// Whether it is about one job, whose records are found by their ids and have one time.
    pub(crate) is_one_job: bool,
}

impl Condition {
    pub(crate) fn and(&mut self, text: &str, values: impl IntoIterator<Item = SqlValue>) {
        self.text.extend([" AND ", text]);
        self.values.extend(values);
    }
}

impl Filter {
    /// Whether it chooses all records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Sets the period to whole days in UTC, written `YYYY-MM-DD`. Both days belong to it.
    ///
    /// # Errors
    /// `usage` if a date is malformed, or the period ends before it begins.
    pub fn with_days(self, from: Option<&str>, to: Option<&str>) -> Result<Self> {
        let start_of = |text: &str| match parse_date(text) {
            Some(seconds) => Ok(TimeMs(seconds * 1000)),
            None => Err(bad_period(format!("{text:?} is not a date such as 2027-03-31"))),
        };
        let from = from.map(start_of).transpose()?;
        let until = to.map(start_of).transpose()?.map(|day| day.saturating_add(TimeMs(DAY_MS)));
        if from.zip(until).is_some_and(|(from, until)| until <= from) {
            return Err(bad_period("the period ends before it begins".into()));
        }
        Ok(Self { from, until, ..self })
    }

    /// Applies the filter to a proof that is not in a database.
    #[must_use]
    pub fn matches(&self, proof: &Proof) -> bool {
        let statement = proof.statement();
        let is_model = |model: &String| {
            model.parse() == Ok(statement.model_root)
                || self.model_roots.contains(&statement.model_root)
                || statement.listing.as_ref().is_some_and(|it| it.name.to_string() == *model)
                || proof.model().is_some_and(|summary| is_name_of(model, &summary.name))
        };
        let reference = || reference_of(proof.request()?.bytes);
        let decision =
            || Some(Response::from_bytes(proof.response()?).ok()?.decision()?.band.clone());
        self.id.is_none_or(|id| id == RecordId::of(proof))
            && self.job.is_none_or(|job| job == statement.job)
            && self.chain.is_none_or(|chain| chain == statement.chain)
            && self.from.is_none_or(|from| from <= statement.time_ms)
            && self.until.is_none_or(|until| statement.time_ms < until)
            && self.model.as_ref().is_none_or(is_model)
            && (self.reference.is_none() || reference().is_some_and(|it| self.is_reference(&it)))
            && (self.decision.is_none() || self.decision == decision())
    }

    /// Whether the filter names the same case as this reference.
    #[must_use]
    pub fn is_reference(&self, reference: &str) -> bool {
        self.reference.as_deref().is_some_and(|own| CaseName::of(own) == CaseName::of(reference))
    }

    /// The ids and roots of the rows of `models` that it allows; `None` if it allows all.
    pub(crate) fn models(&self, sql: &mut Sql) -> Result<Option<Vec<(u64, Digest)>>> {
        self.model.as_ref().map(|model| matching_models(sql, model, &self.model_roots)).transpose()
    }

    /// `None` if no record can match.
    pub(crate) fn condition(&self, sql: &mut Sql) -> Result<Option<Condition>> {
        let job = self.id.map(|id| id.job).or(self.job);
        let mut condition =
            Condition { text: "1 = 1".into(), values: Vec::new(), is_one_job: job.is_some() };
        if let Some(job) = job {
            let mut rows = crate::search::rows_of_job(sql, job)?;
            if let Some(id) = self.id {
                rows.start += u64::from(id.index);
                rows.end = rows.end.min(rows.start + 1);
            }
            if rows.is_empty() || self.job.is_some_and(|other| other != job) {
                return Ok(None);
            }
            condition
                .and("records.id >= ? AND records.id < ?", [rows.start.into(), rows.end.into()]);
        }
        // A query uses one index. Adding zero hides a column from the planner, which cannot know that
        // there are few decisions and models, but many references and jobs.
        let unless_narrowed = if self.reference.is_some() || job.is_some() { " + 0" } else { "" };
        if let Some(reference) = &self.reference {
            let hash = sql.case_hash(reference)?;
            condition.and("records.reference_hash = ?", [hash.into()]);
        }
        if let Some(decision) = &self.decision {
            let hash = sql.keyed_hash(decision.as_bytes())?;
            condition.and(&format!("records.decision_hash{unless_narrowed} = ?"), [hash.into()]);
        }
        if let Some(models) = self.models(sql)? {
            if models.is_empty() {
                return Ok(None);
            }
            let list = vec!["?"; models.len()].join(",");
            let ids = models.into_iter().map(|(id, _)| id.into());
            condition.and(&format!("records.model{unless_narrowed} IN ({list})"), ids);
        }
        if let Some(from) = self.from {
            condition.and("records.time_ms >= ?", [from.into()]);
        }
        if let Some(until) = self.until {
            condition.and("records.time_ms < ?", [until.into()]);
        }
        if let Some(chain) = self.chain {
            let of_record = "(SELECT chain FROM jobs JOIN accounts ON accounts.id = jobs.account
                              WHERE jobs.id = records.job) = ?";
            condition.and(of_record, [chain.into()]);
        }
        Ok(Some(condition))
    }
}

/// The ids and roots of the rows of `models` that have this name or root, or one of the further roots.
pub(crate) fn matching_models(
    sql: &mut Sql,
    model: &str,
    further: &[Digest],
) -> Result<Vec<(u64, Digest)>> {
    // An empty name in the table is an unknown one.
    if model.is_empty() {
        return Ok(Vec::new());
    }
    let mut all = Vec::new();
    let mut roots = Vec::from_iter(model.parse::<Digest>());
    roots.extend(further);
    for row in sql.query("SELECT id, root, name, listing FROM models", &[])? {
        let root = row.get("root")?;
        if is_name_of(model, &row.get::<String>("name")?) || row.get::<String>("listing")? == model
        {
            roots.push(root);
        }
        all.push((row.get("id")?, root));
    }
    all.retain(|(_, root)| roots.contains(root));
    Ok(all)
}

/// An import adds its variant to the name in the manifest, as in `OWNER/NAME (int8)`.
fn is_name_of(asked: &str, in_manifest: &str) -> bool {
    in_manifest.strip_prefix(asked).is_some_and(|rest| rest.is_empty() || rest.starts_with(" ("))
}

fn bad_period(text: String) -> Problem {
    Problem::new(ErrorCode::Usage, text).hint("palisade decisions find --help")
}

impl From<Filter> for FilterJson {
    fn from(filter: Filter) -> Self {
        let Filter { reference, from, until, model, model_roots, decision, id, job, chain } =
            filter;
        Self {
            reference,
            from: from.map(|time| time.0),
            until: until.map(|time| time.0),
            model,
            model_roots: model_roots.into_iter().map(|root| root.0).collect(),
            decision,
            id: id.map(|id| (id.job.0.0, id.index)),
            job: job.map(|job| job.0.0),
            chain: chain.map(|chain| chain.0.0),
        }
    }
}

impl From<FilterJson> for Filter {
    fn from(json: FilterJson) -> Self {
        Self {
            reference: json.reference,
            from: json.from.map(TimeMs),
            until: json.until.map(TimeMs),
            model: json.model,
            model_roots: json.model_roots.into_iter().map(Digest).collect(),
            decision: json.decision,
            id: json.id.map(|(job, index)| RecordId { job: JobId(Digest(job)), index }),
            job: json.job.map(Digest).map(JobId),
            chain: json.chain.map(Digest).map(ChainId),
        }
    }
}

/// Omits the search terms, which are private.
impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filter").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stands_for_its_variants_and_for_no_longer_name() {
        assert!(is_name_of("bank/credit", "bank/credit"));
        assert!(is_name_of("bank/credit", "bank/credit (int8)"));
        assert!(!is_name_of("bank/credit", "bank/credit-2"));
        assert!(!is_name_of("bank/credit (int8)", "bank/credit"));
    }
}
