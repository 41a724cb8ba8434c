//! The tasks of models that read a text once: embedding, classification and reranking.
//!
//! Each text or pair is one run of the graph, without padding. The graph's outputs are checked against
//! the card, because the model's author may be hostile.

mod entities;

use std::collections::BTreeSet;

use palisade_onnx::{Model, Tensor};
use palisade_requests::cost::{ENTRY_FUEL, LABEL_BYTE_FUEL, SCORE_FUEL, decision_fuel};
use palisade_requests::{
    Aggregation, Dtype, Entity, Head, InputUsage, Label, Rank, Request, RequestError, Response,
    ports,
};
use palisade_text::{RequestText, TokenLimit, TokenRow};

use crate::context::{RequestContext, RequestFailure, TextModel};

/// Memory of a token, an unread span or an entry of a response, with its JSON.
const ENTRY_MEMORY: u64 = 512;
/// Memory for a byte of a label, which can take six in JSON.
const LABEL_BYTE_MEMORY: u64 = 16;
/// An output exists as a tensor, and an embedding is copied into the response and again into its
/// bytes.
const OUTPUT_COPIES: u64 = 3;

/// A request that has passed [`Request::check`], with its model.
#[derive(Clone, Copy)]
pub(crate) struct Encoder<'a> {
    pub(crate) model: TextModel<'a>,
    pub(crate) request: &'a Request,
}

impl<'a> Encoder<'a> {
    pub(crate) async fn embed(
        self,
        context: &mut RequestContext<'_>,
        text: &str,
    ) -> Result<Response, RequestFailure> {
        let row = self.only_row(context, text, None)?;
        let outputs = run(context, &row).await?;
        let tensor = output(context, &outputs, ports::EMBEDDING)?;
        let width = self.model.card.dimensions.map_or(tensor.len(), |width| width as usize);
        finite_numbers(context, &outputs, ports::EMBEDDING, &[1, width])?;
        let name = ports::EMBEDDING.to_owned();
        let dims = vec![width as u64];
        let embedding = palisade_requests::Tensor {
            name,
            dtype: Dtype::F32,
            dims,
            elements: tensor.to_bytes(),
        };
        Ok(Response::Embedding { tensors: vec![embedding], input: row.usage })
    }

    pub(crate) async fn classify(
        self,
        context: &mut RequestContext<'_>,
        text: &str,
        pair: Option<&str>,
    ) -> Result<Response, RequestFailure> {
        let head = self.head()?;
        let row = self.only_row(context, text, pair)?;
        let outputs = run(context, &row).await?;
        let shape = [1, head.labels.len()];
        let logits = finite_numbers(context, &outputs, ports::LOGITS, &shape)?;
        let scores = finite_numbers(context, &outputs, ports::SCORES, &shape)?;
        let mut labels = Vec::new();
        for ((label, &score), &logit) in head.labels.iter().zip(scores).zip(logits) {
            charge_entry(context, label)?;
            labels.push(Label { label: label.clone(), score, logit });
        }
        let mut decision = None;
        if let Some(policy) = &self.model.card.policy {
            context.charge(decision_fuel(policy))?;
            let judged = labels.iter().find(|one| Some(&one.label) == policy.label.as_ref());
            let judged = judged.ok_or_else(|| bad_output("the policy's label has no score"))?;
            decision = Some(policy.decide(judged.score));
        }
        // The sort is stable, so labels with equal scores keep the card's order on every host.
        labels.sort_by(|one, other| other.score.total_cmp(&one.score));
        let activation = head.activation;
        Ok(Response::Classification { decision, labels, activation, input: row.usage })
    }

