//! [`NewRecords`]: the proofs of one job, made ready for `writer.rs` while other writers need not wait.

use std::collections::BTreeMap;

use palisade_proof::{Halves, JobLeaves, JobProofs, Proof};
use serde::Deserialize;

use crate::record::reference_of;
use crate::{RecordId, Result, body, damaged};

/// What some proofs of a job say. The caller has verified them.
pub(crate) struct NewRecords {
    /// The proof of the statement.
    pub(crate) job: Proof,
    pub(crate) leaves: JobLeaves,
    /// By the index of the request. `None` if its proof has neither half.
    pub(crate) contents: BTreeMap<u32, Option<Content>>,
    /// Whether the proofs come from a file, and not from a job that was paid through this database.
    pub(crate) is_import: bool,
}

/// All that an erasure removes from a record.
#[derive(Clone)]
pub(crate) struct Content {
    pub(crate) reference: Option<String>,
    pub(crate) decision: Option<String>,
    pub(crate) is_error: bool,
    pub(crate) has_request: bool,
    pub(crate) has_response: bool,
    /// The length of request and response.
    pub(crate) bytes: usize,
    pub(crate) body: Vec<u8>,
}

impl NewRecords {
    /// Takes only the statement of the proof, with its path and its model.
    pub(crate) fn new(proof: &Proof) -> Self {
        Self {
            job: proof.clone().without_leaf(),
            leaves: JobLeaves::default(),
            contents: BTreeMap::new(),
            is_import: false,
        }
    }

    /// All requests of a job, without making a proof for any.
    pub(crate) fn of_all(proofs: &JobProofs) -> Self {
        let job = proofs.job().statement().job;
        let content =
            |(index, halves)| (index, Some(Content::new(RecordId { job, index }, &halves)));
        let contents = (0..).zip(proofs.halves()).map(content).collect();
        Self { leaves: proofs.leaves(), contents, ..Self::new(proofs.job()) }
    }

    /// As [`Self::new`], for a job that the database may not know.
    pub(crate) fn imported(proof: &Proof) -> Self {
        Self { is_import: true, ..Self::new(proof) }
    }

    /// Adds a proof of the job, and merges it with an earlier one of the same request.
    pub(crate) fn add(&mut self, proof: Proof) -> Result<()> {
        let id = RecordId::of(&proof);
        let foreign = || damaged(format!("the proofs of job {} do not match", id.job));
        if proof.statement() != self.job.statement() {
            return Err(foreign());
        }
        if let (None, Some(model)) = (self.job.model(), proof.model()) {
            self.job = self.job.clone().with_model(model.clone()).map_err(|_| foreign())?;
        }
        if proof.index().is_none() {
            return Ok(());
        }
        self.leaves.add(&proof).map_err(|_| foreign())?;
        let content = self.contents.entry(id.index).or_default();
        *content = Content::merged(id, content.as_ref(), proof.into_halves())?;
        Ok(())
    }
}

impl Content {
    /// `known` with those of the halves that it lacks; `None` if neither has one.
    pub(crate) fn merged(
        id: RecordId,
        known: Option<&Self>,
        halves: Halves,
    ) -> Result<Option<Self>> {
        let known = known.map(|known| body::decode(id, &known.body)).transpose()?;
        let halves = known.unwrap_or_default().or(halves);
        Ok((!halves.is_empty()).then(|| Self::new(id, &halves)))
    }

    fn new(id: RecordId, halves: &Halves) -> Self {
        let outcome = halves.response.as_ref().and_then(|half| outcome_of(&half.bytes));
        Self {
            reference: halves.request.as_ref().and_then(|half| reference_of(&half.bytes)),
            is_error: outcome.as_ref().is_some_and(|outcome| outcome.kind == "error"),
            decision: outcome.and_then(|outcome| Some(outcome.decision?.band)),
            has_request: halves.request.is_some(),
            has_response: halves.response.is_some(),
            bytes: body::size(halves),
            body: body::encode(id, halves),
        }
    }
}

/// The members of a response by which records are searched and counted.
#[derive(Deserialize)]
struct Outcome {
    #[serde(rename = "type")]
    kind: String,
    decision: Option<ChosenBand>,
}

#[derive(Deserialize)]
struct ChosenBand {
    band: String,
}

/// Skips all else, so it also reads the responses of other releases.
fn outcome_of(response: &[u8]) -> Option<Outcome> {
    // The elements of tensors may follow the JSON.
    Outcome::deserialize(&mut serde_json::Deserializer::from_slice(response)).ok()
}
