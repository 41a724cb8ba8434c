//! `POST /models/NAME`: text or token classification, whichever the model does.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Arc;

use palisade_records::RecordId;
use palisade_requests::{
    Activation, Aggregation, Card, Entity, RequestBody, Response, Side, Task, Truncate,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Prediction, TextInput, classification, classifier, predictions};
use crate::apis::gateway::Gateway;
use crate::apis::metadata::Metadata;
use crate::apis::references::{Reference, References};
use crate::apis::texts::{Texts, truncate_to};
use crate::calls::CallAnswer;
use crate::calls::request::HttpRequest;
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::TextOr;
use crate::shared::response::HttpResponse;
use crate::shared::warning::ProofWarning;

const TRUNCATION: &str = "parameters.truncation to true";

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PipelineRequest {
    inputs: PipelineInputs,
    #[serde(default)]
    parameters: PipelineParameters,
    #[serde(default)]
    metadata: Metadata,
    /// A reference for each text, in place of `metadata`.
    references: Option<Vec<Reference>>,
    /// Whether the database keeps the texts and their answers.
    store: Option<bool>,
    #[serde(rename = "options")]
    _options: Option<PipelineOptions>,
}

#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
#[serde(expecting = "must be a string, an object with text and text_pair, or an array of these")]
enum PipelineInputs {
    Many(Vec<TextOr<TextPair>>),
    One(TextOr<TextPair>),
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TextPair {
    text: String,
    #[serde(rename = "text_pair")]
    second: Option<String>,
}

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PipelineParameters {
    /// For text classification: how many labels to return. The default is all.
    #[schema(value_type = Option<usize>, minimum = 1)]
    top_k: Option<NonZeroUsize>,
    /// For texts: how scores are computed from the proven logits. By default as the model does.
    function_to_apply: Option<ScoreFunction>,
    /// For token classification: how tokens are grouped into entities. One of `none`, `simple` (the
    /// default), `first`, `average` and `max`.
    #[schema(value_type = Option<String>)]
    aggregation_strategy: Option<Aggregation>,
    /// For token classification: the labels to leave out. The default is `O`.
    ignore_labels: Option<BTreeSet<String>>,
    /// Shortens a text that exceeds the model's context. Otherwise it is refused.
    #[serde(default)]
    truncation: bool,
    /// How many tokens `truncation` keeps. The default is the model's context length.
    max_length: Option<i64>,
}

/// For text classification: the function that turns logits into scores. The default comes from the
/// model's configuration.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum ScoreFunction {
    Sigmoid,
    Softmax,
    None,
}

/// Sent by older clients. They have no effect.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PipelineOptions {
    #[serde(rename = "wait_for_model")]
    _wait_for_model: Option<bool>,
    #[serde(rename = "use_cache")]
    _use_cache: Option<bool>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum PipelineAnswer {
    /// A list for each text, even if there is only one.
    Labels(Vec<Vec<Prediction>>),
    /// For one string.
    Entities(Vec<FoundEntity>),
    EntityLists(Vec<Vec<FoundEntity>>),
}

#[derive(Serialize, ToSchema)]
struct FoundEntity {
    #[serde(flatten)]
    label: EntityLabel,
    score: f32,
    word: String,
    /// The offset of the entity in the text, in Unicode code points.
    start: u32,
    end: u32,
    /// The id of the proof for this text.
    id: String,
    /// What its proof warns of. Absent for nearly all answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum EntityLabel {
    Group {
        entity_group: String,
    },
    /// With the strategy `none`.
    Token {
        entity: String,
        index: u32,
    },
}

/// Classify texts, or find the entities in them.
#[utoipa::path(post, path = "/models/{model}", tag = "Hugging Face", request_body = PipelineRequest,
    responses((status = 200, description = "The decision if the model has a policy, and the labels, the best first. Or entities.", body = PipelineAnswer)))]
pub(crate) async fn pipeline(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: PipelineRequest,
) -> Result<HttpResponse> {
    let served = gateway.catalog.get(&http.parameter).await?;
    if served.task() == Task::TokenClassification {
        find_entities(gateway, http, &served, body).await
    } else {
        classify(gateway, http, &served, body).await
    }
}