    pub(crate) async fn find_entities(
        self,
        context: &mut RequestContext<'_>,
        text: &str,
        aggregation: Aggregation,
    ) -> Result<Response, RequestFailure> {
        let labels = &self.head()?.labels;
        let row = self.only_row(context, text, None)?;
        let outputs = run(context, &row).await?;
        let shape = [1, row.ids.len(), labels.len()];
        // The sigmoid of an infinite logit would look like a certain answer.
        finite_numbers(context, &outputs, ports::LOGITS, &shape)?;
        let scores = finite_numbers(context, &outputs, ports::SCORES, &shape)?;
        let spans = self.model.text.spans(text, &row);
        let mut groups = entities::words(&spans, labels, scores, aggregation);
        groups.iter().try_for_each(|word| charge_entry(context, word.label))?;
        if aggregation != Aggregation::None {
            groups = entities::merge(&groups);
        }
        let entities = groups.into_iter().map(|entities::Group { label, score, spans }| {
            let pieces: Vec<&str> = spans.iter().map(|span| span.piece.as_str()).collect();
            let word = match aggregation {
                Aggregation::None => pieces.concat(),
                _ => self.model.text.join(&pieces),
            };
            let first = spans[0];
            let last = spans[spans.len() - 1];
            let span = [first.characters.start, last.characters.end].map(to_u32);
            Entity { label: label.to_owned(), score, word, span, token: to_u32(first.index) }
        });
        Ok(Response::TokenClassification { entities: entities.collect(), input: row.usage })
    }

    pub(crate) async fn rank(
        self,
        context: &mut RequestContext<'_>,
        query: &str,
        documents: &[String],
        document_tokens: Option<u32>,
    ) -> Result<Response, RequestFailure> {
        let mut rows = Vec::new();
        for (index, text) in documents.iter().enumerate() {
            let query = RequestText { pointer: "/query", text: query };
            let document = RequestText { pointer: &format!("/documents/{index}"), text };
            rows.push(self.row(context, query, Some(document), document_tokens)?);
        }
        let tokens: Vec<u32> = rows.iter().map(|row| row.usage.tokens).collect();
        context.require_fuel(self.request, self.model.card, &tokens)?;
        let mut ranking = Vec::new();
        let mut ahead = Vec::new().into_iter();
        let mut longest = 0;
        for (at, row) in rows.iter().enumerate() {
            if ahead.len() == 0 {
                let no_longer = rows[at..].iter().take_while(|row| row.ids.len() <= longest);
                let inputs = no_longer.map_while(|row| inputs_of(context.graph, row).ok());
                ahead = context.run_ahead(inputs).await.into_iter();
            }
            let outputs = match ahead.next().and_then(|run| context.accept(run)) {
                Some(outputs) => outputs,
                None => run(context, row).await?,
            };
            longest = longest.max(row.ids.len());
            let index = to_u32(at);
            let logit = finite_numbers(context, &outputs, ports::LOGITS, &[1, 1])?[0];
            charge_entry(context, "")?;
            // Unlike the host's C library, the crate `libm` gives the same bits everywhere.
            ranking.push(Rank { index, score: 1.0 / (1.0 + libm::expf(-logit)), logit });
        }
        // Sorted by logit, because the scores of large logits all round to 1.
        ranking.sort_by(|one, other| other.logit.total_cmp(&one.logit));
        Ok(Response::Reranking { ranking, input: total_usage(&rows) })
    }

    fn head(self) -> Result<&'a Head, RequestFailure> {
        self.model.card.head.as_ref().ok_or_else(|| bad_output("the card has no labels"))
    }

    /// The tokens of a request that runs the graph once, if it has the fuel for them.
    fn only_row(
        self,
        context: &mut RequestContext<'_>,
        text: &str,
        pair: Option<&str>,
    ) -> Result<TokenRow, RequestError> {
        let pair = pair.map(|text| RequestText { pointer: "/pair", text });
        let row = self.row(context, RequestText { pointer: "/text", text }, pair, None)?;
        // Estimating the response reads all labels.
        let labels = self.model.card.head.as_ref().map_or(0, |head| head.labels.len());
        context.charge(labels as u64 * SCORE_FUEL)?;
        context.require_fuel(self.request, self.model.card, &[row.usage.tokens])?;
        Ok(row)
    }

    fn row(
        self,
        context: &mut RequestContext<'_>,
        first: RequestText<'_>,
        second: Option<RequestText<'_>>,
        second_tokens: Option<u32>,
    ) -> Result<TokenRow, RequestError> {
        let TextModel { card, text } = self.model;
        let limit = TokenLimit {
            tokens_max: card.tokens_max,
            truncate: self.request.body.truncate(),
            second_tokens,
        };
        let row = context.metered(|meter| text.encode(first, second, limit, meter))?;
        if row.ids.is_empty() {
            return Err(RequestError::Invalid { member: first.pointer.to_owned() });
        }
        context.reserve((row.ids.len() + row.usage.unread.len()) as u64 * ENTRY_MEMORY)?;
        Ok(row)
    }
}

