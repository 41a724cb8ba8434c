//! [`Ranking`]: documents in the order of their relevance to a query, in any protocol.
//!
//! To show that no other document ranked higher, a proof must contain all of them. So the documents
//! are sent as one request, unless that would exceed the limits of a job.

use std::collections::BTreeSet;
use std::sync::Arc;

use palisade_records::RecordId;
use palisade_requests::{
    JSON_BYTES_MAX, Rank, Request, RequestBody, Response, Task, Truncate, UnreadReason,
};

use crate::apis::gateway::Gateway;
use crate::apis::texts::Texts;
use crate::calls::request::HttpRequest;
use crate::calls::{Call, CallAnswer};
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::fields::Fields;
use crate::shared::json::TEXT_COPIES;
use crate::shared::warning::ProofWarning;

pub(crate) struct RankingCall<'a> {
    pub(crate) query: &'a str,
    pub(crate) documents: &'a [String],
    pub(crate) truncate: Option<Truncate>,
    pub(crate) document_tokens: Option<u32>,
    pub(crate) texts: Texts,
}

#[derive(Default)]
pub(crate) struct Ranking {
    /// Never empty.
    pub(crate) ids: Vec<RecordId>,
    /// The most relevant first, and in the caller's order if equal.
    pub(crate) documents: Vec<RankedDocument>,
    /// The caller's names for the texts that were truncated.
    pub(crate) truncated: BTreeSet<String>,
    /// Of all its proofs.
    pub(crate) warnings: BTreeSet<ProofWarning>,
}

pub(crate) struct RankedDocument {
    pub(crate) id: RecordId,
    pub(crate) index: usize,
    pub(crate) score: f32,
    pub(crate) logit: f32,
    /// Of the proof that contains it.
    pub(crate) warnings: Vec<ProofWarning>,
}

impl RankingCall<'_> {
    pub(crate) async fn run(
        &self,
        gateway: &Arc<Gateway>,
        http: &HttpRequest,
        served: &Arc<ServedModel>,
    ) -> Result<Ranking> {
        let Texts { param, truncation, ref references, store } = self.texts;
        self.texts.check_count(self.documents.len())?;
        let size = self.documents_per_request(gateway, http, served).await?;
        // A ranking is one decision, also if it is split.
        let parts = self.documents.chunks(size);
        let references = references.shared(http, parts.len()).await?;
        let request = |(documents, reference)| Request { body: self.body(documents), reference };
        let requests = parts.zip(references).map(request).collect();
        let name =
            |at, member: &str| match member.strip_prefix("/documents/").map(str::parse::<usize>) {
                Some(Ok(index)) => format!("{param}[{}]", index.saturating_add(at * size)),
                _ if member == "/query" => "query".to_owned(),
                _ => param.to_owned(),
            };
        let call =
            Call::begin(&gateway.payer, http, served, store, Fields { name: &name, truncation })
                .await?;
        let mut all = Ranking::default();
        for (at, answer) in call.run(requests).await?.into_iter().enumerate() {
            let CallAnswer { id, response, warnings, .. } = answer;
            let Response::Reranking { ranking, input } = response else {
                return Err(HttpRefusal::unexpected(id));
            };
            all.ids.push(id);
            all.documents.extend(ranking.into_iter().map(|Rank { index, score, logit }| {
                RankedDocument {
                    id,
                    index: at * size + index as usize,
                    score,
                    logit,
                    warnings: warnings.clone(),
                }
            }));
            all.warnings.extend(warnings);
            let cut = input.unread.iter().filter(|part| part.reason == UnreadReason::Truncated);
            all.truncated.extend(cut.map(|part| name(at, &part.member)));
        }
        // Logits decide the order, because the sigmoid rounds all large ones to 1.
        all.documents.sort_by(|one, other| other.logit.total_cmp(&one.logit));
        Ok(all)
    }

    /// Also reserves the memory for a copy of the query in each request.
    async fn documents_per_request(
        &self,
        gateway: &Arc<Gateway>,
        http: &HttpRequest,
        served: &Arc<ServedModel>,
    ) -> Result<usize> {
        let card = served.card_for(&[Task::Reranking])?;
        let fuel_max = gateway.payer.params().await?.job_fuel_max.0.saturating_sub(card.fuel.setup);
        let reference = self.texts.references.shared(http, 1).await?.remove(0);
        let fits = |documents: &[String]| {
            let request = Request { body: self.body(documents), reference: reference.clone() };
            request.to_bytes().len() <= JSON_BYTES_MAX
                && request.fuel(card, &request.estimate_tokens(card)).0 <= fuel_max
        };
        let mut size = self.documents.len();
        // No split helps if the query alone is too long.
        while size > 1 && fits(&[]) && !self.documents.chunks(size).all(fits) {
            let before = self.documents.len().div_ceil(size);
            let half = size.div_ceil(2);
            let added = self.documents.len().div_ceil(half) - before;
            http.reserve(added * TEXT_COPIES * self.query.len()).await?;
            size = half;
        }
        Ok(size)
    }

    fn body(&self, documents: &[String]) -> RequestBody {
        RequestBody::Reranking {
            query: self.query.to_owned(),
            documents: documents.to_vec(),
            truncate: self.truncate,
            document_tokens: self.document_tokens,
        }
    }
}
