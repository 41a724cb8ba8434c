//! Cases that were answered more than once. A *case* is all answers whose references have the same
//! [`CaseName`](crate::CaseName).

use std::collections::{BTreeMap, BTreeSet};

use palisade_primitives::digest::{Digest, JobId};
use serde::Serialize;

use super::answer::{CommonAnswer, FreeAnswer, FreeKind, free_excerpt, shortened};
use super::comparison::{Agreement, CaseComparison, ModelAnswers};
use super::findings::{AuditFindings, AuditedEntry, increment, text};
use super::jobs::AuditedJobs;
use super::record::LineLocation;
use crate::decision::ReportedDecision;
use crate::exchange::DisclosedExchange;
use crate::json::RawJson;
use crate::proof::Proof;

/// Number of attempts that are listed for a case, and of the values in which they differ.
const ATTEMPTS_LISTED_MAX: usize = 16;
const VALUES_LISTED_MAX: usize = 16;
/// Length of the name or the text of such a value.
const VALUE_BYTES_MAX: usize = 200;

/// A case that did not always get the same answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct DifferingCase {
    /// Its name, as its first attempt spells it.
    pub reference: String,
    /// How often it was decided.
    pub attempt_count: u64,
    /// In the order of time. Of very many, only some are listed, which include each decision if possible.
    pub attempts: Vec<CaseAttempt>,
    /// Whether the listed attempts were decided by more than one model.
    pub models_differ: bool,
    /// Whether they spell its name in more than one way.
    pub references_differ: bool,
    /// Where their requests differ; `None` if their lines could not be read again.
    pub differences: Option<Vec<DifferingValue>>,
}

/// One decision of a case.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct CaseAttempt {
    #[serde(serialize_with = "text")]
    pub job: JobId,
    pub index: u32,
    /// As it is written in this request.
    pub reference: String,
    pub time_ms: u64,
    #[serde(serialize_with = "text")]
    pub model: Digest,
    pub model_name: String,
    /// The decision, the best label or the choices. Where only numbers or free texts differ, their beginning.
    pub decision: String,
    /// Empty if there is none. As a verifier shows it, such as `31 %`, or else as the response has it.
    pub score: String,
}

/// A column of a table's row, or another member of a request, that is not the same in all attempts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct DifferingValue {
    pub name: String,
    /// One for each listed attempt; `None` where the request has no such value. Long ones are cut.
    pub values: Vec<Option<String>>,
}

/// An answer that names its case, and where it is among the audited jobs.
struct CaseAnswer<'a> {
    case: &'a Digest,
    /// The position of its job, and its own in the job.
    at: (usize, u32),
    model: &'a Digest,
    common: &'a CommonAnswer,
    free: Option<&'a FreeAnswer>,
}

/// Counts the cases, and lists those whose answers differ.
pub(super) fn compare_cases(
    audited: &AuditedJobs,
    findings: &mut AuditFindings,
    mut read_again: impl FnMut(LineLocation) -> Option<Vec<u8>>,
) {
    // An error and an embedding have nothing to compare.
    let answered = audited.requests.iter().filter(|(_, it)| it.has_result() || it.free.is_some());
    let mut answers = Vec::from_iter(answered.filter_map(|(&at, request)| {
        Some(CaseAnswer {
            case: &request.reference.as_ref()?.hash,
            at,
            model: &audited.jobs.get(at.0)?.selected.kind.model,
            common: request.answer.as_deref()?,
            free: request.free.as_deref(),
        })
    }));
    answers.sort_unstable_by_key(|answer| (answer.case, answer.at));

    let mut repeated = Vec::new();
    for case in answers.chunk_by(|one, other| one.case == other.case) {
        increment(&mut findings.totals.cases);
        if case.len() > 1 {
            repeated.push(case);
        }
    }
    repeated.sort_by_key(|case| case.first().map(|first| first.at));
    for case in repeated {
        let comparison = compare(audited, case);
        let list = match comparison.agreement {
            Agreement::Single => continue,
            Agreement::Alike => {
                increment(&mut findings.totals.repeated_cases);
                continue;
            }
            Agreement::Free(FreeKind::Scores | FreeKind::Estimate) => {
                &mut findings.cases_with_several_numbers
            }
            Agreement::Free(FreeKind::Text) => &mut findings.cases_with_several_texts,
            Agreement::BetweenModels => &mut findings.undecided_cases,
            Agreement::Differing => &mut findings.differing_cases,
        };
        list.push_with(|| describe(audited, case, &comparison, &mut read_again));
    }
}