async fn classify(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    served: &Arc<ServedModel>,
    body: PipelineRequest,
) -> Result<HttpResponse> {
    let texts = body.inputs.texts();
    let parameters = body.parameters;
    let card = classifier(served, &texts)?;
    refuse(card, "aggregation_strategy", parameters.aggregation_strategy.as_ref())?;
    refuse(card, "ignore_labels", parameters.ignore_labels.as_ref())?;
    let activation = parameters.function_to_apply.map(|function| match function {
        ScoreFunction::Sigmoid => Activation::Sigmoid,
        ScoreFunction::Softmax => Activation::Softmax,
        ScoreFunction::None => Activation::Identity,
    });
    let truncate = parameters.truncate(card)?;
    let bodies = texts.into_iter().map(|text| classification(card, text, truncate)).collect();
    let call = inputs(References::new(body.metadata, body.references), body.store);
    let answers = call.run(gateway, http, served, bodies).await?;
    let count = parameters.top_k.map_or(usize::MAX, NonZeroUsize::get);
    let labels = PipelineAnswer::Labels(predictions(card, &answers, activation, count)?);
    Ok(HttpResponse::json(&labels).of_requests(answers.iter().map(|answer| answer.id)))
}

async fn find_entities(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    served: &Arc<ServedModel>,
    body: PipelineRequest,
) -> Result<HttpResponse> {
    let card = served.card_for(&[Task::TokenClassification])?;
    let parameters = body.parameters;
    refuse(card, "top_k", parameters.top_k.as_ref())?;
    refuse(card, "function_to_apply", parameters.function_to_apply.as_ref())?;
    let texts = body.inputs.texts();
    let truncate = parameters.truncate(card)?;
    if texts.iter().any(|(_, pair)| pair.is_some()) {
        return Err(HttpRefusal::invalid("inputs", "this model takes strings, not pairs"));
    }
    let aggregation = parameters.aggregation_strategy.unwrap_or_default();
    let request = |(text, _)| RequestBody::TokenClassification { text, aggregation, truncate };
    let bodies = texts.into_iter().map(request).collect();
    let call = inputs(References::new(body.metadata, body.references), body.store);
    let answers = call.run(gateway, http, served, bodies).await?;

    let ignored = parameters.ignore_labels.unwrap_or_else(|| ["O".to_owned()].into());
    let mut ids = Vec::new();
    let mut lists = Vec::new();
    for CallAnswer { id, response, warnings, .. } in answers {
        let Response::TokenClassification { entities, .. } = response else {
            return Err(HttpRefusal::unexpected(id));
        };
        let wanted = entities.into_iter().filter(|entity| !ignored.contains(&entity.label));
        lists.push(
            wanted.map(|entity| FoundEntity::new(entity, aggregation, id, &warnings)).collect(),
        );
        ids.push(id);
    }
    let answer = match body.inputs {
        PipelineInputs::One(_) => PipelineAnswer::Entities(lists.pop().unwrap_or_default()),
        PipelineInputs::Many(_) => PipelineAnswer::EntityLists(lists),
    };
    Ok(HttpResponse::json(&answer).of_requests(ids))
}

fn inputs(references: References, store: Option<bool>) -> Texts {
    Texts { param: "inputs", truncation: TRUNCATION, references, store }
}

/// Refuses a parameter of the other task.
fn refuse<T>(card: &Card, name: &str, value: Option<&T>) -> Result<()> {
    value.map_or(Ok(()), |_| {
        let why = format!("does not apply to a model for {}; omit it", card.task);
        Err(HttpRefusal::unsupported(&format!("parameters.{name}"), why))
    })
}

impl PipelineInputs {
    fn texts(&self) -> Vec<TextInput> {
        let items = match self {
            Self::Many(items) => items.as_slice(),
            Self::One(item) => std::slice::from_ref(item),
        };
        let texts = items.iter().map(|item| match item {
            TextOr::Text(text) => (text.clone(), None),
            TextOr::Other(TextPair { text, second }) => (text.clone(), second.clone()),
        });
        texts.collect()
    }
}

impl PipelineParameters {
    fn truncate(&self, card: &Card) -> Result<Option<Truncate>> {
        let param = "parameters.max_length";
        match (self.truncation, self.max_length) {
            (true, tokens) => truncate_to(card, param, tokens.unwrap_or(-1), Side::Right).map(Some),
            (false, None) => Ok(None),
            (false, Some(_)) => {
                Err(HttpRefusal::invalid(param, format!("omit it, or set {TRUNCATION}")))
            }
        }
    }
}

impl FoundEntity {
    fn new(
        entity: Entity,
        aggregation: Aggregation,
        id: RecordId,
        warnings: &[ProofWarning],
    ) -> Self {
        let Entity { label: name, score, word, span: [start, end], token: index } = entity;
        let label = match aggregation {
            Aggregation::None => EntityLabel::Token { entity: name, index },
            _ => EntityLabel::Group { entity_group: name },
        };
        Self { label, score, word, start, end, id: id.to_string(), warnings: warnings.to_vec() }
    }
}
