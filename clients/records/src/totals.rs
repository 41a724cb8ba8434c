//! Counts records by day, model and outcome, and lists the values by which they can be filtered.
//!
//! Counting reads only the index `records_by_time`, which has all columns that it needs.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use palisade_protocol::digest::Digest;
use palisade_protocol::units::TimeMs;
use palisade_requests::Response;

use crate::contents;
use crate::proofs::statement_of;
use crate::search::{self, RecordRow, SortOrder};
use crate::sql::{Sql, SqlRow};
use crate::{DAY_MS, Database, Filter, RecordState, Result, damaged};

/// One query counts a week, so that it sorts a bounded part of the records, and a year needs few queries.
const QUERY_PERIOD: TimeMs = TimeMs(7 * DAY_MS);
/// The most names of decisions in an [`Overview`].
const DECISIONS_MAX: usize = 100;

/// How many records have each outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// By the band that the model's policy chose.
    pub decisions: BTreeMap<String, u64>,
    /// Answers of models without a policy.
    pub answers: u64,
    pub errors: u64,
    /// Requests whose answer was lost.
    pub unanswered: u64,
    /// Those that are not [stored](RecordState::is_stored), whose outcome is unknown.
    pub erased: u64,
}

/// The records of a filter, counted in three ways.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub all: Counts,
    /// By the start of the day in UTC. A day without records is left out.
    pub days: BTreeMap<TimeMs, Counts>,
    pub models: BTreeMap<NamedModel, Counts>,
}

/// A model as a [`DecisionRecord`](crate::DecisionRecord) names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedModel {
    pub name: Option<String>,
    pub root: Digest,
}

/// A decision, and its place in the newest policy that has made it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RankedDecision {
    /// The most favourable band has 0.
    pub rank: usize,
    /// The number of the policy's bands.
    pub ranks: usize,
    pub name: String,
}

/// What there is to search for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overview {
    /// The member that has paid for the newest record.
    pub member: Option<String>,
    /// The time of the oldest record.
    pub first: Option<TimeMs>,
    /// The time of the newest record.
    pub last: Option<TimeMs>,
    pub models: Vec<NamedModel>,
    /// The most favourable first.
    pub decisions: Vec<RankedDecision>,
}

/// Records that have the same day, model and outcome.
struct RecordGroup {
    day: TimeMs,
    model: u64,
    decision_hash: Option<i64>,
    state: RecordState,
    is_error: bool,
    count: u64,
}

enum RecordOutcome {
    Decision(String),
    Answer,
    Error,
    Unanswered,
    Erased,
}

impl Counts {
    #[must_use]
    pub fn total(&self) -> u64 {
        let Self { decisions, answers, errors, unanswered, erased } = self;
        decisions.values().sum::<u64>() + answers + errors + unanswered + erased
    }

    fn add(&mut self, outcome: &RecordOutcome, count: u64) {
        let counter = match outcome {
            RecordOutcome::Decision(name) => self.decisions.entry(name.clone()).or_default(),
            RecordOutcome::Answer => &mut self.answers,
            RecordOutcome::Error => &mut self.errors,
            RecordOutcome::Unanswered => &mut self.unanswered,
            RecordOutcome::Erased => &mut self.erased,
        };
        *counter += count;
    }
}

impl Database {
    /// Counts the records that [`Self::find`] would list.
    pub fn totals(&self, filter: &Filter) -> Result<Totals> {
        self.read(|sql| {
            let groups = matching_groups(sql, filter)?;
            // A model is stored with its first record, so this comes second to have all that were counted.
            let models = named_models(sql)?;
            let mut names = BTreeMap::new();
            let mut totals = Totals::default();
            for group in groups {
                let outcome = group.outcome(sql, &mut names)?;
                let model =
                    models.get(&group.model).ok_or_else(|| damaged("a model is missing"))?;
                totals.all.add(&outcome, group.count);
                totals.days.entry(group.day).or_default().add(&outcome, group.count);
                totals.models.entry(model.clone()).or_default().add(&outcome, group.count);
            }
            Ok(totals)
        })
    }

    /// Takes the same short time for any number of records.
    pub fn overview(&self) -> Result<Overview> {
        self.read(|sql| {
            let all = Filter::default();
            let newest = search::page(sql, &all, SortOrder::NewestFirst, None, 1)?.pop();
            let Some(RecordRow { record: last, .. }) = newest else {
                return Ok(Overview::default());
            };
            let proof = statement_of(sql, last.id.job)?;
            let mut models = Vec::from_iter(named_models(sql)?.into_values());
            models.sort();
            models.dedup();
            Ok(Overview {
                member: proof.and_then(|it| Some(it.statement().client_name.as_ref()?.to_string())),
                first: first_time(sql, &all)?,
                last: Some(last.time),
                models,
                decisions: ranked_decisions(sql)?,
            })
        })
    }
}

impl RecordGroup {
    fn read(row: &SqlRow) -> Result<Self> {
        Ok(Self {
            day: TimeMs(row.get::<u64>("day")? * DAY_MS),
            model: row.get("model")?,
            decision_hash: row.get("decision_hash")?,
            state: RecordState::from_code(row.get("state")?)?,
            is_error: row.get("is_error")?,
            count: row.get("count")?,
        })
    }