fn compare(audited: &AuditedJobs, case: &[CaseAnswer<'_>]) -> CaseComparison {
    let mut by_model = BTreeMap::<Digest, ModelAnswers<'_>>::new();
    for answer in case {
        by_model.entry(*answer.model).or_default().add(answer.common, answer.free);
    }
    CaseComparison::of(&by_model, |one, other| audited.questions_of(one, other))
}

fn describe(
    audited: &AuditedJobs,
    case: &[CaseAnswer<'_>],
    comparison: &CaseComparison,
    read_again: &mut impl FnMut(LineLocation) -> Option<Vec<u8>>,
) -> DifferingCase {
    let attempts = case.iter().filter(|attempt| comparison.models.contains(attempt.model));
    // The first attempt with each answer comes first, so that many alike cannot push it out.
    let mut choices = BTreeSet::new();
    let mut free = BTreeSet::new();
    let mut ranked = Vec::from_iter(
        attempts.map(|it| (!choices.insert(&it.common.choices), !free.insert(it.free), it.at)),
    );
    ranked.sort_unstable();
    let listed = BTreeSet::from_iter(ranked.iter().take(ATTEMPTS_LISTED_MAX).map(|(.., at)| *at));
    let entries = listed.into_iter().filter_map(|(job, index)| audited.entry(job, Some(index)));
    DifferingCase::new(comparison.agreement, ranked.len(), &Vec::from_iter(entries), |entry| {
        audited.proof_of(entry, &read_again(entry.place?)?)
    })
}

impl DifferingCase {
    /// `listed` are its listed attempts, and `proof_of` gives the verified proof of one.
    fn new(
        agreement: Agreement,
        attempt_count: usize,
        listed: &[AuditedEntry<'_>],
        proof_of: impl FnMut(&AuditedEntry<'_>) -> Option<Proof>,
    ) -> Self {
        let proofs = Vec::from_iter(listed.iter().map(proof_of));
        let exchanges =
            Vec::from_iter(proofs.iter().map(|proof| proof.as_ref().map(DisclosedExchange::of)));
        let attempts = listed.iter().zip(&exchanges).map(|(entry, exchange)| {
            let decision = exchange.as_ref().and_then(ReportedDecision::of);
            let written_score = entry.score.unwrap_or_default();
            let choice = entry.choice.filter(|_| !matches!(agreement, Agreement::Free(_)));
            let answer = choice.map(str::to_owned).or_else(|| exchange.as_ref().map(free_excerpt));
            CaseAttempt {
                job: entry.job,
                index: entry.index.unwrap_or_default(),
                reference: entry.reference.unwrap_or_default().to_owned(),
                time_ms: entry.time_ms,
                model: entry.model,
                model_name: entry.model_name.to_owned(),
                decision: answer.unwrap_or_default(),
                score: decision.map_or_else(|| written_score.to_owned(), |shown| shown.score),
            }
        });
        let requests: Option<Vec<RawJson<'_>>> =
            exchanges.iter().map(|exchange| Some(exchange.as_ref()?.request)).collect();
        let reference = listed.first().and_then(|entry| entry.case);
        let spellings = BTreeSet::from_iter(listed.iter().map(|entry| entry.case));
        Self {
            reference: reference.unwrap_or_default().to_owned(),
            attempt_count: attempt_count.try_into().unwrap_or(u64::MAX),
            attempts: attempts.collect(),
            models_differ: BTreeSet::from_iter(listed.iter().map(|entry| entry.model)).len() > 1,
            references_differ: spellings.len() > 1,
            differences: requests.as_deref().map(differences),
        }
    }
}

fn differences(requests: &[RawJson<'_>]) -> Vec<DifferingValue> {
    let requests = Vec::from_iter(requests.iter().copied().map(values_of));
    let keys = BTreeSet::from_iter(requests.iter().flat_map(BTreeMap::keys));
    let differing = keys.into_iter().filter_map(|key| {
        let values = Vec::from_iter(requests.iter().map(|request| request.get(key)));
        let is_constant = values.iter().all(|value| Some(value) == values.first());
        let show = |value: &RawJson<'_>| shortened(&value.text(), VALUE_BYTES_MAX);
        let (ValueName::Column(name) | ValueName::Member(name)) = key;
        (!is_constant).then(|| DifferingValue {
            name: shortened(name, VALUE_BYTES_MAX),
            values: values.iter().map(|value| value.map(show)).collect(),
        })
    });
    differing.take(VALUES_LISTED_MAX).collect()
}

/// A column may have the name of a member, such as `task`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ValueName {
    Column(String),
    Member(String),
}

/// The members of a request that its model reads, with the columns of a row in place of the row.
fn values_of(request: RawJson<'_>) -> BTreeMap<ValueName, RawJson<'_>> {
    let mut values = BTreeMap::new();
    for (name, value) in request.object().unwrap_or_default() {
        if name == "row"
            && let Some(columns) = value.object()
        {
            values.extend(columns.into_iter().map(|(name, cell)| (ValueName::Column(name), cell)));
        } else if name != "reference" {
            values.insert(ValueName::Member(name), value);
        }
    }
    values.retain(|_, value| value.0 != "null");
    values
}
