//! Reads the tensors of a text model as tokens, and tokens as text.
//!
//! Text is shown only if it says everything that the tensors do. A mask that hides a word, or a number
//! outside its range, changes the answer without changing the text, so such a job is shown as tensors.

use palisade_primitives::result::Dtype;

use crate::card::{Card, Task, ports};
use crate::escape::{escape, escape_lines};
use crate::proof::{Proof, Tensor};
use crate::report::{End, Piece, Settings, Text};
use crate::vocabulary::Excerpt;

/// A text may have this many bytes for each token, and [`TEXT_BYTES_SPARE`] more. Real texts have about
/// four. Without a limit, a small file could repeat one long token until memory runs out.
const TEXT_BYTES_PER_TOKEN: usize = 16;
const TEXT_BYTES_SPARE: usize = 64 << 10;
const GENERATION_OUTPUTS: [&str; 4] =
    [ports::TOKENS, ports::LOGPROBS, ports::TOP_TOKENS, ports::TOP_LOGPROBS];

/// The tokens in the disclosed tensors of a job.
#[derive(Default)]
pub(crate) struct TokenIds {
    pub(crate) read: Option<Vec<Vec<u32>>>,
    written: Option<Vec<u32>>,
    settings: Option<Settings>,
}

impl TokenIds {
    /// `None` without a card, or if a disclosed tensor is not in the canonical form of its task.
    pub(crate) fn of(proof: &Proof) -> Option<Self> {
        let (task, mut ids) = (proof.card()?.task, Self::default());
        match (task, proof.inputs()) {
            (Task::Embedding, Some(inputs)) => ids.read = Some(embedded_rows(inputs)?),
            (Task::Generation, Some(inputs)) => {
                let (prompt, settings) = prompt_and_settings(inputs)?;
                (ids.read, ids.settings) = (Some(vec![prompt]), Some(settings));
            }
            (Task::Embedding | Task::Generation, None) => {}
            (Task::Classification | Task::Reranking | Task::TokenClassification, _) => return None,
        }
        if let (Task::Generation, Some(outputs)) = (task, proof.outputs()) {
            let tokens = find(outputs, ports::TOKENS, Dtype::I64, 1);
            if !outputs.iter().all(|output| GENERATION_OUTPUTS.contains(&output.name.as_str())) {
                return None;
            }
            ids.written = Some(token_ids(tokens?)?);
        }
        Some(ids)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = u32> {
        self.read.iter().flatten().chain(&self.written).flatten().copied()
    }

    /// `None` if the excerpt lacks a token, or the text would be too long.
    pub(crate) fn into_text(self, card: &Card, excerpt: &Excerpt) -> Option<Text> {
        let budget = self.all().count().saturating_mul(TEXT_BYTES_PER_TOKEN);
        let spend = |left: usize, id| left.checked_sub(excerpt.get(id)?.bytes.len());
        self.all().try_fold(budget.saturating_add(TEXT_BYTES_SPARE), spend)?;
        let decode = |ids: &Vec<u32>| pieces(ids, excerpt);
        Some(Text {
            task: card.task.name(),
            read: self.read.as_ref().map(|rows| rows.iter().map(decode).collect()),
            written: self.written.as_ref().map(decode),
            end: self.written.as_ref().map(|ids| end(ids, card, self.settings.as_ref())),
            settings: self.settings,
        })
    }
}

/// Joins adjacent tokens of text. A token without bytes would be invisible, so it is shown by its id.
fn pieces(ids: &[u32], excerpt: &Excerpt) -> Vec<Piece> {
    let tokens: Vec<_> = ids.iter().filter_map(|id| Some((id, excerpt.get(*id)?))).collect();
    let is_text = |token: &crate::Token| !token.is_control && !token.bytes.is_empty();
    let runs = tokens.chunk_by(|(_, one), (_, next)| is_text(one) && is_text(next));
    runs.map(|run| match run {
        [(id, token)] if token.bytes.is_empty() => Piece::Control(format!("#{id}")),
        [(_, token)] if token.is_control => Piece::Control(escape(&token.bytes)),
        _ => {
            let bytes: Vec<u8> = run.iter().flat_map(|(_, token)| &token.bytes).copied().collect();
            Piece::Text(escape_lines(&bytes))
        }
    })
    .collect()
}

fn end(written: &[u32], card: &Card, settings: Option<&Settings>) -> End {
    let ends_with = |ids: &[u32]| written.last().is_some_and(|last| ids.contains(last));
    match settings {
        _ if ends_with(&card.end_tokens) => End::EndToken,
        Some(settings) if ends_with(&settings.stop_tokens) => End::StopToken,
        Some(settings) if settings.max_tokens == written.len() => End::MaxTokens,
        _ => End::Unknown,
    }
}

/// The rows of an embedding job without their padding.
fn embedded_rows(inputs: &[Tensor]) -> Option<Vec<Vec<u32>>> {
    let ids = find(inputs, ports::INPUT_IDS, Dtype::I64, 2)?;
    let alike = |name| find(inputs, name, Dtype::I64, 2).filter(|other| other.dims == ids.dims);
    let mask = alike(ports::ATTENTION_MASK)?;
    let types = alike(ports::TOKEN_TYPE_IDS).filter(|types| integers(types).all(|kind| kind == 0));
    if inputs.len() != if types.is_some() { 3 } else { 2 } || ids.elements.is_empty() {
        return None;
    }
    let length = usize::try_from(*ids.dims.last()?).ok()?;
    let (ids, mask) = (token_ids(ids)?, token_ids(mask)?);
    let rows = ids.chunks(length).zip(mask.chunks(length)).map(|(ids, mask)| {
        let count = mask.iter().take_while(|bit| **bit == 1).count();
        let (tokens, padding) = ids.split_at_checked(count)?;
        let is_padded = padding.iter().chain(mask.get(count..)?).all(|value| *value == 0);
        (count > 0 && is_padded).then(|| tokens.to_vec())
    });
    rows.collect()
}

fn prompt_and_settings(inputs: &[Tensor]) -> Option<(Vec<u32>, Settings)> {
    let single = |name| {
        floats(find(inputs, name, Dtype::F32, 1).filter(|tensor| tensor.dims == [1])?).next()
    };
    let (temperature, top_p) = (single(ports::TEMPERATURE)?, single(ports::TOP_P)?);
    let prompt = find(inputs, ports::PROMPT, Dtype::I64, 2)?;
    let random = find(inputs, ports::RANDOM, Dtype::F32, 1)?;
    // The list must not be empty, so clients add -1, which is no token.
    let stop = integers(find(inputs, ports::STOP, Dtype::I64, 1)?).filter(|id| *id != -1);
    // The answer of a job that asks for scores is in its numbers, which a text does not show.
    let scoring = find(inputs, ports::SCORING, Dtype::U8, 2)?;
    let is_canonical = inputs.len() == 6
        && scoring.dims == [0, 0]
        && matches!(prompt.dims[..], [1, length] if length > 0)
        && (0.0..f32::INFINITY).contains(&temperature)
        && (0.0..=1.0).contains(&top_p)
        && floats(random).all(|number| (0.0..1.0).contains(&number));
    let settings = Settings {
        max_tokens: floats(random).count(),
        temperature,
        top_p,
        sampled: temperature > 0.0 || floats(random).any(|number| number > 0.0),
        stop_tokens: stop.map(|id| u32::try_from(id).ok()).collect::<Option<_>>()?,
    };
    is_canonical.then_some((token_ids(prompt)?, settings))
}

fn find<'a>(tensors: &'a [Tensor], name: &str, dtype: Dtype, rank: usize) -> Option<&'a Tensor> {
    let tensor = tensors.iter().find(|tensor| tensor.name == name)?;
    (tensor.dtype == dtype && tensor.dims.len() == rank).then_some(tensor)
}

/// `None` if an id is negative: the engine would count it from the end of the vocabulary.
fn token_ids(tensor: &Tensor) -> Option<Vec<u32>> {
    integers(tensor).map(|id| u32::try_from(id).ok()).collect()
}

fn integers(tensor: &Tensor) -> impl Iterator<Item = i64> {
    tensor.elements.as_chunks().0.iter().copied().map(i64::from_le_bytes)
}

fn floats(tensor: &Tensor) -> impl Iterator<Item = f32> {
    tensor.elements.as_chunks().0.iter().copied().map(f32::from_le_bytes)
}