    /// `names` remembers the decision of each hash.
    fn outcome(
        &self,
        sql: &mut Sql,
        names: &mut BTreeMap<i64, Option<String>>,
    ) -> Result<RecordOutcome> {
        match self.state {
            RecordState::Kept => {}
            RecordState::Unanswered => return Ok(RecordOutcome::Unanswered),
            _ => return Ok(RecordOutcome::Erased),
        }
        let Some(hash) = self.decision_hash else {
            return Ok(if self.is_error { RecordOutcome::Error } else { RecordOutcome::Answer });
        };
        let name = match names.entry(hash) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(newest_with_decision(sql, hash)?.and_then(|it| it.record.decision))
            }
        };
        // Without a name, all records with this decision were erased after they had been counted.
        Ok(name.clone().map_or(RecordOutcome::Erased, RecordOutcome::Decision))
    }
}

fn matching_groups(sql: &mut Sql, filter: &Filter) -> Result<Vec<RecordGroup>> {
    // A condition on the model or the decision would choose an index that lacks the other columns, and
    // each record would be read. So those two are applied to the groups.
    let models = filter.models(sql)?;
    let hash = filter.decision.as_ref().map(|name| sql.keyed_hash(name.as_bytes())).transpose()?;
    let matches = |group: &RecordGroup| {
        models.as_ref().is_none_or(|models| models.iter().any(|(id, _)| *id == group.model))
            && hash.is_none_or(|hash| group.decision_hash == Some(hash))
    };
    let mut rest = Filter { model: None, decision: None, ..filter.clone() };
    let mut groups = Vec::new();
    while let Some(first) = first_time(sql, &rest)? {
        let end = first.saturating_add(QUERY_PERIOD).min(filter.until.unwrap_or(TimeMs::MAX));
        let period = Filter { from: Some(first), until: Some(end), ..rest.clone() };
        groups.extend(count_groups(sql, &period)?.into_iter().filter(matches));
        rest.from = Some(end);
    }
    Ok(groups)
}

fn count_groups(sql: &mut Sql, filter: &Filter) -> Result<Vec<RecordGroup>> {
    let Some(condition) = filter.condition(sql)? else { return Ok(Vec::new()) };
    let text = format!(
        "SELECT time_ms / {DAY_MS} AS day, model, decision_hash, state, is_error, COUNT(*) AS count
         FROM records WHERE {} GROUP BY 1, 2, 3, 4, 5",
        condition.text
    );
    sql.query(&text, &condition.values)?.iter().map(RecordGroup::read).collect()
}

fn first_time(sql: &mut Sql, filter: &Filter) -> Result<Option<TimeMs>> {
    Ok(search::page(sql, filter, SortOrder::OldestFirst, None, 1)?
        .first()
        .map(|found| found.record.time))
}

/// All rows of `models`, by their ids.
pub(crate) fn named_models(sql: &mut Sql) -> Result<BTreeMap<u64, NamedModel>> {
    let read = |row: &SqlRow| {
        let names: [String; 2] = [row.get("listing")?, row.get("name")?];
        let name = names.into_iter().find(|name| !name.is_empty());
        Ok((row.get("id")?, NamedModel { name, root: row.get("root")? }))
    };
    sql.query("SELECT id, root, listing, name FROM models", &[])?.iter().map(read).collect()
}

/// Jumps from one hash to the next in the index, because `DISTINCT` would read all of it.
fn ranked_decisions(sql: &mut Sql) -> Result<Vec<RankedDecision>> {
    let next_hash = "SELECT decision_hash FROM records
                     WHERE decision_hash IS NOT NULL AND decision_hash > ? ORDER BY decision_hash LIMIT 1";
    let mut decisions = Vec::new();
    let mut hash = i64::MIN;
    for _ in 0..DECISIONS_MAX {
        let Some(row) = sql.query_one(next_hash, &[hash.into()])? else { break };
        hash = row.get("decision_hash")?;
        decisions.extend(ranked_decision(sql, hash)?);
    }
    decisions.sort();
    Ok(decisions)
}

/// `None` if its records have just been erased.
fn ranked_decision(sql: &mut Sql, hash: i64) -> Result<Option<RankedDecision>> {
    let Some(newest) = newest_with_decision(sql, hash)? else { return Ok(None) };
    let response = contents::load(sql, &[newest.row])?.pop().and_then(|it| it.halves.response);
    let response = response.and_then(|half| Response::from_bytes(&half.bytes).ok());
    let Some(decision) = response.as_ref().and_then(|it| it.decision()) else { return Ok(None) };
    let rank = decision.bands.iter().position(|band| band.name == decision.band);
    let ranks = decision.bands.len();
    Ok(rank.map(|rank| RankedDecision { rank, ranks, name: decision.band.clone() }))
}

fn newest_with_decision(sql: &mut Sql, hash: i64) -> Result<Option<RecordRow>> {
    let text =
        "SELECT id FROM records WHERE decision_hash = ? ORDER BY time_ms DESC, id DESC LIMIT 1";
    let Some(row) = sql.query_one(text, &[hash.into()])? else { return Ok(None) };
    Ok(search::by_rows(sql, &[row.get("id")?])?.pop())
}