async fn run(
    context: &mut RequestContext<'_>,
    row: &TokenRow,
) -> Result<Vec<Tensor>, RequestFailure> {
    context.run_text(inputs_of(context.graph, row)?).await
}

fn inputs_of(graph: &Model, row: &TokenRow) -> Result<Vec<Tensor>, RequestFailure> {
    let widened = |ids: &[u32]| ids.iter().copied().map(i64::from).collect();
    let mut inputs = Vec::new();
    for input in graph.inputs() {
        let elements = match input.name.as_str() {
            ports::INPUT_IDS => widened(&row.ids),
            ports::TOKEN_TYPE_IDS => widened(&row.type_ids),
            ports::ATTENTION_MASK => vec![1_i64; row.ids.len()],
            other => {
                let remark = format!("no text gives the input {other:?}");
                return Err(RequestFailure::new(RequestError::ModelTrap, remark));
            }
        };
        inputs.push(Tensor::new([1, row.ids.len()], elements)?);
    }
    Ok(inputs)
}

fn output<'t>(
    context: &RequestContext<'_>,
    outputs: &'t [Tensor],
    name: &str,
) -> Result<&'t Tensor, RequestFailure> {
    let index = context.graph.outputs().iter().position(|output| output.name == name);
    index
        .map(|index| &outputs[index])
        .ok_or_else(|| bad_output(format!("there is no output {name}")))
}

/// The elements of an output, of which there is at least one.
pub(crate) fn finite_numbers<'t>(
    context: &mut RequestContext<'_>,
    outputs: &'t [Tensor],
    name: &str,
    shape: &[usize],
) -> Result<&'t [f32], RequestFailure> {
    let tensor = output(context, outputs, name)?;
    let dtype = tensor.dtype();
    let dims = tensor.dims();
    let numbers =
        tensor.elements::<f32>().ok().filter(|numbers| dims == shape && !numbers.is_empty());
    let numbers = numbers.ok_or_else(|| {
        bad_output(format!("the output {name} is {dtype}{dims:?}, not f32{shape:?}"))
    })?;
    context.charge(numbers.len() as u64 * SCORE_FUEL)?;
    context.reserve(OUTPUT_COPIES * tensor.bytes())?;
    if !numbers.iter().all(|number| number.is_finite()) {
        return Err(bad_output(format!("the output {name} has NaN or infinity")));
    }
    Ok(numbers)
}

/// Pays for an entry of the response with this label.
pub(crate) fn charge_entry(
    context: &mut RequestContext<'_>,
    label: &str,
) -> Result<(), RequestError> {
    context.charge(ENTRY_FUEL + label.len() as u64 * LABEL_BYTE_FUEL)?;
    context.reserve(ENTRY_MEMORY + label.len() as u64 * LABEL_BYTE_MEMORY)
}

/// Each row has the query, whose unread parts are listed once.
fn total_usage(rows: &[TokenRow]) -> InputUsage {
    let mut seen = BTreeSet::new();
    let unread = rows.iter().flat_map(|row| &row.usage.unread);
    InputUsage {
        tokens: rows.iter().map(|row| row.usage.tokens).fold(0, u32::saturating_add),
        truncated: rows.iter().any(|row| row.usage.truncated),
        unread: unread
            .filter(|&one| seen.insert((&one.member, one.span, one.reason as u8)))
            .cloned()
            .collect(),
    }
}

fn bad_output(remark: impl ToString) -> RequestFailure {
    RequestFailure::new(RequestError::BadOutput, remark)
}

/// A request is far too short for a larger position.
fn to_u32(position: usize) -> u32 {
    u32::try_from(position).unwrap_or(u32::MAX)
}
