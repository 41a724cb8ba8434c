//! The tensors of models that embed, classify or rank.

use palisade_proof::{Activation, InputAxis, SCORES_MAX, Task, ports};
use palisade_protocol::params::Params;
use palisade_protocol::tensor::{Dtype, Tensor, blob_len};
use palisade_sdk::{Input, Result};
use palisade_text::{Row, RowLimit, Side};

use super::{TextCodec, integers, output, refused};
use crate::Batching;

/// A card has no formula for memory. This is enough for a token's activations in BERT-large.
const TOKEN_MEMORY_BYTES: u64 = 64 << 10;

/// A class with its score.
#[derive(Clone, Copy, Debug)]
pub struct Label<'a> {
    pub label: &'a str,
    pub score: f32,
}

impl TextCodec {
    /// The longest row that the model takes.
    #[must_use]
    pub fn row_limit(&self) -> RowLimit {
        RowLimit { tokens: self.config.tokens_max as usize, second_tokens: None, side: Side::Right }
    }

    /// Whether model, chain and verifiers allow one job with so many rows, padded to `length` tokens.
    #[must_use]
    pub fn fits_rows(&self, rows: usize, length: usize, params: &Params) -> bool {
        let (labels, of_head) = (self.labels().len() as u64, [ports::LOGITS, ports::SCORES]);
        let (names, rank, width) = match self.card.task {
            Task::Embedding => (&[ports::EMBEDDING][..], 2, self.config.dimensions),
            Task::TokenClassification => (&of_head[..], 3, Some(labels * length as u64)),
            _ => (&of_head[..], 2, Some(labels)),
        };
        let bytes = width.unwrap_or(0).saturating_mul(4 * rows as u64);
        let fuel = self.card.fuel.limit_with(|InputAxis { axis, .. }| {
            [rows as u64, length as u64].get(usize::from(axis)).copied()
        });
        let may_share = self.config.batching == Batching::Shared
            && width.is_some()
            && rows * self.labels().len() <= SCORES_MAX
            && (rows * length) as u64 <= params.job_mem_bytes_max / TOKEN_MEMORY_BYTES;
        (rows == 1 || may_share)
            && blob_len(names.iter().map(|name| (*name, rank, bytes))) <= params.output_bytes_max
            && fuel.is_none_or(|fuel| fuel <= params.job_fuel_max)
    }

    /// Pads the rows on the right with token 0, which the mask hides.
    pub fn encoder_input(&self, rows: &[&Row]) -> Result<Input> {
        let length = padded_length(rows);
        let tensor = |name: &str| {
            let element = |row: &Row, at: usize| match name {
                ports::INPUT_IDS => row.ids.get(at).map_or(0, |id| i64::from(*id)),
                ports::TOKEN_TYPE_IDS => row.type_ids.get(at).map_or(0, |id| i64::from(*id)),
                ports::ATTENTION_MASK => i64::from(at < row.ids.len()),
                _ => 0,
            };
            let elements = rows.iter().flat_map(|row| (0..length).map(|at| element(row, at)));
            (Some(name.to_owned()), integers(&[rows.len(), length], elements))
        };
        let tensors = self.manifest.inputs.iter().map(|input| tensor(&input.name));
        Input::new(&self.manifest, tensors.collect())
    }

    /// For each row of a job its embedding, a score for each label, or those scores token after token.
    /// The numbers are the job's own, unless `activation` differs from the model's.
    ///
    /// # Errors
    /// If an output has another shape, or a number is NaN or infinite.
    pub fn encoder_output(
        &self,
        rows: &[&Row],
        outputs: &[Tensor],
        activation: Option<Activation>,
    ) -> Result<Vec<Vec<f32>>> {
        let Some(head) = &self.card.head else {
            return self.read_rows(rows, output(outputs, ports::EMBEDDING)?);
        };
        // Checked in any case, because the sigmoid of an infinite logit looks like a certain answer.
        let mut logits = self.read_rows(rows, output(outputs, ports::LOGITS)?)?;
        let Some(other) = activation.filter(|wanted| *wanted != head.activation) else {
            return self.read_rows(rows, output(outputs, ports::SCORES)?);
        };
        for numbers in logits.iter_mut().flat_map(|row| row.chunks_mut(head.labels.len())) {
            activate(other, numbers);
        }
        Ok(logits)
    }

    /// The labels with the scores of one text, the highest first.
    #[must_use]
    pub fn ranked_labels(&self, scores: &[f32]) -> Vec<Label<'_>> {
        let labels = self.labels().iter().zip(scores);
        let mut labels: Vec<_> = labels.map(|(label, &score)| Label { label, score }).collect();
        labels.sort_by(|one, other| other.score.total_cmp(&one.score));
        labels
    }

    /// In the order of the model's scores. Empty if it has no head.
    #[must_use]
    pub fn labels(&self) -> &[String] {
        self.card.head.as_ref().map_or(&[], |head| &head.labels)
    }

    fn read_rows(&self, rows: &[&Row], tensor: &Tensor) -> Result<Vec<Vec<f32>>> {
        let Tensor { name, dims, .. } = tensor;
        let (numbers, labels) = (tensor.elements.as_chunks().0, self.labels().len());
        let width = numbers.len().checked_div(rows.len()).unwrap_or(0);
        let shape = match self.card.task {
            Task::Embedding => vec![rows.len(), width],
            Task::TokenClassification => vec![rows.len(), padded_length(rows), labels],
            _ => vec![rows.len(), labels],
        };
        let has_shape = shape.iter().map(|length| *length as u64).eq(dims.iter().copied());
        if tensor.dtype != Dtype::F32 || width == 0 || !has_shape {
            return Err(refused(format!(
                "the model's output {name} is {dims:?}, not f32 {shape:?}"
            )));
        }
        let read = |(row, padded): (&&Row, &[[u8; 4]])| {
            let is_by_token = self.card.task == Task::TokenClassification;
            let used = padded.iter().take(if is_by_token { row.ids.len() * labels } else { width });
            let finite = used.map(|one| Some(f32::from_le_bytes(*one)).filter(|x| x.is_finite()));
            finite.collect::<Option<Vec<f32>>>()
        };
        let read: Option<_> = rows.iter().zip(numbers.chunks(width)).map(read).collect();
        read.ok_or_else(|| refused(format!("the model's output {name} has NaN or infinity")))
    }
}

fn padded_length(rows: &[&Row]) -> usize {
    rows.iter().map(|row| row.ids.len()).max().unwrap_or(0)
}

fn activate(activation: Activation, logits: &mut [f32]) {
    let max = logits.iter().copied().fold(f32::MIN, f32::max);
    let sum: f32 = logits.iter().map(|logit| (logit - max).exp()).sum();
    for logit in logits {
        *logit = match activation {
            Activation::Identity => *logit,
            Activation::Sigmoid => 1.0 / (1.0 + (-*logit).exp()),
            Activation::Softmax => (*logit - max).exp() / sum,
        };
    }
}
