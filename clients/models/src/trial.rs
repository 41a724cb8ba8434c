//! The trial that ends an import: one text takes the whole way through tokenizer, template and model.

use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_requests::{
    Aggregation, Card, Chat, Generation, Message, MessageRole, Prompt, Request, RequestBody,
    Response, Side, Task, Truncate,
};
use palisade_sdk::{ModelHandle, Result};

use crate::engine::{LoadedModel, answer};

const TEXT: &str = "The capital of France is";
const QUESTION: &str = "What is the capital of France?";
const NEW_TOKENS: u32 = 8;
/// How many numbers of an answer are shown.
const SHOWN: usize = 3;

/// The answer of a text model to a short text, in one line.
///
/// # Errors
/// `model.refused` if it gives none.
pub fn trial_answer(model: &ModelHandle, loaded: &dyn LoadedModel) -> Result<String> {
    let Some(request) = model.card().as_ref().and_then(request_for) else {
        refuse!(ErrorCode::ModelRefused, "the model takes no text")
    };
    let (response, _) = answer(loaded, &model.manifest, request).map_err(|problem| Problem {
        detail: format!("the model fails on a trial text: {}", problem.detail),
        ..problem
    })?;
    Ok(printable(&describe(&response)))
}

fn request_for(card: &Card) -> Option<Request> {
    // The context may be shorter than the text.
    let text = TEXT.to_owned();
    let truncate = Some(Truncate { tokens: card.tokens_max, side: Side::Right });
    let body = match card.task {
        Task::Tensors | Task::Table => return None,
        Task::Embedding => RequestBody::Embedding { text, truncate },
        Task::Classification => RequestBody::Classification { text, pair: None, truncate },
        Task::TokenClassification => {
            RequestBody::TokenClassification { text, aggregation: Aggregation::Simple, truncate }
        }
        Task::Reranking => {
            let query = QUESTION.to_owned();
            let documents = vec![text];
            RequestBody::Reranking { query, documents, truncate, document_tokens: None }
        }
        Task::Generation => {
            let prompt = card.chat.map_or(Prompt::Text(text), |features| {
                let date = features.reads_date.then(|| "2027-01-31".to_owned());
                Prompt::Chat(Chat {
                    date,
                    ..vec![Message::new(MessageRole::User, QUESTION)].into()
                })
            });
            let tokens = card.tokens_max - NEW_TOKENS.min(card.tokens_max / 2);
            let truncate = Some(Truncate { tokens, side: Side::Left });
            return Some(Generation { truncate, ..Generation::new(prompt, NEW_TOKENS) }.into());
        }
    };
    Some(body.into())
}

fn describe(response: &Response) -> String {
    match response {
        Response::Generation(generated) => {
            generated.reasoning_content.clone().unwrap_or_default() + &generated.text
        }
        Response::Classification { decision, labels, .. } => {
            let band = decision.as_ref().map(|decision| format!("{}: ", decision.band));
            let scores = list(labels.iter().map(|one| format!("{} {:.4}", one.label, one.score)));
            format!("{}{scores}", band.unwrap_or_default())
        }
        Response::TokenClassification { entities, .. } => {
            list(entities.iter().map(|one| format!("{} ({})", one.word, one.label)))
        }
        Response::Reranking { ranking, .. } => {
            list(ranking.iter().map(|one| format!("score {:.4}", one.score)))
        }
        _ => list(response.tensors().iter().map(|tensor| {
            let numbers = tensor.elements.as_chunks().0.iter();
            let numbers = list(numbers.map(|one| format!("{:.4}", f32::from_le_bytes(*one))));
            format!("{} {:?}: {numbers}", tensor.name, tensor.dims)
        })),
    }
}

fn list(items: impl ExactSizeIterator<Item = String>) -> String {
    let more = (items.len() > SHOWN).then(|| "...".to_owned());
    items.take(SHOWN).chain(more).collect::<Vec<_>>().join(", ")
}
