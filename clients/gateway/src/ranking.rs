//! [`Ranking`]: documents in the order of their relevance to a query, in any protocol.

use palisade_proof::{Activation, Task};
use palisade_protocol::digest::JobId;

use crate::Gateway;
use crate::catalog::Served;
use crate::error::Result;
use crate::metadata::Metadata;
use crate::request::Request;
use crate::rows::{Overflow, Rows, RunOptions, Text};

pub(crate) struct RankingRequest<'a> {
    pub(crate) query: &'a str,
    /// The field of the request that lists the documents.
    pub(crate) param: &'static str,
    pub(crate) documents: Vec<&'a str>,
    pub(crate) overflow: Overflow,
    pub(crate) metadata: &'a Metadata,
    pub(crate) store: Option<bool>,
}

pub(crate) struct Ranking {
    pub(crate) jobs: Vec<JobId>,
    /// The most relevant first, and in the request's order if equal.
    pub(crate) documents: Vec<RankedDocument>,
    pub(crate) truncations: Vec<String>,
}

pub(crate) struct RankedDocument {
    pub(crate) index: usize,
    pub(crate) logit: f32,
}

impl RankingRequest<'_> {
    pub(crate) fn run(
        self,
        gateway: &Gateway,
        request: &Request,
        served: &Served,
    ) -> Result<Ranking> {
        let Self { query, param, documents, overflow, metadata, store } = self;
        let texts = documents.into_iter().map(|text| Text::Document { query, text }).collect();
        let rows =
            Rows::encode(request, served.codec(&[Task::Reranking])?, param, texts, overflow)?;
        let mut note = metadata.note_entries();
        note.push(("query".to_owned(), query.to_owned()));
        // Logits decide the order, because the sigmoid rounds all large ones to 1.
        let options = RunOptions { activation: Some(Activation::Identity), note, store };
        let computed = rows.run(gateway, served, &options)?;
        let logits = computed.rows.iter().map(|(_, logits)| logits[0]).enumerate();
        let mut documents: Vec<_> =
            logits.map(|(index, logit)| RankedDocument { index, logit }).collect();
        documents.sort_by(|one, other| other.logit.total_cmp(&one.logit));
        Ok(Ranking { jobs: computed.jobs, documents, truncations: rows.truncations() })
    }
}

impl RankedDocument {
    /// The sigmoid of the logit.
    pub(crate) fn relevance(&self) -> f32 {
        1.0 / (1.0 + (-self.logit).exp())
    }
}
