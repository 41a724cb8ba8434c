//! Runs some of the shown requests again, on the auditor's own copy of the model.
//!
//! The rest of an audit trusts the validators for what a model answers. Only this would show that they lied.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem};
use palisade_sdk::ModelHandle;
use palisade_sdk::proof::Verdict;
use palisade_sdk::proof::audit::{Audit, AuditedEntry, EntryStatus};
use palisade_terminal::Task;
use serde::Serialize;

use super::exports::Exports;
use super::models::NamedModel;
use crate::context::Context;
use crate::local::LocalEngine;
use crate::proofs::rerun::{self, NotReproduced};

#[derive(Default, Serialize)]
pub(super) struct RerunSample {
    pub(super) reproduced: u64,
    /// Requests to which the auditor's copy gives another response than the chain has recorded.
    pub(super) different: Vec<SampledRequest>,
    /// Requests that could not be compared.
    pub(super) undecided: Vec<SampledRequest>,
}

#[derive(Serialize)]
pub(super) struct SampledRequest {
    pub(super) id: String,
    pub(super) time_ms: u64,
    pub(super) model_name: String,
    pub(super) reference: Option<String>,
    /// As in the report of `verify --rerun`.
    pub(super) reason: &'static str,
}

/// Runs up to `size` requests of each approved model of which the auditor has a copy.
pub(super) fn run(
    context: &Context,
    audit: &Audit,
    exports: &Exports,
    approved: &[NamedModel],
    size: u32,
) -> Result<RerunSample> {
    let copies = approved.iter().filter_map(|named| Some((named.root_of_copy()?, named)));
    let mut sample = RerunSample::default();
    for (root, named) in BTreeMap::from_iter(copies) {
        let shown =
            || audit.entries().filter(|it| it.model == root && it.status == EntryStatus::Shown);
        let positions = choose(shown().count() as u64, size.into(), random)?;
        if positions.is_empty() {
            continue;
        }
        let model = named.model.load()?;
        let engine = LocalEngine::new(context.output);
        let task = Task::items("running a sample again", positions.len() as u64);
        let chosen = (0..).zip(shown()).filter(|(position, _)| positions.contains(position));
        for (done, (_, entry)) in (0..).zip(chosen) {
            task.set(done);
            let outcome = run_again(&engine, &model, audit, exports, &entry)?;
            sample.add(&entry, &named.name, outcome);
        }
    }
    Ok(sample)
}

fn run_again(
    engine: &LocalEngine,
    model: &ModelHandle,
    audit: &Audit,
    exports: &Exports,
    entry: &AuditedEntry<'_>,
) -> Result<Result<(), NotReproduced>, Problem> {
    let line = entry.place.and_then(|place| exports.line_at(place));
    let proof = line.and_then(|line| audit.proof_of(entry, &line)).ok_or_else(|| {
        Problem::new(ErrorCode::FileUnreadable, "an export has changed during the audit")
            .hint("Copy the exports to a folder of your own, and repeat palisade audit.")
    })?;
    Ok(rerun::compare(engine, &proof, model))
}

impl RerunSample {
    fn add(
        &mut self,
        entry: &AuditedEntry<'_>,
        model_name: &str,
        outcome: Result<(), NotReproduced>,
    ) {
        let Err(cause) = outcome else {
            self.reproduced += 1;
            return;
        };
        let is_false = cause.verdict() == Verdict::False;
        let list = if is_false { &mut self.different } else { &mut self.undecided };
        list.push(SampledRequest {
            id: format!("{}-{}", entry.job, entry.index.unwrap_or_default()),
            time_ms: entry.time_ms,
            model_name: model_name.to_owned(),
            reference: entry.reference.map(str::to_owned),
            reason: cause.code(),
        });
    }

    pub(super) fn size(&self) -> u64 {
        self.reproduced + (self.different.len() + self.undecided.len()) as u64
    }
}

/// Chooses `size` different numbers below `population`, or all of them, by Floyd's algorithm.
fn choose(
    population: u64,
    size: u64,
    mut random: impl FnMut() -> Result<u64, Problem>,
) -> Result<BTreeSet<u64>, Problem> {
    let mut chosen = BTreeSet::new();
    for last in population.saturating_sub(size)..population {
        if !chosen.insert(random()? % (last + 1)) {
            chosen.insert(last);
        }
    }
    Ok(chosen)
}

/// Whoever could predict the sample could lie about all other requests.
fn random() -> Result<u64, Problem> {
    let mut bytes = [0; size_of::<u64>()];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| Problem::new(ErrorCode::Internal, "the system gave no random numbers"))?;
    Ok(u64::from_le_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_its_size_even_if_the_random_numbers_repeat() {
        for (population, size, expected) in
            [(0, 3, vec![]), (2, 3, vec![0, 1]), (9, 3, vec![0, 7, 8])]
        {
            assert_eq!(Vec::from_iter(choose(population, size, || Ok(0)).unwrap()), expected);
        }
    }
}
